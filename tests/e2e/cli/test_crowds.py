"""Crowds of idle and slow clients around a server with the default memory.

New requests must be answered, the slow clients must get what they asked for, and the accounts and
the RSS must stay within their budgets. In manual_measure, each kind of crowd meets a server of its own
whose RAM is full, and the slowest of each kind of new request must take at most 100 ms.
"""
import contextlib
import http.client
import os
import random
import resource
import select
import socket
import ssl
import subprocess
import time

import launch
from launch import FOREVER, scratch, until
from testbed import need_open_files

MIB = 1 << 20
IDLE, SLOW, LIMIT_MS = 5000, 1000, 100
REFUSAL_S = 2  # the time that the server gives a refused client to send its request
MEMORY = 256 * MIB
PROGRAM = 24 * MIB  # code, libraries and stacks, which --memory does not cover
VALUE = random.Random(1).randbytes(4 * MIB)
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TLS.check_hostname = False
TLS.verify_mode = ssl.CERT_NONE


class Server(launch.Server):
    def start(self):
        super().start()
        self.memcache, self.http, self.https = self.all_ports

    def connect(self, port, narrow=False):
        """A narrow connection has the small buffers of a slow network."""
        s = socket.socket()
        s.settimeout(60)
        s.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if narrow:
            s.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 32768)
            s.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1460)
        s.connect(("127.0.0.1", port))
        return TLS.wrap_socket(s) if port == self.https else s

    def ask(self, method, path, body=b"", port=None):
        with self.connect(port or self.http) as s:
            s.sendall(head(method, path, len(body)) + body)
            return response(s)

    def command(self, text, answer):
        with self.connect(self.memcache) as s:
            s.sendall(text)
            assert receive(s, len(answer)) == answer, text[:40]

    def metrics(self):
        lines = self.ask("GET", "/metrics").body.decode().splitlines()
        pairs = (line.rsplit(" ", 1) for line in lines if not line.startswith("#"))
        return {name: float(value) for name, value in pairs}

    def peak_rss(self):
        with open(f"/proc/{self.pid}/status") as status:
            return next(int(line.split()[1]) for line in status if line.startswith("VmHWM")) * 1024


def gauge(metrics, name):
    (value,) = (v for n, v in metrics.items() if n.endswith(name))
    return value


@contextlib.contextmanager
def serve(*options):
    with scratch("crowds") as d:
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt",
                        "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=localhost", "-keyout",
                        d + "/key", "-out", d + "/pem"], check=True, capture_output=True)
        any_port = "127.0.0.1:0"
        server = Server.serve(
            d, "--store", d + "/store", "--store-size", "1G", "--memcache", any_port, "--http", any_port,
            "--https", any_port, "--certificate", f"{d}/pem:{d}/key", "--drain-timeout", "1s",
            "--request-timeout", "10m", "--stall-timeout", "10m", "--log-file", d + "/log", *options,
            patience_s=FOREVER)
        try:
            assert server.ask("PUT", "/big", VALUE).status == 201
            assert server.ask("PUT", "/object", VALUE[:MIB]).status == 201
            yield server
        finally:
            server.stop(patience_s=None)


def head(method, path, length=0):
    return f"{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n\r\n".encode()


def response(s):
    r = http.client.HTTPResponse(s)
    r.begin()
    r.body = r.read()
    return r


def receive(s, length):
    data = bytearray()
    while len(data) < length:
        piece = s.recv(length - len(data))
        assert piece, "closed early"
        data += piece
    return bytes(data)


def is_closed(s):
    s.setblocking(False)
    try:
        return s.recv(1) == b""
    except BlockingIOError:
        return False


class Upload:
    """Of a value that is stored at once, or of one that is streamed."""

    def __init__(self, server, port, number):
        self.server, self.key = server, f"up{number}"
        self.value = VALUE[number:number + (200_000 if number % 2 else 1_500_000)]
        self.text = port == server.memcache
        self.socket = server.connect(port, narrow=True)
        self.socket.sendall(f"set {self.key} 0 0 {len(self.value)}\r\n".encode() if self.text
                            else head("PUT", "/" + self.key, len(self.value)))
        self.at = 0
        self.step(12000)

    def step(self, length=2000):
        self.socket.sendall(self.value[self.at:self.at + length])
        self.at += length

    def finish(self):
        self.socket.sendall(self.value[self.at:] + (b"\r\n" if self.text else b""))
        if self.text:
            assert receive(self.socket, 8) == b"STORED\r\n"
        else:
            assert response(self.socket).status == 201
        assert self.server.ask("GET", "/" + self.key).body == self.value


