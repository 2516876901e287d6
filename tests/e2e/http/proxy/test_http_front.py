"""--proxy: trusted proxies, Accept-Encoding, repeated headers, and connections that the origin closes."""
import concurrent.futures
import http.client
import os
import socket
import subprocess
import threading

from rig import Rig


class Front(Rig):
    def send(self, target, *lines, method="GET", source="127.0.0.1"):
        connection = http.client.HTTPConnection("127.0.0.1", self.ports[0], 60, (source, 0))
        self.addCleanup(connection.close)
        connection.putrequest(method, target, skip_accept_encoding=True)
        for line in lines:
            connection.putheader(*line)
        connection.endheaders()
        response = connection.getresponse()
        response.body = response.read()
        return response

    def await_stored(self, target, *lines, **how):
        self.until(lambda: self.send(target, *lines, ("Cache-Control", "only-if-cached"), **how).status != 504)

    def echo(self, name, *lines):
        self.script(lambda o: o.reply("|".join(o.headers.get_all(name, ["none"])).encode(), *lines))


class Trusted(Front):
    more = "--preserve-host", "--trusted-proxy", "fd00::/8", "--trusted-proxy", "127.0.0.2/31"

    def test_only_a_trusted_peer_chooses_the_scheme(self):
        self.echo("X-Forwarded-Proto")
        for source, values, expected in (
                ("127.0.0.3", ["HTTPS"], b"https"), ("127.0.0.1", ["https"], b"http"), ("127.0.0.4", ["https"], b"http"),
                ("127.0.0.2", [], b"http"), ("127.0.0.2", ["ftp"], b"http"), ("127.0.0.2", ["https, http"], b"http"),
                ("127.0.0.2", ["http", "https"], b"https")):
            lines = [("X-Forwarded-Proto", value) for value in values]
            self.assertEqual(self.send("/scheme", *lines, source=source).body, expected)
            self.await_stored("/scheme", *lines, source=source)
        self.assertEqual(len(self.seen), 2)

    def test_mistakes_are_refused(self):
        for *words, value in (("--origin", self.there, "10.0.0.0/8"),
                              *(("--proxy", self.there, bad) for bad in ("10.0.0.0/33", "::/129", "10/8", "a.example", "::/"))):
            result = subprocess.run([os.environ["GOBLIN"], "serve", "--check-config", "--store", self.work + "/other",
                                     *words, "--trusted-proxy", value], capture_output=True, text=True, check=False)
            self.assertEqual((result.returncode, "--trusted-proxy" in result.stderr), (2, True))


class OtherFamilies(Front):
    def scheme(self, family, address):
        with socket.socket(family) as client:
            client.settimeout(60)
            client.connect(address)
            client.sendall(b"GET /scheme HTTP/1.0\r\nX-Forwarded-Proto: https\r\n\r\n")
            return client.makefile("rb").read().partition(b"\r\n\r\n")[2]

    def check(self, family, listen, ranges):
        self.echo("X-Forwarded-Proto", "Cache-Control: no-store")
        for trusted, expected in ranges:
            self.stop()
            self.start("--http", listen, "--trusted-proxy", trusted)
            address = listen if family == socket.AF_UNIX else ("::1", self.ports[1])
            self.assertEqual(self.scheme(family, address), expected, trusted)
            self.assertEqual(self.scheme(socket.AF_INET, ("127.0.0.1", self.ports[0])), b"http")

    def test_an_ipv6_peer(self):
        try:
            socket.create_server(("::1", 0), family=socket.AF_INET6).close()
        except OSError:
            self.skipTest("no IPv6 loopback")
        self.check(socket.AF_INET6, "[::1]:0",
                   [("::1", b"https"), ("::/127", b"https"), ("::2/127", b"http")])

    def test_a_peer_on_a_unix_socket(self):
        self.check(socket.AF_UNIX, self.work + "/socket", [("unix", b"https"), ("::/0", b"http")])


