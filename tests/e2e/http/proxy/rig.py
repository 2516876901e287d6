"""An origin whose answers a test scripts, and a goblin in front of it."""
import contextlib
import http.client
import http.server
import threading
import time
import unittest

from launch import FOREVER, Server, metric_in, scratch, until


def attempts():
    """Numbers the tries of a step. The caller tries again only if a stall has spoiled the step."""
    yield from range(5)
    raise AssertionError("every attempt was too slow")


def read_into(received, response):
    """Adds the body to a bytearray as it arrives."""
    while piece := response.read1(1 << 20):
        received += piece


def are_writes_done(metrics):
    streams, jobs, workers, idle = (metric_in(metrics, "goblin_server_" + name)
                                    for name in ("streams", "jobs_waiting", "workers", "workers_idle"))
    return streams + jobs == 0 and workers == idle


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
    size_option, memory_option = "256M", "64M"
    wrapper = ()  # a command that executes the server
    until = staticmethod(until)

    @classmethod
    def setUpClass(cls):
        cls.work = cls.enterClassContext(scratch("proxy"))
        cls.origin = Origin(("127.0.0.1", 0), Handler)
        threading.Thread(target=cls.origin.serve_forever, daemon=True).start()
        cls.there = f"http://127.0.0.1:{cls.origin.server_port}"
        cls.addClassCleanup(cls.stop)
        cls.start(*cls.more)

    @classmethod
    def start(cls, *more):
        cls.server = Server.serve(
            cls.work, "--store", cls.work + "/store", "--store-size", cls.size_option, "--memory", cls.memory_option,
            "--http", "127.0.0.1:0", cls.mode, cls.there + cls.base, *more, prefix=cls.wrapper, patience_s=FOREVER)
        cls.ports = cls.server.all_ports

    @classmethod
    def stop(cls):
        cls.server.stop()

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

    def poll(self, target, fields=None, method="GET", port=0, body=None):
        """Like ask, but closes the connection, so that a long wait does not fill the server."""
        connection = http.client.HTTPConnection("127.0.0.1", self.ports[port], timeout=60)
        with contextlib.closing(connection):
            connection.request(method, target, body, fields or {})
            response = connection.getresponse()
            response.body = response.read()
        return response

    def metric(self, name):
        return int(metric_in(self.poll("/metrics", port=1).body.decode(), "goblin_" + name))

    def settle(self):
        """Waits until no transfer and no write to the store is in progress."""
        self.until(lambda: self.metric("server_origin_transfers") == 0, "the transfers to end")
        self.until(lambda: are_writes_done(self.poll("/metrics", port=1).body.decode()), "the writes to end")

    def stored(self, target, fields=None):
        """Waits until the fill of the target is over, and returns the hit."""
        only = {**(fields or {}), "Cache-Control": "only-if-cached"}
        self.until(lambda: self.poll(target, only, "HEAD").status != 504)
        return self.ask(target, fields)

    def send_until_divided(self, o, body, received):
        """Sends `body` slowly until the proxy starts parallel runs, and returns how much that took.

        The proxy does that only while its client waits, and the bytes that are left decide the number
        of runs. So each piece waits until the client has added the previous one to `received`.
        """
        sent, piece, requests = 0, 64 << 10, self.metric("server_origin_requests_total")
        while sent < len(body) and self.metric("server_origin_requests_total") == requests:
            sent += o.wfile.write(body[sent:sent + piece])
            self.until(lambda sent=sent: len(received) == sent, "the client to catch up")
            time.sleep(0.01)
        return sent

    def await_stale(self, target):
        """Waits until a response that was stale on arrival is stored."""
        self.until(lambda: b"is stale" in self.poll(target, {"Cache-Control": "only-if-cached"}).body)
