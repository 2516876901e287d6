"""Odd requests, clients that leave, interim responses and resumed TLS sessions."""
import re
import select
import signal
import socket
import ssl
import struct
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from rig import Rig
from servers import Servers

LAST = b"GET /healthz HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n"


def request(line=b"GET /k HTTP/1.1", *fields, body=b""):
    return b"\r\n".join((line, b"Host: h", *fields, b"", body))


def get(*fields):
    return request(b"GET /k HTTP/1.1", *fields)


def put(*fields, body=b"v"):
    return request(b"PUT /k HTTP/1.1", *fields, body=body)


def chunked(body):
    return put(b"Transfer-Encoding: chunked", body=body)


# A request, and the statuses when LAST follows it. Release 0.2 gives the same.
UNCHANGED = [
    (b"GET /k HTTP/1.1\nHost: h\n\n", 200, 200),
    (b"\r\n\n" + get(), 200, 200),
    (b"GET /k HTTP/1.0\r\n\r\n", 200),
    (b"GET /k HTTP/1.0\r\nConnection: Keep-Alive\r\n\r\n", 200, 200),
    (request(b"GET /k HTTP/1.2"), 200, 200),
    (request(b"GET   /k HTTP/1.1"), 200, 200),
    (request(b"GET /k HTTP/1.1 "), 400),
    (request(b"GET /k?a b HTTP/1.1"), 200, 200),
    (request(b"GET /\xc3\xa9{|}\"^ HTTP/1.1"), 404, 200),
    (request(b"GET HTTP://h/k HTTP/1.1"), 200, 200),
    (request(b"GET /a b HTTP/1.1"), 400),
    (request(b"get /k HTTP/1.1"), 501),
    (request(b"GET /k http/1.1"), 400),
    (request(b"GET /k HTTP/2.0"), 505),
    (get(b"Connection: TE, CLOSE"), 200),
    (get(b"Proxy-Connection: close"), 200, 200),
    (get(b"Connection: Upgrade", b"Upgrade: h2c"), 200, 200),
    (get(b"Empty:", b"Blank: \t", b"Latin: \xe9", b"Tab:a\tb"), 200, 200),
    (get(b"Cookie: " + b"a=b; " * 100, b"Long: " + b"x" * 20000), 200, 200),
    (get(b"Content-Length: 0"), 200, 200),
    (get(b"Control: \x01"), 400),
    (get(b"Connection: a\x01"), 400),
    (get(b"Two Words: a"), 400),
    (get(b"Content-Length : 0"), 400),
    (get(b"A: a\rB: b"), 400),
    (get(b"Long: " + b"x" * 40000), 431),
    (request(b"GET /" + b"x" * 40000 + b" HTTP/1.1"), 414),
    (get(b"No colon"), 400),
    (b"GET /k\r\n\r\n", 400),
    (chunked(b"1;a\nb\r\nv\r\n0\r\n\r\n"), 400),
    (get(*[b"A: b"] * 1024), 431),
    (put(b"Content-Length: 001"), 204, 200),
    (put(b"Content-Length: 1", b"Connection: upgrade", b"Upgrade: h2c"), 204, 200),
    (put(b"Content-Length: 1", b"Expect: 100-Continue"), 100, 204, 200),
    (put(b"Content-Length: 1", b"Content-Length: 1"), 400),
    (put(b"Content-Length: 18446744073709551615"), 413),
    (put(b"Transfer-Encoding: chunked", b"Content-Length: 1"), 400),
    (put(b"Transfer-Encoding:", b"Content-Length: 1"), 400),
    (put(b"Transfer-Encoding: identity"), 501),
    (chunked(b"0001;a;b=\"c d\"\r\nv\r\n000\r\nA: b\r\n\r\n"), 204, 200),
    (chunked(b"1; a = b\r\nv\r\n0\r\n\r\n"), 204, 200),
    (chunked(b"0 1\r\nv\r\n0\r\n\r\n"), 400),
    (chunked(b"1\r\nvXX0\r\n\r\n"), 400),
    (chunked(b"0x1\r\nv\r\n0\r\n\r\n"), 400),
]

