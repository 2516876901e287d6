"""Starts Goblin or memcached with memcached's command line, on the loopback, and talks to it."""
import contextlib
import itertools
import os
import shutil
import signal
import socket
import unittest

import launch
from launch import reserved_port, scratch, until

GOBLIN = os.path.abspath(os.environ["GOBLIN"])
OURS = [GOBLIN, "memcached"]
PATIENCE_S = 60
NUMBERS = itertools.count()


def wait_for(condition, what):
    return until(condition, what, PATIENCE_S, pause_s=0.005)


def find_tool(name):
    return shutil.which(name, path=os.environ["PATH"] + ":/usr/sbin:/sbin")


def read(path):
    with open(path) as file:
        return file.read()


def write(path, text):
    with open(path, "w") as file:
        file.write(text)


class Client:
    def __init__(self, address):
        if isinstance(address, int):
            self.socket = socket.create_connection(("127.0.0.1", address), PATIENCE_S)
        else:
            self.socket = socket.socket(socket.AF_UNIX)
            self.socket.settimeout(PATIENCE_S)
            self.socket.connect(address)
        self.file = self.socket.makefile("rb")

    def close(self):
        self.file.close()
        self.socket.close()

    def send(self, text):
        self.socket.sendall(text.encode() + b"\r\n")

    def line(self):
        return self.file.readline().decode().rstrip("\r\n")

    def ask(self, text):
        self.send(text)
        return self.line()

    def set(self, key, value):
        return self.ask(f"set {key} 0 0 {len(value)}\r\n{value}")

    def value(self):
        """Reads the answer to a get of one key."""
        head = self.line()
        if head == "END":
            return None
        assert head.startswith("VALUE "), head
        value = self.line()
        assert self.line() == "END"
        return value

    def get(self, key):
        self.send(f"get {key}")
        return self.value()

    def stats(self, group=""):
        self.send(f"stats {group}".strip())
        return dict(line.split(" ", 2)[1:] for line in iter(self.line, "END"))


class Server:
    """A process in a directory of its own. `port` is None if it ended instead of listening."""

    def __init__(self, case, command, **how):
        self.dir = os.path.join(case.work, f"server{next(NUMBERS)}")
        os.mkdir(self.dir)
        os.chmod(self.dir, 0o777)
        ports = os.path.join(self.dir, "ports")
        environment = dict(os.environ, MEMCACHED_PORT_FILENAME=ports, TMPDIR=case.tmp)
        environment.update(how.pop("environment", {}))
        self.process = launch.Server(command, ports, may_end=True, log=os.path.join(self.dir, "log"),
                                     cwd=self.dir, env=environment, **how)
        case.addCleanup(self.process.end)
        self.port = next(iter(self.process.all_ports), None)

    def log(self):
        return self.process.log()

    def stop(self, how=signal.SIGTERM):
        return self.process.end(how, PATIENCE_S)


class Case(unittest.TestCase):
    def setUp(self):
        self.work = self.enterContext(scratch("dropin"))
        self.addCleanup(lambda: wait_for(lambda: not os.listdir(self.tmp), "an empty TMPDIR"))
        self.tmp = os.path.join(self.work, "tmp")
        os.chmod(self.work, 0o755)
        os.mkdir(self.tmp)
        os.chmod(self.tmp, 0o1777)

    def needs(self, *tools, root=False):
        missing = [tool for tool in tools if not find_tool(tool)]
        if root and os.geteuid() != 0:
            missing.append("root")
        if missing:
            self.skipTest(f"needs {', '.join(missing)}")

    def reserve_port(self):
        return self.enterContext(reserved_port())

    def launch(self, *options, program=OURS, **how):
        usual = ["-u", "root", "-l", "127.0.0.1", "-p", "-1"]
        return Server(self, [*program, *usual, *options], **how)

    def start(self, *options, **how):
        server = self.launch(*options, **how)
        self.assertIsNotNone(server.port, server.log())
        return server

    def spawn(self, *options, **how):
        """Starts `goblin serve` in the test's directory, and kills it when the test ends."""
        ports = os.path.join(self.work, "ports")
        process = launch.Server([GOBLIN, "serve", "--port-file", ports, *options], ports, cwd=self.work, **how)
        self.addCleanup(process.end)
        return process

    def connect(self, address):
        client = Client(address)
        self.addCleanup(client.close)
        return client

    def check_serves(self, address):
        with contextlib.closing(Client(address)) as client:
            self.assertEqual(client.set("key", "value"), "STORED")
            self.assertEqual(client.get("key"), "value")
