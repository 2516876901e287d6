"""What an origin sees of a proxy's clients, and what its operator sees of the origin."""
import json
import os
import select
import socket
import ssl
import struct
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from rig import Handler, Origin, Rig, attempts
from servers import Servers, ask, until

ONLY = {"Cache-Control": "only-if-cached"}
SIGNED = {"Authorization": "AWS4-HMAC-SHA256 Signature=1"}


class Requests(Rig):
    more = "--threads", "1"

    def test_no_unsafe_request_is_repeated(self):
        for method, body in ("POST", b""), ("DELETE", None), ("PUT", b"x"), ("PATCH", None):
            together = threading.Barrier(4)
            def answer(o):
                if o.command != "GET":
                    o.close_connection = True
                    return o.body()
                together.wait(60)
                o.reply(b"", control="no-store")
            self.script(answer)
            with ThreadPoolExecutor(4) as pool:  # leaves idle connections to the origin
                list(pool.map(self.ask, [f"/idle{i}" for i in range(4)]))
            self.assertEqual(self.ask("/once", method=method, body=body).status, 502)
            self.assertEqual([m for m, *_ in self.seen if m != "GET"], [method])

    def test_idle_connections_that_the_origin_has_reset_fail_no_request(self):
        count = 12
        for method, body in ("POST", b"x"), ("DELETE", None), ("GET", None):
            together, reset = threading.Barrier(count), threading.Barrier(count + 1)
            def answer(o):
                if o.target == "/after":
                    return o.reply(o.body(), control="no-store")
                together.wait(60)
                o.reply(b"", control="no-store")
                reset.wait(60)
                o.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                o.close_connection = True
                os.close(o.connection.detach())
                reset.wait(60)
            self.script(answer)
            with ThreadPoolExecutor(count) as pool:
                list(pool.map(self.ask, [f"/reset{i}" for i in range(count)]))
            reset.wait(60)
            reset.wait(60)
            response = self.ask("/after", method=method, body=body)
            self.assertEqual((response.status, response.body), (200, body or b""), method)
            self.assertEqual([m for m, target, _ in self.seen if target == "/after"], [method])

    def test_what_arrives_on_an_idle_connection_is_nobodys_response(self):
        second = b"HTTP/1.1 200 X\r\nContent-Length: 5\r\n\r\nstray"
        for method, size, stray in ("GET", 1, second), ("POST", 1, second), ("GET", 1, b"rest"), \
                ("GET", 8 << 20, second):
            idle, sent = threading.Event(), threading.Event()
            def answer(o):
                o.reply(b"x" * size if o.target == "/first" else b"own", control="no-store")
                if o.target == "/first":
                    idle.wait(60)
                    o.wfile.write(stray)
                    sent.set()
            self.script(answer)
            self.ask("/first")
            idle.set()
            sent.wait(60)
            self.assertEqual([self.ask("/next", method=method).body for _ in range(5)], [b"own"] * 5)

    def test_a_client_that_hangs_up_still_invalidates_when_the_origin_answers(self):
        go = threading.Event()
        self.script(lambda o: (o.command == "GET" or go.wait(60)) and o.reply(b"x"))
        with socket.create_connection(("127.0.0.1", self.ports[0])) as client:
            client.sendall(b"POST /left HTTP/1.1\r\nHost: h\r\n\r\n")
            self.until(lambda: self.seen)
        self.ask("/left")
        self.stored("/left")
        go.set()
        self.until(lambda: self.ask("/left", ONLY).status == 504)

    def test_safe_methods_invalidate_nothing(self):
        self.script(lambda o: (o.body(), o.reply(b"x")))
        self.ask("/safe")
        self.stored("/safe")
        for method in "OPTIONS", "TRACE", "PROPFIND", "REPORT", "SEARCH", "QUERY":
            self.assertEqual(self.ask("/safe", method=method).status, 200)
            self.assertEqual(self.ask("/safe", ONLY).status, 200, method)

    def test_signed_requests_arrive_as_they_were_sent(self):
        def answer(o):
            o.head(200, 1, 'ETag: "a"', "Cache-Control: public, max-age=0, stale-while-revalidate=600")
            o.wfile.write(b"x" * (o.command != "HEAD"))
        asks = [("GET", {"Range": "bytes=0-"}), ("HEAD", {"Range": "bytes=0-0"}), ("HEAD", {}),
                ("GET", {"If-Range": '"b"'}), ("GET", {"If-None-Match": '"b"', "If-Match": '"a"'}),
                ("GET", {"Content-Length": "0", "Range": "bytes=0-0"}),
                ("PUT", {"Expect": "100-continue"})]
        for number, (query, signature) in enumerate(
                [("", SIGNED), ("?X-Amz-SignedHeaders=host%3Brange", {}), ("", {"Signature": "s"})]):
            for method, fields in asks:  # the first is a miss, and the others find it stale
                self.script(answer)
                self.ask(f"/signed{number}{query}", {**signature, **fields}, method)
                self.assertEqual([(m, {name: f[name] for name in fields}) for m, _, f in self.seen],
                                 [(method, fields)])

    def test_a_signed_expectation_does_not_hold_up_the_body(self):
        body = os.urandom(1 << 20)
        self.script(lambda o: o.reply(o.body()))
        response = self.ask("/upload", {**SIGNED, "Expect": "100-continue"}, "PUT", body)
        self.assertTrue(response.body == body)
        self.assertEqual([(f["Expect"], f.get_all("Content-Length")) for *_, f in self.seen],
                         [("100-continue", [str(len(body))])])

    def test_a_signed_range_is_not_sent_again_without_it(self):
        self.script(lambda o: o.reply(b"0123", control="public, max-age=600"))
        for _ in range(3):
            self.assertEqual(self.ask("/ranged", {**SIGNED, "Range": "bytes=1-2"}).body, b"12")
        self.assertEqual([f["Range"] for *_, f in self.seen], ["bytes=1-2"] * 3)


