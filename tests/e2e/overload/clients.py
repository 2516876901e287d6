"""The protocols of the overload test, and a client that moves at a given pace.

A protocol formats `get` and `put`, and its `outcome` checks the bytes that a client has received:
None while they are incomplete, "served", "refused", "timed out", or an AssertionError.
"""
import contextlib
import functools
import hashlib
import hmac
import random
import re
import select
import socket
import ssl
import time

CONTENT_BYTES = 4 << 20
TIMEOUT_S = 120
ACCESS_KEY, SECRET_KEY = "overload", "dummy-overload"
WOULD_BLOCK = BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TLS.check_hostname = False
TLS.verify_mode = ssl.CERT_NONE


@functools.cache
def all_content(repeats):
    return memoryview(random.Random(1).randbytes(CONTENT_BYTES) * repeats)


def content(size):
    return all_content(-(-size // CONTENT_BYTES))[:size]


class Protocol:
    def __init__(self, port, tls=False, host="127.0.0.1"):
        self.port, self.tls, self.host = port, tls, host


class Memcached(Protocol):
    def get(self, key, _padding=0):
        return f"get {key}\r\n".encode()

    def put(self, key, size):
        return [f"set {key} 0 0 {size}\r\n".encode(), content(size), b"\r\n"]

    def outcome(self, data, size):
        line, end, rest = bytes(data[:300]).partition(b"\r\n")
        if not end:
            return None
        if line in (b"ERROR Too many open connections", b"SERVER_ERROR this node is overloaded"):
            return "refused"
        if size is None:
            assert line == b"STORED", line
            return "served"
        assert re.fullmatch(rb"VALUE \S+ 0 %d" % size, line), line + rest
        start = len(line) + 2
        if len(data) < start + size + 7:
            return None
        assert data[start:start + size] == content(size), "wrong bytes"
        return "served"


class Redis(Protocol):
    def command(self, *words):
        """Returns the parts of a request, without a copy of its values."""
        parts = [b"*%d\r\n" % len(words)]
        for word in (word.encode() if isinstance(word, str) else word for word in words):
            parts[-1] += b"$%d\r\n" % len(word)
            parts[-1:] = [parts[-1] + word + b"\r\n"] if len(word) < 1000 else [parts[-1], word, b"\r\n"]
        return parts

    def get(self, key, _padding=0):
        return self.command("GET", key)[0]

    def put(self, key, size):
        return self.command("SET", key, content(size))

    def outcome(self, data, size):
        line, end, _ = bytes(data[:300]).partition(b"\r\n")
        if not end:
            return None
        if re.match(rb"-ERR max number of clients|-OOM .* spool$|-TRYAGAIN the server is short of memory", line):
            return "refused"
        if size is None:
            assert re.match(rb"\+OK$|:\d+$|-ERR Script stopped", line), line
            return "served"
        assert line == b"$%d" % size, line
        start = len(line) + 2
        if len(data) < start + size + 2:
            return None
        assert data[start:start + size] == content(size), "wrong bytes"
        return "served"


class Http(Protocol):
    def fields(self, _method, _path):
        return {}

    def head(self, method, key, fields):
        fields = {"host": "localhost", **fields, **self.fields(method, "/" + key)}
        lines = [f"{method} /{key} HTTP/1.1", *(f"{name}: {value}" for name, value in fields.items())]
        return "\r\n".join([*lines, "", ""]).encode()

    def get(self, key, padding=0):
        return self.head("GET", key, {"x-padding": "x" * padding} if padding else {})

    def put(self, key, size):
        return [self.head("PUT", key, {"content-length": size}), content(size)]

    def outcome(self, data, size):
        head, end, _ = bytes(data[:4096]).partition(b"\r\n\r\n")
        length = re.search(rb"(?i)\ncontent-length: (\d+)", head)
        if not end or (length and len(data) < len(head) + 4 + int(length[1])):
            return None
        status, body = int(head[9:12]), data[len(head) + 4:][:int(length[1]) if length else 0]
        if status == 503:
            assert re.search(rb"memory|connections|descriptors|node is overloaded", body), bytes(body)
            assert b"\r\nRetry-After:" in head, head
            return "refused"
        if status == 504:
            return "timed out"
        assert status in (200, 201, 204, 206), head + bytes(body[:200])
        assert size is None or body == content(size), "wrong bytes"
        return "served"


class S3(Http):
    def fields(self, method, path):
        """Signs the request with Signature Version 4."""
        date = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        signed = {"host": "localhost", "x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": date}
        scope = [date[:8], "us-east-1", "s3", "aws4_request"]
        request = "\n".join([method, path, "", *(f"{name}:{value}" for name, value in signed.items()),
                             "", ";".join(signed), "UNSIGNED-PAYLOAD"])
        text = "\n".join(["AWS4-HMAC-SHA256", date, "/".join(scope),
                          hashlib.sha256(request.encode()).hexdigest()])
        key = f"AWS4{SECRET_KEY}".encode()
        for part in *scope, text:
            key = hmac.digest(key, part.encode(), "sha256")
        return {**signed, "authorization":
                f"AWS4-HMAC-SHA256 Credential={ACCESS_KEY}/{'/'.join(scope)}, "
                f"SignedHeaders={';'.join(signed)}, Signature={key.hex()}"}


class Client:
    """Sends `parts`, and expects an object of `size` bytes, or None for any success.

    `pace` is the bytes that it sends and receives in a step. A narrow one has a slow network's buffers.
    """

    def __init__(self, protocol, parts, size=None, pace=(1 << 16, 1 << 16), narrow=True):
        self.protocol, self.size, self.pace = protocol, size, pace
        self.unsent = [memoryview(part) for part in parts]
        self.received, self.ended, self.may_time_out = bytearray(), False, False
        self.socket = socket.socket()
        self.socket.settimeout(TIMEOUT_S)
        if narrow:
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
        try:
            self.socket.connect((protocol.host, protocol.port))
            if protocol.tls:
                self.socket = TLS.wrap_socket(self.socket)
            self.socket.setblocking(False)
        except (ConnectionError, ssl.SSLError):
            self.ended = True

    def send(self, limit):
        try:
            while self.unsent and limit > 0:
                # TLS must repeat a write that would have blocked, so all have the same length.
                sent = self.socket.send(self.unsent[0][:min(self.pace[0] or 1, 16384)])
                self.unsent[0], limit = self.unsent[0][sent:], limit - sent
                self.unsent = self.unsent if self.unsent[0] else self.unsent[1:]
        except WOULD_BLOCK:
            pass
        except OSError:
            self.unsent = []  # a refusal may still be readable

    def receive(self, limit):
        with contextlib.suppress(*WOULD_BLOCK):
            while limit > 0 and not self.ended:
                try:
                    data = self.socket.recv(min(limit, 1 << 18))
                except (ConnectionError, ssl.SSLEOFError):
                    data = b""
                self.received += data
                self.ended, limit = not data, limit - len(data)

    def step(self):
        if not self.ended:
            self.send(self.pace[0])
            self.receive(self.pace[1])

    def finish(self):
        """Completes the request at full speed, and returns its outcome."""
        deadline = time.monotonic() + TIMEOUT_S
        while not (outcome := self.protocol.outcome(self.received, self.size)) and not self.ended:
            assert time.monotonic() < deadline, f"stuck after {len(self.received)} bytes"
            self.send(CONTENT_BYTES)
            before = len(self.received)
            self.receive(CONTENT_BYTES)
            if len(self.received) == before and not self.ended:
                poll = select.poll()
                poll.register(self.socket, select.POLLIN | (select.POLLOUT if self.unsent else 0))
                poll.poll(1000)
        assert outcome or not self.received, f"cut after {bytes(self.received[:200])}"
        assert outcome != "timed out" or self.may_time_out, "504 from an origin that responds"
        return outcome or "closed"

    def close(self):
        self.socket.close()
