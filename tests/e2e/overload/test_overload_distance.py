"""Tests that a server in a small container serves distant clients, and reads distant origin
servers, at full speed.

A fast transfer over a long round trip needs large socket buffers in the kernel, and the container
is charged for them. So the server divides a budget among its sockets. Each possible connection has
a small fixed part, its slot, and unused slots can be lent. Idle, paused or vanished peers must not
keep the memory that other transfers need.

links.py simulates the distance: far(100) is an address with a round trip of 100 ms. Full speed
means the speed of TCP's slow start, which begins with ten packets and doubles them in each round
trip. For example, 1 MB needs 7 round trips (ideal_trips), and may take SLACK_TRIPS more. The checks
count round trips and bytes, never seconds.

A viewer is a client that downloads a large value and may pause. A relay is a response that the
proxy passes on without caching it. The spool is the temporary file in which responses wait for slow
clients.
"""
import concurrent.futures
import contextlib
import math
import os
import pathlib
import select
import signal
import socket
import time

import overload
from clients import CONTENT_BYTES, TIMEOUT_S, Client, Http, Memcached, Redis, content
from container import MIB, Container
from launch import metric_in, scratch, until
from links import NoLinks, far
from origin import TURN_BYTES
from overload import ANY_PORT, Deployment, Proxy, check_memory, request

FIRST_FLIGHT_BYTES = 10 * 1448
SLACK_TRIPS = 3  # the receiver's window also has to grow
SO_RCVBUFFORCE = 33
FAR = far(100)
PRIORITY = os.nice(0)
LOCAL, PEER = 1, 2  # columns of /proc/net/tcp


class Server(Deployment):
    extra = ()

    def options(self):
        return ["--memcache", ANY_PORT, "--redis", ANY_PORT, "--store-mode", "cache", "--threads", "2", *self.extra]

    def plain(self, host="127.0.0.1"):
        ports = self.process.ports
        return [Http(self.protocols()[0].port, host=host), Memcached(ports["memcache"], host=host),
                Redis(ports["redis"], host=host)]

    def put(self, key, size):
        protocol = self.plain()[0]
        assert request(protocol, protocol.put(key, size)) == "served"

    def connect(self, protocol, parts, size=None):
        client = Client(protocol, parts, size, narrow=False)
        client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.stack.callback(client.close)
        return client


class Store(Server):
    extra = "--store-mode", "store"


class DistantProxy(Proxy):
    origin_host = FAR

    def options(self):
        return [*super().options(), "--threads", "1"]  # one pool of connections


class PacedProxy(DistantProxy):
    """Viewers set the origin's pace, as they do beyond the bound of the spool."""

    def options(self):
        return [*super().options(), "--response-spool", "0"]


@contextlib.contextmanager
def serving(mib, memory_mib=None, kind=Server):
    with contextlib.ExitStack() as stack:
        site = kind(stack, stack.enter_context(scratch("distance")),
                    stack.enter_context(contextlib.closing(Container(mib))))
        if memory_mib:
            site.memory_mib, site.extra = memory_mib, ("--memory", f"{memory_mib}M")
        site.start(*site.options())
        site.container.watch(site.process.pid)
        yield site
        check_memory(site)
        assert site.metric("rejected_total") == 0


def ideal_trips(size):
    return math.ceil(math.log2(size / FIRST_FLIGHT_BYTES + 1))


def expect_slow_start(port, size, what):
    ideal = ideal_trips(size)
    trips = overload.links().round_trips(port)
    print(f"    {what} of {size} bytes: {trips} round trips, at best {ideal}", flush=True)
    assert ideal - 1 <= trips <= ideal + SLACK_TRIPS * (ideal > 1)


def finish_together(clients, enough=all):
    """Moves all clients at full speed, until `enough` of them have been served."""
    left, poll = {client.socket.fileno(): client for client in clients}, select.poll()
    for fd in left:
        poll.register(fd, select.POLLIN | select.POLLOUT)
    while left and (enough is all or len(left) == len(clients)):
        events = poll.poll(TIMEOUT_S * 1000)
        assert events, "all transfers are stuck"
        for fd, _ in events:
            client = left[fd]
            client.send(CONTENT_BYTES)
            client.receive(CONTENT_BYTES)
            poll.modify(fd, select.POLLIN | (select.POLLOUT if client.unsent else 0))
            if client.ended or client.protocol.outcome(client.received, client.size):
                assert left.pop(fd).finish() == "served"
                poll.unregister(fd)


