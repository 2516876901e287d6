"""Tests that a server acknowledges no change after its file system has failed and become read-only.

ext4_error.sh mounts an ext4 file system at $DISK, and runs one test for each protocol. A write to
the file $TRIGGER makes that file system fail. Changes must then get errors, while reads still work.

Before a server acknowledges a change, it saves it: it copies the change to the file BLOCKS, where
it survives a kill. Usually that file is memory-mapped. Here setarch makes the kernel seem old, so
the server saves with system calls instead, and those report the error.
"""
import http.client
import os
import subprocess

from harness import GOBLIN, PATIENCE_S, Case, read, write
from launch import Server

DISK = os.environ["DISK"]


class Changes(Case):
    def check(self, change, success, error):
        """`change` sets a key over a new connection, and returns the response, or "" for none."""
        ports = os.path.join(self.work, "ports")
        server = Server(
            ["setarch", "--uname-2.6", GOBLIN, "serve", "--port-file", ports, "--store", f"{DISK}/store",
             "--store-size", "64M", "--store-mode", "store", "--memory", "32M", "--threads", "1",
             "--lanes", "2", "--flush", "60s", "--memcache", "127.0.0.1:0", "--redis", "127.0.0.1:0",
             "--http", "127.0.0.1:0"], ports)
        self.addCleanup(server.end)
        self.ports = server.ports
        for number in range(20):
            self.assertEqual(change(f"old{number}"), success)
        self.assertNotIn(f"{DISK}/store/BLOCKS", read(f"/proc/{server.pid}/maps"))
        subprocess.run(["sync", "-f", DISK], check=True)
        write(os.environ["TRIGGER"], "test")

        # Only the first response can have been queued before the server knew of the error.
        responses = [change(f"new{number}") for number in range(20)]
        self.assertRegex(responses[0], f"^({error}.*|)$")
        for response in responses[1:]:
            self.assertRegex(response, f"^{error}")
        self.assertEqual(self.connect(self.ports["memcache"]).get("old0"), "x")

    def ask(self, protocol, text):
        try:
            return self.connect(self.ports[protocol]).ask(text)
        except ConnectionResetError:
            return ""

    def put(self, key):
        connection = http.client.HTTPConnection("127.0.0.1", self.ports["http"], PATIENCE_S)
        self.addCleanup(connection.close)
        connection.request("PUT", f"/{key}", b"x")
        return str(connection.getresponse().status)

    def test_memcache(self):
        self.check(lambda key: self.ask("memcache", f"set {key} 0 0 1\r\nx"), "STORED", "SERVER_ERROR")

    def test_redis(self):
        self.check(lambda key: self.ask("redis", f"SET {key} x"), "+OK", "-")
        # These run on a worker.
        self.assertEqual(self.ask("redis", "KEYS old0"), "*1")
        self.assertEqual(self.ask("redis", "EVAL \"return redis.call('strlen', 'old0')\" 0"), ":1")
        self.assertRegex(self.ask("redis", "EVAL \"return redis.call('del', 'old0')\" 0"), "^-")

    def test_http(self):
        self.check(self.put, "201", "5")
