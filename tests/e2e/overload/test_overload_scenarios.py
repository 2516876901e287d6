"""Fixed loads in a small container that the random mixes of overload.py would rarely draw."""
import collections
import contextlib
import ctypes
import http.client
import os
import pathlib
import re
import socket
import struct
import subprocess
import time
import unittest

from clients import CONTENT_BYTES, TIMEOUT_S, Client, Http, content
from container import Container
from launch import scratch, until
from overload import (ANY_PORT, FAST, MISSES, STEP_S, STILL, STORES, Deployment, Proxy, check_memory, check_service,
                      command, forwarded_upload, large_upload, miss, repeated_field, request, slow_download)

KERNEL_MIB = 4  # for threads, sockets and page tables, which a container is charged for too
PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT, WAIT_FOR_THREADS = 17, 0x4206, 0x4207, 0x40000000
DATA_PACKETS_IN = 152  # the offset of tcpi_data_segs_in


def slow_downloads_are_all_admitted(kind, store, behaviour, count):
    """With --memory 32M. In an empty store, the file is soon in RAM as a whole."""
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(scratch("overload"))
        site = kind(stack, directory, stack.enter_context(contextlib.closing(Container(64))))
        site.prepare(STORES[store])
        site.container.watch(site.process.pid)
        protocol = site.protocols()[0]
        for _ in range(5):
            assert request(protocol, [protocol.get(site.large)], CONTENT_BYTES) == "served"
        # Until they close, these fast downloads may hold socket memory that the crowd needs.
        until(lambda: site.metric("connections") == 1, "the first connections to close", TIMEOUT_S)
        crowd = [behaviour(site, protocol, number) for number in range(count)]
        for client in crowd:
            stack.callback(client.close)
        until(lambda: [client.step() for client in crowd] and all(c.received or c.ended for c in crowd),
              "the downloads to begin", TIMEOUT_S, STEP_S)
        statuses = collections.Counter(bytes(client.received[9:12]) for client in crowd)
        assert statuses == {b"200": count}, (
            statuses, re.findall(r"goblin_server_(?:closed|rejected)_total.* [1-9].*", site.page("metrics")))
        check_service(site, True)
        check_memory(site)


def test_a_fast_origin_gets_a_large_window_beside_a_crowd():
    """A transfer moves one receive buffer in a round trip, so a distant origin needs a large one."""
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(scratch("overload"))
        site = Proxy(stack, directory, stack.enter_context(contextlib.closing(Container(256))))
        origin = site.origin()
        site.start("--proxy", origin, "--origin-timeout", "10m", "--memcache", ANY_PORT)
        protocol = site.protocols()[0]
        for number in range(100):
            client = MISSES[0](site, protocol, number)
            stack.callback(client.close)
            client.step()
        until(lambda: site.metric("origin_transfers") == 100, "the silent transfers", TIMEOUT_S)
        assert request(protocol, [protocol.get(site.large)], CONTENT_BYTES) == "served"
        sockets = subprocess.check_output(["ss", "-tnmiOH", "dst", origin.split("/")[-1]], text=True)
        buffers = [int(size) for size in re.findall(r",rb(\d+),.* bytes_received:\d{7}", sockets)]
        assert len(buffers) == 1 and buffers[0] >= 256 << 10, buffers


@contextlib.contextmanager
def full_site(kind, mib, store="full of keys"):
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(scratch("overload"))
        site = kind(stack, directory, stack.enter_context(contextlib.closing(Container(mib))))
        site.prepare(STORES[store])
        site.container.watch(site.process.pid)
        yield site
        site.process.stop()  # a development build then asserts that no memory has leaked


@contextlib.contextmanager
def wave(site, behaviour, protocol, count):
    """Yields after the clients have run for a second, and then closes them."""
    with contextlib.ExitStack() as stack:
        crowd = [stack.enter_context(contextlib.closing(behaviour(site, protocol, number)))
                 for number in range(count)]
        for _ in range(5):
            for client in crowd:
                client.step()
            time.sleep(STEP_S)
        yield


@contextlib.contextmanager
def stopped_thread(pid, name):
    """Stops one thread of a child process, as a busy host may."""
    ptrace = ctypes.CDLL(None).ptrace
    thread, = (int(task.name) for task in pathlib.Path(f"/proc/{pid}/task").iterdir()
               if (task / "comm").read_text().strip() == name)
    if ptrace(PTRACE_SEIZE, thread, None, None) != 0:
        raise unittest.SkipTest("ptrace is not permitted")
    assert ptrace(PTRACE_INTERRUPT, thread, None, None) == 0
    os.waitpid(thread, WAIT_FOR_THREADS)
    try:
        yield
    finally:
        ptrace(PTRACE_DETACH, thread, None, None)