class Download:
    def __init__(self, server, port, _number):
        self.text = port == server.memcache
        self.socket = server.connect(port, narrow=True)
        self.socket.sendall(b"get big\r\n" if self.text else head("GET", "/big"))
        self.data = b""

    def step(self):
        self.data += self.socket.recv(8192)

    def finish(self):
        end = b"\r\n" if self.text else b"\r\n\r\n"
        while end not in self.data:
            self.step()
        body = self.data.split(end, 1)[1]
        assert body + receive(self.socket, len(VALUE) - len(body)) == VALUE


class Head:
    def __init__(self, server, port, _number):
        self.socket = server.connect(port)
        self.socket.sendall(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\nSlow: ")

    def step(self):
        self.socket.sendall(b"x")

    def finish(self):
        self.socket.sendall(b"\r\n\r\n")
        assert response(self.socket).status == 200


def new_requests(server):
    """Each on a new connection. Returns their milliseconds."""
    def fetch(path, body, port=None):
        r = server.ask("GET", path, port=port)
        assert r.status == 200 and body in (None, r.body), (path, r.status)

    def store(path, body):
        assert server.ask("PUT", path, body).status in (201, 204), path

    value = b"VALUE object 0 %d\r\n%s\r\nEND\r\n" % (MIB, VALUE[:MIB])
    times = {}
    for name, request in (
            ("healthz", lambda: fetch("/healthz", None)),
            ("https", lambda: fetch("/healthz", None, server.https)),
            ("PUT 1K", lambda: store("/small", VALUE[:1024])),
            ("PUT 4M", lambda: store("/large", VALUE)),
            ("GET 1M", lambda: fetch("/object", VALUE[:MIB])),
            ("set", lambda: server.command(b"set k 0 0 1\r\nv\r\n", b"STORED\r\n")),
            ("get 1M", lambda: server.command(b"get object\r\n", value))):
        begun = time.monotonic()
        request()
        times[name] = (time.monotonic() - begun) * 1000
    return times


def idle_crowd(server, speaks):
    crowd = []
    for _ in range(IDLE):
        crowd.append(server.connect(server.http))
        if speaks:
            crowd[-1].sendall(head("GET", "/healthz"))
            assert response(crowd[-1]).status == 200
    return crowd


def slow_crowd(server, kinds):
    """`kinds`: pairs of a class and a protocol, taken in turn."""
    return [kind(server, getattr(server, protocol), i // len(kinds) + i % len(kinds) * SLOW)
            for i, (kind, protocol) in ((i, kinds[i % len(kinds)]) for i in range(SLOW))]


def check_budgets(server):
    metrics = server.metrics()
    used, budget = gauge(metrics, "_network_bytes"), gauge(metrics, "_network_budget_bytes")
    assert used <= budget <= MEMORY / 2, (used, budget)
    assert server.peak_rss() <= MEMORY + PROGRAM, server.peak_rss()
    return used


MIX = [(kind, protocol) for kind in (Upload, Download) for protocol in ("http", "https", "memcache")]
MIX.append((Head, "http"))


def test_idle_connections_yield_their_memory():
    with serve("--network-memory", "16M") as server:
        idle = idle_crowd(server, speaks=True)
        new_requests(server)
        assert is_closed(idle[0]) and not is_closed(idle[-1]), "the oldest go first"
        for s in idle:
            s.close()


def test_crowds_keep_nobody_out():
    with serve("--memory", "256M", "--connections", str(IDLE - 500)) as server:
        router = server.connect(server.memcache)
        idle = idle_crowd(server, speaks=True)
        new_requests(server)
        assert is_closed(idle[0]) and not is_closed(idle[-1]), "the oldest go first"
        slow = slow_crowd(server, MIX)
        for client in slow:
            client.step()
        new_requests(server)
        check_budgets(server)
        assert not is_closed(router)
        for client in slow[::23]:
            client.finish()
        for s in idle + [client.socket for client in slow]:
            s.close()
        until(lambda: gauge(server.metrics(), "_network_budget_bytes") <= MEMORY / 8,
              "the store's memory to be returned")


def fill_memcached_port(server, held, waits):
    """A client beyond the limit gets an error or, with `waits`, its turn when another has left."""
    held.append(server.connect(server.memcache))
    answer = b"MN\r\n"
    while answer == b"MN\r\n":
        held.append(server.connect(server.memcache))
        held[-1].sendall(b"mn\r\n")
        while waits and not select.select([held[-1]], [], [], 0.01)[0]:
            held[-2].sendall(b"stats\r\n")
            stats = b""
            while not stats.endswith(b"END\r\n"):
                stats += held[-2].recv(9999)
            if b"accepting_conns 0" in stats and not select.select([held[-1]], [], [], 0.2)[0]:
                held.pop(-2).close()
                assert held[-1].recv(100) == b"MN\r\n"
                return
        answer = held[-1].recv(100)
    assert not waits and answer == b"ERROR Too many open connections\r\n", answer


def send_head(server, port, request):
    """Returns a new connection and the start of its response. Tries again if the server has cut
    off a client that was delayed for REFUSAL_S."""
    for _ in range(5):
        begun = time.monotonic()
        s, answer = None, b""
        with contextlib.suppress(ConnectionError, ssl.SSLError):
            s = server.connect(port)
            s.sendall(request)
            answer = s.recv(1000)
        if answer[:12] not in (b"", b"HTTP/1.1 408") or time.monotonic() - begun < REFUSAL_S:
            break
    return s, answer


def check_refusal(answer):
    assert answer.startswith(b"HTTP/1.1 503") and b"\r\nRetry-After: 1\r\n" in answer, answer


def fill_http_port(server, port, held):
    """Begins uploads until one is refused, and returns the refusal."""
    while True:
        request = head("PUT", f"/{len(held)}", 1)[:-2] + b"Expect: 100-continue\r\n\r\n"
        s, answer = send_head(server, port, request)
        if not answer.startswith(b"HTTP/1.1 100"):
            check_refusal(answer)
            return answer + s.recv(1000) if answer.endswith(b"\r\n\r\n") else answer
        held.append(s)


def a_full_port_refuses_and_leaves_the_others(*limit):
    with serve(*limit) as server:
        held = []
        fill_http_port(server, server.http, held)
        silent = [server.connect(server.http) for _ in range(20)]  # more than may await a refusal
        check_refusal(send_head(server, server.http, head("GET", "/object"))[1])
        for s in silent:
            s.close()
        server.command(b"set k 0 0 1\r\nv\r\n", b"STORED\r\n")
        assert server.ask("GET", "/object", port=server.https).body == VALUE[:MIB]
        fill_memcached_port(server, held, waits=limit[0] == "--connections")
        fill_http_port(server, server.https, held)
        held[0].sendall(b"x")
        assert response(held[0]).status == 201
        for s in held:
            s.close()


def check_trickle(connect):
    """Leaves one slot free, which each client keeps until it is evicted 50 ms later. To serve a crowd in
    turn would take most of a minute, so most of it must be refused instead."""
    with contextlib.ExitStack() as stack:
        held = []
        while True:
            s = stack.enter_context(connect())
            s.sendall(head("PUT", f"/{len(held)}", 1)[:-2] + b"Expect: 100-continue\r\n\r\n")
            if not s.recv(1000).startswith(b"HTTP/1.1 100"):
                break
            held.append(s)
        s.close()
        held[0].sendall(b"x")
        assert response(held[0]).status == 201

        def send_get():
            client = stack.enter_context(connect())
            with contextlib.suppress(BrokenPipeError):  # a refusal can be faster
                client.sendall(head("GET", "/0"))
            return client

        until(lambda: response(send_get()).status == 200, "the free slot")
        crowd = [send_get() for _ in range(900)]
        statuses = [response(client).status for client in crowd]
        assert set(statuses) == {200, 503}, set(statuses)
        assert statuses.count(200) < len(crowd) // 2, statuses.count(200)


def test_a_trickle_of_free_slots_keeps_nobody_in_the_backlog():
    with serve("--connections", "60", "--threads", "1") as server:
        check_trickle(lambda: server.connect(server.http))


def test_a_trickle_of_free_slots_keeps_nobody_waiting_at_a_unix_socket():
    def connect():
        s = socket.socket(socket.AF_UNIX)
        s.connect(d + "/socket")
        s.settimeout(60)
        return s

    with scratch("crowds") as d, serve("--connections", "60", "--threads", "1", "--http", d + "/socket"):
        check_trickle(connect)


def test_a_trickle_of_free_descriptors_keeps_nobody_in_the_backlog():
    with serve("--connections", "5000", "--threads", "1") as server:
        limit = len(os.listdir(f"/proc/{server.pid}/fd")) + 30
        resource.prlimit(server.pid, resource.RLIMIT_NOFILE, (limit, limit))
        check_trickle(lambda: server.connect(server.http))


def test_a_refusal_names_its_resource():
    for resource_name, options in ((b"connections", ("--connections", "60")),
                                   (b"memory", ("--network-memory", "1M", "--threads", "1")),
                                   (b"descriptors", ("--connections", "5000"))):
        with serve(*options) as server:
            if resource_name == b"descriptors":
                limit = len(os.listdir(f"/proc/{server.pid}/fd")) + 50
                resource.prlimit(server.pid, resource.RLIMIT_NOFILE, (limit, limit))
            held = []
            assert fill_http_port(server, server.http, held).endswith(b": " + resource_name + b"\n")
            for s in held:
                s.close()


def test_the_end_of_a_lack_of_descriptors_is_reported():
    """No further client connects, so no accept shows the server that descriptors are free."""
    with serve("--connections", "5000") as server, server.connect(server.memcache) as monitor:
        def reports(line):
            monitor.sendall(b"stats\r\n")
            stats = b""
            while not stats.endswith(b"END\r\n"):
                stats += receive(monitor, 1)
            return line in stats

        assert reports(b"accepting_conns 1")
        limit = len(os.listdir(f"/proc/{server.pid}/fd")) + 50
        resource.prlimit(server.pid, resource.RLIMIT_NOFILE, (limit, limit))
        held = []
        until(lambda: fill_http_port(server, server.http, held) and reports(b"accepting_conns 0"),
              "the limit")
        for s in held:
            s.close()
        until(lambda: reports(b"accepting_conns 1"), "the gauge")


def measure(name, gather):
    with serve("--memory", "256M") as server:
        with server.connect(server.memcache) as s:
            for i in range(60000):  # fills the store's RAM
                s.sendall(b"set f%d 0 0 4000 noreply\r\n%s\r\n" % (i, VALUE[:4000]))
            s.sendall(b"mn\r\n")
            receive(s, 4)
        crowd = gather(server)
        arrival = max(new_requests(server).values())  # behind the crowd's own first requests
        worst = {}
        for turn in range(50):  # a slow client moves in every fifth
            for client in crowd[turn % 5::5] if len(crowd) == SLOW else []:
                client.step()
            worst = {n: max(ms, worst.get(n, 0)) for n, ms in new_requests(server).items()}
        used = check_budgets(server)
        print(f"{name:20}", *(f"{n} {ms:3.0f}," for n, ms in worst.items()),
              f"as the crowd arrives {arrival:3.0f},", f"network {used / MIB:.0f} MiB, peak RSS {server.peak_rss() / MIB:.0f} MiB,",
              f"load {os.getloadavg()[0]:.1f}", flush=True)
        for client in crowd:
            getattr(client, "socket", client).close()
        return max(worst.values()) <= LIMIT_MS


def setUpModule():
    need_open_files(IDLE + 2 * SLOW)


def test_a_port_that_is_full_of_connections():
    a_full_port_refuses_and_leaves_the_others("--connections", "60")


def test_a_port_that_is_out_of_memory():
    a_full_port_refuses_and_leaves_the_others("--network-memory", "4M")


def manual_measure():
    crowds = {"nobody": lambda server: [],
              "idle": lambda server: idle_crowd(server, True),
              "silent": lambda server: idle_crowd(server, False),
              "mix": lambda server: slow_crowd(server, MIX)}
    for kind, protocol in MIX:
        crowds[f"{protocol} {kind.__name__.lower()}s"] = (
            lambda server, only=(kind, protocol): slow_crowd(server, [only]))
    print("The slowest of 50 requests of each kind, in ms:")
    assert all([measure(name, gather) for name, gather in crowds.items()])