class PacedUploads(Rig):
    """The origin is asked before the body has ended."""
    more = *Requests.more, "--request-spool", "0"

    def test_a_refused_expectation_leaves_no_half_sent_request_in_the_pool(self):
        Handler.handle_expect_100 = lambda _: True  # sends no 100
        self.addCleanup(delattr, Handler, "handle_expect_100")
        ended = threading.Event()
        def answer(o):
            try:
                o.reply(b"no", status=417)
                o.body()
            finally:
                ended.set()
        self.script(answer)
        with socket.create_connection(("127.0.0.1", self.ports[0]), 60) as client:
            client.sendall(b"PUT /refused HTTP/1.1\r\nHost: h\r\nAuthorization: AWS4 x\r\n"
                           b"Expect: 100-continue\r\nContent-Length: 9\r\nConnection: close\r\n\r\n")
            self.assertTrue(ended.wait(20), "the origin still waits for the body")
            client.sendall(b"123456789")
            with client.makefile("rb") as file:
                head, body = file.read().split(b"\r\n\r\n")[1:]
        self.assertEqual(head[:12], b"HTTP/1.1 417")
        self.assertIn(b"Content-Length: %d" % len(body), head)

    def test_a_client_with_an_expectation_hears_a_refusal_before_its_body_is_over(self):
        self.script(lambda o: o.reply(b"who are you?", "Connection: close", status=401))
        for framing, piece in (b"Content-Length: 1000000", b"x"), (b"Transfer-Encoding: chunked", b"1\r\nx\r\n"):
            with socket.create_connection(("127.0.0.1", self.ports[0]), 60) as client:
                client.sendall(b"PUT /early HTTP/1.1\r\nHost: h\r\nExpect: 100-continue\r\n%s\r\n\r\n" % framing)
                self.assertEqual(client.recv(4096)[:12], b"HTTP/1.1 100")
                until(lambda: client.sendall(piece) or select.select([client], [], [], 0)[0])
                with client.makefile("rb") as file:
                    self.assertRegex(file.read(), rb"(?s)^HTTP/1.1 401 .*\r\n\r\nwho are you\?\Z")


