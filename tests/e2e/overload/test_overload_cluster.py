"""The promises of overload.py for each node of a cluster.

In a round, writers put values of every size at all nodes and through all protocols, while a follower is
well, slow or absent. Meanwhile one node also has a crowd. In a mixed round, the smallest leader
with a full quota does every kind of work on the longest values at once. The variables are those of overload.py.
"""
import collections
import concurrent.futures
import contextlib
import json
import os
import random
import signal
import socket
import subprocess
import threading

from clients import CONTENT_BYTES, TIMEOUT_S, Client, Memcached, content
from container import MIB, Container
from grpc_client import KV, Call, Grpc, entry, field, is_ok, unary, watch_of
from launch import reserved_port, scratch, until
from overload import (ANY_PORT, FAST, STILL, Deployment, check_memory, check_service, describe, draw_mix, idle,
                      overload, print_peaks, run_rounds, slow_download)

WRITERS, KEYS, WRITES_MIN = 16, 12, 60
LONGEST = CONTENT_BYTES - 200  # of one request
SIZES = 100, 20_000, 250_000, 1_000_000, LONGEST, LONGEST, 2 * CONTENT_BYTES
UPLOADS, CALLS = ("http", "memcache"), ("put", "gzip", "swap")
EDITS = "append", "exchange", "exchange"
# The container, the size of the values, and further kinds of write.
PLAIN_MIX, EDITING_MIXES = (128, LONGEST, ()), ((256, LONGEST - 1000, EDITS), (128, MIB, EDITS))
STORES = "full of values", "full of keys"
FOLLOWERS = "slow", "well", "absent"


def unread_watch(_site, protocol, number):
    return Client(protocol, [protocol.call(*watch_of(f"key{number % KEYS:02}", False))], None, (FAST, STILL))


