"""An origin whose answers a test scripts, and a goblin in front of it."""
import http.client
import http.server
import os
import shutil
import subprocess
import tempfile
import threading
import time
import unittest


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def __getattr__(self, name):
        if name.startswith("do_"):
            return self.dispatch
        raise AttributeError(name)

    def dispatch(self):
        self.target = self.requestline.split()[1]
        self.server.seen.append((self.command, self.target, self.headers))
        try:
            self.server.answer(self)
        except OSError:
            self.close_connection = True

    def body(self):
        if self.headers["Transfer-Encoding"] != "chunked":
            return self.rfile.read(int(self.headers["Content-Length"] or 0))
        pieces = []
        while size := int(self.rfile.readline(), 16):
            pieces.append(self.rfile.read(size + 2)[:-2])
        self.rfile.readline()
        return b"".join(pieces)

    def head(self, status, length, *lines):
        lines += (f"Content-Length: {length}",) if length is not None else ()
        text = "".join(line + "\r\n" for line in (f"HTTP/1.1 {status} X", *lines, ""))
        self.wfile.write(text.encode("latin-1"))

    def reply(self, body, *lines, status=200, control="max-age=600"):
        """Honours one range of the form FIRST-LAST."""
        if status == 200 and self.headers["Range"]:
            first, last = map(int, self.headers["Range"][6:].split("-"))
            last = min(last, len(body) - 1)
            lines += (f"Content-Range: bytes {first}-{last}/{len(body)}",)
            body, status = body[first:last + 1], 206
        lines += (f"Cache-Control: {control}",) if control else ()
        self.head(status, None if status in (204, 304) else len(body), *lines)
        if self.command != "HEAD":
            self.wfile.write(body)


class Origin(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def handle_error(self, *_):
        pass


class Rig(unittest.TestCase):
    """One server for each class; every test uses paths of its own."""
    mode, base, more = "--proxy", "", ()
    size_option = "256M"

    @classmethod
    def setUpClass(cls):
        cls.work = tempfile.mkdtemp(prefix="goblin-proxy.", dir=os.environ.get("TMPDIR", "/var/tmp"))
        cls.addClassCleanup(shutil.rmtree, cls.work)
        cls.origin = Origin(("127.0.0.1", 0), Handler)
        threading.Thread(target=cls.origin.serve_forever, daemon=True).start()
        cls.there = f"http://127.0.0.1:{cls.origin.server_port}"
        cls.addClassCleanup(cls.stop)
        cls.start(*cls.more)

    @classmethod
    def start(cls, *more):
        if os.path.exists(cls.work + "/ports"):
            os.remove(cls.work + "/ports")
        cls.server = subprocess.Popen(
            [os.environ["GOBLIN"], "serve", "--quiet", "--store", cls.work + "/store",
             "--store-size", cls.size_option, "--memory", "64M", "--http", "127.0.0.1:0",
             "--port-file", cls.work + "/ports", cls.mode, cls.there + cls.base, *more])
        while not os.path.exists(cls.work + "/ports"):
            assert cls.server.poll() is None, "the server did not start"
            time.sleep(0.02)
        with open(cls.work + "/ports", encoding="ascii") as ports:
            cls.ports = [int(line.rsplit(":", 1)[1]) for line in ports if "/" not in line]

    @classmethod
    def stop(cls):
        cls.server.terminate()
        assert cls.server.wait(60) == 0, "the server did not stop cleanly"

    def script(self, answer):
        self.seen = self.origin.seen = []
        self.origin.answer = answer

    def begin(self, target, fields=None, method="GET", body=None, port=0):
        connection = http.client.HTTPConnection("127.0.0.1", self.ports[port], timeout=60)
        self.addCleanup(connection.close)
        connection.request(method, target, body, fields or {})
        return connection.getresponse()

    def ask(self, *args, **named):
        response = self.begin(*args, **named)
        response.body = response.read()
        return response

    def until(self, holds):
        end = time.time() + 60
        while not holds():
            self.assertLess(time.time(), end, "it did not come true")
            time.sleep(0.01)

    def stored(self, target, fields=None):
        """Waits until the fill of the target is over, and returns the hit."""
        only = {**(fields or {}), "Cache-Control": "only-if-cached"}
        self.until(lambda: self.ask(target, only, "HEAD").status != 504)
        return self.ask(target, fields)
