"""A cluster and its backup, as a release wrote them.

The test checks that GOBLIN serves all that those in tests/releases hold. manual_record writes them
into $OUTPUT, with GOBLIN of that release.
"""
import hashlib
import json
import os
import signal
import subprocess

from nodes import Node, Program, expect, free_ports, is_temporary, settle, until
from testbed import GOBLIN, SOURCE, WORK

PORTS = free_ports()


def peer_address(number):
    """The members' addresses are part of the data, so each gets a loopback address of its own."""
    return f'127.0.2.{number}:7400'


def make_node(program, number, base):
    return Node(program, number, base).configure(PORTS, peer_listen=peer_address(number))


def read_flags(client, key):
    line = client.ask(f'mg {key} f'.encode()).decode()
    return not is_temporary(line) and line


def read_headers(node, key):
    status, _, headers = node.request('HEAD', '/' + key)
    assert status in (200, 503), status
    return status == 200 and headers


def describe(node, keys):
    """{key: [digest, version, flags, content type]} of those that exist."""
    found = {}
    for key, (value, version) in node.read_all(keys).items():
        with node.memcache() as client:
            flags = until(f'the flags of {key}', lambda: read_flags(client, key))
        headers = until(f'the headers of {key}', lambda: read_headers(node, key))
        found[key] = [hashlib.sha256(value).hexdigest(), version, flags, headers['Content-Type']]
    return found


def write_round(leader, suffix):
    """Every kind of log entry. Returns the keys, those that were deleted included."""
    values = {'empty': b'', 'small': b'small', 'large': b'l' * 200000, 'long': b'L' * 9000000,
              'replaced': b'old', 'deleted': b'gone', 'touched': b't', 'counter': b'41'}
    for name, value in values.items():
        leader.put(name + suffix, value)
    leader.put('replaced' + suffix, b'new')
    expect(leader.request('PUT', '/typed' + suffix, b'{}', {'Content-Type': 'application/json'})[0], 201)
    with leader.memcache() as client:
        expect(client.ask(f'delete deleted{suffix}'.encode()), b'DELETED')
        expect(client.ask(f'touch touched{suffix} 0'.encode()), b'TOUCHED')
        expect(client.ask(f'incr counter{suffix} 1'.encode()), b'42')
        expect(client.ask(f'set flagged{suffix} 7 2147000000 1\r\nf'.encode()), b'STORED')
    return [name + suffix for name in (*values, 'typed', 'flagged')]


def record(program, work, out):
    """Node 1 stops cleanly and misses the second round. The other two are killed after it.
    Node 3 has the packed index."""
    os.mkdir(f'{work}/cluster')
    nodes = [make_node(program, n, f'{work}/cluster/{n}') for n in (1, 2, 3)]
    members = [word for n in (1, 2, 3) for word in ('--member', f'{n}={peer_address(n)}')]
    for node in nodes:
        node.init(*members)
        node.start('--index', 'packed' if node.id == 3 else 'hashed')
    keys = write_round(settle(nodes), '-1')
    nodes[0].read_all(keys)
    nodes[0].end(signal.SIGTERM)
    leader = settle(nodes[1:])
    keys += write_round(leader, '-2')
    with open(f'{out}/cluster.json', 'w', encoding='utf-8') as file:
        json.dump({'keys': keys, 'objects': describe(leader, keys)}, file, sort_keys=True)
        file.write('\n')
    program.run('cluster', 'backup', '--server', leader.at('http'), f'{work}/cluster/backup')
    for node in nodes[1:]:
        node.end(signal.SIGKILL)
    subprocess.run(['tar', '--create', '--sparse', '--owner=0', '--group=0', '--numeric-owner', '--xz',
                    '--file', f'{out}/cluster.txz', '-C', f'{work}/cluster', '1', '2', '3', 'backup'],
                   check=True)


def check_serves(nodes, recorded):
    for node in nodes:
        node.start()
    settle(nodes).put('new', b'value')
    newest = max(version for _, version, _, _ in recorded['objects'].values())
    for node in nodes:
        expect(describe(node, recorded['keys']), recorded['objects'])
        value, version = node.read_all(['new'])['new']
        assert value == b'value' and version > newest, (value, version)
    for node in nodes:
        node.end(signal.SIGTERM)


def check(program, work, release):
    with open(f'{release}/cluster.json', encoding='utf-8') as file:
        recorded = json.load(file)
    assert len(recorded['objects']) > 10
    os.mkdir(work)
    subprocess.run(['tar', '--extract', '--no-same-owner', '--file', f'{release}/cluster.txz', '-C', work],
                   check=True)
    check_serves([make_node(program, n, f'{work}/{n}') for n in (1, 2, 3)], recorded)
    program.run('cluster', 'restore', f'{work}/backup', f'{work}/4', f'4={peer_address(4)}',
                '--size', '256M', '--memory', '128M')
    check_serves([make_node(program, 4, f'{work}/4')], recorded)
    program.run('restore', f'{work}/backup', f'{work}/store')
    expect(sorted(program.run('ls', f'{work}/store').split()), sorted(recorded['objects']))
    print(f'{release}: {len(recorded["objects"])} objects are whole')


def manual_record():
    record(Program(GOBLIN), WORK, os.environ['OUTPUT'])


def test_each_release_opens_whole():
    archives = sorted(SOURCE.glob('tests/releases/*/cluster.txz'))
    assert archives
    for number, archive in enumerate(archives):
        check(Program(GOBLIN), f'{WORK}/{number}', str(archive.parent))
