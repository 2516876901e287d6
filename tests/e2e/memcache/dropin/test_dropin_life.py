"""`goblin memcached` in memcached's place: where it starts, its limits, and how it ends."""
import contextlib
import ctypes
import errno
import os
import resource
import shutil
import signal
import socket
import struct
import time

from harness import GOBLIN, OURS, Case, Server, read, wait_for, write

UNIT = "/lib/systemd/system/memcached.service"
WRAPPER = "/usr/share/memcached/scripts/systemd-memcached-wrapper"


def in_mounts(script):
    """A prefix that runs a command after `script`, in a mount namespace of its own."""
    return ["unshare", "--mount", "sh", "-ec", script + '\nexec "$@"', "sh"]


def read_only(*paths):
    return "".join(f"mount --rbind {path} {path}; mount -o remount,bind,ro {path}\n"
                   for path in paths)


def restrict_as_the_unit():
    """MemoryDenyWriteExecute, where the kernel has PR_SET_MDWE, and RestrictAddressFamilies."""
    prctl = ctypes.CDLL(None).prctl
    prctl(65, 1, 0, 0, 0)
    number = {"x86_64": 41, "aarch64": 198}.get(os.uname().machine)
    if number is None:
        return
    load, equal, answer = 0x20, 0x15, 0x06
    rules = [(load, 0, 0, 0), (equal, 0, 5, number), (load, 0, 0, 16),
             (equal, 3, 0, socket.AF_UNIX), (equal, 2, 0, socket.AF_INET),
             (equal, 1, 0, socket.AF_INET6),
             (answer, 0, 0, 0x50000 | errno.EAFNOSUPPORT), (answer, 0, 0, 0x7fff0000)]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *rule) for rule in rules))
    assert prctl(22, 2, struct.pack("HP", len(rules), ctypes.addressof(code)), 0, 0) == 0


def find_child(parent):
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            if f"\nPPid:\t{parent}\n" in read(f"/proc/{name}/status"):
                return int(name)
    raise AssertionError(f"process {parent} has no child")


class Starting(Case):
    def test_a_link_named_memcached_selects_the_mode(self):
        link = os.path.join(self.work, "memcached")
        os.symlink(GOBLIN, link)
        server = self.start("-o", "modern,idle_timeout=9", program=[link])
        self.check_serves(server.port)
        self.assertIn("\0modern,idle_timeout=9\0", read(f"/proc/{server.process.pid}/cmdline"))

    def test_under_the_unit_of_debian(self):
        """With its wrapper, capabilities and the restrictions that can matter to a server."""
        self.needs("memcached", "setpriv", "unshare", root=True)
        unit = dict(line.split("=", 1) for line in read(UNIT).splitlines()
                    if "=" in line and line[0] != "#")
        capabilities = unit["CapabilityBoundingSet"].lower().replace("cap_", "+").split()
        sandbox = in_mounts(read_only("/usr", "/etc") + f"mount --bind {GOBLIN} /usr/bin/memcached")
        sandbox += ["setpriv", "--no-new-privs", "--bounding-set=-all," + ",".join(capabilities)]
        home = os.path.join(self.work, "home")
        os.mkdir(home, 0o700)
        shutil.chown(home, "nobody")
        for extra in ("", f"-o ext_path={home}/ext:64m", f"-o ext_path={self.tmp}/ext:64m"):
            with self.subTest(extra=extra):
                write(f"{self.work}/conf", "-d\nlogfile /dev/null\n-m 64\n-p -1\n-u nobody\n"
                      f"-l 127.0.0.1,::1\n-P {home}/pid # a comment\n{extra}\n")
                server = Server(self, [*sandbox, WRAPPER, f"{self.work}/conf"],
                                preexec_fn=restrict_as_the_unit)
                self.assertIsNotNone(server.port, server.log())
                self.check_serves(server.port)
                self.assertEqual(int(read(f"{home}/pid")), server.process.pid)
                self.assertEqual("temporary store" in server.log(), not extra)
                self.assertEqual(server.stop(), 0, server.log())
        self.assertEqual(os.listdir(home), ["ext"])
        shutil.rmtree(f"{self.tmp}/ext")

    def test_with_read_only_temporary_directories(self):
        self.needs("unshare", root=True)
        writable = 'mount --bind "$PWD" "$PWD"\n' + read_only("/var/tmp", "/tmp", self.tmp)
        shm = "mount -t tmpfs -o size=64m tmpfs /dev/shm\n"
        server = self.start("-m", "256", program=in_mounts(writable + shm) + OURS)
        self.check_serves(server.port)
        self.assertRegex(server.log(), r"temporary store /dev/shm/\S+ \(48 MiB of RAM")
        self.assertEqual(server.stop(), 0)
        server = self.launch(program=in_mounts(writable + shm + read_only("/dev/shm")) + OURS)
        self.assertEqual(server.process.returncode, 71)
        self.assertIn("set TMPDIR", server.log())

    def test_unprivileged_with_a_hard_limit_of_1024_files(self):
        program = shutil.copy(GOBLIN, f"{self.work}/memcached")
        who = dict(user="nobody") if os.geteuid() == 0 else {}
        for options in ([], ["-c", "1024"]):
            server = self.start(*options, program=[program], **who, preexec_fn=lambda:
                                resource.setrlimit(resource.RLIMIT_NOFILE, (1024, 1024)))
            clients = [self.connect(server.port)]
            limit = int(clients[0].stats()["max_connections"])
            self.assertIn(f"connections lowered from 1024 to {limit} ", server.log())
            clients += [self.connect(server.port) for _ in range(limit - 1)]
            self.assertEqual({client.set("key", "value") for client in clients}, {"STORED"})
            for client in clients:
                client.close()

    def test_a_store_beside_the_file_of_memcached_is_found_again(self):
        for options in (["-e", f"{self.work}/memory"], ["-o", f"ext_path={self.work}/ext:64m,max_downtime=1h"]):
            write(f"{self.work}/ext", "")
            server = self.start(*options)
            self.check_serves(server.port)
            self.assertEqual(server.stop(signal.SIGUSR1), 0)
            os.remove(f"{self.work}/ext")
            self.assertEqual(self.connect(self.start(*options).port).get("key"), "value")


