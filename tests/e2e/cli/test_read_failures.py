"""What clients and commands see of damaged values and of a drive that fails for a while."""
import contextlib
import glob
import http.client
import http.server
import os
import struct
import subprocess
import threading

from harness import GOBLIN, Case, Client, read, wait_for, write  # noqa: E402

LARGE = "x" * 100000
TAIL = {"Range": "bytes=90000-"}  # beyond the head, so it needs the drive
DAMAGED = "SERVER_ERROR the value is damaged"
UNREADABLE = "SERVER_ERROR the value could not be read"


class Origin(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Length", str(len(LARGE)))
        self.send_header("Cache-Control", "max-age=1000")
        self.end_headers()
        self.wfile.write(LARGE.encode())

    def log_message(self, *_):
        pass


class Failures(Case):
    def path(self, name):
        return os.path.join(self.work, name)

    def environment(self):
        return dict(os.environ, LD_PRELOAD=os.environ["GOBLIN_FAILING_IO"],
                    FAIL_READS_WHILE=self.path("reads"), FAIL_WRITES_WHILE=self.path("writes"),
                    ASAN_OPTIONS=os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0")

    def goblin(self, *words, code=0, **how):
        done = subprocess.run([GOBLIN, *words], cwd=self.work, text=True, capture_output=True,
                              timeout=60, env=self.environment(), **how)
        self.assertEqual(done.returncode, code, done.stderr)
        return done

    def create(self, mode, **values):
        self.goblin("init", "s", "--size", "32M", "--mode", mode)
        for key, value in values.items():
            self.goblin("put", "s", key, "-", input=value)

    def damage(self, marker):
        found = 0
        for name in glob.glob(self.path("s/*.seg")):
            with open(name, "r+b") as file:
                at = file.read().find(marker.encode())
                if at >= 0:
                    file.seek(at)
                    found += file.write(b"#")
        self.assertEqual(found, 1)

    def serve(self, *options):
        with open(self.path("log"), "w") as log:
            self.server = self.spawn(
                "--quiet", "--store", "s", "--io", "sync", "--threads", "1", "--residency", "fixed",
                "--http", "127.0.0.1:0", "--memcache", "127.0.0.1:0", *options,
                stderr=log, env=self.environment())
        self.address = self.server.addresses["http"]
        self.memcache_port = self.server.ports["memcache"]
        wait_for(lambda: self.metric("goblin_warming") == 0, "the heads")

    def connect(self):
        client = Client(self.memcache_port)
        self.addCleanup(client.close)
        return client

    def ask(self, method, key, body=None, headers={}):
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=60)) as connection:
            connection.request(method, f"/{key}", body, headers)
            response = connection.getresponse()
            return response.status, response.read().decode(), response.headers

    def metric(self, name):
        lines = self.ask("GET", "metrics")[1].splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith(name + " "))

    @contextlib.contextmanager
    def outage(self, kind):
        write(self.path(kind), "")
        yield
        os.unlink(self.path(kind))

    def start_origin(self):
        origin = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Origin)
        threading.Thread(target=origin.serve_forever, args=(0.01,), daemon=True).start()
        self.addCleanup(origin.server_close)
        self.addCleanup(origin.shutdown)
        return f"http://127.0.0.1:{origin.server_port}"


