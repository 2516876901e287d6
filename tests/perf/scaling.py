#!/usr/bin/env python3
"""Measures what grows with the number of objects and of nodes, for docs/benchmarks/engine-benchmarks.md.

    scaling.py GOBLIN DIR [ROUNDS]

Objects have 20-byte keys and 1 KiB of random bytes. Each figure is the median of ROUNDS (3) runs,
in which the sizes alternate. DIR needs 6 GiB; what is created in it is removed.
"""
import collections
import contextlib
import json
import os
import re
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request

sys.path.append(os.path.join(os.path.dirname(__file__), "../e2e/lib"))
from launch import FOREVER, Server, metric_in

SERVER_OBJECTS = (250_000, 1_000_000)
CLUSTER_OBJECTS = (120_000, 240_000)
VALUE_BYTES = 1024
CONNECTIONS = 100
Figures = dict[str, float]


def start(stack: contextlib.ExitStack, *command: str, port_file: str = "") -> subprocess.Popen:
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    process = (Server([*command, "--port-file", port_file], port_file, FOREVER, **quiet)
               if port_file else subprocess.Popen(command, **quiet))
    stack.callback(process.wait)
    stack.callback(process.terminate)
    return process


def fetch(address: str, path: str) -> str:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{address}{path}", timeout=30) as response:
        return response.read().decode()


def metric(address: str, name: str) -> float:
    return metric_in(fetch(address, "/metrics"), f"goblin_{name}")


def store_objects(address: str, count: int) -> None:
    host, port = address.rsplit(":", 1)
    depth = 10
    with contextlib.ExitStack() as stack:
        files = [stack.enter_context(socket.create_connection((host, int(port))).makefile("rwb"))
                 for _ in range(CONNECTIONS)]
        for first in range(0, count, CONNECTIONS * depth):
            for i, file in enumerate(files):
                for key in range(first + i * depth, first + (i + 1) * depth):
                    file.write(b"set %020d 0 0 %d\r\n%s\r\n"
                               % (key, VALUE_BYTES, os.urandom(VALUE_BYTES)))
                file.flush()
            for file in files:
                for _ in range(depth):
                    if (answer := file.readline()) != b"STORED\r\n":
                        sys.exit(f"a set was answered with {answer!r}")


def seconds_of(*command: str) -> float:
    began = time.monotonic()
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    return time.monotonic() - began


def measure_server(goblin: str, work: str, count: int) -> Figures:
    figures = {}
    with contextlib.ExitStack() as stack:
        def serve(step: str) -> tuple[subprocess.Popen, dict[str, str]]:
            began = time.monotonic()
            process = start(stack, goblin, "serve", "--store", f"{work}/store", "--store-size", "2G",
                            "--store-mode", "store", "--memory", "128M", "--http", "127.0.0.1:0",
                            "--memcache", "127.0.0.1:0", port_file=f"{work}/ports")
            ports = process.addresses
            if step:
                figures[step] = time.monotonic() - began
                if metric(ports["http"], "objects") != count:
                    sys.exit(f"{step}: objects are missing")
            return process, ports

        process, ports = serve("")
        store_objects(ports["memcache"], count)
        time.sleep(2)  # until the buffers are written
        process.kill()
        process.wait()
        process, ports = serve("open without a checkpoint, s")
        process.terminate()
        process.wait()
        process, ports = serve("open after a clean stop, s")
        http = ports["http"]
        figures["RAM for keys and index, MB"] = (
            metric(http, "arena_live_bytes") - metric(http, "resident_bytes")
            + metric(http, "memory_index_bytes")) / 1e6
    figures["backup, s"] = seconds_of(goblin, "backup", f"{work}/store", f"{work}/backup")
    figures["restore, s"] = seconds_of(goblin, "restore", f"{work}/backup", f"{work}/restored")
    return figures


def bytes_sent(pid: str, peers: list[str]) -> int:
    """On the TCP connections between a process and its peers."""
    listing = subprocess.run(["ss", "-tinpHO"], check=True, capture_output=True, text=True).stdout
    return sum(int(sent) for line in listing.splitlines()
               if f"pid={pid}," in line and set(line.split()[3:5]) & set(peers)
               for sent in re.findall(r"bytes_sent:(\d+)", line))


def has_keys(address: str, count: int) -> bool:
    try:
        return metric(address, "cluster_ready") == 1 and metric(address, "cluster_keys") == count
    except (urllib.error.URLError, ConnectionError):
        return False


def measure_cluster(goblin: str, work: str, count: int, nodes: int) -> Figures:
    with contextlib.ExitStack() as stack:
        cluster = start(stack, goblin, "cluster", "dev", "--dir", f"{work}/cluster", "--nodes",
                        str(nodes), port_file=f"{work}/ports")
        lines = cluster.lines
        pids = {line[0]: line[1] for line in lines}
        ports = {(line[0], line[2]): line[3] for line in lines}
        status = json.loads(subprocess.check_output(
            [goblin, "cluster", "status", "--server", ports["1", "http"], "--json"]))
        leader = str(status["leader"])
        store_objects(ports[leader, "memcache"], count)
        while not all(has_keys(ports[node, "http"], count) for node in pids):
            time.sleep(0.01)
        sent = bytes_sent(pids[leader], [member["peer"] for member in status["members"]])

        follower = next(node for node in pids if node != leader)
        os.kill(int(pids[follower]), 9)
        time.sleep(0.5)
        shutil.rmtree(f"{work}/cluster/node-{follower}/data")
        began = time.monotonic()
        start(stack, goblin, "serve", "--config", f"{work}/cluster/node-{follower}.ini")
        while not has_keys(ports[follower, "http"], count):
            if time.monotonic() - began > 300:
                sys.exit("the copy did not finish")
            time.sleep(0.02)
        copied = time.monotonic() - began
        if metric(ports[follower, "http"], "cluster_copies_total") == 0:
            sys.exit("the node replayed its journal instead of taking a copy")
        return {"leader's bytes per write": sent / count, "copy of a node, s": copied}


def main() -> None:
    if len(sys.argv) not in (3, 4):
        sys.exit(__doc__)
    goblin, directory = sys.argv[1:3]
    cases = [(f"server, {count} objects", measure_server, (count,)) for count in SERVER_OBJECTS]
    cases += [(f"{nodes} nodes, {count} objects", measure_cluster, (count, nodes))
              for count, nodes in ((CLUSTER_OBJECTS[0], 3), (CLUSTER_OBJECTS[1], 3),
                                   (CLUSTER_OBJECTS[0], 5))]
    results = collections.defaultdict(list)
    for _ in range(int(sys.argv[3]) if len(sys.argv) == 4 else 3):
        for title, measure, arguments in cases:
            with tempfile.TemporaryDirectory(prefix="goblin-scaling.", dir=directory) as work:
                for name, value in measure(goblin, work, *arguments).items():
                    results[title, name].append(value)
    for (title, name), values in results.items():
        print(f"{title}: {name}: {statistics.median(values):.2f}"
              f" ({min(values):.2f} to {max(values):.2f})")


if __name__ == "__main__":
    main()