class Ending(Case):
    def test_no_signal_leaves_the_temporary_store(self):
        for how in (signal.SIGTERM, signal.SIGINT, signal.SIGUSR1, signal.SIGUSR2, signal.SIGKILL):
            with self.subTest(signal=how):
                server = self.start(start_new_session=True)
                self.check_serves(server.port)
                self.assertEqual(len(os.listdir(self.tmp)), 1)
                os.killpg(server.process.pid, how)
                if how in (signal.SIGUSR2, signal.SIGKILL):
                    self.assertEqual(server.process.wait(), -how)
                    wait_for(lambda: not os.listdir(self.tmp), "the store's removal")
                else:
                    self.assertEqual(server.process.wait(), 0)
                    self.assertEqual(os.listdir(self.tmp), [])

    def test_the_next_start_removes_only_abandoned_stores(self):
        running = self.start()
        kept = set(os.listdir(self.tmp))
        victim = self.start()
        abandoned = set(os.listdir(self.tmp)) - kept
        helper = find_child(victim.process.pid)
        os.kill(helper, signal.SIGKILL)
        wait_for(lambda: ") Z " in read(f"/proc/{helper}/stat"), "the helper's end")
        victim.stop(signal.SIGKILL)
        write(f"{self.work}/precious", "")
        link, other = "goblin-memcached-scratch-linked", "goblin-memcached-scratch-other.dir"
        os.symlink(self.work, f"{self.tmp}/{link}")
        os.mkdir(f"{self.tmp}/{other}")
        self.assertEqual(set(os.listdir(self.tmp)), kept | abandoned | {link, other})
        self.assertEqual(self.start().stop(), 0)
        self.assertEqual(set(os.listdir(self.tmp)), kept | {link, other})
        self.assertTrue(os.path.exists(f"{self.work}/precious"))
        self.check_serves(running.port)
        os.remove(f"{self.tmp}/{link}")
        os.rmdir(f"{self.tmp}/{other}")