class Damage(Failures):
    def setUp(self):
        super().setUp()
        self.create("store", good="fine", bad="1234567890", long=LARGE + "MARKER")
        self.damage("1234567890")
        self.damage("MARKER")

    def test_commands_end_with_an_exit_code_of_their_own(self):
        for key in ("bad", "long"):
            self.assertIn("checksum", self.goblin("get", "s", key, "-o", "out", code=4).stderr)
            self.assertFalse(os.path.exists(self.path("out")))
        self.goblin("export", "s", "files", code=4)
        self.assertEqual(os.listdir(self.path("files")), ["good"])
        self.serve()
        for key in ("bad", "long"):
            self.assertIn("damaged", self.goblin("get", "--server", self.address, key, code=4).stderr)

    def test_a_backup_counts_each_damaged_value_once(self):
        write(self.path("saved"), "the last good backup")
        self.assertIn("lacks 2 objects", self.goblin("backup", "s", "saved", code=1).stderr)
        self.serve()
        for _ in range(2):
            done = self.goblin("backup", "--server", self.address, "saved", code=1)
            self.assertIn("lacks 2 objects", done.stderr)
        self.assertEqual(read(self.path("saved")), "the last good backup")

    def test_http_returns_500_and_conditions_see_the_key(self):
        self.serve()
        for key, headers in (("bad", {}), ("bad", {}), ("bad", {"Range": "bytes=1-2"}),
                             ("bad", {"If-None-Match": '"other"'}), ("long", TAIL)):
            status, text, fields = self.ask("GET", key, headers=headers)
            self.assertEqual((status, fields["Goblin-Error"]), (500, "damaged"), text)
        self.assertEqual(self.ask("GET", "readyz")[0], 200)
        self.assertIn('"bad"', self.ask("GET", "?prefix=b")[1])
        self.assertEqual(self.ask("PUT", "bad", "new", {"If-None-Match": "*"})[0], 412)
        self.assertEqual(self.ask("PUT", "bad", "new", {"If-Match": "*"})[0], 204)
        self.assertEqual(self.ask("GET", "bad")[:2], (200, "new"))

    def test_a_response_that_has_begun_is_cut_and_the_next_is_500(self):
        self.serve()
        self.assertRaises(http.client.IncompleteRead, self.ask, "GET", "long")
        self.assertEqual([self.ask("GET", "long")[0] for _ in range(2)], [500, 500])
        self.assertEqual(self.ask("PUT", "long", "new")[0], 204)
        self.assertEqual(self.ask("GET", "long")[:2], (200, "new"))

    def test_memcached_returns_server_error_and_stays_in_step(self):
        self.serve()
        client = self.connect()
        for command in ("get bad", "gets bad", "gat 0 bad", "mg bad v", "mg bad v q N0", "get long",
                        "mg long v", "get bad none", "get none bad ", "get long none none"):
            client.send(f"{command}\r\nget good")
            self.assertIn(DAMAGED, client.line(), command)
            self.assertEqual(client.value(), "fine", command)
        client.send("get long good\r\nget none")
        self.assertEqual([client.line(), client.line()], ["VALUE good 0 4", "fine"])
        self.assertIn(DAMAGED, client.line())
        self.assertIsNone(client.value())
        for command in ("incr bad 1", "ma bad N0", "append bad 0 0 1\r\nx", "prepend long 0 0 1\r\nx"):
            self.assertRegex(client.ask(command), "^SERVER_ERROR .*checksum", command)
        self.assertEqual(client.ask("add bad 0 0 1\r\nx"), "NOT_STORED")
        self.assertEqual(client.ask("replace bad 0 0 1\r\nx"), "STORED")

    def test_the_binary_protocol_returns_an_internal_error(self):
        self.serve()
        client = self.connect()
        for opcode, key, expected in ((0, b"bad", 0x84), (9, b"long", 0x84), (0, b"good", 0)):
            client.socket.sendall(struct.pack("!BBH4xI12x", 0x80, opcode, len(key), len(key)) + key)
            status, length = struct.unpack("!6xHI12x", client.file.read(24))
            client.file.read(length)
            self.assertEqual(status, expected)


class DamagedMetadata(Failures):
    def setUp(self):
        super().setUp()
        self.create("store")
        self.serve()
        self.etag = self.ask("PUT", "key", "value", {"X-Meta-Note": "MARKER"})[2]["ETag"]

    def restart_damaged(self, *options):
        self.server.stop(patience_s=None)
        self.damage("MARKER")
        self.serve(*options)

    def test_conditional_changes_go_by_the_etag(self):
        self.restart_damaged()
        self.assertEqual([self.ask(method, "key")[0] for method in ("GET", "HEAD")], [500, 500])
        self.assertEqual(self.ask("PUT", "key", "new", {"If-None-Match": "*"})[0], 412)
        self.assertEqual(self.ask("DELETE", "key", None, {"If-Match": '"other"'})[0], 412)
        since = {"If-Unmodified-Since": "Thu, 01 Jan 2015 00:00:00 GMT"}
        self.assertEqual(self.ask("DELETE", "key", None, since)[0], 500)
        self.assertEqual(self.ask("DELETE", "key", None, {"If-Match": self.etag})[0], 204)

    def test_the_origin_does_not_replace_the_value(self):
        self.restart_damaged("--origin", self.start_origin())
        self.assertEqual(self.ask("GET", "key")[0], 500)