class Hosts(Rig):
    more = "--preserve-host", "--admin", "127.0.0.1:0"

    def setUp(self):
        self.script(lambda o: o.reply(
            f"{','.join(o.headers.get_all('X-Forwarded-Proto'))}://{o.headers['Host']}{o.target}".encode(),
            "Vary: Accept", "Location: http://a.example/named"))
        self.purge("prefix=/")

    def purge(self, query):
        return json.loads(self.ask("/purge?" + query, method="POST", port=1).body)["removed"]

    def fill(self, *urls):
        for host, target in urls:
            self.ask(target, {"Host": host})
            self.stored(target, {"Host": host})

    def cached(self, urls):
        return [url for url in urls if self.ask(url[1], {"Host": url[0], **ONLY}).status == 200]

    def test_the_origin_learns_host_and_scheme(self):
        for host in "a.example", "b.example:8080", "[::1]":
            fields = {"Host": host, "X-Forwarded-Proto": "https"}
            for response in self.ask("/p?q", fields), self.stored("/p?q", fields):
                self.assertEqual(response.body.decode(), f"http://{host}/p?q")
        self.assertEqual(self.ask("/p?q", {"Host": "A.Example:80", **ONLY}).status, 200)
        self.assertEqual(self.ask("http://c.example/p", {"Host": "a"}).body, b"http://c.example/p")
        self.assertIn(b'"key":"http://b.example:8080/p?q"', self.ask("/", port=1).body)

    def test_a_host_cannot_pose_as_a_path(self):
        for host in "a.example/x", "a.example?", "u@a.example", "a b":
            self.assertEqual(self.ask("/p", {"Host": host}).status, 400)

    def test_purges_know_hosts(self):
        urls = [(host, target) for host in ("a.example", "b.example") for target in ("/x", "/xy")]
        for query, gone in ("url=http://a.example/x", [0]), ("url=https://A.example:443/x", [0]), \
                ("prefix=http://b.example/", [2, 3]), ("url=/x", [0, 2]), ("prefix=/xy", [1, 3]):
            self.fill(*urls)
            self.assertEqual(self.purge(query), len(gone), query)
            self.assertEqual(self.cached(urls), [u for i, u in enumerate(urls) if i not in gone])

    def test_the_purge_of_a_path_stops_only_its_own_fetches(self):
        urls = [("a.example", "/f"), ("b.example", "/f"), ("a.example", "/fg"), ("a.example", "/h")]
        purged = threading.Event()

        def answer(o):
            o.head(200, 2, "Cache-Control: max-age=600")
            o.wfile.write(b"o")
            purged.wait(60)
            o.wfile.write(b"k")
        self.script(answer)
        for query, kept in ("url=/f", urls[2:]), ("prefix=/f", urls[3:]):
            purged.clear()
            self.purge("prefix=/")
            responses = [self.begin(target, {"Host": host}) for host, target in urls]
            self.purge(query)
            purged.set()
            self.assertEqual({response.read() for response in responses}, {b"ok"})
            self.settle()
            self.assertEqual(self.cached(urls), kept, query)

    def test_unsafe_requests_invalidate_their_own_host(self):
        urls = [(host, target) for host in ("a.example", "b.example") for target in ("/t", "/named")]
        for host, kept in ("a.example", urls[2:]), ("b.example", urls[:2] + urls[3:]):
            self.fill(*urls)
            self.ask("/t", {"Host": host}, "POST")
            self.assertEqual(self.cached(urls), kept)


