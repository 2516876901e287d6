"""Five real nodes under load, one fault per round; the clients' history must be linearizable.

Clients write and read a few shared keys, which shows stale reads, and write keys that nobody
overwrites, which shows lost writes. Redis clients run beside them (appends.py), and so do
imitations of Sentinel clients, which must reach the leader after each fault (seekers.py). The seed picks
faults and victims; timing is the machine's.

By default each kind of fault comes once. GOBLIN_ROUNDS asks for more, and GOBLIN_LEADER_READS=lease
runs the nodes with lease reads.
"""
import collections
import contextlib
import os
import random
import signal
import threading
import time

from testbed import GOBLIN, WORK, isolate_mounts, need_grpc, skip_part

MAY_MOUNT = isolate_mounts()
os.environ['GRPC_ENABLE_FORK_SUPPORT'] = '0'  # the children only exec
need_grpc('goblin_kv.proto')

import appends
import disks
import seekers
from history import OK, REFUSED, UNKNOWN, Op, test_checker, violations
from network import Link, Network
from nodes import NETWORK_ERRORS, Node, Program, free_ports, settle, until
from protocols import Grpc, by_http, by_memcached

CLIENTS = 5
SHARED_KEYS = 4
OPS_PER_FAULT = 60  # acknowledged while the fault lasts, so a majority must make progress
SMALL_DISKS = 3  # a majority, so nothing is acknowledged without a node whose disk is full
PADDING = b'.' * 200


