"""The programs start on large hosts, under tight limits and with closed standard descriptors."""
import contextlib
import http.client
import itertools
import os
import pathlib
import resource
import socket
import subprocess
import unittest

from launch import FOREVER, Server, scratch

GOBLIN = os.environ["GOBLIN"]
BENCH = os.environ["GOBLIN_BENCH"]
VALUE = bytes(range(256)) * 2800
SERVE = ["serve", "--store", "store", "--store-size", "64M", "--port-file", "ports",
         "--http", "127.0.0.1:0", "--memcache", "127.0.0.1:0"]
MEMCACHED = ["memcached", "-u", "nobody", "-l", "127.0.0.1", "-p", "-1"]


def restrict(files=None, closed=()):
    def apply():
        if files:
            resource.setrlimit(resource.RLIMIT_NOFILE, files)
        for fd in closed:
            os.close(fd)
    return apply


class Case(unittest.TestCase):
    def setUp(self):
        work = self.enterContext(scratch("startup"))
        self.addCleanup(os.chdir, "/")
        os.chmod(work, 0o777)  # memcached gives up root
        os.chdir(work)

    @contextlib.contextmanager
    def server(self, arguments, **limits):
        """Yields the process and its ports, then checks that SIGTERM ends it cleanly."""
        environment = dict(os.environ, MEMCACHED_PORT_FILENAME="ports", TMPDIR=os.getcwd())
        pathlib.Path("log").unlink(missing_ok=True)
        with Server([GOBLIN, *arguments], "ports", FOREVER, log="log", env=environment,
                    preexec_fn=restrict(**limits)) as process:
            yield process, process.ports
            process.stop(patience_s=None)

    def log(self):
        with open("log") as log:
            return log.read()

    def use_http(self, port):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as client:
            client.request("PUT", "/key", VALUE)
            client.getresponse().read()
            client.request("GET", "/key")
            self.assertTrue(client.getresponse().read() == VALUE)

    def use_memcache(self, port):
        """Stores and reads a value; returns the server's statistics."""
        with socket.create_connection(("127.0.0.1", port)) as client:
            client.sendall(b"set k 0 0 %d\r\n%s\r\nget k\r\nstats\r\nquit\r\n" % (len(VALUE), VALUE))
            with client.makefile("rb") as stream:
                reply = stream.read()
        start = b"STORED\r\nVALUE k 0 %d\r\n%s\r\nEND\r\n" % (len(VALUE), VALUE)
        self.assertTrue(reply.startswith(start), reply[:80])
        rows = [line.split() for line in reply[len(start):].decode().splitlines()]
        return {row[1]: row[2] for row in rows if len(row) == 3}


class Sizing(Case):
    def test_serve_lowers_the_thread_count_and_serves(self):
        origin = ["--origin", "http://127.0.0.1:1"]
        for memory, extra, loops in (("64M", [], 8), ("64M", ["--io", "sync"], 8),
                                     ("256M", [], 16), ("1G", origin, 12)):
            arguments = [*SERVE, "--threads", "256", "--memory", memory, *extra]
            with self.subTest(memory=memory, extra=extra):
                with self.server(arguments, files=(1024, 1024)) as (_, ports):
                    for _ in range(loops):
                        self.use_http(ports["http"])
                    self.assertEqual(self.use_memcache(ports["memcache"])["threads"], str(loops))
                self.assertIn(f"threads lowered from 256 to {loops} ", self.log())

    def test_serve_raises_the_soft_file_limit(self):
        with self.server([*SERVE, "--threads", "16"], files=(64, 1024)) as (_, ports):
            self.assertEqual(self.use_memcache(ports["memcache"])["threads"], "16")
        self.assertNotIn("lowered", self.log())

    def test_memcached_starts_with_a_hard_limit_of_1024_files(self):
        with self.server([*MEMCACHED, "-t", "256"], files=(1024, 1024)) as (_, ports):
            self.assertEqual(self.use_memcache(ports["TCP"])["threads"], "8")
        self.assertIn("threads lowered from 256 to 8 ", self.log())


class ClosedDescriptors(Case):
    def run_program(self, *arguments, closed=(), program=GOBLIN):
        return subprocess.run([program, *arguments], input=b"value", capture_output=True,
                              preexec_fn=restrict(closed=closed), check=False)

    def test_servers_keep_files_and_sockets_off_them(self):
        for command, closed in itertools.product((SERVE, MEMCACHED), ((0,), (1,), (2,), (0, 1, 2))):
            with self.subTest(command=command[0], closed=closed):
                with self.server(command, closed=closed) as (process, ports):
                    for fd in closed:
                        self.assertEqual(os.readlink(f"/proc/{process.pid}/fd/{fd}"), "/proc/self")
                    self.use_memcache(ports.get("memcache") or ports["TCP"])

    def test_reading_or_writing_one_is_an_error(self):
        with self.server(SERVE) as (_, ports):
            self.assertEqual(self.run_program("init", "s", "--size", "64M").returncode, 0)
            for place in (["s"], ["--server", f"127.0.0.1:{ports['http']}"]):
                self.assertEqual(self.run_program("put", *place, "k", "-").returncode, 0)
                for verb, rest, fd in (("put", ["k", "-"], 0), ("put", ["k", "/dev/stdin"], 0),
                                       ("get", ["k"], 1), ("ls", [], 1), ("stat", ["k"], 1)):
                    with self.subTest(place=place, verb=verb, rest=rest):
                        result = self.run_program(verb, *place, *rest, closed=(fd,))
                        self.assertEqual(result.returncode, 3, result.stderr)
                absent = [f"absent{i}" for i in range(200)]
                self.assertEqual(self.run_program("rm", *place, *absent, closed=(2,)).returncode, 1)
                self.assertEqual(self.run_program("get", *place, "k").stdout, b"value")

    def test_the_bench_keeps_its_files_off_them(self):
        os.mkfifo("reads.csv")
        process = subprocess.Popen([BENCH, "simulate", "reads.csv"],
                                   preexec_fn=restrict(closed=(0, 1, 2)))
        with open("reads.csv", "w"):  # returns when the bench opens the other end
            targets = [os.readlink(f"/proc/{process.pid}/fd/{fd}") for fd in range(3)]
        self.assertEqual(process.wait(), 1)
        self.assertEqual(targets, ["/proc/self"] * 3)
