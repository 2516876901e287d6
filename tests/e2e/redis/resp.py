"""What the Redis tests share: a client that keeps each reply's type, and servers."""
import collections
import concurrent.futures
import contextlib
import os
import socket
import urllib.request

from launch import Server, metric_in, scratch

ANY_PORT = "127.0.0.1:0"
MIB = 1 << 20
FAR_MS = 4102444800000  # the year 2100
TIMEOUT_S = 180

# `kind` is the type byte. `body` is bytes, a list of replies, or None.
Reply = collections.namedtuple("Reply", "kind body")


class Error(str):
    pass


def encode(command):
    words = [word if isinstance(word, bytes) else str(word).encode() for word in command]
    return b"".join([b"*%d\r\n" % len(words), *(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)])


def plain(reply):
    """Returns a reply as a Python value: a status is a str, and a bulk string is bytes."""
    if isinstance(reply.body, list):
        return [plain(item) for item in reply.body]
    convert = {"+": bytes.decode, "-": lambda text: Error(text.decode("latin-1")), ":": int, "_": lambda _: None}
    return convert.get(reply.kind, lambda body: body)(reply.body)


class Client:
    def __init__(self, port, tls=None):
        self.socket = socket.create_connection(("127.0.0.1", port), TIMEOUT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname="localhost")
        self.input = self.socket.makefile("rb")

    def send(self, *commands):
        self.socket.sendall(b"".join(map(encode, commands)))

    def read_typed(self):
        line = self.input.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError(f"closed after {line}")
        kind, text = chr(line[0]), line[1:-2]
        if kind not in "$=*~%":
            return Reply(kind, text)
        if text == b"-1":
            return Reply(kind, None)
        if kind in "*~%":
            return Reply(kind, [self.read_typed() for _ in range(int(text) * (1 + (kind == "%")))])
        body = self.input.read(int(text))
        if self.input.read(2) != b"\r\n":
            raise ConnectionError("closed within a value")
        return Reply(kind, body)

    def read(self):
        return plain(self.read_typed())

    def pipeline(self, *commands):
        self.send(*commands)
        return [self.read() for _ in commands]

    def multi(self, *commands):
        return self.pipeline(["MULTI"], *commands, ["EXEC"])[-1]

    def __call__(self, *command):
        return self.pipeline(command)[0]

    def close(self):
        self.input.close()
        self.socket.close()


class Site:
    """One store, and the server that currently has it. `redis` is a client of that server."""

    def __init__(self, directory):
        self.directory, self.process, self.redis = directory, None, None

    def start(self, *options, size="256M", store="store", env=None, redis=True, mode="cache"):
        """A new store gets `mode`, unless `options` name another. With None, the server chooses."""
        d, listener = self.directory, ["--redis", ANY_PORT] * redis
        if mode and not os.path.exists(f"{d}/{store}/GOBLIN"):
            options = "--store-mode", mode, *options
        self.process = Server.serve(
            d, "--store", f"{d}/{store}", "--store-size", size, *listener, "--memcache", ANY_PORT,
            "--http", ANY_PORT, "--log-file", d + "/log", "--drain-timeout", "20s", *options, env=env)
        self.redis = self.connect() if redis else None
        return self.redis

    def connect(self):
        return Client(self.process.ports["redis"])

    def memcached(self):
        """Returns a function that sends a request, and returns so many lines of the response."""
        client = Client(self.process.ports["memcache"])

        def exchange(request, lines=1):
            client.socket.sendall(request + b"\r\n")
            response = b"".join(client.input.readline() for _ in range(lines))
            if not response.endswith(b"\r\n"):
                raise ConnectionError(f"closed after {response}")
            return response[:-2]
        return exchange

    def metric(self, name):
        with self.http("metrics") as response:
            return metric_in(response.read().decode(), "goblin_" + name)

    def http(self, path, **request):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        url = f"http://{self.process.addresses['http']}/{path}"
        return opener.open(urllib.request.Request(url, **request), timeout=TIMEOUT_S)


@contextlib.contextmanager
def new_site():
    with scratch("redis") as directory:
        site = Site(directory)
        try:
            yield site
            if site.process and site.process.returncode is None:
                site.process.stop()
        finally:
            if site.process:
                site.process.end()


def expect(got, wanted):
    assert got == wanted, f"got {got!r:.300}, expected {wanted!r:.300}"


def expect_error(got, start):
    assert isinstance(got, Error) and got.startswith(start), f"got {got!r:.300}, expected -{start}"


def in_parallel(*jobs):
    with concurrent.futures.ThreadPoolExecutor(len(jobs)) as pool:
        return list(pool.map(lambda job: job(), jobs))
