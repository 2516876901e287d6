"""Starts several Goblin caches that divide the keys among them as a Redis Cluster does, for tests.

Each key hashes to one of 16,384 slots. The slot map is a text file that assigns every slot to one
cache, and its generation is a number that rises with each change. All caches read the same file
(--redis-slots), and read it again on SIGHUP.

A Cache is one server process, and a Fleet is the caches with their map. new_fleet creates the
caches without starting them. A test calls fleet.publish(members) to write a map, and then
cache.start().
"""
import binascii
import contextlib
import os
import pathlib
import signal
import subprocess

from resp import ANY_PORT, Client
from launch import Server, reserved_port, until

SLOTS = 16384


def goblin(*words):
    return subprocess.run([os.environ["GOBLIN"], *map(str, words)], capture_output=True, text=True)


def slot_of(key):
    """For a key without a hash tag."""
    return binascii.crc_hqx(key.encode(), 0) % SLOTS


def read_owners(path):
    """Returns the generation, and the address of each slot."""
    first, *lines = pathlib.Path(path).read_text().splitlines()
    owners = [None] * SLOTS
    for address, *ranges in map(str.split, lines):
        for ends in (text.split("-") for text in ranges):
            owners[int(ends[0]):int(ends[-1]) + 1] = [address] * (int(ends[-1]) + 1 - int(ends[0]))
    return int(first.split()[1]), owners


class Cache:
    def __init__(self, directory, port, options):
        self.base, self.port, self.address = f"{directory}/{port}", port, f"127.0.0.1:{port}"
        self.line = [os.environ["GOBLIN"], "serve", "--quiet", "--store", self.base, "--store-size", "64M", "--memory",
                     "32M", "--threads", "1", "--redis", self.address, "--redis-slots", f"{directory}/slots",
                     "--port-file", self.base + ".ports", "--log-file", self.base + ".log", *options]
        self.process = self.redis = None

    def start(self, *options):
        self.process = Server([*self.line, "--memcache", ANY_PORT, "--http", ANY_PORT, *options], self.base + ".ports")
        self.redis = Client(self.port)

    def kill(self):
        self.process.end()
        self.process = None

    def log(self):
        return pathlib.Path(self.base + ".log").read_text()


class Fleet:
    def __init__(self, directory, caches):
        self.path, self.caches, self.generation, self.owners = directory + "/slots", caches, 0, []

    def publish(self, members):
        """Writes the next map, and has every running cache read it."""
        done = goblin("slots", self.path, *(cache.address for cache in members))
        assert done.returncode == 0, done
        self.generation, self.owners = read_owners(self.path)
        for cache in self.caches:
            if cache.process:
                cache.process.send_signal(signal.SIGHUP)
                until(lambda: b"cluster_current_epoch:%d\r" % self.generation in cache.redis("CLUSTER", "INFO"))

    def owner(self, key):
        return next(cache for cache in self.caches if cache.address == self.owners[slot_of(key)])


@contextlib.contextmanager
def new_fleet(directory, count, *options):
    with contextlib.ExitStack() as stack:
        caches = [Cache(directory, stack.enter_context(reserved_port()), options) for _ in range(count)]
        stack.callback(lambda: [cache.kill() for cache in caches if cache.process])
        yield Fleet(directory, caches)
        for cache in caches:
            if cache.process:
                cache.process.stop()
