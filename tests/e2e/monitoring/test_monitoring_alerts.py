"""Each workload raises its alert and no other."""
import hashlib
import itertools
import pathlib
import shutil
import socket
import subprocess

from alerting import check_firing
from observed import MIB, Case, metrics
from rig import Rig
from testbed import need_tools

need_tools("promtool", "openssl")


class Server(Case):
    def check(self, before, *wanted):
        check_firing(before, self.metrics(), wanted)

    def check_warns_before_refusal(self, alert, count, size):
        samples = []
        keys = (hashlib.shake_128(b"%d" % n).hexdigest(125) for n in itertools.count())
        while self.set(itertools.islice(keys, count), size):
            samples.append(self.metrics())
        for sample, wanted in ((samples[len(samples) // 2], []),
                               (samples[len(samples) * 19 // 20], [alert]), (self.metrics(), [alert])):
            check_firing(sample, sample, wanted)

    def test_memory_fills_with_either_index(self):
        for index in "hashed", "packed":
            with self.subTest(index=index):
                self.serve("--store-mode", "store", "--index", index, store=index)
                self.check_warns_before_refusal("MemoryNearlyFull", 500, 200)

    def test_the_disk_fills(self):
        self.serve("--store-mode", "store", size="32M")
        self.check_warns_before_refusal("StoreNearlyFull", 10, 50_000)

    def test_a_full_cache_is_no_reason(self):
        self.serve(size="16M")
        self.set(map(str, range(500)), 50_000)
        self.check(self.metrics())

    def test_connections_run_out(self):
        self.serve("--connections", "20", "--admin", "0")
        self.port = self.server.all_ports[-1]
        before = self.metrics()
        for _ in range(17):
            self.connect().text(b"")
        self.check(before, "ConnectionsNearLimit")

    def test_connections_are_refused(self):
        self.serve("--connections", "20", "--admin", "0")
        before = self.metrics()
        for _ in range(20):
            self.enterContext(socket.create_connection(("127.0.0.1", self.port))).sendall(b"GET /")
            self.client.text(b"")  # once the server has read that, the connection is not idle
        self.port = self.server.all_ports[-1]
        check_firing(before, self.metrics(), ["RefusingConnections"], among="Refusing.*")

    def test_a_value_is_damaged(self):
        self.serve()
        self.request("/key", {"Goblin-Durability": "synced"}, "PUT", bytes(4 * MIB) + b"the end")
        before = self.metrics()
        for path in pathlib.Path(self.work, "store").rglob("*"):
            if path.is_file() and (at := path.read_bytes().find(b"the end")) >= 0:
                with open(path, "r+b") as file:
                    file.seek(at)
                    file.write(b"T")
        self.assertEqual(self.request("/key", {"Range": "bytes=-7"}).status, 404)
        self.check(before, "CorruptData")

    def test_a_drive_is_missing(self):
        self.serve(store="one,two")
        self.server.stop()
        shutil.rmtree(self.work + "/two")
        self.serve(store="one,two")
        self.check(self.metrics(), "DriveUnavailable")

    def test_a_certificate_expires(self):
        for days, wanted in ("15", []), ("13", ["CertificateExpiring"]):
            subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-days", days,
                            "-keyout", "key", "-out", "pem", "-subj", "/CN=one"],
                           cwd=self.work, check=True, capture_output=True)
            self.serve("--https", "127.0.0.1:0", "--certificate", "pem:key", store=days)
            self.check(self.metrics(), *wanted)


class Proxy(Rig):
    more = "--admin", "0"

    def test_the_origin_fails(self):
        for status, wanted in (404, []), (503, ["OriginFailing"]):
            self.script(lambda o, s=status: o.reply(b"", status=s, control=None))
            before = metrics(self.ports[1])
            self.poll(f"/{status}")
            check_firing(before, metrics(self.ports[1]), wanted)
