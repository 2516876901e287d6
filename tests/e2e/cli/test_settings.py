"""Options that meet an existing store are applied or refused; the defaults of a new store."""
import getpass
import http.client
import json
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import time

from harness import GOBLIN, Case, read, wait_for, write  # noqa: E402


class Settings(Case):
    def goblin(self, *words, code=0):
        done = subprocess.run([GOBLIN, *words], cwd=self.work, text=True, capture_output=True,
                              timeout=60)
        self.assertEqual(done.returncode, code, done.stderr)
        return done

    def stats(self, store):
        return json.loads(self.goblin("stats", store, "--json").stdout)

    def serve(self, *options):
        """Returns the process and its address."""
        with open(os.path.join(self.work, "log"), "w") as log:
            server = self.spawn("--quiet", "--http", "127.0.0.1:0", *options, stderr=log)
        return server, server.lines[0][1]

    def log(self):
        return read(os.path.join(self.work, "log"))

    def stop(self, server):
        server.terminate()
        self.assertEqual(server.wait(), 0, self.log())

    def ask(self, address, method, key, body=None):
        connection = http.client.HTTPConnection(address, timeout=60)
        connection.request(method, f"/{key}", body)
        status = connection.getresponse().status
        connection.close()
        return status

    def load(self, store, count, size):
        source = os.path.join(self.work, "in")
        os.mkdir(source)
        for number in range(count):
            write(os.path.join(source, f"k{number}"), "x" * size)
        self.goblin("load", store, "in")
        shutil.rmtree(source)

    def test_the_defaults_of_an_image_yield_to_every_other_source(self):
        def start(*options, **variables):
            """Returns the store and the sockets that the server has used."""
            image = {"GOBLIN_DEFAULT_STORE": "image", "GOBLIN_DEFAULT_HTTP": "unix:./image.http",
                     "GOBLIN_DEFAULT_ADMIN": "unix:./image.admin"}
            with open(os.path.join(self.work, "log"), "w") as log:
                server = self.spawn("--quiet", "--store-size=16M", *options, stderr=log,
                                    env={**os.environ, **image, **variables})
            names = sorted(set(os.listdir(self.work)) - {"log", "ports", "ini", "passwords", "tmp"})
            self.stop(server)
            shutil.rmtree(os.path.join(self.work, names[0]))
            return " ".join(names)

        write(os.path.join(self.work, "ini"), "store = file\nhttp = unix:./file.http\n")
        write(os.path.join(self.work, "passwords"), "default:secret\n")
        self.assertEqual(start(GOBLIN_STORE="", GOBLIN_CONFIG=""), "image image.admin image.http")
        self.assertEqual(start("--config=ini", GOBLIN_ADMIN=""), "file file.http")
        redis = ["--redis=unix:./redis", "--auth-file=passwords"]
        self.assertEqual(start(*redis), "image image.admin image.http redis")
        self.assertNotIn("restricted", self.log())  # a unix socket needs no credential
        self.assertEqual(start(*redis, GOBLIN_HTTP=""), "image image.admin redis")

    def test_serve_turns_its_cache_into_a_store(self):
        for store, more in (("a", []), ("b,c", []), ("d", ["--store-size", "24M"])):
            server, address = self.serve("--store", store, "--store-size", "16M")
            self.assertEqual(self.ask(address, "PUT", "old", b"value"), 201)
            self.stop(server)
            server, address = self.serve("--store", store, "--store-mode", "store", *more)
            stored = ["old"]
            while self.ask(address, "PUT", f"k{len(stored)}", b"x" * 200000) == 201:
                stored.append(f"k{len(stored)}")
                self.assertLess(len(stored), 200)
            self.assertEqual({self.ask(address, "HEAD", key) for key in stored}, {200})
            self.stop(server)
            self.assertEqual(self.stats(store)["store_mode"], 1)
            self.goblin("check", store)

    def test_no_create_refuses_a_directory_without_a_store(self):
        os.mkdir(f"{self.work}/mount")
        write(f"{self.work}/serve.ini", "no-create = yes\n")
        for store, more in (("mount", ["--no-create"]), ("mount/absent", ["--config", "serve.ini"]),
                            ("mount", ["--no-create", "--check-config"])):
            refused = self.goblin("serve", "--store", store, "--store-size", "16M", "--store-mode",
                                  "store", "--http", "127.0.0.1:0", *more, code=3)
            self.assertRegex(refused.stderr, "--no-create.*mounted")
        for store in ("mount", "mount/absent"):
            refused = self.goblin("memcached", "-u", getpass.getuser(), "-M", "-l", "127.0.0.1", "-p",
                                  "-1", "-o", f"ext_path={store}:16m,no_create", code=71)
            self.assertRegex(refused.stderr, "no_create.*mounted")
        self.assertEqual(os.listdir(f"{self.work}/mount"), [])
        self.stop(self.serve("--store", "mount", "--store-size", "16M", "--store-mode", "store")[0])
        self.assertRegex(self.log(), "created store=mount mode=store size_bytes=16777216")
        self.stop(self.serve("--store", "mount", "--store-size", "16M", "--no-create")[0])
        self.assertNotIn("created", self.log())

    def test_objects_that_expired_while_down_are_logged(self):
        self.goblin("init", "s", "--size", "16M", "--mode", "store")
        server, address = self.serve("--store", "s")
        self.ask(address, "PUT", "stays", b"value")
        self.stop(server)
        write(f"{self.work}/value", "value")
        for ttl_ms in (200, 2000, 20000):  # the object must outlive the command that stores it
            begun = time.monotonic()
            self.goblin("put", "s", "expires", "value", "--ttl", f"{ttl_ms}ms")
            if time.monotonic() - begun < ttl_ms / 1000:
                break
        wait_for(lambda: "expires" not in self.goblin("ls", "s").stdout, "the expiry")
        self.stop(self.serve("--store", "s")[0])
        self.assertIn("objects_kept=1 objects_dropped=1 objects_expired=1\n", self.log())

    def test_a_value_that_can_never_fit_gets_413(self):
        _, address = self.serve("--store", "s", "--store-size", "16M", "--store-mode", "store")
        self.assertEqual(self.ask(address, "PUT", "k", iter([bytes(7800 << 10)])), 201)
        self.assertEqual(self.ask(address, "DELETE", "k"), 204)
        for full in (False, True):
            count = 0
            while full and self.ask(address, "PUT", f"k{count}", bytes(200000)) == 201:
                count += 1
            for size in (9 << 20, 20 << 20):
                self.assertEqual(self.ask(address, "PUT", "k", bytes(size)), 413)
                self.assertEqual(self.ask(address, "PUT", "k", iter([bytes(size)])), 413)
        self.assertEqual(self.ask(address, "PUT", "k", iter([bytes(4 << 20)])), 507)
        self.assertEqual(self.ask(address, "GET", "readyz"), 200)

    def test_only_resize_turns_a_store_into_a_cache(self):
        self.goblin("init", "s", "--size", "16M", "--mode", "store")
        self.load("s", 5, 1000)
        for more in ([], ["--check-config"], ["--store-size", "32M"]):
            refused = self.goblin("serve", "--store", "s", "--http", "127.0.0.1:0", "--store-mode",
                                  "cache", *more, code=2)
            self.assertRegex(refused.stderr, "--store-mode cache: .*goblin resize --mode cache")
        self.stop(self.serve("--store", "s")[0])
        self.assertIn("nothing to change", self.goblin("resize", "s", "--mode", "store").stdout)
        for options, mode in ((["--size", "24M"], 1), (["--mode", "cache"], 0), (["--lanes", "1"], 0),
                              (["--mode", "store"], 1), (["--mode", "cache", "--size", "32M"], 0)):
            self.assertEqual(self.goblin("resize", "s", *options).stderr, "")
            stats = self.stats("s")
            self.assertEqual((stats["store_mode"], stats["objects"]), (mode, 5), options)

    def test_a_missing_drive_stops_a_change_of_the_mode(self):
        self.goblin("init", "a,b", "--size", "32M")
        self.load("a,b", 20, 1000)
        os.rename(f"{self.work}/b", f"{self.work}/away")
        self.assertIn("is missing", self.goblin("resize", "a,b", "--mode", "store", code=2).stderr)
        os.rename(f"{self.work}/away", f"{self.work}/b")
        self.assertEqual(self.stats("a,b")["objects"], 20)

    def test_values_that_a_kill_outdated_do_not_return_with_the_mode(self):
        server, address = self.serve("--store", "s", "--store-size", "16M")
        for key in ("changed", "kept"):
            self.ask(address, "PUT", key, b"old")
        self.stop(server)
        server, address = self.serve("--store", "s", "--flush", "1h")
        self.ask(address, "PUT", "changed", b"new")
        server.kill()
        server.wait()
        self.goblin("resize", "s", "--mode", "store")
        os.unlink(f"{self.work}/s/CHECKPOINT")
        self.assertEqual(self.goblin("ls", "s").stdout, "changed\nkept\n")
        self.assertEqual(self.goblin("get", "s", "changed").stdout, "new")

    def test_memcached_applies_m_and_says_when_it_remains(self):
        for options, evictions in (([], "on"), (["-M"], "off"), ([], "off")):
            server = self.start("-o", f"ext_path={self.work}/s:64m", *options)
            self.assertEqual(self.connect(server.port).stats("settings")["evictions"], evictions)
            self.assertEqual(server.stop(), 0)
        self.assertIn("goblin resize --mode cache", server.log())

    def test_a_reload_says_that_it_does_not_apply_new_options(self):
        write(f"{self.work}/ini", "store = s\nstore-size = 16M\nlog = info\n")
        server, _ = self.serve("--config", "ini")
        server.send_signal(signal.SIGHUP)
        wait_for(lambda: "reloaded" in self.log(), "the reload")
        self.assertNotIn("restart", self.log())
        write(f"{self.work}/ini", "store = s\nstore-mode = store\n")
        server.send_signal(signal.SIGHUP)
        wait_for(lambda: "restart the server" in self.log(), "the warning")

    def test_a_cache_that_shrinks_counts_what_it_drops(self):
        self.goblin("init", "s", "--size", "64M")
        self.load("s", 300, 100000)
        said = self.goblin("resize", "s", "--size", "16M").stderr
        left = self.stats("s")["objects"]
        self.assertIn(f"dropped {300 - left} objects", said)
        self.stop(self.serve("--store", "s", "--store-size", "8M")[0])
        self.assertIn(f"resized objects_dropped={left - self.stats('s')['objects']}\n", self.log())

    def test_objects_that_a_store_has_lost_fail_its_resize(self):
        self.goblin("init", "s", "--size", "64M", "--mode", "store")
        self.load("s", 100, 100000)
        for name in ("00000001.seg", "00000002.seg"):
            os.unlink(f"{self.work}/s/{name}")
        said = self.goblin("resize", "s", "--size", "32M", code=3).stderr
        self.assertIn(f"dropped {100 - self.stats('s')['objects']} objects", said)

    def overwrite_and_find(self, store, mode, end):
        """Returns the segment that holds the newer of two values of k0."""
        self.goblin("init", store, "--size", "64M", "--mode", mode)
        self.load(store, 1, 3)
        server, address = self.serve("--store", store, "--durability", "synced")
        state = pathlib.Path(self.work, store, "STATE")
        listed = state.read_bytes()[4096:]
        self.assertLess(self.ask(address, "PUT", "k0", b"NEWER"), 300)
        wait_for(lambda: state.read_bytes()[4096:] != listed, "the list of segment files")
        server.send_signal(end)
        server.wait()
        return next(path for path in pathlib.Path(self.work, store).glob("*.seg") if b"NEWER" in path.read_bytes())

    def test_a_segment_lost_after_a_crash_uncovers_nothing_in_silence(self):
        for name, lose in ("removed", os.unlink), ("cut", lambda path: os.truncate(path, 4096)):
            lose(self.overwrite_and_find(name, "cache", signal.SIGKILL))
            self.goblin("get", name, "k0", code=1)
            self.stop(self.serve("--store", name)[0])
            self.goblin("get", name, "k0", code=1)
            lose(self.overwrite_and_find(name + "-store", "store", signal.SIGKILL))
            self.assertIn("reverted to older values", self.goblin("get", name + "-store", "k0").stderr)

    def test_check_fails_a_store_that_needs_degraded(self):
        self.overwrite_and_find("s", "store", signal.SIGTERM).unlink()
        self.goblin("check", "s", "--repair", code=1)
        os.unlink(f"{self.work}/s/CHECKPOINT")
        self.goblin("get", "s", "k0", code=3)
        self.goblin("backup", "s", "b", "--degraded", code=1)
        self.goblin("check", "s", code=1)
        self.goblin("check", "s", "--repair", code=1)
        self.goblin("check", "s")
        self.goblin("ls", "s")

    def test_an_overdue_flush_spares_what_is_loaded_later(self):
        path = f"{self.work}/socket"
        server, _ = self.serve("--store", "s", "--store-size", "16M", "--memcache", path)
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(path)
            client.sendall(b"set old 0 0 1 noreply\r\nx\r\nflush_all 2\r\n")
            self.assertEqual(client.recv(9), b"OK\r\n")
        self.stop(server)
        self.goblin("export", "s", "out")
        self.assertLessEqual(set(os.listdir(f"{self.work}/out")), {"old"})
        time.sleep(3)
        listed = self.goblin("ls", "s", "--prefix", "old")
        self.assertEqual("flush_all is due" in listed.stderr, "old" in listed.stdout)
        self.load("s", 1, 3)
        _, address = self.serve("--store", "s")
        self.assertEqual([self.ask(address, "GET", key) for key in ("old", "k0")], [404, 200])

    def test_the_default_size_does_not_depend_on_the_spelling(self):
        os.makedirs(f"{self.work}/mount/lost+found")
        sizes = []
        for store in ("./a", "b", "c/", "d/e/f", f"{self.work}/g", "mount"):
            self.stop(self.serve("--store", store)[0])
            sizes.append(self.stats(store)["disk_bytes"])
            shutil.rmtree(os.path.join(self.work, store))
        self.assertGreater(2 * min(sizes), max(sizes))