class TwoLoops(Deployment):
    def options(self):
        return [*super().options(), "--threads", "2"]


def test_sockets_on_their_way_to_a_stalled_loop_fit_the_budget():
    """Each client fills its first window before the loop that will serve it has seen the socket."""
    with full_site(TwoLoops, 32, "empty") as site:
        memcached = site.protocols()[2]
        with stopped_thread(site.process.pid, "goblin-loop-1"):
            with wave(site, command(b"get " + b"small " * 70000 + b"\r\n"), memcached, 600):
                print("   ", site.container.peaks)
                check_memory(site)


def test_waves_fit_the_container():
    """Each wave leaves worker threads and free heap memory that the next one cannot use."""
    with full_site(Deployment, 32) as site:
        http, _, memcached = site.protocols()
        admin = Http(site.process.ports["admin"])
        assert request(http, http.put("log", 900_000)) == "served"
        waves = [(command(b"get " + b"small " * 70000 + b"\r\n"), memcached),
                 (command(b"append log 0 0 1\r\nx\r\n"), memcached), (command(b"stats\r\n" * 500), memcached),
                 (command(http.get("?limit=10000") * 20), http), (command(admin.get("metrics") * 50), admin),
                 (large_upload, http)]
        for behaviour, protocol in 2 * waves:
            with wave(site, behaviour, protocol, 250):
                check_memory(site)
        assert site.container.peaks["charged"] <= 32 - KERNEL_MIB, site.container.peaks


def buffers_of_misses_leave_memory_for_hits(behaviour):
    with full_site(Proxy, 64) as site:
        protocol = site.protocols()[0]
        with wave(site, behaviour, protocol, 300):
            hits = [slow_download(site, protocol, number) for number in range(10)]
            for hit in hits:
                site.stack.callback(hit.close)
                hit.step()
            assert {hit.finish() for hit in hits} == {"served"}
            # Refused uploads linger for 5 s, unless a new client needs their memory.
            until(lambda: site.metric("network_bytes") <= site.metric("network_budget_bytes") * 27 / 32,
                  "the misses to leave memory for hits", 6, STEP_S)
            check_memory(site)


def test_appends_leave_memory_for_hits():
    with full_site(Deployment, 64) as site:
        with wave(site, command(b"append large 0 0 1\r\nx\r\n"), site.protocols()[2], 100):
            assert site.metric("network_bytes") <= site.metric("network_budget_bytes") * 7 / 8
            check_service(site, True)


class Impatient(TwoLoops):
    def options(self):
        return [*super().options(), "--drain-timeout", "10ms"]


def test_a_stop_waits_for_the_appends_of_closed_connections():
    """They wait for memory, the reader or a stream, so at times no worker has a job of theirs."""
    with full_site(Impatient, 64, "empty") as site:
        for number in range(100):
            client = command(b"append large 0 0 1\r\nx\r\n")(site, site.protocols()[2], number)
            site.stack.callback(client.close)
            client.step()
        until(lambda: site.metric("streams") > 0, "the first append")


def test_small_allowances_wait_for_no_delayed_acknowledgement():
    """That would add 40 ms to every response after a connection's first."""
    with full_site(Deployment, 32, "empty") as site:
        protocol = site.protocols()[0]
        with wave(site, slow_download, protocol, 200), contextlib.closing(
                http.client.HTTPConnection("127.0.0.1", protocol.port, TIMEOUT_S)) as connection:
            times = []
            for _ in range(20):
                began = time.monotonic()
                connection.request("GET", "/" + site.large, headers={"Range": "bytes=0-9999"})
                assert connection.getresponse().read() == content(10000)
                times.append(time.monotonic() - began)
            assert min(times[2:]) < 0.04, times


def test_an_upload_continues_when_the_spool_has_space_again():
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(scratch("overload"))
        site = Deployment(stack, directory, stack.enter_context(contextlib.closing(Container(128))))
        site.start(*site.options(), "--store-size", "64M", "--uploads", "2")
        protocol, crowd = site.protocols()[0], []
        while len(crowd) < 80:  # the first keeps the only writer, and the others fill the spool
            crowd.append(large_upload(site, protocol, len(crowd)))
            stack.callback(crowd[-1].close)
            until(lambda: site.metric("streams") + site.metric("streams_waiting") == len(crowd),
                  "the upload to become a stream", TIMEOUT_S)
        for client in crowd[1:-1]:
            client.close()
        assert crowd[-1].finish() == "served"


