#!/usr/bin/env python3
"""Measures Goblin's Redis protocol on several servers, for docs/benchmarks/cluster-benchmarks.md.

    redis_hosts.py GOBLIN REQUEST_LOOP VALKEY DIR [PART...]

The first three arguments are programs: goblin, the load generator request_loop.c, and Valkey's
server. DIR takes the temporary stores. Without a PART, all of these run:

    protocols   Redis against memcached on a replicated cluster, also with distant nodes
    servers     one server with and without a slot map, the file that divides the keys' hash
                slots among independent caches
    valkey      a cluster against replicated Valkey: rates, and writes lost in a failover
    caches      the share of keys that still hit after a cache joins or leaves a slot map

Rates are medians of five interleaved runs with 64 clients. The results are printed as text.
"""
import contextlib
import functools
import os
import pathlib
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time

E2E = pathlib.Path(__file__).resolve().parents[1] / "e2e"
sys.path += [str(E2E / name) for name in ("lib", "redis", "cluster/rig")]
from launch import reserved_port, until
from mapped import new_fleet
from network import Link, Network
from nodes import Node, Program, free_ports, settle
from resp import Client, Site, encode

GOBLIN, REQUEST_LOOP, VALKEY, DIR, *PARTS = sys.argv[1:]
os.environ["GOBLIN"] = GOBLIN
RUNS, RUN_MS, CLIENTS = 5, 1500, 64
VALUE = "v" * 100
SCRIPT = "local n = redis.call('incr', KEYS[1]) if n == 1 then redis.call('expire', KEYS[1], 600) end return n"
# A request and the lines of its reply. GET follows SET, which has written all its keys.
REDIS = {"SET": (encode(["SET", "key###", VALUE]), 1), "GET": (encode(["GET", "key###"]), 2),
         "INCR": (encode(["INCR", "n"]), 1), "script": (encode(["EVAL", SCRIPT, 1, "n"]), 1)}
MEMCACHED = {"SET": (f"set key### 0 0 {len(VALUE)}\r\n{VALUE}\r\n".encode(), 1), "GET": (b"get key###\r\n", 3),
             "INCR": (b"incr n 1\r\n", 1)}


def compare(title, *loads):
    """Each load is a port, a request and its lines. Prints their rates, and the first over each other one."""
    runs = [[float(subprocess.check_output([REQUEST_LOOP, *map(str, (port, CLIENTS, RUN_MS)), request, str(lines)]))
             for port, request, lines in loads] for _ in range(RUNS)]
    ratios = [sorted(run[0] / run[i] for run in runs) for i in range(1, len(loads))]
    print(f"{title}:", *(f"{statistics.median(rates):.0f}/s" for rates in zip(*runs)),
          *(f"ratio {statistics.median(r):.2f} ({r[0]:.2f} to {r[-1]:.2f})" for r in ratios), flush=True)


def fill(port):
    client = Client(port)
    assert set(client.pipeline(["SET", "n", 0], *(["SET", f"key{n:03}", VALUE] for n in range(1000)))) == {"OK"}
    return port


@contextlib.contextmanager
def cluster(has_relays=False):
    with tempfile.TemporaryDirectory(dir=DIR) as work, contextlib.ExitStack() as stack:
        ports = free_ports()
        nodes = [Node(Program(GOBLIN), n, f"{work}/{n}").configure(ports, "redis", election_timeout="1s") for n in (1, 2, 3)]
        network = Network(nodes)
        for node in nodes:
            node.init(*(f"--member={n.id}={network.addresses[n.id] if has_relays else n.at('peer-listen')}" for n in nodes))
            node.start()
            stack.callback(node.process.wait)
            stack.callback(node.process.kill)
        fill(settle(nodes).ports["redis"])
        yield nodes, network


@contextlib.contextmanager
def server(*options):
    with tempfile.TemporaryDirectory(dir=DIR) as work:
        site = Site(work)
        site.start("--threads", "1", *options)
        try:
            yield fill(site.process.ports["redis"])
        finally:
            site.process.end()


def protocols():
    with cluster() as (nodes, _), server() as alone:
        ports = settle(nodes).ports
        for name, load in MEMCACHED.items():
            compare(f"{name}, Redis and memcached", (ports["redis"], *REDIS[name]), (ports["memcache"], *load))
        compare("script, cluster and single server", (ports["redis"], *REDIS["script"]), (alone, *REDIS["script"]))
    with cluster(has_relays=True) as (nodes, network):
        network.slow_down(nodes, Link(delay_s=0.005))
        ports = settle(nodes).ports
        for name in "SET", "INCR":
            compare(f"{name}, 10 ms apart", (ports["redis"], *REDIS[name]), (ports["memcache"], *MEMCACHED[name]))


def servers():
    with tempfile.TemporaryDirectory(dir=DIR) as work, new_fleet(work, 1) as fleet, \
            server("--memory", "32M", "--store-size", "64M") as plain:
        fleet.publish(fleet.caches)
        fleet.caches[0].start()
        for name in "SET", "GET":
            compare(f"{name}, with a map and without", (fill(fleet.caches[0].port), *REDIS[name]), (plain, *REDIS[name]))


