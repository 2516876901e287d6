"""The HAProxy recipes of docs/guide/recipes.md, with only their addresses and certificates replaced."""
import pathlib
import re
import socket
import ssl
import subprocess
import threading

from rig import Handler, Origin, Rig
from testbed import need_tools

need_tools("haproxy")

RECIPES = pathlib.Path(__file__).resolve().parents[4] / "docs/guide/recipes.md"


def answer(o):
    if o.headers["Upgrade"]:
        o.head(101, None, "Upgrade: websocket", "Connection: Upgrade", "Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=")
        o.wfile.write(o.rfile.read(4).upper())
        o.close_connection = True
    else:
        o.reply(f"{o.headers['X-Forwarded-Proto']}://{o.headers['Host']} cached={'Via' in o.headers}".encode())


class Recipe(Rig):
    def make_certificate(self, name):
        pem = f"{self.work}/{name}.pem"
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                        "-subj", f"/CN={name}", "-keyout", pem + ".key", "-out", pem], check=True, capture_output=True)
        return pem

    def start_haproxy(self, title, listeners, *replacements):
        section = RECIPES.read_text(encoding="utf-8").split(f"\n## {title}\n")[1]
        text, config = re.search(r"```haproxy\n(.*?)```", section, re.S)[1], pathlib.Path(self.work, "haproxy.cfg")
        for old, new in replacements:
            self.assertIn(old, text)
            text = text.replace(old, new)
        self.assertEqual(set(re.findall(r"^ *(?:server \S+|bind) (?!fd@)([^:]*)", text, re.M)), {"127.0.0.1"})
        config.write_text(text, encoding="ascii")
        haproxy = subprocess.Popen(["haproxy", "-db", "-f", config], pass_fds=[each.fileno() for each in listeners])
        self.addCleanup(haproxy.wait)
        self.addCleanup(haproxy.terminate)


class InFront(Recipe):
    more = "--preserve-host", "--trusted-proxy", "127.0.0.1"

    def setUp(self):
        self.script(answer)
        listeners = [self.enterContext(socket.create_server(("127.0.0.1", 0))) for _ in range(2)]
        self.plain, self.secure = (listener.getsockname()[1] for listener in listeners)
        self.start_haproxy("Behind HAProxy", listeners,
                           ("bind :80", f"bind fd@{listeners[0].fileno()}"), ("bind :443", f"bind fd@{listeners[1].fileno()}"),
                           ("/etc/haproxy/site.pem", self.make_certificate("site.example")),
                           (":8080\n", f":{self.ports[0]}\n"), (":8000\n", f":{self.origin.server_port}\n"))

    def curl(self, url, *more):
        return subprocess.run(["curl", "-sSk", "-m", "60", "--noproxy", "*", "-H", "Host: site.example",
                               "-w", " HTTP/%{http_version}", url, *more], check=True, stdout=subprocess.PIPE, text=True).stdout

    def test_each_scheme_is_cached_apart(self):
        secure, plain = f"https://127.0.0.1:{self.secure}/page", f"http://127.0.0.1:{self.plain}/page"
        for _ in range(2):
            self.assertEqual(self.curl(secure, "--http2"), "https://site.example cached=True HTTP/2")
            self.assertEqual(self.curl(plain, "-H", "X-Forwarded-Proto: https"),
                             "http://site.example cached=True HTTP/1.1")
            self.until(lambda: all("cached=True" in self.curl(url, "-H", "Cache-Control: only-if-cached")
                                   for url in (secure, plain)))
        self.assertEqual(len(self.seen), 2)

    def test_the_api_and_websocket_go_past_the_cache(self):
        self.assertEqual(self.curl(f"https://127.0.0.1:{self.secure}/api/a"), "https://site.example cached=False HTTP/2")
        with socket.create_connection(("127.0.0.1", self.plain), 60) as client, client.makefile("rb") as stream:
            client.sendall(b"GET /chat HTTP/1.1\r\nHost: site.example\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
                           b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n")
            self.assertIn(b" 101 ", stream.readline())
            while stream.readline().strip():
                pass
            client.sendall(b"ping")
            self.assertEqual(stream.read(4), b"PING")


class SeveralOrigins(Recipe):
    more = "--preserve-host", "--admin", "0"

    def start_origin(self, name, pem=None):
        origin = self.enterContext(Origin(("127.0.0.1", 0), Handler))
        origin.seen = self.seen
        origin.answer = lambda o: o.reply(f"{name} {o.headers['Host']} {o.target}".encode())
        if pem:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(pem, pem + ".key")
            origin.socket = context.wrap_socket(origin.socket, server_side=True)
        threading.Thread(target=origin.serve_forever, daemon=True).start()
        self.addCleanup(origin.shutdown)
        return f"127.0.0.1:{origin.server_port}"

    def setUp(self):
        self.seen, pem = [], self.make_certificate("media.example")
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        self.start_haproxy("Several origins", [listener], ("bind 127.0.0.1:8000", f"bind fd@{listener.fileno()}"),
                           ("10.0.0.1:8000", self.start_origin("shop")), ("10.0.0.2:8000", self.start_origin("blog")),
                           ("10.0.0.3:443", self.start_origin("media", pem)), ("/etc/ssl/certs/ca-certificates.crt", pem))
        self.stop()
        type(self).there = f"http://127.0.0.1:{listener.getsockname()[1]}"
        self.start(*self.more)

    def test_each_route_is_cached_and_purged_apart(self):
        routes = {("shop.example", "/a"): b"shop shop.example /a", ("blog.example", "/a"): b"blog blog.example /a",
                  ("shop.example", "/media/a"): b"media media.example /media/a",
                  ("blog.example", "/media/a"): b"blog blog.example /media/a"}
        for (host, target), body in routes.items():
            self.assertEqual(self.ask(target, {"Host": host}).body, body)
            self.assertEqual(self.stored(target, {"Host": host}).body, body)
        self.assertEqual(len(self.seen), len(routes))
        self.assertEqual(self.ask("/purge?prefix=http://shop.example/media/", method="POST", port=1).body, b'{"removed":1}\n')

    def test_all_spellings_of_a_keys_host_have_one_route_and_other_hosts_none(self):
        self.assertEqual(self.ask("/b", {"Host": "SHOP.example:80"}).body, b"shop SHOP.example:80 /b")
        self.assertEqual(self.ask("/b", {"Host": "other.example"}).status, 421)