class Restarting(Case):
    def serve(self, *options):
        return Server(self, [GOBLIN, "serve", "--store", f"{self.work}/store", "--store-size", "64M",
                             "--memcache", "127.0.0.1:0", "--port-file", "ports", *options])

    def test_serve_starts_empty_only_beyond_its_limit(self):
        server = self.serve()
        self.assertIn("downtime_ms=unknown objects_kept=0 ", server.log())
        for limit, kept in (("1h", 1), ("0", 0), ("1ms", 0)):
            self.check_serves(server.port)
            self.assertEqual(server.stop(signal.SIGUSR1), 0)
            server = self.serve("--max-downtime", limit)
            self.assertRegex(server.log(),
                             rf"downtime_ms=\d+ objects_kept={kept} objects_dropped={1 - kept}\n")
            self.assertEqual(self.connect(server.port).get("key"), "value" if kept else None)

    def test_a_resize_at_the_start_neither_hides_nor_forgets_the_downtime(self):
        server = self.serve()
        for size, limit, value in (("96M", "1h", "value"), ("128M", "200ms", None)):
            self.check_serves(server.port)
            self.assertEqual(server.stop(), 0)
            time.sleep(0 if value else 0.3)  # the downtime under test
            server = self.serve("--store-size", size, "--max-downtime", limit)
            self.assertEqual(self.connect(server.port).get("key"), value, server.log())

    def test_store_mode_refuses_a_limit_and_keeps_its_objects(self):
        server = self.serve("--store-mode", "store")
        self.check_serves(server.port)
        self.assertEqual(server.stop(), 0)
        for mode in ([], ["--store-mode", "store"]):
            for check in ([], ["--check-config"]):
                refused = self.serve("--max-downtime", "0", *mode, *check)
                self.assertEqual(refused.process.returncode, 2, refused.log())
                self.assertIn("--max-downtime", refused.log())
        self.assertEqual(self.connect(self.serve().port).get("key"), "value")

    def test_durability_written_survives_a_kill(self):
        options = ["-o", f"ext_path={self.work}/store:64m,durability=written,max_downtime=1h"]
        server = self.start(*options)
        self.check_serves(server.port)
        server.stop(signal.SIGKILL)
        self.assertEqual(self.connect(self.start(*options).port).get("key"), "value")


class Limits(Case):
    def test_4096_active_connections_fit_in_64_megabytes_and_the_next_waits(self):
        hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        self.needs(root=hard < 8192)
        resource.setrlimit(resource.RLIMIT_NOFILE, (8192, max(hard, 8192)))
        server = self.start("-c", "4096", "-m", "64", "-t", "2")
        clients = [self.connect(server.port) for _ in range(4095)]
        self.assertEqual(clients[0].stats()["accepting_conns"], "1")
        clients.append(self.connect(server.port))
        # Every connection is in the middle of a request at the same time.
        for i, client in enumerate(clients):
            client.socket.sendall(b"set key%d 0 0 1000\r\n%0500d" % (i, 0))
        for i, client in enumerate(clients):
            client.send(f"{i:0500}\r\nget key{i}")
        for i, client in enumerate(clients):
            self.assertEqual((client.line(), client.value()), ("STORED", f"{i:01000}"))
        self.assertNotIn("limit=connections", server.log())

        begun = time.monotonic()
        late = self.connect(server.port)
        late.send("mn")
        wait_for(lambda: "limit=connections connections=4096" in server.log(), "the log")
        stats = clients[0].stats()
        self.assertEqual((stats["curr_connections"], stats["accepting_conns"]), ("4096", "0"))
        wait_for(lambda: clients[0].stats()["listen_disabled_num"] != "0", "a count")
        clients.pop().close()
        clients.pop().close()
        self.assertEqual(late.line(), "MN")
        wait_for(lambda: late.stats()["accepting_conns"] == "1", "room")
        reports = server.log().count("limit=connections")
        self.assertLessEqual(reports, 1 + (time.monotonic() - begun) // 10)  # one in ten seconds

    def test_maxconns_fast_turns_the_excess_away(self):
        server = self.start("-c", "2", "-o", "maxconns_fast")
        clients = [self.connect(server.port) for _ in range(2)]
        self.assertEqual([client.ask("mn") for client in clients], ["MN", "MN"])
        self.assertEqual(self.connect(server.port).file.read(),
                         b"ERROR Too many open connections\r\n")
        self.assertEqual(clients[0].stats()["rejected_connections"], "1")
        wait_for(lambda: "limit=connections" in server.log(), "the log")

    def test_a_lack_of_network_memory_is_reported(self):
        server = Server(self, [GOBLIN, "serve", "--store", "store", "--store-size", "64M",
                               "--network-memory", "1M", "--memcache", "127.0.0.1:0",
                               "--port-file", "ports"])
        first = self.connect(server.port)
        self.assertEqual(first.stats()["accepting_conns"], "1")
        crowd = [socket.create_connection(("127.0.0.1", server.port)) for _ in range(700)]
        wait_for(lambda: first.stats()["accepting_conns"] == "0", "the limit")
        wait_for(lambda: 'limit="network memory"' in server.log(), "the log")
        for connection in crowd:
            connection.close()
        wait_for(lambda: first.stats()["accepting_conns"] == "1", "room")