# Where release 0.2 guessed, closed the connection, responded twice or not at all.
CORRECTED = [
    (get(b"Folded: a", b" b"), 400),
    (get(b"Zero: a\0b"), 400),
    (request(b"GET /k\0x HTTP/1.1"), 400),
    (b"\x16\x03\x01", 400),
    (chunked(b"1\nv\n0\n\n"), 400),
    (chunked(b"1;" + b"a" * 40000 + b"\r\nv\r\n0\r\n\r\n"), 400),
    (chunked(b"1" * 17 + b"\r\n"), 400),
    (get(b": a"), 400),
    (put(b"Content-Length: -1"), 400),
    (put(b"Content-Length:"), 400),
    (put(b"Content-Length: 18446744073709551616"), 413),
    (put(b"Content-Length: 1 \t"), 204, 200),
    (request(b"POST /k HTTP/1.1"), 405, 200),
    (request(b"GET /k?" + b"a=1&" * 5000 + b" HTTP/1.1"), 200, 200),
    (get(*[b"A: b"] * 1023), 200, 200),
]


def connect(port):
    client = socket.create_connection(("127.0.0.1", port), timeout=60)
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return client


def read_all(client):
    data = b""
    try:
        while piece := client.recv(65536):
            data += piece
    except ConnectionResetError:
        pass
    return data


def statuses(data):
    return [int(status) for status in re.findall(rb"HTTP/1\.1 (\d{3}) ", data)]


def exchange(port, data):
    with connect(port) as client:
        client.sendall(data)
        return read_all(client)


class Store(Servers):
    def test_odd_requests(self):
        port = self.serve("store", "--http", "127.0.0.1:0", "--open", "http").ports["http"]
        exchange(port, put(b"Content-Length: 1") + LAST)
        for data, *expected in UNCHANGED + CORRECTED:
            with self.subTest(data[:90]):
                self.assertEqual(statuses(exchange(port, data + LAST)), expected)

    def test_a_refusal_reaches_a_client_that_sends_its_whole_body_first(self):
        port = self.serve("store", "--http", "127.0.0.1:0", "--open", "http", "--max-value", "1M").ports["http"]
        data = put(b"Content-Length: 8000000", body=bytes(8000000))
        self.assertEqual(statuses(exchange(port, data)), [413])

    def test_a_value_that_can_never_fit_gets_no_100_continue(self):
        port = self.serve("store", "--http", "127.0.0.1:0", "--open", "http", "--store-size", "64M").ports["http"]
        for mib, status in (24, 100), (33, 413), (40, 413), (70, 413):
            with self.subTest(mib), connect(port) as client:
                client.sendall(put(b"Content-Length: %d" % (mib << 20), b"Expect: 100-continue", body=b""))
                self.assertEqual(statuses(client.recv(4096)), [status])

    def test_a_refusal_in_the_middle_of_a_long_body_is_sent_at_once(self):
        piece = b"100000\r\n" + bytes(0x100000) + b"\r\n"
        for limit, status, pieces in ("1M", 413, 2), ("1G", 413, 160):
            port = self.serve(limit, "--http", "127.0.0.1:0", "--open", "http", "--store-mode", "store",
                              "--max-value", limit).ports["http"]
            with connect(port) as client:
                client.sendall(chunked(b""))
                for _ in range(pieces):
                    if not select.select([client], [], [], 0)[0]:
                        client.sendall(piece)
                self.assertEqual(statuses(client.recv(4096)), [status])
            self.assertEqual(statuses(exchange(port, get(b"Connection: close"))), [404])

    def test_a_refused_head_request_gets_no_body(self):
        port = self.serve("store", "--http", "127.0.0.1:0", "--open", "http").ports["http"]
        self.assertRegex(exchange(port, request(b"HEAD /k HTTP/1.1", b"Bad")), rb"(?s)^HTTP/1.1 400.*\r\n\r\n\Z")

    def test_blank_lines_do_not_keep_a_connection(self):
        port = self.serve("store", "--http", "127.0.0.1:0", "--open", "http", "--request-timeout", "1s").ports["http"]
        with connect(port) as client, self.assertRaises(ConnectionError):
            for _ in range(1200):
                client.sendall(b"\r\n")
                time.sleep(0.05)

    def test_late_input_does_not_cut_the_last_response(self):
        server = self.serve("store", "--http", "127.0.0.1:0", "--open", "http")
        port, value = server.ports["http"], b"v" * 1000000
        exchange(port, put(b"Content-Length: 1000000", body=value) + LAST)
        for fields in [b"Connection: close"], []:
            with connect(port) as client:
                client.sendall(get(*fields))
                client.recv(1, socket.MSG_PEEK)
                if not fields:
                    server.terminate()
                time.sleep(0.5)
                client.sendall(b"\r\n")
                self.assertTrue(read_all(client).endswith(value))
        server.wait(60)

    def test_tls_sessions_resume_on_every_loop(self):
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
                        "-nodes", "-subj", "/CN=localhost", "-keyout", "key", "-out", "pem"],
                       cwd=self.work, check=True, capture_output=True)
        (port,) = self.serve("store", "--https", "127.0.0.1:0", "--certificate", "pem:key").ports.values()
        for version in ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3:
            context = ssl.create_default_context(cafile=self.work + "/pem")
            context.maximum_version = version
            context.set_alpn_protocols(["h2", "http/1.1"])
            session = None
            for _ in range(6):  # they stay open, and so are spread over the loops
                client = context.wrap_socket(connect(port), server_hostname="localhost", session=session)
                self.addCleanup(client.close)
                client.sendall(get())
                self.assertEqual(statuses(client.recv(4096)), [404])
                self.assertEqual(client.session_reused, session is not None)
                self.assertEqual(client.selected_alpn_protocol(), "http/1.1")
                session = client.session


