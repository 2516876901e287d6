"""The HAProxy recipe of docs/recipes.md, with only its addresses and its certificate replaced."""
import pathlib
import re
import socket
import subprocess
import unittest

from rig import Rig

RECIPES = pathlib.Path(__file__).resolve().parents[4] / "docs" / "recipes.md"


def answer(o):
    if o.headers["Upgrade"]:
        o.head(101, None, "Upgrade: websocket", "Connection: Upgrade", "Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=")
        o.wfile.write(o.rfile.read(4).upper())
        o.close_connection = True
    else:
        o.reply(f"{o.headers['X-Forwarded-Proto']}://{o.headers['Host']} cached={'Via' in o.headers}".encode())


class Recipe(Rig):
    more = "--preserve-host", "--trusted-proxy", "127.0.0.1"

    def setUp(self):
        self.script(answer)
        listeners = [self.enterContext(socket.create_server(("127.0.0.1", 0))) for _ in range(2)]
        self.plain, self.secure = (listener.getsockname()[1] for listener in listeners)
        pem, config = self.work + "/site.pem", pathlib.Path(self.work, "haproxy.cfg")
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                        "-subj", "/CN=site.example", "-keyout", pem + ".key", "-out", pem], check=True, capture_output=True)
        text = re.search(r"```haproxy\n(.*?)```", RECIPES.read_text(encoding="utf-8"), re.S)[1]
        for old, new in (("bind :80", f"bind fd@{listeners[0].fileno()}"), ("bind :443", f"bind fd@{listeners[1].fileno()}"),
                         ("/etc/haproxy/site.pem", pem), (":8080\n", f":{self.ports[0]}\n"),
                         (":8000\n", f":{self.origin.server_port}\n")):
            self.assertIn(old, text)
            text = text.replace(old, new)
        config.write_text(text, encoding="ascii")
        haproxy = subprocess.Popen(["haproxy", "-db", "-f", config], pass_fds=[each.fileno() for each in listeners])
        self.addCleanup(haproxy.wait)
        self.addCleanup(haproxy.terminate)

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


if __name__ == "__main__":
    unittest.main(warnings="ignore")
