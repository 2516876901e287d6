"""The clients that write to a server while test_kills.py kills it at a random moment.

There is a client for each protocol (Redis, memcached and HTTP), a Reader that keeps its keys in
use, and a Filler that adds new keys to keep the store full. Each has keys of its own. A subclass of
Base draws random requests with draw(), and parses a reply with receive().

A request carries its effects: for each key, a function from the old state to the new one.
Base.exchange sends requests in a pipeline, and reports them to the model (model.py), which predicts
the states that a key may have after the kill. An acknowledged request must survive. A request that
a full store has refused must change nothing. A request without a reply is left open, which means
that it may or may not have happened.
"""
import collections
import contextlib
import random
import time

from model import ABSENT, add_member, assign, delete, expire, increment
from resp import Client, Error, encode

# Expiries are multiples of this, so that an adjustment of the clock does not change what is compared.
EXPIRY_STEP_S = 1000
FIRST_EXPIRY_STEP = int(time.time()) // EXPIRY_STEP_S + 1000
VALUE_BYTES = random.Random(0).randbytes(2 << 20)
# Tiny values, small ones, those with aligned payloads, and those that are streamed.
SIZES, SIZE_WEIGHTS = ((0, 20), (20, 2000), (2000, 70_000), (70_000, 1_000_000)), (40, 52, 7, 1)

# `effects` are pairs of a key and a function of model.py.
Request = collections.namedtuple("Request", "data effects replies", defaults=[1])


class Refused(Exception):
    """The store had no space or memory for a write, and changed nothing."""