def expect_full_speed(site, protocols, size):
    for what in "upload", "download":
        clients = [site.connect(p, [b"".join(p.put("probe", size))]) if what == "upload" else
                   site.connect(p, [p.get("probe")], size) for p in protocols]
        # The kernel's tuning leaves a client that reads late at its first window, whatever the server does.
        for client in clients:
            try:
                client.socket.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 2 * CONTENT_BYTES)
            except PermissionError as error:
                raise NoLinks("large receive buffers need CAP_NET_ADMIN on the host") from error
            client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_WINDOW_CLAMP, 2 * CONTENT_BYTES)
        finish_together(clients)
        for client in clients:
            expect_slow_start(client.socket.getsockname()[1], size, f"{type(client.protocol).__name__} {what}")
            client.close()


def test_a_short_transfer_takes_one_round_trip():
    with serving(128) as site:
        expect_full_speed(site, site.plain(FAR), 10000)


def test_a_tight_container_lends_its_unused_slots():
    with serving(64 + 27, 64) as site:
        expect_full_speed(site, site.plain(FAR)[:1], CONTENT_BYTES)


def test_idle_and_paused_connections_slow_nobody():
    with serving(128) as site:
        site.put("video", CONTENT_BYTES)
        for protocol in site.plain() * 22:
            assert site.connect(protocol, protocol.put("value", 1000000)).finish() == "served"
        for protocol in site.plain(far(4)) * 22:
            viewer = site.connect(protocol, [protocol.get("video")], CONTENT_BYTES)
            until(lambda v=viewer: v.step() or len(v.received) > MIB // 4, "the start of the video", pause_s=0.001)
        for protocol in site.plain() * 50:  # more than the budget has first windows
            assert site.connect(protocol, protocol.put("value", 10)).finish() == "served"
        time.sleep(2.5)  # a window counts as idle after two seconds
        expect_full_speed(site, site.plain(FAR), 10000)
        expect_full_speed(site, site.plain(FAR), 1000000)


def test_a_pool_that_was_busy_slows_nobody():
    with serving(128) as site:
        for protocol in site.plain() * 130:  # more than the budget has first windows
            assert site.connect(protocol, protocol.put("value", 20000)).finish() == "served"
        time.sleep(2.5)
        expect_full_speed(site, site.plain(FAR), 10000)


def test_a_pool_that_has_rested_loses_no_packets():
    def count_drops():
        names, values = map(str.split, pathlib.Path("/proc/net/netstat").read_text().splitlines()[:2])
        return int(values[names.index("TCPRcvQDrop")])

    with serving(128) as site:
        memcached, before = site.plain()[1], count_drops()
        pool = [site.connect(memcached, []) for _ in range(100)]
        for rest_s in 0, 2.5:
            time.sleep(rest_s)
            for client in pool:
                client.socket.settimeout(TIMEOUT_S)
                client.socket.sendall(b"".join(memcached.put("value", 200_000)))
                assert client.socket.recv(100) == b"STORED\r\n"
        assert count_drops() == before


def open_crowd(site, requests):
    with concurrent.futures.ThreadPoolExecutor(50) as pool:
        return list(pool.map(lambda r: site.connect(*r), requests))


def test_a_crowd_reads_each_byte_about_once(kind=Server, count=150, chosen=slice(None)):
    size = 400_000
    with serving(64, kind=kind) as site:
        for i in range(count):
            site.put(f"k{i}", size)
        before = metric_in(site.page("metrics"), "goblin_device_read_bytes_total")
        protocols = site.plain(far(20, 200))[chosen] * count
        finish_together(open_crowd(site, [(protocols[i], [protocols[i].get(f"k{i}")], size) for i in range(count)]))
        read = metric_in(site.page("metrics"), "goblin_device_read_bytes_total") - before
        print(f"    {count * size / read:.2f} bytes sent for each byte read")
        assert count * size / 2 < read < count * size / 0.85


def test_withheld_values_are_read_about_once():
    """In store mode, memcached and Redis read a value to its end before they send any of it."""
    test_a_crowd_reads_each_byte_about_once(Store, 60, slice(1, None))


def test_steady_downloads_advance_together():
    kinds = [0] * 9 + [1, 2] * 2
    count = len(kinds)
    with serving(256, 16) as site:
        for i in range(count):
            site.put(f"k{i}", CONTENT_BYTES)
        protocols = [site.plain(far(2, 32, 1 + i))[kind] for i, kind in enumerate(kinds)]
        clients = open_crowd(site, [(p, [p.get(f"k{i}")], CONTENT_BYTES) for i, p in enumerate(protocols)])
        # On a busy machine all links queue for the relay, and TCP shares a queue in proportion to the windows.
        for client in clients:
            client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
        finish_together(clients, any)
        least = min(len(client.received) for client in clients)
        print(f"    when the first has ended, the last has {least / CONTENT_BYTES:.2f} of its bytes")
        assert least > CONTENT_BYTES / 2


def test_lent_slots_come_back_for_a_burst():
    with serving(32) as site:
        site.put("video", CONTENT_BYTES)
        site.put("page", 100_000)
        http = site.plain(far(50))[0]
        for viewer in open_crowd(site, [(http, [http.get("video")], CONTENT_BYTES)] * 8):
            until(lambda v=viewer: v.step() or len(v.received) > MIB // 4, "the start of the video", pause_s=0.001)
        finish_together(open_crowd(site, [(http, [http.get("page")], 100_000), (http, http.put("up", 100_000))] * 145))


def test_a_distant_origin_sends_at_full_speed():
    with serving(128, kind=DistantProxy) as site:
        http = site.protocols()[0]
        assert request(http, [http.get(f"bucket/eager/{CONTENT_BYTES}/a")], CONTENT_BYTES) == "served"
        expect_slow_start(site.origin_port, CONTENT_BYTES, "a miss")


def sockets_of(port, end=LOCAL):
    rows = map(str.split, pathlib.Path("/proc/net/tcp").read_text().splitlines()[1:])
    return [row for row in rows if row[end].endswith(f":{port:04X}")]


def pause_in_response(site, http, key):
    viewer = Client(http, [http.get(key)], CONTENT_BYTES)
    site.stack.callback(viewer.close)
    until(lambda: viewer.step() or viewer.received, "the start of the response", TIMEOUT_S, 0.005)
    return viewer


def expect_quick_miss(site, behaviour, size):
    http, depths, before = site.protocols()[0], overload.links().depths, None
    deadline = time.monotonic() + TIMEOUT_S
    # Only the next miss may have many round trips. A probe of a closed window adds one.
    while before is None or any(now > depth + 2 for now, depth in zip(depths, before)):
        assert time.monotonic() < deadline, "a paused response keeps arriving from the origin"
        before = depths.tolist()
        time.sleep(2.5)
    before = depths.tolist()
    assert request(http, [http.get(f"bucket/{behaviour}/{size}/probe")], size) == "served"
    trips = max(depths[port] - depth for port, depth in enumerate(before) if port != site.origin_port) // 2 - 1
    print(f"    an {behaviour} miss of {size} bytes: {trips} round trips, at best {ideal_trips(size)}", flush=True)
    assert trips <= ideal_trips(size) + SLACK_TRIPS


def test_paused_relays_slow_no_miss():
    """Each paused response may get the connection whose window the miss before it has opened."""
    with serving(64, kind=DistantProxy) as site:
        http = site.protocols()[0]
        for number in range(14):
            assert request(http, [http.get(f"bucket/eager/{CONTENT_BYTES}/{number}")], CONTENT_BYTES) == "served"
            pause_in_response(site, http, f"bucket/eager-private/{CONTENT_BYTES}/{number}")
        expect_quick_miss(site, "eager", 1000000)


def paused_viewers_leave_their_windows(behaviour, fields, size):
    """Viewers pause with open windows, in groups that each could take all memory for windows. With a
    spool, their transfers would finish instead."""
    with serving(128, kind=PacedProxy) as site:
        http, viewers = site.protocols()[0], []
        for group in range(2):
            for number in range(12):
                viewers.append(Client(http, [http.head("GET", f"bucket/{behaviour}/{size}/{group}-{number}", fields)], size))
                site.stack.callback(viewers[-1].close)
            until(lambda: not [v.step() for v in viewers if len(v.received) < MIB], "the start of the videos",
                  TIMEOUT_S, 0.001)
            time.sleep(2.5)
        expect_quick_miss(site, behaviour, 2 * CONTENT_BYTES)
        finish_together(viewers[::3])


def test_paused_relays_slow_no_relay():
    paused_viewers_leave_their_windows("eager-private", {}, 2 * CONTENT_BYTES)


def test_paused_runs_slow_no_miss():
    paused_viewers_leave_their_windows("eager", {"range": "bytes=0-"}, 5 * CONTENT_BYTES)


@contextlib.contextmanager
def viewer_paused_at(position, behaviour):
    """Yields once the origin's socket has been emptied into the spool."""
    with serving(256, kind=PacedProxy) as site:
        http, size = site.protocols()[0], 8 * CONTENT_BYTES
        viewer = Client(http, [http.get(f"bucket/{behaviour}/{size}/video")], size)
        site.stack.callback(viewer.close)
        read_up_to(viewer, position)
        await_quiet_origin(site)
        yield site, viewer


def read_up_to(viewer, position):
    until(lambda: viewer.step() or viewer.ended or len(viewer.received) >= position, "the video", TIMEOUT_S, 0.001)


def await_quiet_origin(site):
    before = None
    while before != (before := site.metric("origin_bytes_total")):
        time.sleep(2.5)
    return before


def test_a_paused_viewer_gets_all_that_came_before_a_cut():
    with viewer_paused_at(3 * MIB, "eager-cut-private") as (_, viewer):
        read_up_to(viewer, 2 * TURN_BYTES)
        assert viewer.received.partition(b"\r\n\r\n")[2] == content(TURN_BYTES)


def test_an_origin_sees_the_pace_of_a_viewer_behind_the_spool():
    """An origin that is read more slowly than its client reads would time out sooner than without a proxy."""
    with viewer_paused_at(3 * MIB, "eager-private") as (site, viewer):
        before = site.metric("origin_bytes_total")
        read_up_to(viewer, 4 * MIB)
        assert await_quiet_origin(site) - before > 0.7 * MIB


def test_an_origin_sees_the_pace_of_a_viewer_that_slows_down():
    """Sockets that stay full after a fast start would hide the viewer's later progress from the origin."""
    class NearPacedProxy(Proxy):
        def options(self):
            return [*super().options(), "--response-spool", "0"]

    with serving(2048, kind=NearPacedProxy) as site:
        http, size = site.protocols()[0], 32 * CONTENT_BYTES
        for behaviour, fields in ("eager-private", {}), ("eager", {"range": "bytes=0-"}):
            viewer = Client(http, [http.head("GET", f"bucket/{behaviour}/{size}/video", fields)], size, narrow=False)
            viewer.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 17)
            site.stack.callback(viewer.close)
            read_up_to(viewer, 12 * MIB)
            await_quiet_origin(site)
            unsent = max(int(row[4].partition(":")[0], 16) for row in sockets_of(http.port))
            unread = max(int(row[4].partition(":")[2], 16) for row in sockets_of(site.origin_port, PEER))
            print(f"    an {behaviour} response has {unsent // 1024} KiB unsent and {unread // 1024} KiB unread")
            assert 0 < unsent < MIB // 2 and 0 < unread < MIB // 2
            viewer.close()


def test_a_pause_leaves_no_origin_retransmitting():
    """Its timer would double throughout the pause, and the viewer would then wait for it."""
    with viewer_paused_at(TURN_BYTES - MIB // 4, "eager-then-slow-private") as (site, _):
        until(lambda: [row[5][:2] for row in sockets_of(site.origin_port) if row[3] == "01"] == ["04"],
              "the origin to probe a closed window", 30)


def test_paused_runs_evict_no_unread_pages():
    class SmallCache(PacedProxy):
        def options(self):
            return [*super().options(), "--store-size", "64M"]

    with serving(256, kind=SmallCache) as site:
        http, size = site.protocols()[0], 8 * CONTENT_BYTES
        for number in range(5):
            viewer = Client(http, [http.head("GET", f"bucket/eager/{size}/{number}", {"range": "bytes=0-"})], size)
            site.stack.callback(viewer.close)
            read_up_to(viewer, 3 * MIB)
            fetched = await_quiet_origin(site)
        print(f"    {fetched // MIB} MiB were fetched")
        assert fetched < 48 * MIB


def test_paused_relays_leave_a_miss_its_buffer():
    with serving(128, kind=Proxy) as site:
        http = site.protocols()[0]
        for number in range(40):
            pause_in_response(site, http, f"bucket/private/{CONTENT_BYTES}/{number}")
        waits = site.metric("waits_bytes_total")
        assert request(http, [http.get("bucket/eager/1000000/probe")], 1000000) == "served"
        assert site.metric("waits_bytes_total") == waits


def test_relays_continue_after_their_windows_went_back():
    with serving(128, kind=Proxy) as site:
        http = site.protocols()[0]
        viewers = [pause_in_response(site, http, f"bucket/private/{CONTENT_BYTES}/{n}") for n in range(20)]
        resume_at = time.monotonic() + 14.5  # the origin probes a closed window after 13 s, and again after 26 s
        for _ in range(600):  # more than the budget has first windows
            pause_in_response(site, http, site.small)
        time.sleep(max(0, resume_at - time.monotonic()))
        finish_together(viewers)


def test_vanished_clients_slow_nobody():
    def count_sockets_with_few_timeouts():
        return sum(row[5].startswith("01:") and int(row[6], 16) < 5 for row in sockets_of(http.port))

    with serving(64) as site:
        site.put("video", CONTENT_BYTES)
        for number in range(25):
            http = site.plain(far(20, 0, 100 + number))[0]
            viewer = site.connect(http, [http.get("video") * 4], CONTENT_BYTES)
            until(lambda v=viewer: v.step() or len(v.received) > (3 * MIB if number < 8 else MIB // 2),
                  "the start of the video", TIMEOUT_S, 0.001)
            overload.links().cut(http.host)
        until(lambda: count_sockets_with_few_timeouts() == 0, "TCP to notice", TIMEOUT_S)
        expect_full_speed(site, site.plain(FAR)[:1], 1000000)


def count_waiting(port):
    """A listening socket has the state 0A, and its receive queue is its backlog."""
    return sum(int(row[4].split(":")[1], 16) for row in sockets_of(port) if row[3] == "0A")


@contextlib.contextmanager
def without_free_slots():
    with contextlib.ExitStack() as stack:
        site = Server(stack, stack.enter_context(scratch("distance")),
                      stack.enter_context(contextlib.closing(Container(32))))
        site.start(*site.options())
        count = 400  # more than the container has slots
        for _ in range(count):
            site.connect(site.plain()[1], [])
        until(lambda: count_waiting(site.plain()[1].port) == 0,
              "an empty backlog", TIMEOUT_S)
        until(lambda: site.metric("rejected_total") > 0, "a refusal", TIMEOUT_S)
        yield site


def socket_bytes(site):
    return site.container.sample(site.process.pid)["sockets"]


@contextlib.contextmanager
def backlog_of(site, host, count):
    """Yields memcached clients that wait to be accepted. The server is stopped until the block ends."""
    def count_established():
        return sum(row[3] == "01" and row[PEER].startswith(peer) for row in sockets_of(port))

    port, peer = site.plain()[1].port, socket.inet_aton(host)[::-1].hex().upper()
    os.kill(site.process.pid, signal.SIGSTOP)
    try:
        with concurrent.futures.ThreadPoolExecutor(100) as pool:
            clients = [site.stack.enter_context(client) for client in
                       pool.map(lambda _: socket.create_connection((host, port), TIMEOUT_S), range(count))]
        until(lambda: count_established() == count, "the handshakes", TIMEOUT_S)
        yield clients
    finally:
        os.kill(site.process.pid, signal.SIGCONT)


def test_a_crowd_is_refused_in_turn():
    """A closed socket holds 4 KiB until its peer acknowledges the close, so 900 refusals in one round trip
    would take 3.5 MiB. A busy machine can only lengthen the time that is checked."""
    with without_free_slots() as site:
        with backlog_of(site, FAR, 900) as clients:
            start = time.monotonic()
        for client in clients:
            with client.makefile("rb") as stream:
                assert stream.read() == b"ERROR Too many open connections\r\n"
        assert time.monotonic() - start > 0.6


def test_refused_clients_that_vanish_keep_no_socket_memory():
    with without_free_slots() as site:
        host = far(10, 0, 99)
        refused = site.metric("rejected_total")
        with backlog_of(site, host, 200):
            before = socket_bytes(site)
            overload.links().cut(host)
        until(lambda: site.metric("rejected_total") >= refused + 200, "the refusals", TIMEOUT_S)
        until(lambda: socket_bytes(site) - before < 400_000, "the kernel to free the closed sockets", 20)


def test_seeded_rounds():
    os.setpriority(os.PRIO_PROCESS, 0, PRIORITY)
    overload.run_rounds(lambda seed, number: overload.run_round(seed, number, host=far(10)), 3)


def setUpModule():
    overload.links()
    with contextlib.suppress(PermissionError):
        os.nice(-15)  # the fixed cases need little CPU, but a peer that waits for it misses round trips
