"""Gets from RAM are answered while $DISK, which holds the store and the logs, is frozen."""
import contextlib
import http.client
import os
import select
import shutil
import subprocess
import time

from harness import PATIENCE_S, Case, read

DISK = os.environ["DISK"]
RECENT = "r" * 100000  # longer than its head, so most of it is in a write block


@contextlib.contextmanager
def frozen():
    assert os.path.ismount(DISK)
    subprocess.run(["fsfreeze", "--freeze", DISK], check=True)
    try:
        yield
    finally:
        subprocess.run(["fsfreeze", "--unfreeze", DISK], check=True)


class Frozen(Case):
    def serve(self, *options):
        self.dir = os.path.join(DISK, "run")
        os.mkdir(self.dir)
        self.addCleanup(shutil.rmtree, self.dir)
        self.process = self.spawn(
            "--store", f"{self.dir}/store", "--store-size", "256M", "--memory", "64M", "--threads", "1",
            "--memcache", "127.0.0.1:0", "--http", "127.0.0.1:0", "--slow", "1ms",
            "--log-file", f"{self.dir}/events", "--access-log", f"{self.dir}/access", *options,
            stdout=subprocess.DEVNULL)
        self.ports = self.process.ports

    def request(self, method, path, body=None):
        connection = http.client.HTTPConnection("127.0.0.1", self.ports["http"], PATIENCE_S)
        self.addCleanup(connection.close)
        connection.request(method, path, body)
        return connection

    def command(self, text):
        client = self.connect(self.ports["memcache"])
        client.send(text)
        return client

    def check_reads(self):
        time.sleep(0.1)  # for the last change to get as far as it can
        reader = self.connect(self.ports["memcache"])
        self.assertEqual(reader.get("hot"), "value")
        self.assertEqual(reader.get("recent"), RECENT)
        self.assertIn("curr_items", reader.stats())
        self.assertEqual(self.request("GET", "/hot").getresponse().read(), b"value")
        self.assertEqual(self.request("GET", "/metrics").getresponse().status, 200)

    def check(self, *options, listed=True):
        self.serve(*options)
        writer = self.connect(self.ports["memcache"])
        for key, value in (("hot", "value"), ("number", "1"), ("gone", "x"), ("recent", RECENT)):
            self.assertEqual(writer.set(key, value), "STORED")
        answers = {"set other 0 0 1\r\nx": "STORED", "incr number 1": "2", "delete gone": "DELETED",
                   "set quiet 0 0 1 noreply\r\nx\r\nmn": "MN", "set last 0 0 1\r\nx\r\nquit": "STORED"}
        with frozen():
            self.check_reads()
            clients = {}
            for text in answers:
                clients[text] = self.command(text)
                self.check_reads()
            puts = [self.request("PUT", "/small", b"x")]
            self.check_reads()
            for i in range(40):  # more than the write blocks hold
                puts.append(self.request("PUT", f"/large{i}", bytes(60000)))
            for _ in range(6):
                self.check_reads()
            if listed:
                waiting = [client.socket for client in clients.values()] + [put.sock for put in puts]
                self.assertEqual(select.select(waiting, [], [], 0)[0], [])
        self.assertEqual({text: client.line() for text, client in clients.items()}, answers)
        self.assertEqual({put.getresponse().status for put in puts}, {201})
        self.check_reads()
        self.process.stop()
        self.assertIn("key=large39", read(f"{self.dir}/access"))

    def test_cache(self):
        self.check()

    def test_cache_without_rings(self):
        self.check("--io", "sync")

    def test_cache_with_synced_changes(self):
        self.check("--durability", "synced")

    def test_store(self):
        self.check("--store-mode", "store", listed=False)
