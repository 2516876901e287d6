"""The life of a cluster.

`goblin cluster dev` starts three nodes. Each step ends by reading every acknowledged write back
through every running node. The first steps make writes that cannot be repeated, so they run with an
election timeout that keeps the leader in place.
"""
import concurrent.futures
import glob
import json
import os
import random
import shutil
import signal
import struct

from disks import flip_a_bit
from nodes import (PATIENCE_S, STEADY, Node, Program, expect, free_ports, is_temporary, settle,
                   start_steady, until)
from setups import start_dev

import wire
from testbed import GOBLIN, WORK


class Cluster:
    def __init__(self, program, work):
        self.program, self.work = program, work
        self.nodes = []
        self.dev = None
        self.written = {}
        self.ports = free_ports()

    def start_dev(self):
        self.dev, self.nodes = start_dev(self.program, self.work, '--nodes', '3')

    def stop_dev(self):
        self.dev.stop(patience_s=PATIENCE_S)

    def restart_steady(self):
        leader = self.leader()
        for node in sorted(self.nodes, key=lambda node: node is not leader):
            node.end(signal.SIGTERM)
        start_steady(self.nodes)

    def running(self):
        return [node for node in self.nodes if node.pid is not None]

    def leader(self):
        return settle(self.running())

    def follower(self):
        leader = self.leader()
        return next(node for node in self.running() if node is not leader)

    def write(self, name):
        for node in self.running():
            key = f'{name}-{node.id}'
            self.written[key] = key.encode() * 50
            node.put(key, self.written[key])

    def verify(self):
        for node in self.running():
            found = node.read_all(self.written)
            expect({key: value for key, (value, _) in found.items()}, self.written)

    def change(self, *words):
        self.program.insist('cluster', *words, '--server', self.follower().at('http'))

    def await_voters(self, standby=None):
        """Waits until the leader lists all nodes and no others, and all but `standby` as voters."""
        wanted = {node.id: node is not standby for node in self.nodes}
        until(f'the voters {wanted}', lambda: wanted == {
            member['id']: member['voter'] for member in self.leader().status()['members']})

    def join(self, number):
        node = Node(self.program, number, f'{self.work}/node-{number}')
        node.configure(self.ports, election_timeout='1s')
        leader = self.leader()
        node.init('--join', leader.status()['cluster'], '--size', '1G')
        node.start()
        self.program.insist('cluster', 'add', f'{number}={node.at("peer-listen")}', '--server',
                            leader.at('http'))
        self.nodes.append(node)
        return node


def status(cluster):
    leader = cluster.leader()
    words = ('cluster', 'status', '--server', cluster.follower().at('http'))
    said = json.loads(cluster.program.run(*words, '--json'))
    expect(said['leader'], leader.id)
    assert said['term'] >= 1
    expect([member['grpc'] for member in said['members']], [n.at('grpc') for n in cluster.nodes])
    assert 'leader' in cluster.program.run(*words)
    assert b'goblin_cluster_peer_lag_entries{peer=' in leader.request('GET', '/metrics')[1]


def http_through_every_node(cluster):
    for writer, reader in zip(cluster.nodes, cluster.nodes[1:] + cluster.nodes[:1]):
        expect(writer.request('PUT', '/h', b'one', {'Content-Type': 'text/x'})[0], 201)
        code, body, headers = reader.request('GET', '/h')
        expect((code, body, headers['Content-Type']), (200, b'one', 'text/x'))
        expect(reader.request('PUT', '/h', b'two', {'If-Match': headers['ETag']})[0], 204)
        expect(writer.request('PUT', '/h', b'three', {'If-Match': headers['ETag']})[0], 412)
        expect([o['key'] for o in json.loads(writer.request('GET', '/')[1])['objects']], ['h'])
        expect(writer.request('DELETE', '/h')[0], 204)
        expect(reader.request('GET', '/h')[0], 404)


def memcached_through_every_node(cluster):
    for first, second in zip(cluster.nodes, cluster.nodes[1:] + cluster.nodes[:1]):
        with first.memcache() as a, second.memcache() as b:
            expect(a.ask(b'add m 0 0 1\r\n1'), b'STORED')
            expect(b.ask(b'add m 0 0 1\r\n2'), b'NOT_STORED')
            expect(b.ask(b'incr m 4'), b'5')
            expect(a.ask(b'append m 0 0 1\r\n0'), b'STORED')
            value, version = b.get_all(['m'])['m']
            expect(value, b'50')
            expect(a.ask(b'cas m 7 0 1 %d\r\nx' % version), b'STORED')
            expect(b.ask(b'cas m 0 0 1 %d\r\ny' % version), b'EXISTS')
            expect(a.ask(b'touch m 1000'), b'TOUCHED')
            expect(b.ask(b'mg m T0 t f'), b'HD t-1 f7')
            assert a.ask(b'flush_all').startswith(b'CLIENT_ERROR')
            expect(a.ask(b'touch m -1'), b'TOUCHED')
            expect(b.ask(b'delete m'), b'NOT_FOUND')


