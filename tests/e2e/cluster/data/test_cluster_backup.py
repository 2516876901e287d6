"""Backup and restore."""
import glob
import json
import os
import random
import signal
import struct
import subprocess
import threading

from nodes import STEADY, Node, Program, expect, free_ports, settle, start_steady, until
from testbed import GOBLIN, WORK

KEYS = [f'key{i}' for i in range(300)]
PROGRAM, PORTS = Program(GOBLIN), free_ports()
SIZES = ('--size', '256M', '--memory', '128M')


class Writer(threading.Thread):
    """Changes one key after another. steps[i] is (key, value or None)."""

    def __init__(self, node):
        super().__init__(daemon=True)
        self.node, self.steps, self.acknowledged, self.stop = node, [], 0, False

    def run(self):
        rng = random.Random(1)
        while not self.stop:
            filling = len(self.steps) < len(KEYS)
            key = KEYS[len(self.steps)] if filling else rng.choice(KEYS)
            value = rng.randbytes(rng.randrange(100_000)) if filling or rng.random() < 0.8 else None
            if len(self.steps) % 100 == 99:  # long values, among the objects and in the log
                key, value = KEYS[rng.randrange(2)], rng.randbytes(5 << 20)
            self.steps.append((key, value))
            if value is None:
                until('a delete', lambda: self.node.request('DELETE', '/' + key)[0] != 503)
            else:
                self.node.put(key, value)
            self.acknowledged += 1

    def had(self, found, first, last):
        """Whether the data was `found` after some step from first to last."""
        state = {}
        for count, (key, value) in enumerate(self.steps[:last], 1):
            state[key] = value
            if count >= first and found == {k: v for k, v in state.items() if v is not None}:
                return True
        return False


def member(node):
    return f'{node.id}={node.at("peer-listen")}'


def start_cluster():
    nodes = [Node(PROGRAM, i, f'{WORK}/node-{i}').configure(PORTS) for i in (1, 2, 3)]
    for node in nodes:
        node.init(*(word for each in nodes for word in ('--member', member(each))))
    start_steady(nodes)
    return nodes


def restore(path, number):
    node = Node(PROGRAM, number, f'{WORK}/node-{number}').configure(PORTS, election_timeout=STEADY)
    PROGRAM.run('cluster', 'restore', path, node.dir, member(node), *SIZES)
    node.start()
    return settle([node])


def backup_is_one_moment(leader, follower, path):
    with leader.memcache() as client:
        expect(client.ask(b'set kept 77 1000 2\r\nhi'), b'STORED')
    writer = Writer(leader)
    writer.start()
    until('the first values', lambda: writer.acknowledged > len(KEYS))
    first = writer.acknowledged
    PROGRAM.run('cluster', 'backup', path, '--server', follower.at('http'))
    last = len(writer.steps)
    writer.stop = True
    writer.join()
    expect(os.stat(path).st_mode & 0o777, 0o600)

    node = restore(path, 7)
    assert writer.had({key: got[0] for key, got in node.read_all(KEYS).items()}, first, last)
    expect(node.read_all(['kept']), leader.read_all(['kept']))
    with node.memcache() as client:
        answer, flags, ttl = client.ask(b'mg kept f t').split()
        assert (answer, flags) == (b'HD', b'f77') and 0 < int(ttl[1:]) <= 1000
    node.put('new', b'value')
    assert node.read_all(['new'])['new'][1] > 2**40
    assert node.status()['cluster'] != leader.status()['cluster']
    return node


def restored_node_takes_members(node):
    other = Node(PROGRAM, 8, f'{WORK}/node-8').configure(PORTS, election_timeout=STEADY)
    other.init('--join', node.status()['cluster'])
    other.start()
    PROGRAM.insist('cluster', 'add', member(other), '--server', node.at('http'))
    expect(other.read_all(KEYS), node.read_all(KEYS))
    other.end(signal.SIGTERM)


def bad_files_create_nothing(path):
    with open(path, 'rb') as file:
        whole = file.read()
    first = 21 + struct.unpack_from('<I', whole, 9)[0]
    second = first + 21 + struct.unpack_from('<I', whole, first + 9)[0]
    for content, message in (
            (b'', 'not a cluster backup'), (b'some text\n' * 9, 'not a cluster backup'),
            (whole[:8] + b'\3' + whole[9:], 'a later release'),
            (whole[:first], 'incomplete'), (whole[:-1], 'incomplete'), (whole + b'\n', 'damaged'),
            (whole[:first] + whole[second:], 'damaged in page 1'),
            (whole[:-1] + bytes([whole[-1] ^ 1]), 'damaged')):
        with open(f'{WORK}/bad', 'wb') as file:
            file.write(content)
        PROGRAM.refuses(3, message, 'cluster', 'restore', f'{WORK}/bad', f'{WORK}/none', '1=h:1')
        assert not os.path.exists(f'{WORK}/none')
    PROGRAM.refuses(3, 'holds a node already', 'cluster', 'restore', path, f'{WORK}/node-7', '1=h:1')


def newer_backup_ends_an_older_one(node):
    page = node.request('PUT', '/_cluster/backup')[1]
    expect(node.request('PUT', '/_cluster/backup')[0], 200)
    status, why, _ = node.request('PUT', f'/_cluster/backup?id={struct.unpack_from("<I", page, 37)[0]}')
    assert status == 409 and b'another backup began' in why, (status, why)


def too_small_a_node_is_refused(node):
    for i in range(12):
        node.put(f'large{i}', bytes([i]) * 3_000_000)
    with open(f'{WORK}/piped', 'wb') as file:
        subprocess.run([PROGRAM.path, 'cluster', 'backup', '-', '--server', node.at('http')],
                       stdout=file, check=True)
    PROGRAM.refuses(2, 'needs a quota of', 'cluster', 'restore', f'{WORK}/piped', f'{WORK}/none',
                    '1=h:1', '--size', '128M')


def backups_cross_between_clusters_and_stores(node):
    def listing(*where):
        lines = subprocess.check_output([PROGRAM.path, 'ls', '--json', *where]).splitlines()
        return [{**json.loads(line), 'resident': 0} for line in lines]

    PROGRAM.run('backup', f'{WORK}/of-node', '--server', node.at('http'))
    PROGRAM.refuses(3, 'a cluster node', 'restore', f'{WORK}/of-node', '--server', node.at('http'))
    PROGRAM.run('restore', f'{WORK}/of-node', f'{WORK}/plain')
    expect(listing(f'{WORK}/plain'), listing('--server', node.at('http')))
    PROGRAM.run('backup', f'{WORK}/plain', f'{WORK}/of-store')
    other = restore(f'{WORK}/of-store', 9)
    expect(other.read_all(KEYS), node.read_all(KEYS))
    other.end(signal.SIGTERM)


def test_backup_and_restore():
    nodes = start_cluster()
    leader = settle(nodes)
    path = f'{WORK}/backup'
    restored = backup_is_one_moment(leader, next(n for n in nodes if n is not leader), path)
    for node in nodes:
        node.end(signal.SIGTERM)
    size = os.path.getsize(path)
    PROGRAM.refuses(3, 'cluster backup', 'cluster', 'backup', path, '--server', leader.at('http'))
    expect((glob.glob(path + '*'), os.path.getsize(path)), ([path], size))
    restored_node_takes_members(restored)
    bad_files_create_nothing(path)
    newer_backup_ends_an_older_one(restored)
    backups_cross_between_clusters_and_stores(restored)
    too_small_a_node_is_refused(restored)
    restored.end(signal.SIGTERM)
