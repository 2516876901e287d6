#!/usr/bin/env python3
"""Measures how long writes wait while a node takes a copy of ten times the journal.

    copy_stall.py GOBLIN DIR [ROUNDS]

Three nodes of 2.5 GiB hold 1,150 MiB; a journal holds 112 MiB. Four clients overwrite values of
16 KiB at the leader, first alone and then beside the copy. DIR needs 8 GiB; what is created in it
is removed. Each round prints the longest wait for a write, which should stay below 250 ms.
"""
import contextlib
import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from scaling import has_keys, metric, start

STORED_VALUES = 1150
WRITERS = 4
KEYS_EACH = 100


def write(address: str, name: str, size: int, count: int, stop: threading.Event) -> list[float]:
    """Sets `count` keys in turn until `stop`, each at least once. Returns the latencies."""
    host, port = address.rsplit(":", 1)
    value = os.urandom(size)
    waits: list[float] = []
    with socket.create_connection((host, int(port))) as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        file = connection.makefile("rb")
        while len(waits) < count or not stop.is_set():
            began = time.monotonic()
            key = f"{name}-{len(waits) % count}".encode()
            connection.sendall(b"set %s 0 0 %d\r\n%s\r\n" % (key, size, value))
            if (answer := file.readline()) != b"STORED\r\n":
                sys.exit(f"a set was answered with {answer!r}")
            waits.append(time.monotonic() - began)
    return waits


def under_load(title: str, address: str, action: list[str] | None, node: str,
               stack: contextlib.ExitStack) -> None:
    """Writes for 10 s, or until the node that `action` starts is ready."""
    stop = threading.Event()
    began = time.monotonic()
    with ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(write, address, f"w{i}", 16384, KEYS_EACH, stop)
                   for i in range(WRITERS)]
        if action is None:
            time.sleep(10)
        else:
            start(stack, *action)
        while action is not None and not has_keys(node, STORED_VALUES + WRITERS * KEYS_EACH):
            time.sleep(0.05)
        stop.set()
    took = time.monotonic() - began
    waits = sorted(wait for writer in writers for wait in writer.result())
    print(f"{title}: {took:.1f} s, {len(waits) / 64 / took:.1f} MiB/s of writes, "
          f"p99 {waits[len(waits) * 99 // 100] * 1000:.0f} ms, longest {waits[-1] * 1000:.0f} ms",
          flush=True)


def measure(goblin: str, work: str, rounds: int, stack: contextlib.ExitStack) -> None:
    cluster = start(stack, goblin, "cluster", "dev", "--dir", f"{work}/cluster", "--size", "2560M",
                    port_file=f"{work}/ports")
    lines = cluster.lines
    ports = {(line[0], line[2]): line[3] for line in lines}
    leader = str(json.loads(subprocess.check_output(
        [goblin, "cluster", "status", "--server", ports["1", "http"], "--json"]))["leader"])
    follower, pid = next(line[:2] for line in lines if line[0] != leader)
    stopped = threading.Event()
    stopped.set()
    write(ports[leader, "memcache"], "stored", 1 << 20, STORED_VALUES, stopped)
    os.kill(int(pid), 9)
    serve = [goblin, "serve", "--config", f"{work}/cluster/node-{follower}.ini"]
    for _ in range(rounds):
        under_load("without a copy", ports[leader, "memcache"], None, "", stack)
        shutil.rmtree(f"{work}/cluster/node-{follower}/data")
        with contextlib.ExitStack() as node:
            under_load("beside a copy", ports[leader, "memcache"], serve, ports[follower, "http"], node)
            print(f"copies: {metric(ports[follower, 'http'], 'cluster_copies_total'):.0f}")


def main() -> None:
    if len(sys.argv) not in (3, 4):
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory(prefix="goblin-copy.", dir=sys.argv[2]) as work:
        with contextlib.ExitStack() as stack:
            measure(sys.argv[1], work, int(sys.argv[3]) if len(sys.argv) == 4 else 3, stack)


if __name__ == "__main__":
    main()