def start_valkey(stack, *lines, sentinel=False):
    work, port = stack.enter_context(tempfile.TemporaryDirectory(dir=DIR)), stack.enter_context(reserved_port())
    pathlib.Path(work, "conf").write_text("\n".join([f"port {port}", "bind 127.0.0.1", f"dir {work}", *lines, ""]))
    process = subprocess.Popen([VALKEY, f"{work}/conf", *["--sentinel"] * sentinel], stdout=subprocess.DEVNULL)
    stack.callback(process.wait)
    stack.callback(process.kill)
    until(lambda: Client(port)("PING") == "PONG", ignore=(OSError,))
    return port


def start_replicated(stack, fsync, relay=lambda port: port):
    """Returns the ports of the master, and of the master as the others reach it."""
    options = 'save ""', "appendonly yes", f"appendfsync {fsync}", "repl-diskless-sync-delay 0"
    reached = relay(master := start_valkey(stack, *options))
    for _ in range(2):
        start_valkey(stack, *options, f"replicaof 127.0.0.1 {reached}")
    until(lambda: Client(master)("INFO", "replication").count(b"state=online") == 2)
    return fill(master), reached


def start_relay(is_open, port):
    def copy(source, sink):
        with contextlib.suppress(OSError):
            while (data := source.recv(65536)) and is_open.wait():
                sink.sendall(data)

    def accept(listener):
        with contextlib.suppress(OSError):
            while near := listener.accept()[0]:
                far = socket.create_connection(("127.0.0.1", port))
                for ends in (near, far), (far, near):
                    threading.Thread(target=copy, args=ends, daemon=True).start()
    listener = socket.create_server(("127.0.0.1", 0))
    threading.Thread(target=accept, args=(listener,), daemon=True).start()
    return listener.getsockname()[1]


def count_losses(port, cut, sentinel, known_as):
    """One client counts at the leader, and moves as soon as a Sentinel names another. Returns the acknowledged
    increments that the new leader lacks, and the seconds until it took a write."""
    acknowledged, client = [0], Client(port)

    def count():
        with contextlib.suppress(OSError, ValueError):
            while isinstance(reply := client("INCR", "n"), int):
                acknowledged.append(reply)

    def write_elsewhere():
        new = int((Client(sentinel)("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster") or [0, known_as])[1])
        return new != known_as and isinstance(reply := Client(new)("INCRBY", "n", 0), int) and [reply]
    threading.Thread(target=count, daemon=True).start()
    time.sleep(1)
    cut()
    began = time.monotonic()
    kept, = until(write_elsewhere, pause_s=0.05)
    return max(acknowledged[-1] - kept, 0), time.monotonic() - began


def goblin_losses():
    with cluster(has_relays=True) as (nodes, network):
        leader = settle(nodes)
        port = leader.ports["redis"]
        return count_losses(port, lambda: network.partition([leader]), nodes[leader.id % 3].ports["redis"], port)


def valkey_losses():
    with contextlib.ExitStack() as stack:
        (is_open := threading.Event()).set()
        master, reached = start_replicated(stack, "always", functools.partial(start_relay, is_open))
        sentinels = [start_valkey(stack, f"sentinel monitor mymaster 127.0.0.1 {reached} 2",
                                  "sentinel down-after-milliseconds mymaster 1000",
                                  "sentinel failover-timeout mymaster 3000", sentinel=True) for _ in range(3)]
        until(lambda: all(len(Client(port)("SENTINEL", kind, "mymaster")) == 2
                          for port in sentinels for kind in ("SENTINELS", "REPLICAS")), pause_s=0.2)
        return count_losses(master, is_open.clear, sentinels[0], reached)


def valkey():
    with cluster() as (nodes, _), contextlib.ExitStack() as stack:
        ports = [settle(nodes).ports["redis"], *(start_replicated(stack, fsync)[0] for fsync in ("always", "everysec"))]
        for name in "SET", "GET":
            compare(f"{name}, Goblin and Valkey with always and everysec", *((port, *REDIS[name]) for port in ports))
    for name, runs in zip(("Goblin", "Valkey"), zip(*((goblin_losses(), valkey_losses()) for _ in range(RUNS)))):
        lost, seconds = map(sorted, zip(*runs))
        print(f"{name}, leader cut off: lost writes {lost}; seconds {[round(s, 2) for s in seconds]}", flush=True)


def caches():
    keys = [f"key{number}" for number in range(100000)]
    with tempfile.TemporaryDirectory(dir=DIR) as work, new_fleet(work, 33) as fleet:
        def send(name, *words):
            by_address = {cache.address: [] for cache in fleet.caches}
            for key in keys:
                by_address[fleet.owner(key).address].append([name, key, *words])
            return [reply for cache in fleet.caches for reply in cache.redis.pipeline(*by_address[cache.address])]
        fleet.publish(fleet.caches[:32])
        for cache in fleet.caches:
            cache.start()
        for title, members in ("32 to 33", fleet.caches), ("33 to 32", fleet.caches[1:]):
            assert set(send("SET", title)) == {"OK"}
            fleet.publish(members)
            found = send("GET")
            assert set(found) <= {title.encode(), None}
            print(f"{title} caches: {100 * found.count(title.encode()) / len(keys):.2f} % stay warm", flush=True)


for part in PARTS or ("protocols", "servers", "valkey", "caches"):
    globals()[part]()