class Headers(Front):
    def test_a_header_that_names_the_site_changes_no_other_clients_page(self):
        for name in "X-Forwarded-Host", "x-forwarded-proto", "Forwarded", "X_Original.URL", "X-Method-Override":
            self.echo(name, "Vary: Accept-Language")
            for _ in range(2):
                self.assertEqual(self.send("/" + name, (name, "forged"), ("Cache-Control", "no-cache")).body, b"forged")
                self.await_stored("/" + name, (name, "forged"))
                self.assertEqual(self.send("/" + name).body, b"none")
                self.await_stored("/" + name)

    def test_a_request_without_the_header_leaves_the_sites_apart(self):
        for number, vary in enumerate(([], ["Vary: Accept-Language"], ["Vary: X-Forwarded-Host"])):
            self.echo("X-Forwarded-Host", *vary)
            target, before = f"/sites/{number}", len(self.seen)
            for site in ("a", None, "b") * 2:
                lines = [("X-Forwarded-Host", site)] if site else []
                self.assertEqual(self.send(target, *lines).body.decode(), site or "none")
                self.await_stored(target, *lines)
            self.assertEqual(len(self.seen) - before, 3)

    def test_a_trusted_proxy_keeps_the_schemes_apart(self):
        self.stop()
        self.start("--trusted-proxy", "127.0.0.1")
        self.echo("X-Forwarded-Proto")
        for scheme in "http", "https", "http":
            self.assertEqual(self.send("/scheme", ("X-Forwarded-Proto", scheme)).body.decode(), scheme)
            self.await_stored("/scheme", ("X-Forwarded-Proto", scheme))

    def test_a_forged_validation_changes_no_other_clients_page(self):
        self.script(lambda o: o.reply(b"", 'ETag: "1"', f"Link: <//{o.headers['X-Forwarded-Host']}/app.js>",
                                      status=304 if o.headers["If-None-Match"] else 200))
        self.send("/linked")
        self.await_stored("/linked")
        forged = ("X-Forwarded-Host", "forged")
        self.assertEqual(self.send("/linked", forged, ("Cache-Control", "no-cache")).getheader("Link"), "<//forged/app.js>")
        self.await_stored("/linked", forged)
        self.assertEqual(self.send("/linked").getheader("Link"), "<//None/app.js>")

    def test_a_304_for_the_clients_own_copy_gets_no_vary(self):
        self.script(lambda o: o.reply(b"", 'ETag: "1"', status=304))
        response = self.send("/own", ("X-Forwarded-Proto", "https"), ("If-None-Match", '"1"'))
        self.assertEqual((response.status, response.getheader("Vary")), (304, None))

    def test_a_validation_keeps_the_variants_of_a_site_apart(self):
        def answer(o):
            if o.headers["If-None-Match"]:
                return o.reply(b"", 'ETag: "1"', *confirmation, status=304, control="max-age=600")
            body = f"{o.headers['X-Forwarded-Host']} {o.headers['Accept-Language']}".encode()
            return o.reply(body, 'ETag: "1"', "Vary: Accept-Language", control="max-age=600")
        self.script(answer)
        forged = ("X-Forwarded-Host", "forged"), ("Accept-Language", "de")
        for number, confirmation in enumerate(([], ["Vary: Accept-Language"])):
            target = f"/validated/{number}"
            for lines in forged, (*forged, ("Cache-Control", "no-cache")):
                self.assertEqual(self.send(target, *lines).body, b"forged de")
                self.await_stored(target, *forged)
            self.assertEqual(self.send(target, forged[0], ("Accept-Language", "fr")).body, b"forged fr")
            self.assertEqual(self.send(target, forged[1]).body, b"None de")

    def test_accept_encoding_is_reduced_before_it_selects_a_variant(self):
        self.echo("Accept-Encoding", "Vary: Accept-Encoding")
        classes = {
            "gzip, br, zstd": (["gzip, deflate, br, zstd"], ["zstd,BR", "gzip;q=0.001"]),
            "gzip": (["gzip"], ["deflate, gzip ; Q=1.0"], ["*"], ["gzip, br;q=0.000, zstd;q=x"], ["br, gzip", "br;q=0"]),
            "br": (["br, gzip;q=0, *"],),
            "identity": (["identity"], [""], ["deflate"], ["gzip;q=0"], ["*;q=0, identity"], ["*, x-gzip;q=0"]),
            "gzip, identity;q=0": (["identity;q=0, gzip"], ["gzip, *;q=0"]),
            "deflate, identity;q=0": (["deflate", "identity;q=0"],),
            "none": ([],),
        }
        for expected, requests in classes.items():
            for values in requests:
                lines = [("Accept-Encoding", value) for value in values]
                self.assertEqual(self.send("/coded", *lines).body.decode(), expected, values)
                if len(requests) > 1:
                    self.await_stored("/coded", *lines)
        self.assertEqual(len(self.seen), len(classes))

    def test_a_signed_request_keeps_its_accept_encoding(self):
        self.echo("Accept-Encoding")
        for target, *lines in ("/signed?sig=1",), ("/signed", ("Authorization", "AWS4-HMAC-SHA256 x")):
            self.assertEqual(self.send(target, ("Accept-Encoding", "deflate,gzip"), *lines).body, b"deflate,gzip")

    def test_a_repeated_header_passes_unless_it_affects_framing_or_caching(self):
        for name in "Content-Type", "Content-Range", "Origin", "Goblin-TTL", "Goblin-Durability":
            self.echo(name)
            self.assertEqual(self.send("/twice", (name, "1"), (name, "2"), method="POST").body, b"1|2")
        for name in "Host", "Content-Length", "Range", "If-Range", "Authorization":
            self.assertEqual(self.send("/twice", (name, "0"), (name, "0")).status, 400)


class Connections(Rig):
    more = "--threads", "1"

    def test_a_request_after_the_origin_closed_its_idle_connections_is_sent_once(self):
        for method in "POST", "GET", "PUT", "DELETE":
            together, sockets = threading.Barrier(8), []
            self.script(lambda o, together=together, sockets=sockets: (
                sockets.append(o.connection), together.wait(60), o.reply(b"idle", control="no-store")))
            with concurrent.futures.ThreadPoolExecutor(8) as pool:
                list(pool.map(self.ask, (f"/idle{number}" for number in range(8))))
            for connection in sockets:
                connection.shutdown(socket.SHUT_RDWR)
            self.script(lambda o: o.reply(o.body(), control="no-store"))
            body = b"data" if method[0] == "P" else b""
            response = self.ask("/after", None, method, body or None)
            self.assertEqual((response.status, response.body, len(self.seen)), (200, body, 1))