def test_pooled_connections_keep_their_windows_and_get_whole_packets():
    def count(connection, offset):  # of struct tcp_info
        return struct.unpack_from("I", connection.sock.getsockopt(socket.SOL_TCP, socket.TCP_INFO, 160), offset)[0]

    def exchange(*args):
        for connection in pool:
            connection.request(*args)
            response = connection.getresponse()
            assert response.read() == b"" or response.status == 200

    def receive_buffers():
        sockets = subprocess.check_output(["ss", "-tnmH", "src", f"127.0.0.1:{port}"], text=True)
        return sum(map(int, re.findall(r",rb(\d+),", sockets)))

    with full_site(Deployment, 64, "empty") as site:
        port = site.protocols()[0].port
        pool = [http.client.HTTPConnection("127.0.0.1", port, TIMEOUT_S) for _ in range(20)]
        for connection in pool:
            site.stack.callback(connection.close)
        exchange("PUT", "/pooled", content(900_000))
        before = receive_buffers()
        time.sleep(2.5)
        assert receive_buffers() >= before, "a window was taken back after a short rest"
        exchange("PUT", "/pooled", content(4000))
        before = [count(connection, DATA_PACKETS_IN) for connection in pool]
        exchange("GET", "/pooled")
        packets = [count(connection, DATA_PACKETS_IN) - earlier for connection, earlier in zip(pool, before)]
        assert packets.count(1) > len(pool) / 2, packets


def test_a_receive_buffer_holds_the_packets_of_its_peer():
    """Otherwise the peer waits 200 ms before each. Few connections give each a larger buffer at first."""
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(scratch("overload"))
        site = Deployment(stack, directory, stack.enter_context(contextlib.closing(Container(128))))
        site.start(*site.options(), "--connections", "256")
        protocol = site.protocols()[-1]
        for _ in range(150):
            client = stack.enter_context(contextlib.closing(Client(protocol, protocol.put("key", 900_000), narrow=False)))
            assert client.finish() == "served"
            port = client.socket.getsockname()[1]
            state = subprocess.check_output(["ss", "-tnmH", "src", f"127.0.0.1:{protocol.port}", "dst", f"127.0.0.1:{port}"],
                                            text=True)
            packet = client.socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG)
            assert int(re.search(r",rb(\d+),", state)[1]) >= 2 * packet, (state, packet)


def test_a_new_tls_client_is_not_evicted_before_its_request():
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(scratch("overload"))
        site = Deployment(stack, directory, stack.enter_context(contextlib.closing(Container(64))))
        site.start(*site.options(), "--connections", "1")
        protocol = site.protocols()[1]

        def is_served():
            with contextlib.closing(Client(protocol, protocol.put("key", 10))) as first:
                time.sleep(STEP_S)
                request(protocol, protocol.put("key", 10))
                return first.finish() == "served"
        until(is_served, "a try without a stall of this process", TIMEOUT_S, STEP_S)


def test_endless_trailers_fit_the_memory():
    with full_site(Proxy, 128, "full of values") as site:
        with wave(site, miss("trailers", 5_000_000, FAST), site.protocols()[0], 1):
            until(lambda: site.metric("origin_transfers") == 0, "the transfer to end", TIMEOUT_S, STEP_S)
            check_memory(site)


def test_start_and_restore_fit_the_container():
    """A resize at the start of a full cache, and a restore of its backup, with their default memory."""
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(scratch("overload"))
        site = Deployment(stack, directory, stack.enter_context(contextlib.closing(Container(48))))
        site.prepare(STORES["full of keys"])
        site.fill(STORES["full of values"] * 10, 3)
        site.process.stop()
        site.start("--store-size", "2G")
        site.process.stop()

        def goblin(*words, **how):
            subprocess.run([os.environ["GOBLIN"], *words], cwd=directory, check=True,
                           stdout=subprocess.DEVNULL, **how)
        goblin("backup", "store", "backup")
        goblin("restore", "backup", "new", preexec_fn=site.container.enter)
        goblin("init", "existing", "--size", "512M")
        goblin("restore", "backup", "existing", preexec_fn=site.container.enter)


def test_slow_downloads():
    slow_downloads_are_all_admitted(Deployment, "full of keys", slow_download, 700)
    slow_downloads_are_all_admitted(Proxy, "empty", slow_download, 700)
    slow_downloads_are_all_admitted(Deployment, "full of keys", repeated_field, 20)


def test_buffers_of_misses():
    buffers_of_misses_leave_memory_for_hits(forwarded_upload)
    buffers_of_misses_leave_memory_for_hits(miss("verbose", CONTENT_BYTES, STILL))