class Base:
    protocol = "redis"
    requests = 80  # at most, between two kills

    def __init__(self, name, model, seed):
        self.name, self.model, self.random = name, model, random.Random(seed)
        self.keys = [f"work/{name}-{i}" for i in range(12)]

    def value(self, sizes=None):
        size = self.random.randrange(*sizes or self.random.choices(SIZES, SIZE_WEIGHTS)[0])
        start = self.random.randrange(len(VALUE_BYTES) - size)
        return VALUE_BYTES[start:start + size]

    def expiry(self):
        return (FIRST_EXPIRY_STEP + self.random.randrange(10_000)) * EXPIRY_STEP_S

    def set(self, key, value):
        expiry = self.random.choice([None, self.expiry()])
        return command(assign(value, expiry), "SET", key, value, *(["EXAT", expiry] if expiry else []))

    def receive(self, link, request):
        last = [link.read() for _ in range(request.replies)][-1]
        replies = last if isinstance(last, list) else [last]
        if any(isinstance(reply, Error) for reply in replies):
            assert all(str(reply).startswith("OOM") for reply in replies), replies
            raise Refused(last)
        assert None not in replies, f"no result for {request.data!r:.80}"

    def exchange(self, link, requests, on_reply=lambda: None):
        """Sends the requests in one pipeline. Returns how many were refused."""
        waiting, refused, link.is_closing = collections.deque(requests), 0, False
        with contextlib.suppress(ConnectionError):  # some replies may have arrived
            link.socket.sendall(b"".join(request.data for request in waiting))
        try:
            while waiting:
                try:
                    self.receive(link, waiting[0])
                    self.model.acknowledge(waiting[0].effects)
                except Refused:
                    if not self.model.may_refuse:
                        raise
                    refused += 1
                waiting.popleft()
                if link.is_closing:  # so the server takes none of the others
                    waiting.clear()
                on_reply()
        finally:
            for request in waiting:
                self.model.leave_open(request.effects)
        return refused

    def run(self, ports, on_reply):
        with contextlib.ExitStack() as stack:
            left, link = self.requests, None
            while left > 0:
                if link is None or link.is_closing:
                    link = stack.enter_context(contextlib.closing(Client(ports[self.protocol])))
                depth = min(left, self.random.choice([1, 4, self.requests // 5]))
                self.exchange(link, [self.draw() for _ in range(depth)], on_reply)
                left -= depth


def command(effect, verb, key, *arguments):
    return Request(encode([verb, key, *arguments]), [(key, effect)])


def read_line(link):
    line = link.input.readline()
    if not line.endswith(b"\r\n"):
        raise ConnectionError(f"closed after {line}")
    return line[:-2]


def holds_set(key):
    return "-set" in key


class Redis(Base):
    def __init__(self, name, model, seed):
        super().__init__(name, model, seed)
        self.strings = self.keys
        self.counters, self.sets, self.pair = (
            [f"work/{name}-{kind}{i}" for i in range(2)] for kind in ("counter", "set", "pair"))
        self.keys = self.strings + self.counters + self.sets + self.pair

    def draw(self, kinds=("SET", "SET", "SET", "DEL", "EXPIRE", "INCR", "SADD", "MULTI")):
        choice = self.random.choice
        kind, key = choice(kinds), choice(self.strings + self.counters + self.sets)
        if kind == "SET":
            return self.set(choice(self.strings), self.value())
        if kind == "DEL":
            return command(delete, "DEL", key)
        if kind == "EXPIRE":
            expiry = self.expiry()
            return command(expire(expiry), "EXPIREAT", key, expiry)
        if kind == "INCR":
            return command(increment, "INCR", choice(self.counters))
        if kind == "SADD":
            member = self.value((4, 40))
            return command(add_member(member), "SADD", choice(self.sets), member)
        value = self.value((8, 2000))
        parts = [*(self.set(half, value) for half in self.pair), self.draw(("DEL", "INCR", "SADD"))]
        return Request(b"".join([encode(["MULTI"]), *(part.data for part in parts), encode(["EXEC"])]),
                       [part.effects[0] for part in parts], len(parts) + 2)


class Memcached(Base):
    protocol = "memcache"

    def draw(self):
        key, expiry, kind = self.random.choice(self.keys), self.expiry(), self.random.random()
        if kind < 0.15:
            return Request(f"delete {key}\r\n".encode(), [(key, delete)])
        if kind < 0.3:
            return Request(f"touch {key} {expiry}\r\n".encode(), [(key, expire(expiry))])
        value, expiry = self.value(), self.random.choice([None, expiry])
        return Request(f"set {key} 0 {expiry or 0} {len(value)}\r\n".encode() + value + b"\r\n",
                       [(key, assign(value, expiry))])

    def receive(self, link, request):
        line, (key, _) = read_line(link), request.effects[0]
        if line.startswith(b"SERVER_ERROR out of"):
            raise Refused(line)
        is_absent = self.model.acknowledged.get(key, ABSENT) == ABSENT
        assert line in (b"STORED", *([b"NOT_FOUND"] if is_absent else [b"DELETED", b"TOUCHED"])), (key, line)


class Http(Base):
    protocol = "http"

    def draw(self):
        key, value = self.random.choice(self.keys), self.value()
        head = f"/{key} HTTP/1.1\r\nHost: localhost\r\n"
        if self.random.random() < 0.2:
            return Request(f"DELETE {head}\r\n".encode(), [(key, delete)])
        return Request(f"PUT {head}Content-Length: {len(value)}\r\n\r\n".encode() + value, [(key, assign(value))])

    def receive(self, link, request):
        status = int(read_line(link).split()[1])
        fields = dict(line.lower().split(b":", 1) for line in iter(lambda: read_line(link), b""))
        body = link.input.read(int(fields.get(b"content-length", 0)))
        if status == 507 or (status == 503 and b"allocate memory" in body):
            link.is_closing = b"close" in fields.get(b"connection", b"")  # if it has not read the whole body
            raise Refused(body)
        assert status in (200, 201, 204, 404), (status, body)


class Reader(Base):
    """Writes its keys once, and then reads them all the time."""

    def draw(self):
        for key in self.random.sample(self.keys, len(self.keys)):
            if self.model.acknowledged.get(key, ABSENT) == ABSENT:
                return self.set(key, self.value((20, 2000)))
        return Request(encode(["MGET", *self.keys]), [])


class Filler(Base):
    """Adds ever new keys. It also deletes old ones, so that a full store keeps taking some."""

    def __init__(self, model, seed, key_bytes, sizes, requests):
        super().__init__("fill", model, seed)
        self.key_bytes, self.sizes, self.requests = key_bytes, sizes, requests
        self.keys, self.undeleted = [], []

    def add(self):
        key = f"fill/{self.random.getrandbits(64):016x}".ljust(self.key_bytes, "k")
        self.keys.append(key)
        self.undeleted.append(key)
        return self.set(key, self.value(self.sizes))

    def draw(self):
        if self.undeleted and self.random.random() < 0.25:
            return command(delete, "DEL", self.undeleted.pop(self.random.randrange(len(self.undeleted))))
        return self.add()