class Node(Deployment):
    """Its --memory is half of its container."""

    def create(self, number, peers):
        d = self.directory
        memory = ["--memory", f"{self.memory_mib}M"]
        size = "2G" if self.memory_mib > 128 else "1G"  # its quota of bytes must hold what fill_store puts
        subprocess.run([os.environ["GOBLIN"], "cluster", "init", d + "/node", f"--id={number}", "--size", size, *memory,
                        *(f"--member={i}=127.0.0.1:{port}" for i, port in enumerate(peers, 1))],
                       check=True, stdout=subprocess.DEVNULL)
        self.launch("--cluster", d + "/node", *memory, "--grpc", ANY_PORT, "--election-timeout", "3s", *self.options())
        self.container.watch(self.process.pid)

    def status(self):
        return json.loads(self.page("_cluster"))

    def protocols(self):
        return super().protocols() + [Grpc(self.process.ports["grpc"])]

    def behaviours(self, protocol):
        return [idle, slow_download, unread_watch] if isinstance(protocol, Grpc) else super().behaviours(protocol)

    def put_many(self, numbers, size):
        """With a TTL and keys of 32 bytes, which take the most memory that the quota allows."""
        ttl = b"\x18\x01\x20\xff\x7f"
        batch = b"".join(field(2, field(1, entry(f"fill{i:028}", size) + ttl)) for i in numbers)
        until(lambda: is_ok(unary(self.process.ports["grpc"], KV + "ExeBatch", batch)), "a batch", TIMEOUT_S)

    def fill_store(self, store):
        self.store_objects()
        count = self.status()["quota_keys"] - 3000 if store == "full of keys" else self.memory_mib * 500
        size = self.memory_mib * MIB // count
        step = min(4000, MIB // size)
        for first in range(0, count, step):
            self.put_many(range(first, min(first + step, count)), size)


def start_cluster(stack, mib, count=3):
    """Returns the nodes, the leader first."""
    peers = [stack.enter_context(reserved_port()) for _ in range(count)]
    nodes = [Node(stack, stack.enter_context(scratch("overload")), stack.enter_context(contextlib.closing(Container(mib))))
             for _ in peers]
    for number, node in enumerate(nodes, 1):
        node.create(number, peers)
    until(lambda: all(node.status()["ready"] for node in nodes), "the cluster", TIMEOUT_S, 0.1)
    return sorted(nodes, key=lambda node: node.status()["role"] != "leader")


def write(rng, node, sizes, kinds):
    """Returns whether the value was stored. Crowds and faults make all kinds of refusal right."""
    key, size, ports = f"key{rng.randrange(KEYS):02}", rng.choice(sizes), node.process.ports
    kind = rng.choice(kinds if size <= LONGEST else UPLOADS)
    if kind == "swap":  # a short request with a long response
        return is_ok(unary(ports["grpc"], KV + "Transaction", field(3, field(2, entry(key))) + field(3, field(1, entry(key, 1)))))
    if kind == "exchange":
        return is_ok(unary(ports["grpc"], KV + "Transaction", field(3, field(2, entry(key))) + field(3, field(1, entry(key, size)))))
    if kind == "append":
        with socket.create_connection(("127.0.0.1", ports["memcache"]), TIMEOUT_S) as connection:
            connection.sendall(f"append {key} 0 0 1\r\nx\r\n".encode())
            return connection.recv(100).startswith(b"STORED")
    if kind in ("put", "gzip"):
        return is_ok(unary(ports["grpc"], KV + "Put", field(2, entry(key, size)), kind == "gzip"))
    protocol = node.protocols()[0] if kind == "http" else Memcached(ports["memcache"])
    head, _, *end = protocol.put(key, size)
    with contextlib.closing(Client(protocol, [], narrow=False)) as client:
        client.socket.settimeout(TIMEOUT_S)
        for part in head, content(size), content(max(size - CONTENT_BYTES, 0)), *end:
            client.socket.sendall(part)
        return client.socket.recv(100).startswith((b"STORED", b"HTTP/1.1 20"))


@contextlib.contextmanager
def repeating(rng, actions, slow_nodes):
    """Repeats each action on a thread of its own. Yields the counts of their results."""
    ended, results = threading.Event(), collections.Counter()

    def repeat(action, own_rng):
        while not ended.wait(0.02):
            with contextlib.suppress(ConnectionError):
                results[action(own_rng)] += 1

    def keep_pausing(slow_node):
        while not ended.wait(0.2):
            slow_node.process.send_signal(signal.SIGSTOP)
            ended.wait(1)
            slow_node.process.send_signal(signal.SIGCONT)
    with concurrent.futures.ThreadPoolExecutor(len(actions) + len(slow_nodes)) as pool:
        tasks = [pool.submit(repeat, action, random.Random(rng.random())) for action in actions]
        tasks += [pool.submit(keep_pausing, node) for node in slow_nodes]
        try:
            yield results
        finally:
            ended.set()
        for task in tasks:
            task.result()


@contextlib.contextmanager
def unread_values(node):
    """Watchers of every key, which make the node hold their events."""
    with contextlib.ExitStack() as stack:
        for number in range(8 * KEYS):
            stack.enter_context(contextlib.closing(unread_watch(node, node.protocols()[-1], number))).step()
        yield


def writers(nodes, sizes, kinds):
    return [lambda rng: write(rng, rng.choice(nodes), sizes, kinds)] * WRITERS


def check_peaks(nodes):
    for node in nodes:
        print_peaks(node)
    for node in nodes:
        check_memory(node)


def readers(node, size):
    """Returns actions that get, watch and back up long values."""
    port = node.process.ports["grpc"]

    def get(rng):
        return is_ok(unary(port, KV + "Get", field(2, entry(f"key{rng.randrange(KEYS):02}")))) and "get"

    def watch(rng):
        with contextlib.closing(Call(port, *watch_of(f"key{rng.randrange(KEYS):02}", rng.random() < 0.3))) as call:
            call.socket.settimeout(2)
            with contextlib.suppress(TimeoutError):
                return call.receive() is not None and len(call.receive() or b"") > size and "event"
        return False

    def back_up(_rng):
        command = [os.environ["GOBLIN"], "cluster", "backup", "-", "--server", f"127.0.0.1:{node.protocols()[0].port}"]
        subprocess.run(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, timeout=TIMEOUT_S, check=False)
        return "backup"  # it may fall behind the writes
    return [get] * 3 + [watch] * 8 + [back_up]


def run_mixed_round(seed, number, mib, size, edits):
    rng = random.Random(f"{seed}/mixed/{number}")
    count, slow = ((3, 0), (5, 2))[number % 2]
    print(f"mixed round {number}: {count} nodes of {mib} MiB, of which {slow} are slow; {size} bytes", flush=True)
    with contextlib.ExitStack() as stack:
        nodes = start_cluster(stack, mib, count)
        nodes[0].fill_store("full of keys")
        actions = writers(nodes + nodes[:1] * 2, [size], UPLOADS + CALLS + edits + ("put",) * 8) + readers(nodes[0], size)
        wanted = collections.Counter({True: 3 * WRITES_MIN, "get": 10, "event": 3, "backup": 1})
        try:
            with repeating(rng, actions, nodes[count - slow:]) as results:
                until(lambda: all(results[kind] >= wanted[kind] for kind in wanted), "every kind of work", TIMEOUT_S)
        finally:
            check_peaks(nodes)
        print("   ", dict(results), flush=True)


def run_round(seed, number):
    rng = random.Random(f"{seed}/cluster/{number}")
    mib = rng.choice((128, 128, 192, 256, 512)) if number > 1 else 128
    store, follower = STORES[number % len(STORES)], FOLLOWERS[number % len(FOLLOWERS)]
    with contextlib.ExitStack() as stack:
        nodes = start_cluster(stack, mib)
        nodes[0].fill_store(store)
        if follower == "absent":
            nodes.pop().process.end()
        site = nodes[number // 2 % 2]
        mix = draw_mix(rng, site)
        print(f"round {number}: {mib} MiB, {store}, a follower is {follower}; at the {site.status()['role']}:",
              describe(mix), flush=True)
        try:
            with repeating(rng, writers(nodes, SIZES, UPLOADS + CALLS), nodes[2:] if follower == "slow" else []) as stored:
                with unread_values(nodes[0]):
                    until(lambda: stored[True] >= WRITES_MIN, "long writes", TIMEOUT_S)
                outcomes = overload(rng, site, mix)
            until(lambda: site.metric("connections") == 1, "all connections to close", TIMEOUT_S, 0.1)
            check_service(site, True)
        finally:
            check_peaks(nodes)
        print("   ", dict(outcomes), f"{stored[True]} values stored, {stored[False]} refused", flush=True)


def run_any_round(seed, number):
    run_round(seed, number)
    if number % 3 == 2:
        run_mixed_round(seed, number, *PLAIN_MIX)
        run_mixed_round(seed, number, *EDITING_MIXES[number // 6 % 2])


def test_seeded_rounds():
    run_rounds(run_any_round, 2)