def binary_protocol(cluster):
    leader, follower = (wire.Connection(('127.0.0.1', node.ports['memcache']))
                        for node in (cluster.leader(), cluster.follower()))
    long = random.Random(4).randbytes(700000)
    [stored] = follower.binary(wire.store(wire.SET, b'bin', long, flags=9))
    found = follower.binary(wire.packet(wire.APPENDQ, b'bin', long, cas=stored.cas) +
                            wire.packet(wire.GETKQ, b'none') + wire.packet(wire.GETK, b'bin'))
    assert [(r.key, r.extras, r.value) for r in found] == [(b'bin', b'\0\0\0\x09', long + long)]
    [touched] = leader.binary(wire.packet(wire.TOUCH, b'bin', extras=bytes(4)))
    expect((touched.cas, touched.extras), (found[0].cas, found[0].extras))
    count = wire.packet(wire.INCR, b'bin', extras=struct.pack('>QQI', 2, 40, 0))
    past = struct.pack('>I', 2592001)
    answers = follower.binary(
        wire.packet(wire.DELETE, b'bin', cas=stored.cas) + wire.packet(wire.FLUSHQ) +
        wire.packet(wire.DELETEQ, b'bin', cas=touched.cas) + count + count +
        wire.packet(wire.GAT, b'bin', extras=past) + wire.packet(wire.GET, b'bin'))
    expect([r.status for r in answers], [0x02, 0x83, 0, 0, 0, 0x01])
    expect([r.value for r in answers[2:5]], [struct.pack('>Q', 40), struct.pack('>Q', 42), b'42'])
    leader.close()
    follower.close()


def large_values(cluster):
    value = random.Random(1).randbytes(3 << 20)
    follower = cluster.follower()
    expect(follower.request('PUT', '/large', value)[0], 201)
    with follower.memcache() as client:
        expect(client.ask(b'append large 0 0 3\r\nend'), b'STORED')
        size = 65 << 20
        expect(client.ask(b'set huge 0 0 %d\r\n' % size + bytes(size)),
               b'SERVER_ERROR object too large for cache')
    cluster.written['large'] = value + b'end'


def long_values(cluster):
    """Values that no entry can hold, from several clients at once."""
    leader, follower = cluster.leader(), cluster.follower()
    expect(leader.status()['max_value_bytes'], 64 << 20)
    rng = random.Random(2)
    longest = rng.randbytes(64 << 20)
    others = [longest[i:i + (4 << 20) + i] for i in range(3)]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        puts = [pool.submit(follower.put, 'longest', longest)]
        puts += [pool.submit(node.put, f'long-{node.id}', value)
                 for node, value in zip(cluster.nodes, others)]
        for put in puts:
            put.result()
    for node, value in zip(cluster.nodes, others):
        assert node.request('GET', '/longest')[1] == longest
        assert leader.request('GET', f'/long-{node.id}')[1] == value
        expect(node.request('DELETE', f'/long-{node.id}')[0], 204)
    with follower.memcache() as client:
        expect(client.ask(b'add longest 0 0 %d\r\n' % len(others[2]) + others[2]), b'NOT_STORED')
    assert follower.request('GET', '/longest', None, {'Range': 'bytes=-9'})[1] == longest[-9:]
    expect(follower.request('PUT', '/longest', iter(others[:2]))[0], 204)  # chunked
    with leader.memcache() as client:
        expect(client.ask(b'prepend longest 0 0 5\r\nstart'), b'STORED')
    cluster.written['longest'] = b'start' + others[0] + others[1]


def bad_object_on_every_node(cluster):
    """Each node finds another object damaged, and none needs a full copy. A repeated write would
    store a value twice, so the default election timeout returns only with the restart."""
    rng = random.Random(3)
    values = {node: rng.randbytes(300_000 * node.id) for node in cluster.nodes}
    for node, value in values.items():
        cluster.written[f'bad-{node.id}'] = value
        node.put(f'bad-{node.id}', value)
    index = cluster.leader().status()['last_index']
    cluster.leader().put('filler', bytes(32 << 20))  # else the journal would write them again
    cluster.leader().put('filler', b'')
    until('the floors', lambda: all(n.status()['floor_index'] >= index for n in cluster.nodes))
    cluster.verify()  # no node lags
    leader = cluster.leader()
    for node in sorted(cluster.nodes, key=lambda node: node is not leader):
        node.end(signal.SIGTERM)
        flip_a_bit(glob.glob(f'{node.dir}/data/**', recursive=True), values[node][200_000:200_032])
    for node in cluster.nodes:
        node.start()
    cluster.leader()
    for node, value in values.items():
        until('the repair', lambda n=node, v=value: n.request('GET', f'/bad-{n.id}')[1] == v)
        until('its count', lambda n=node: n.status()['counters']['repairs'] >= 1)
        expect(node.status()['counters']['copies'], 0)