class Outage(Failures):
    def test_reads_fail_until_the_drive_recovers(self):
        self.create("store", long=LARGE)
        self.serve()
        client = self.connect()
        write(self.path("saved"), "the last good backup")
        with self.outage("reads"):
            for _ in range(20):
                status, text, fields = self.ask("GET", "long", headers=TAIL)
                self.assertEqual((status, fields["Goblin-Error"]), (500, "unreadable"), text)
                self.assertIn(UNREADABLE, client.ask("get long"))
            self.assertIn("SERVER_ERROR", client.ask("append long 0 0 1\r\nx"))
            done = self.goblin("get", "--server", self.address, "long", code=3)
            self.assertIn("could not be read", done.stderr)
            done = self.goblin("backup", "--server", self.address, "saved", code=3)
            self.assertIn("could not be read", done.stderr)
            self.assertEqual(read(self.path("saved")), "the last good backup")
            wait_for(lambda: self.ask("GET", "readyz")[0] == 503, "the outage to show")
            self.assertIn("reads are failing", self.ask("GET", "readyz")[1])
            self.assertEqual(self.metric("goblin_reads_failing"), 1)
        wait_for(lambda: self.ask("GET", "readyz")[0] == 200, "readiness")
        self.assertEqual(client.get("long"), LARGE)
        self.assertEqual(self.ask("GET", "long")[:2], (200, LARGE))
        self.assertLess(len(read(self.path("log")).splitlines()), 10)

    def test_writes_fail_until_the_drive_recovers(self):
        synced = {"Goblin-Durability": "synced"}
        self.create("store", old="value")
        self.serve()
        with self.outage("writes"):
            self.assertGreaterEqual(self.ask("PUT", "new", "value", synced)[0], 500)
            wait_for(lambda: self.ask("GET", "readyz")[0] == 503, "the outage to show")
            self.assertIn("writes are failing", self.ask("GET", "readyz")[1])
            self.assertEqual(self.metric("goblin_writes_failing"), 1)
        wait_for(lambda: self.ask("GET", "readyz")[0] == 200, "readiness")
        self.assertLess(self.ask("PUT", "new", "value", synced)[0], 300)
        self.assertEqual(self.ask("GET", "old")[:2], (200, "value"))

    def test_gat_fails_if_it_cannot_set_the_expiry(self):
        self.create("store", k="x")
        self.serve()
        with self.outage("writes"):
            wait_for(lambda: self.ask("PUT", "other", LARGE)[0] >= 500, "a failed put")
            self.assertRegex(self.connect().ask("gat 100 k"), "^SERVER_ERROR")

    def test_a_cache_returns_misses_and_keeps_its_objects(self):
        self.create("cache", long=LARGE)
        self.serve()
        client = self.connect()
        with self.outage("reads"):
            self.assertEqual(self.ask("GET", "long", headers=TAIL)[0], 404)
            self.assertRaises(http.client.IncompleteRead, self.ask, "GET", "long")
            self.assertEqual(self.ask("GET", "long")[0], 404)
            self.assertIsNone(client.get("long"))
            self.assertIn("SERVER_ERROR", client.ask("append long 0 0 1\r\nx"))
        self.assertEqual(client.get("long"), LARGE)

    def test_a_cache_with_an_origin_fetches_what_it_cannot_read(self):
        self.create("cache")
        self.serve("--origin", self.start_origin(), "--durability", "written")
        self.assertEqual(self.ask("GET", "long")[:2], (200, LARGE))
        wait_for(lambda: self.metric("goblin_objects") == 1, "the fill")
        with self.outage("reads"):
            self.assertEqual(self.ask("GET", "long", headers=TAIL)[:2], (206, LARGE[90000:]))