class Load:
    def __init__(self, nodes, seed):
        self.nodes = nodes
        self.history = []
        self.acknowledged = [0] * CLIENTS
        self.stopping = False
        self.threads = [threading.Thread(target=self.run, args=(i, random.Random(seed * 100 + i)),
                                         daemon=True) for i in range(CLIENTS)]
        for thread in self.threads:
            thread.start()
        self.redis = appends.Appends(nodes, seed)
        self.seekers = seekers.Seekers(nodes, seed)

    def run(self, client, rng):
        protocols = (by_http, by_memcached, Grpc(self.nodes, f'client-{client}', rng).by_grpc)
        serial = 0
        while not self.stopping:
            serial += 1
            name, draw = f'{client}-{serial}', rng.random()
            key = f'own-{name}' if draw < 0.2 else f'shared-{rng.randrange(SHARED_KEYS)}'
            value = name.encode() + PADDING if draw < 0.5 else None
            # Each client favours one node, so that a node that is cut off keeps being asked.
            node = self.nodes[client] if rng.random() < 0.9 else rng.choice(self.nodes)
            protocol = rng.choice(protocols)
            begun = time.monotonic_ns()
            try:
                outcome, seen, version = protocol(node, key, value)
            except ConnectionRefusedError:
                outcome, seen, version = REFUSED, value, None
            except NETWORK_ERRORS:
                outcome, seen, version = UNKNOWN, value, None
            self.history.append(Op(key, value is not None, seen, version, begun,
                                   time.monotonic_ns(), outcome, node.id, protocol.__name__))
            self.acknowledged[client] += outcome == OK and value is not None
            time.sleep(0.002 if outcome == OK else 0.02)

    def progress(self, writes=OPS_PER_FAULT):
        goal = sum(self.acknowledged) + writes

        def reached():
            assert all(thread.is_alive() for thread in self.threads), 'a client has failed'
            return sum(self.acknowledged) >= goal
        self.redis.progress(writes // 4)
        until('acknowledged writes', reached)

    def finish(self):
        """Stops the clients, then reads every key through every node."""
        self.stopping = True
        for thread in self.threads:
            thread.join()
        keys = sorted({op.key for op in self.history})
        for node in self.nodes:
            begun = time.monotonic_ns()
            found = node.read_all(keys)
            ended = time.monotonic_ns()
            self.history += [Op(key, False, *found.get(key, (None, 0)), begun, ended, OK, node.id,
                                'at the end') for key in keys]


class Faults:
    def __init__(self, nodes, network, load, rng, small):
        self.nodes, self.network, self.load, self.rng = nodes, network, load, rng
        self.small = small  # the nodes whose disks can be filled

    def victims(self):
        """One or two nodes; mostly the leader is one of them."""
        leader = settle(self.nodes)
        others = self.rng.sample([node for node in self.nodes if node is not leader], 2)
        return ([leader] + others if self.rng.random() < 0.8 else others)[:self.rng.randint(1, 2)]

    def kill(self):
        victims = self.victims()
        for node in victims:
            node.end(signal.SIGKILL)
        self.load.seekers.expect_writes()
        self.load.progress()
        for node in victims:
            node.start()

    def quick_restart(self):
        """The leader is back before the others have elected its successor."""
        leader = settle(self.nodes)
        leader.end(signal.SIGKILL)
        leader.start()

    def pause(self):
        victims = self.victims()
        for node in victims:
            node.send(signal.SIGSTOP)
        self.load.progress()
        for node in victims:
            node.send(signal.SIGCONT)

    def partition(self, one_way=False):
        victims = self.victims()
        self.network.partition(victims, one_way)
        self.load.seekers.expect_writes()
        self.load.progress()
        with contextlib.suppress(*NETWORK_ERRORS):
            assert by_http(victims[0], 'shared-0', None)[0] != OK, 'a minority served a read'
        self.network.heal()

    def one_way_partition(self):
        self.partition(one_way=True)

    def slow_members(self, link=Link(bytes_per_s=5000)):
        self.network.slow_down(self.victims(), link)
        self.load.progress(3 * OPS_PER_FAULT)
        self.network.heal()

    def distant_members(self):
        self.slow_members(Link(delay_s=self.rng.choice((0.025, 0.05, 0.1))))

    def rolling_restart(self):
        for node in self.rng.sample(self.nodes, len(self.nodes)):
            node.end(signal.SIGTERM)
            node.start()
            settle(self.nodes)

    def kill_all(self):
        for node in self.nodes:
            node.send(signal.SIGKILL)
        for node in self.nodes:
            node.end(signal.SIGKILL)
            node.start()

    def full_disk(self):
        """A node has allocated its space, so it must serve and restart without any more."""
        for node in self.small:
            disks.fill(node)
        self.load.progress()
        for node in self.small:
            # 3 reports that the last checkpoint found no room; the next start reads the log.
            node.end(self.rng.choice((signal.SIGKILL, signal.SIGTERM)), codes=(0, 3))
            disks.fill(node)
            node.start()
        settle(self.nodes)
        self.load.progress()
        for node in self.small:
            disks.empty(node)

    def forever(self):
        kinds = [self.kill, self.quick_restart, self.pause, self.partition, self.one_way_partition,
                 self.slow_members, self.distant_members, self.rolling_restart, self.kill_all]
        kinds += [self.full_disk] * bool(self.small)
        while True:
            yield from self.rng.sample(kinds, len(kinds))


def test_the_checkers():
    test_checker()
    appends.test_checker()
    seekers.test_checker()


def test_faults_under_load():
    seed, rounds = int(os.environ.get('GOBLIN_SEED', 1)), int(os.environ.get('GOBLIN_ROUNDS', 10))
    leader_reads = os.environ.get('GOBLIN_LEADER_READS', 'quorum')
    print(f'GOBLIN_SEED={seed}', flush=True)
    if not MAY_MOUNT:
        skip_part('the full disk: cannot mount in a namespace')

    program, ports = Program(GOBLIN), free_ports()
    nodes = [Node(program, i, f'{WORK}/node-{i}')
             .configure(ports, 'grpc', 'redis', 'redis-sentinel', leader_reads=leader_reads)
             for i in range(1, 6)]
    small = nodes[:SMALL_DISKS] if MAY_MOUNT else []
    size_mib = max(128, 2 * rounds)  # the clients delete nothing, so the quota must grow with the run
    for node in small:
        disks.mount(node, f'{size_mib + 16}M')
    network = Network(nodes)
    for node in nodes:
        node.init(f'--size={size_mib}M', *(f'--member={i}={at}' for i, at in network.addresses.items()))
        node.start()
    settle(nodes)
    load = Load(nodes, seed)
    load.progress()
    faults = Faults(nodes, network, load, random.Random(seed), small)
    for number, fault in zip(range(1, rounds + 1), faults.forever()):
        print(f'round {number}: {fault.__name__}', flush=True)
        fault()
        load.seekers.expect_writes()
        settle(nodes)
        load.progress(OPS_PER_FAULT // 2)
    found = load.seekers.finish() + load.redis.finish()
    load.finish()
    for node in nodes:
        node.end(signal.SIGTERM)

    for protocol in ('by_http', 'by_memcached', 'by_grpc'):
        for what, writes in (('writes', True), ('reads', False)):
            counts = collections.Counter(op.outcome for op in load.history
                                         if (op.protocol, op.writes) == (protocol, writes))
            print(what, protocol, dict(counts))
            assert counts[OK] > 0
    found += violations(load.history)
    assert not found, f'{len(found)} violations:\n' + '\n'.join(found[:10])