def counter(cluster):
    """Increments through all nodes at once count once each."""
    def count(node):
        with node.memcache() as client:
            return [int(client.ask(b'incr counter 1')) for _ in range(20)]

    cluster.leader().put('counter', b'0')
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        expect(sorted(sum(pool.map(count, cluster.nodes), [])), list(range(1, 61)))
    cluster.written['counter'] = b'60'


def failover(cluster):
    leader = cluster.leader()
    leader.end(signal.SIGKILL)
    cluster.write('without-leader')
    cluster.verify()
    leader.start()


def sigterm_hands_over(cluster):
    """With an election timeout this long, only a handover raises the term before the leader ends."""
    leader = cluster.leader()
    until('ready followers', lambda: all(m.get('ready') for m in leader.status()['members']))
    term = leader.status()['term']
    leader.end(signal.SIGTERM)
    assert max(node.status()['term'] for node in cluster.running()) > term
    cluster.write('handed-over')
    cluster.verify()
    leader.start('--election-timeout', STEADY)


def restart_of_all(cluster):
    ports = [node.ports for node in cluster.nodes]
    for node in cluster.nodes:
        if node.process is not None:
            node.end(signal.SIGKILL)
    cluster.stop_dev()
    assert not any(os.path.exists(f'/proc/{node.pid}') for node in cluster.running())
    cluster.start_dev()
    expect([node.ports for node in cluster.nodes], ports)


def transfer(cluster):
    target = cluster.follower()
    until('the transfer', lambda: cluster.change('transfer', target.id) or cluster.leader() is target)


def wiped_data(cluster):
    node = cluster.follower()
    node.end(signal.SIGKILL)
    shutil.rmtree(f'{node.dir}/data')
    cluster.write('while-wiped')
    node.start()
    cluster.leader()
    assert node.status()['counters']['copies'] >= 1


def replace_a_node(cluster):
    old = cluster.follower()
    new = cluster.join(4)
    cluster.await_voters(standby=new)
    cluster.change('promote', new.id)
    cluster.await_voters()
    cluster.change('demote', old.id)
    cluster.await_voters(standby=old)

    def remove():  # once it is removed, the node cannot answer a repetition
        done = cluster.program.attempt('cluster', 'remove', old.id, '--server', old.at('http'))
        return done.returncode == 0 or (is_temporary(done.stderr) and all(
            member['id'] != old.id for member in new.status()['members']))
    until('the removal', remove)
    old.end(signal.SIGTERM)
    cluster.nodes.remove(old)
    cluster.await_voters()
    cluster.program.refuses(3, 'no member has this id', 'cluster', 'promote', 99, '--server', new.at('http'))


def recover(cluster):
    survivor = next(node for node in cluster.nodes if node.id == 4)
    before = survivor.status()
    for node in cluster.nodes:
        node.end(signal.SIGKILL)
    cluster.nodes = [survivor]
    words = ('cluster', 'recover', survivor.dir, f'4={survivor.at("peer-listen")}')
    cluster.program.refuses(2, 'will be missing', *words)
    cluster.program.run(*words, '--yes')
    survivor.start()
    cluster.write('recovered')
    after = survivor.status()
    assert after['cluster'] != before['cluster'] and after['version'] >= before['version'] + 2**40
    cluster.join(5)


def test_the_life_of_a_cluster():
    cluster = Cluster(Program(GOBLIN), WORK)
    cluster.start_dev()
    cluster.restart_steady()
    status(cluster)
    http_through_every_node(cluster)
    for step in (memcached_through_every_node, binary_protocol, large_values, long_values, counter,
                 sigterm_hands_over, bad_object_on_every_node, failover, restart_of_all, transfer,
                 wiped_data, replace_a_node, recover):
        print(step.__name__, flush=True)
        step(cluster)
        cluster.leader()
        cluster.write(step.__name__)
        cluster.verify()
    for node in cluster.running():
        node.end(signal.SIGTERM)
    cluster.stop_dev()
