"""A server whose statistics a test reads, and clients for it."""
import collections
import contextlib
import http.client
import os
import random
import subprocess
import unittest

import wire
from launch import Server, scratch, until

GOBLIN = os.environ["GOBLIN"]
MIB = 1 << 20


def request(port, target, fields=None, method="GET", body=None):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request(method, target, body, fields or {})
        response = connection.getresponse()
        response.body = response.read()
    return response


def parse_metrics(text):
    """The values by series, without the prefix goblin_. An absent series reads as 0."""
    pairs = (line.rsplit(" ", 1) for line in text.decode().splitlines() if line[0] != "#")
    return collections.Counter({name.removeprefix("goblin_"): float(n) for name, n in pairs})


def metrics(port):
    return parse_metrics(request(port, "/metrics").body)


def tiers(values):
    """The clients' gets by source."""
    return +collections.Counter({tier: values[f'request_seconds_count{{op="get",tier="{tier}"}}']
                                 for tier in ("ram", "disk", "miss", "none")})


@contextlib.contextmanager
def counting(port, gets):
    """Yields the increase of each metric, which is filled in once `gets` gets have been recorded."""
    before, grown = metrics(port), collections.Counter()
    yield grown
    until(lambda: tiers(metrics(port) - before).total() >= gets, f"{gets} gets")
    grown.update(metrics(port) - before)


class Case(unittest.TestCase):
    until = staticmethod(until)

    def setUp(self):
        self.work = self.enterContext(scratch("monitoring"))
        self.random = random.Random(os.environ.get("GOBLIN_SEED", "1"))

    def serve(self, *options, size="64M", memory="16M", store="store"):
        self.server = Server.serve(
            self.work, "--threads", "1", "--store", store, "--store-size", size, "--memory", memory,
            "--http", "127.0.0.1:0", "--memcache", "127.0.0.1:0", *options, cwd=self.work)
        self.addCleanup(self.server.end)
        self.port = next(port for words, port in zip(self.server.lines, self.server.all_ports)
                         if words[0] == "http")
        self.client = self.connect()

    def connect(self):
        client = wire.Connection(("127.0.0.1", self.server.ports["memcache"]))
        self.addCleanup(client.close)
        return client

    def request(self, *args, **named):
        return request(self.port, *args, **named)

    def metrics(self):
        return metrics(self.port)

    def set(self, keys, size, ttl_s=0):
        """Returns whether all were stored."""
        sets = (b"set %s 0 %d %d\r\n%s\r\n" % (key.encode(), ttl_s, size, b"v" * size) for key in keys)
        return set(self.client.text(b"".join(sets))) <= {b"STORED"}

    def get(self, keys):
        """Returns the keys that missed."""
        lines = self.client.text(b"get %s\r\n" % " ".join(keys).encode())
        found = {line.split()[1].decode() for line in lines[:-1:2]}
        return [key for key in keys if key not in found]

    def churn(self, count, size, gets, name="key{}"):
        """Reads `count` keys at random, and stores each miss. Returns the hit ratio."""
        misses = 0
        for _ in range(gets // 50):
            missed = self.get([name.format(n) for n in self.random.sample(range(count), 50)])
            self.assertTrue(self.set(missed, size))
            misses += len(missed)
        return 1 - misses / gets

    def goblin(self, *words):
        return subprocess.run([GOBLIN, *words], stdout=subprocess.PIPE, text=True, check=True).stdout
