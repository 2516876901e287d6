#!/usr/bin/env python3
"""Measures restarts, and the longest request while a server works through all its keys.

    pauses.py DIR KEYS ROUNDS COMMAND...

Each COMMAND is a build of goblin, optionally with options for `serve`, in one argument. They take
turns. The server has the first CPU and the clients the second. Keys have 20 bytes and values 100.
A second process sends a set of a new key and a get every millisecond, and every 100 ms a set that
needs a worker. It prints the medians of each event's duration and of that process's longest request.
"""
import collections
import contextlib
import json
import multiprocessing
import os
import shlex
import socket
import statistics
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.connection import Connection

sys.path.append(os.path.join(os.path.dirname(__file__), "../e2e/lib"))
import launch

SERVER_CPU, CLIENT_CPU = (sorted(os.sched_getaffinity(0)) * 2)[:2]
BATCH = 5000
LISTERS = 40  # more than the server has workers
EXPIRY_WATCH_S = 20
Figures = dict[tuple[str, str], float]


def request(sock: socket.socket, data: bytes, ending: bytes) -> bytes:
    """Returns the last 64 KiB of the response."""
    sock.sendall(data)
    response = b""
    while not response.endswith(ending):
        response = (response + (sock.recv(1 << 20) or sys.exit("the server hung up")))[-65536:]
        if response.startswith(b"SERVER_ERROR"):
            sys.exit(response.decode())
    return response


def probe(port: int, pipe: Connection) -> None:
    large = b"set ~large 0 0 %d\r\n%s\r\n" % (1 << 20, bytes(1 << 20))
    longest, large_at = 0.0, 0.0
    with socket.create_connection(("127.0.0.1", port)) as sock:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        pipe.send("ready")
        while not pipe.poll(0.001):
            began = time.monotonic()
            if began >= large_at:
                large_at = began + 0.1
                request(sock, large, b"STORED\r\n")
            else:
                request(sock, b"set ~%f 0 0 1\r\nv\r\nget ~%f\r\n" % (began, began), b"END\r\n")
            longest = max(longest, time.monotonic() - began)
    pipe.send(longest)


class Server:
    def __init__(self, stack: contextlib.ExitStack, command: str, folder: str, keys: int) -> None:
        self.stack, self.keys, self.ports = stack, keys, f"{folder}/ports"
        goblin, *options = shlex.split(command)
        self.command = [
            "taskset", "-c", str(SERVER_CPU), goblin, "serve", "--store", f"{folder}/store",
            "--store-size", str((1 << 30) + keys * 900), "--memory", str((256 << 20) + keys * 250),
            "--threads", "1", "--memcache", "127.0.0.1:0", "--http", "127.0.0.1:0",
            "--port-file", self.ports, *options]
        self.figures: Figures = {}
        self.start()

    def start(self) -> None:
        self.process = launch.Server(self.command, self.ports, launch.FOREVER, log=os.devnull)
        self.stack.callback(self.process.end)
        self.sock = self.stack.enter_context(
            socket.create_connection(("127.0.0.1", self.process.ports["memcache"])))

    def restart(self) -> None:
        self.start()
        if self.count() != self.keys:
            sys.exit("a restart lost keys")

    def count(self) -> int:
        return int(request(self.sock, b"stats\r\n", b"END\r\n").split(b"curr_items")[1].split()[0])

    def fill(self, expiry: int) -> None:
        sets = b"".join(b"set key:@%04d 0 %d 100 noreply\r\n%s\r\n" % (i, expiry, b"v" * 100)
                        for i in range(BATCH))
        for batch in range(self.keys // BATCH):
            request(self.sock, sets.replace(b"@", b"%012d" % batch) + b"mn\r\n", b"MN\r\n")

    def list_keys(self, expected: int) -> None:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{self.process.addresses['http']}/?prefix=key&limit=1") as page:
            if len(json.load(page)["objects"]) != expected:
                sys.exit("a listing is wrong")

    def list_in_a_crowd(self) -> None:
        with ThreadPoolExecutor(LISTERS) as pool:
            list(pool.map(self.list_keys, [1] * LISTERS))

    def await_expiry(self) -> None:
        end = time.monotonic() + EXPIRY_WATCH_S
        while self.count() > self.keys // 10 and time.monotonic() < end:
            time.sleep(0.1)

    def time(self, event: str, work: Callable[[], object]) -> float:
        began = time.monotonic()
        work()
        self.figures[event, "takes"] = time.monotonic() - began
        return self.figures[event, "takes"]

    def watch(self, event: str, work: Callable[[], object], afterwards_s: float = 0) -> None:
        here, there = multiprocessing.Pipe()
        prober = multiprocessing.Process(target=probe, daemon=True,
                                         args=(self.process.ports["memcache"], there))
        prober.start()
        there.close()
        here.recv()
        self.time(event, work)
        time.sleep(afterwards_s)
        here.send("stop")
        self.figures[event, "longest request"] = here.recv()
        prober.join()


def measure(server: Server) -> Figures:
    fill_s = server.time("fill", lambda: server.fill(0))
    time.sleep(1.2)  # until the last writes have left their buffers
    server.process.end()
    server.time("start after a kill", server.restart)
    server.time("stop", server.process.stop)
    server.time("start", server.restart)
    server.watch("warming", lambda: time.sleep(1))
    server.watch("key dump",
                 lambda: request(server.sock, b"lru_crawler metadump all\r\n", b"END\r\n"))
    server.watch("first scan", server.list_in_a_crowd)
    server.watch("flush_all", lambda: request(server.sock, b"flush_all\r\n", b"OK\r\n"),
                 server.keys / 5e6)
    expiry = int(time.time() + 1.5 * fill_s + 1)
    server.fill(expiry)
    time.sleep(max(expiry - time.time(), 0))
    server.watch("seek over expired keys", lambda: server.list_keys(0))
    server.watch("removal of expired keys", server.await_expiry)
    return server.figures


def main() -> None:
    if len(sys.argv) < 5:
        sys.exit(__doc__)
    os.sched_setaffinity(0, {CLIENT_CPU})
    keys, rounds, commands = int(sys.argv[2]) // BATCH * BATCH, int(sys.argv[3]), sys.argv[4:]
    runs = collections.defaultdict(list)
    for command in commands * rounds:
        with contextlib.ExitStack() as stack:
            folder = stack.enter_context(tempfile.TemporaryDirectory(dir=sys.argv[1]))
            runs[command].append(measure(Server(stack, command, folder, keys)))
    for command, figures in runs.items():
        print(command)
        for event, what in figures[0]:
            ms = [run[event, what] * 1000 for run in figures]
            print(f"  {event:26}{what:16}{statistics.median(ms):8.0f} ms"
                  f" ({min(ms):.0f} to {max(ms):.0f})")


if __name__ == "__main__":
    main()