class Proxy(Rig):
    more = "--origin-timeout", "10m", "--origin-object", "1M", "--stall-timeout", "10m", "--admin", "0"

    def test_a_paused_client_stalls_nobody_on_what_is_not_stored(self):
        before = self.metric("server_origin_collapsed_total")
        def answer(o):
            self.until(lambda: self.metric("server_origin_collapsed_total") > before)
            o.reply(bytes(20000000))
        self.script(answer)
        with connect(self.ports[0]) as paused:
            paused.sendall(request(b"GET /large HTTP/1.1"))
            self.until(lambda: self.seen)
            self.assertEqual(len(self.ask("/large").body), 20000000)

    def test_a_refusal_before_a_reset_reaches_the_client(self):
        refused = threading.Event()
        def answer(o):
            o.rfile.read(1)
            self.server.send_signal(signal.SIGSTOP)  # so that it meets both at once
            o.head(413, 0, "Connection: close")
            o.close_connection = True
            o.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            socket.close(o.connection.detach())
            self.server.send_signal(signal.SIGCONT)
            refused.set()
        self.script(answer)
        with connect(self.ports[0]) as client:
            client.sendall(put(b"Content-Length: 1", b"Connection: close"))
            refused.wait(60)
            self.assertEqual(statuses(read_all(client)), [413])

    def test_a_cut_response_without_a_length_ends_in_a_reset(self):
        def answer(o):
            o.head(200, None, "Transfer-Encoding: chunked")
            o.wfile.write(b"1\r\na\r\n")
            o.close_connection = True
        self.script(answer)
        with connect(self.ports[0]) as client, self.assertRaises(ConnectionResetError):
            client.sendall(b"GET /cut HTTP/1.0\r\n\r\n")
            while client.recv(4096):
                pass

    def test_any_method_and_a_long_query_reach_the_origin(self):
        self.script(lambda o: o.reply(o.body(), control="no-store"))
        target = "/items?" + "&".join(f"id={i}" for i in range(3000))
        for method in "GET", "QUERY", "x-Odd_1.~", "PRI":
            self.assertEqual(self.ask(target, method=method, body=b"abc").body, b"abc")
            self.assertEqual(self.seen[-1][:2], (method, target))

    def test_interim_responses_are_forwarded_and_not_stored(self):
        go = threading.Event()
        def answer(o):
            o.head(103, None, "Link: </a.css>", "Connection: Hop", "Hop: 1")
            go.wait(60)
            o.head(102, None)
            o.reply(b"page")
        self.script(answer)
        hinted = request(b"GET /hints HTTP/1.1", b"Connection: close")
        with connect(self.ports[0]) as client:
            client.sendall(hinted)
            self.assertEqual(client.recv(4096), b"HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\n")
            go.set()
            self.assertEqual(statuses(read_all(client)), [102, 200])
        self.assertIsNone(self.stored("/hints").getheader("Link"))
        self.assertEqual(statuses(exchange(self.ports[0], hinted)), [200])
        self.assertEqual(statuses(exchange(self.ports[0], b"GET /old HTTP/1.0\r\n\r\n")), [200])

    def test_a_response_without_body_and_length_keeps_the_connection(self):
        self.script(lambda o: o.head(200 if o.command == "HEAD" else 304, None, "Cache-Control: no-store"))
        data = request(b"HEAD /none HTTP/1.1") + request(b"GET /none HTTP/1.1", b'If-None-Match: "a"',
                                                         b"Connection: close")
        heads = exchange(self.ports[0], data).split(b"\r\n\r\n")
        self.assertEqual([head[:12] for head in heads], [b"HTTP/1.1 200", b"HTTP/1.1 304", b""])

    def test_a_client_that_only_stops_sending_gets_its_response(self):
        go = threading.Event()
        def answer(o):
            go.wait(60)
            o.head(200, 4, "Cache-Control: no-store")
            time.sleep(1)
            o.wfile.write(b"late")
        self.script(answer)
        with connect(self.ports[0]) as client:
            client.sendall(request(b"GET /half HTTP/1.1"))
            client.shutdown(socket.SHUT_WR)
            client.recv(1, socket.MSG_PEEK)
            go.set()
            self.assertRegex(read_all(client), rb"(?s)^HTTP/1.1 200 OK\r\n.*\r\n\r\nlate$")

    def test_a_client_that_leaves_frees_the_connection_to_the_origin(self):
        heads = {"/poll": None, "/quiet": ["Cache-Control: no-store"],
                 "/events": ["Content-Type: text/event-stream", "Cache-Control: max-age=60"],
                 "/trickle": ["Cache-Control: no-cache", 'ETag: "a"']}
        began, ended = set(), set()
        def answer(o):
            o.close_connection = True
            if heads[o.path]:
                o.head(200, None, *heads[o.path])
            began.add(o.path)
            try:
                while not select.select([o.connection], [], [], 0.2)[0]:
                    if o.path in ("/events", "/trickle"):
                        o.wfile.write(b"x")
            finally:
                ended.add(o.path)
        self.script(answer)
        for path, head in heads.items():
            with connect(self.ports[0]) as client:
                client.sendall(request(b"GET %s HTTP/1.1" % path.encode()))
                self.until(lambda: path in began)
                if head:
                    self.assertEqual(statuses(client.recv(4096)), [200])
        self.until(lambda: ended == set(heads))