class Operating(Servers):
    def origin(self, text, context=None):
        server = Origin(("127.0.0.1", self.reserve_port()), Handler)
        server.seen, server.answer = [], lambda o: o.reply(text, "Connection: close")
        if context:
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        server.url = f"http{'s' * bool(context)}://127.0.0.1:{server.server_port}"
        return server

    def listener(self):
        listener = socket.socket()
        self.addCleanup(listener.close)
        listener.bind(("127.0.0.1", 0))
        return listener, f"127.0.0.1:{listener.getsockname()[1]}"

    def start(self, *options):
        server = self.serve("store", "--http", "127.0.0.1:0", "--log-file", "log", *options)
        return server, server.ports["http"]

    def logged(self, *words):
        with open(self.work + "/log", encoding="utf-8") as log:
            return [line for line in log if all(word in line for word in words)]

    def test_a_store_remembers_its_origin(self):
        a, b, c = (self.origin(name).url for name in (b"a", b"b", b"c"))
        for options, expected in ((a,), b"a"), ((b, "--origin-moved-from", a + "/"), b"a"), \
                ((b,), b"a"), ((c, "--origin-moved-from", a), b"c"), ((c,), b"c"), \
                ((c + "/below",), None), ((a,), b"a"):
            server, port = self.start("--origin", *options)
            if expected is None:
                self.assertEqual(ask(port, "/page", ONLY).status, 504)
            else:
                self.assertEqual(ask(port, "/page").body, expected)
                until(lambda: ask(port, "/page", ONLY).body == expected)
            ask(port, "/own", {"If-None-Match": "*"}, "PUT", options[0].encode())
            self.assertEqual(ask(port, "/own").body.decode(), a)
            server.stop()
        self.assertEqual(len(self.logged("origin_changed")), 3)

    def test_a_damaged_record_of_the_origin_is_another_origin(self):
        url = self.origin(b"a").url
        server, port = self.start("--proxy", url)
        ask(port, "/page")
        until(lambda: ask(port, "/page", ONLY).status == 200)
        server.stop()
        self.assertNotIn("ORIGIN", subprocess.check_output(
            [os.environ["GOBLIN"], "check", self.work + "/store"], text=True))
        os.truncate(self.work + "/store/ORIGIN", 9)
        self.assertEqual(ask(self.start("--proxy", url)[1], "/page", ONLY).status, 504)

    def test_a_request_that_never_left_invalidates_nothing(self):
        origin = self.origin(b"a")
        server, port = self.start("--proxy", origin.url)
        ask(port, "/page")
        until(lambda: ask(port, "/page", ONLY).status == 200)
        origin.shutdown()
        origin.socket.shutdown(socket.SHUT_RDWR)
        self.assertEqual(ask(port, "/page", method="POST").status, 502)
        self.assertEqual(ask(port, "/page", ONLY).status, 200)

    def test_connections_that_time_out_while_connecting_leave_nothing_behind(self):
        for _ in attempts():
            full, address = self.listener()
            full.listen(0)
            self.addCleanup(socket.create_connection(full.getsockname()).close)
            server, port = self.start("--proxy", "http://" + address, "--origin-timeout", "2s", "--threads", "1")
            self.assertEqual(ask(port, "/").status, 504)
            full.accept()[0].close()
            with ThreadPoolExecutor(1) as pool:
                start, response = time.monotonic(), pool.submit(ask, port, "/")
                with full.accept()[0] as connection:
                    self.assertRegex(connection.recv(4096), b"^GET / ")
                    connection.sendall(b"HTTP/1.1 204 X\r\n\r\n")
                    was_late = time.monotonic() - start > 1
                    status = response.result().status
            if status != 504 or not was_late:
                break
            server.stop()
        self.assertEqual(status, 204)

    def certified(self):
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt",
                        "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=o", "-addext",
                        "subjectAltName=IP:127.0.0.1", "-keyout", "key", "-out", "ca"],
                       cwd=self.work, check=True, capture_output=True)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.work + "/ca", self.work + "/key")
        return self.origin(b"a", context).url

    def test_the_log_says_why_the_origin_failed(self):
        silent, address = self.listener()
        silent.listen()
        for reason, options in ("refused", ["http://" + self.listener()[1]]), \
                ("timeout", ["http://" + address, "--origin-timeout", "50ms"]), \
                ("bad_certificate", [self.certified()]):
            server, port = self.start("--proxy", *options)
            for _ in range(10):
                self.assertIn(ask(port, "/?secret").status, (502, 504))
            server.stop()
            self.assertIn(len(self.logged("origin_failed", "reason=" + reason)), range(1, 10))
        self.assertEqual(self.logged("secret"), [])

    def test_certificates_are_loaded_once(self):
        bundle = "/etc/ssl/certs/ca-certificates.crt"
        if not os.path.exists(bundle):
            self.skipTest("no CA bundle")
        server, port = self.start("--proxy", self.certified(), "--threads", "1")
        def read_bytes():
            with open(f"/proc/{server.pid}/io", encoding="ascii") as figures:
                return int(figures.readline().split()[1])
        ask(port, "/")
        before = read_bytes()
        for _ in range(10):
            self.assertEqual(ask(port, "/").status, 502)
        self.assertLess(read_bytes() - before, os.path.getsize(bundle))

    def test_options_that_make_no_sense_are_refused(self):
        url = "http://127.0.0.1:1"
        for options in ("--preserve-host",), ("--origin", url, "--bypass-cookie", "a"), \
                ("--proxy", url, "--bypass-cookie", "a=b"), ("--origin-moved-from", url), \
                ("--proxy", url, "--bypass-cookie", "a|b"), ("--proxy", url, "--bypass-cookie", "[a"), \
                ("--proxy", url, "--origin-moved-from", "there"):
            result = subprocess.run([os.environ["GOBLIN"], "serve", "--check-config", "--store",
                                     self.work + "/store", *options], capture_output=True, text=True)
            self.assertEqual(result.returncode, 2, options)
            self.assertIn([o for o in options if o.startswith("--")][-1], result.stderr)
