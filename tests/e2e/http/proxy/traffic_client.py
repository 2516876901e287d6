"""What the traffic tests share: a client that keeps the part of a cut response, and the server's gauges."""
import collections
import re
import socket
import time
import urllib.request

from launch import until

PATIENCE_S = 120  # only ends a test that hangs

Response = collections.namedtuple("Response", "status headers body")


class Cut(Exception):
    """The connection ended before the response did."""


class Connection:
    def __init__(self, port, host="127.0.0.1"):
        self.socket = socket.create_connection((host, port), PATIENCE_S)
        self.file = self.socket.makefile("rb")
        self.status, self.begun, self.parts = 0, {}, []  # of the response in progress

    def close(self):
        self.file.close()
        self.socket.close()

    def take(self, size, pause_s=0.0):
        """Adds `size` bytes to the body."""
        while size > 0:
            part = self.file.read(min(size, 100_000 if pause_s else 1 << 20))
            if not part:
                raise Cut
            self.parts.append(part)
            size -= len(part)
            if pause_s:
                time.sleep(pause_s)

    def line(self):
        line = self.file.readline()
        if not line.endswith(b"\r\n"):
            raise Cut
        return line[:-2].decode("latin-1")

    def send(self, method, path, fields, body=b""):
        lines = [f"{method} {path} HTTP/1.1", "Host: site", *map(": ".join, fields.items())]
        self.status, self.begun, self.parts = 0, {}, []
        self.socket.sendall("\r\n".join([*lines, "", ""]).encode() + body)

    def receive_head(self):
        first = self.line()
        assert re.match(r"HTTP/1\.1 \d{3} ", first), f"the connection is out of step: {first!r}"
        self.begun = {name.lower(): value.strip()
                      for name, value in (line.split(":", 1) for line in iter(self.line, ""))}
        self.status = int(first[9:12])

    def receive_body(self, method, pause_s=0.0):
        if method == "HEAD" or self.status in (204, 304):
            pass
        elif "transfer-encoding" in self.begun:
            while size := int(self.line(), 16):
                self.take(size, pause_s)
                self.line()
            self.line()
        else:
            self.take(int(self.begun["content-length"]), pause_s)
        return Response(self.status, self.begun, b"".join(self.parts))

    def receive(self, method, pause_s):
        self.receive_head()
        return self.receive_body(method, pause_s)


class Gauges:
    """The metrics of a server that has had no client yet."""
    BUSY = ("server_origin_transfers", "server_origin_waiting", "server_streams", "server_jobs_waiting")

    def __init__(self, admin_port):
        self.url = f"http://127.0.0.1:{admin_port}/metrics"
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        self.idle_bytes = self.read()["server_network_bytes"]

    def read(self):
        with self.opener.open(self.url, timeout=PATIENCE_S) as response:
            text = response.read().decode()
        return {name: float(value)
                for name, value in re.findall(r"^goblin_(\w+|server_closed_total\S+) (\S+)$", text, re.M)}

    def is_at_rest(self):
        now = self.read()
        return not any(now[name] for name in self.BUSY) and now["server_workers"] == now["server_workers_idle"]

    def check_nothing_remains(self):
        """No run, ticket or page buffer outlives the clients."""
        until(lambda: self.read()["server_connections"] <= 1, "the connections to close", PATIENCE_S)
        for name in (*self.BUSY, "pinned_blocks"):
            until(lambda name=name: self.read()[name] == 0, f"{name} to be 0", PATIENCE_S)

        def are_buffers_released():
            now = self.read()
            return now["server_network_bytes"] <= self.idle_bytes

        until(are_buffers_released, "the buffers to be released", PATIENCE_S)