class OneOriginConnection(Rig):
    more = "--threads", "1", "--origin-connections", "1", "--admin", "0"

    def leave(self, data, has_arrived):
        with connect(self.ports[0]) as client:
            client.sendall(data)
            self.until(has_arrived)
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))

    def test_a_queued_request_is_not_sent_once_its_client_has_left(self):
        go = threading.Event()
        self.script(lambda o: (go.wait(60), o.reply(b"x")))
        with connect(self.ports[0]) as first:
            first.sendall(request(b"GET /first HTTP/1.1", b"Connection: close"))
            self.until(lambda: self.seen)
            self.leave(request(b"GET /left HTTP/1.1"), lambda: self.metric("server_origin_waiting") == 1)
            self.until(lambda: self.metric("server_origin_waiting") == 0)
            go.set()
            self.assertEqual(statuses(read_all(first)), [200])
        self.assertEqual(self.ask("/last").status, 200)
        self.assertEqual([target for _, target, _ in self.seen], ["/first", "/last"])

    def test_a_request_that_is_not_for_the_store_ends_with_its_client(self):
        def answer(o):
            if o.path == "/next":
                return o.reply(b"x", control="no-store")
            o.close_connection = True
            if select.select([o.connection], [], [], 8)[0]:  # less than a storable one is given
                closed.append(o.command)
        for data in request(b"PROPFIND /dav HTTP/1.1"), get(b"Authorization: Bearer t"):
            closed = []
            self.script(answer)
            self.leave(data, lambda: self.seen)
            self.assertEqual(self.ask("/next").status, 200)
            self.until(lambda: closed)


class RebootedOrigin(Rig):
    more = "--threads", "1"

    def test_a_safe_request_is_repeated_once_on_a_new_connection(self):
        """The origin's host has forgotten the idle connections, and resets each when it is used."""
        forgotten, all_open = set(), threading.Barrier(20, timeout=60)
        def answer(o):
            if o in forgotten:
                o.close_connection = True
                o.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                return socket.close(o.connection.detach())
            if o.path.startswith("/before"):
                forgotten.add(o)
                all_open.wait()
            return o.reply(b"x", control="no-store")
        self.script(answer)
        with ThreadPoolExecutor(20) as pool:
            self.assertEqual(set(pool.map(lambda n: self.ask(f"/before{n}").body, range(20))), {b"x"})
        for method in "GET", "HEAD", "OPTIONS":
            self.script(answer)
            self.assertEqual(self.ask("/after", method=method).status, 200)
            self.assertLessEqual(len(self.seen), 2)


class WithoutInterim(Rig):
    more = ("--ignore-1xx",)

    def test_only_the_final_response_is_forwarded(self):
        self.script(lambda o: (o.head(103, None), o.reply(b"page")))
        self.assertEqual(statuses(exchange(self.ports[0], get(b"Connection: close"))), [200])
