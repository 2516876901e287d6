"""Tests that unmodified Redis client libraries find the right server again by themselves.

For each library, a small program in clients/ logs in with a password, keeps incrementing counters,
and prints the acknowledged values. After each disturbance, all counters must advance again. A value
that repeats or falls shows a lost write.

through_failovers runs the clients in Sentinel mode against a replicated cluster, whose leader hands
over, is killed or is cut off. through_map_changes runs them in Redis Cluster mode against
independent caches, and changes the slot map, the file that assigns each hash slot of keys to a
cache. A counter whose slot has moved may start again.

CLIENTS_ALL=yes (make clients) adds the clients from npm, and go-redis.
"""
import collections
import contextlib
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile

from mapped import new_fleet
from network import Network
from nodes import PATIENCE_S, Node, Program, free_ports, make_leader, settle, until
from resp import Client
from testbed import GOBLIN, WORK, skip, succeeds

if not (succeeds(sys.executable, '-c', 'import redis') and succeeds('ruby', '-rredis', '-e', '1')
        and succeeds('php', '--ri', 'redis')):
    skip('python3-redis, ruby-redis or php-redis is not installed')

PROGRAMS = pathlib.Path(__file__).resolve().parent / 'clients'
NPM_PACKAGES = ['ioredis@6.2.0', 'redis@6.4.0']
PASSWORD = 'only-for-this-test'
KEYS = 8  # of each client


def find_clients(work):
    lines = {'redis-py': [sys.executable, PROGRAMS / 'count.py'], 'redis-rb': ['ruby', PROGRAMS / 'count.rb'],
             'phpredis': ['php', PROGRAMS / 'count.php']}
    if os.environ.get('CLIENTS_ALL') == 'yes':
        subprocess.run(['npm', 'install', '--prefix', work, '--ignore-scripts', '--no-audit', '--no-fund',
                        *NPM_PACKAGES], check=True, timeout=PATIENCE_S)
        program = shutil.copy(PROGRAMS / 'count.mjs', work)  # beside node_modules
        lines.update({name: ['node', program, name] for name in ('ioredis', 'node-redis')})
    return lines


def build_go_client(work):
    variables = {'GOPATH': '/usr/share/gocode', 'GO111MODULE': 'off', 'GOCACHE': f'{work}/go', 'GOFLAGS': ''}
    subprocess.run(['go', 'build', '-o', f'{work}/count-go', PROGRAMS / 'count.go'], env=os.environ | variables,
                   check=True, timeout=PATIENCE_S)
    return {'go-redis': [f'{work}/count-go']}


class Counters(contextlib.ExitStack):
    """The running clients."""

    def __init__(self, work, lines, mode, ports, **variables):
        super().__init__()
        self.outputs = {name: pathlib.Path(work, name + '.out') for name in lines}
        for name, line in lines.items():
            with open(self.outputs[name], 'w') as out, open(f'{work}/{name}.log', 'a') as log:
                process = subprocess.Popen([*line, mode, PASSWORD, *map(str, ports)], stdout=out, stderr=log,
                                           env={'PATH': os.environ['PATH'], **variables})
            self.callback(process.wait)
            self.callback(process.kill)

    def values(self):
        found = collections.defaultdict(list)
        for path in self.outputs.values():
            for key, value in map(str.split, path.read_text().split('\n')[:-1]):
                found[key].append(int(value))
        return found

    def progress(self, when):
        before = self.values()
        for name in self.outputs:
            keys = [f'{name}{number}' for number in range(KEYS)]
            until(f'{name} {when}', lambda: all(len(self.values()[key]) > len(before[key]) + 1 for key in keys))

    def expect_rising(self, is_kept=lambda key: True):
        for key, values in self.values().items():
            assert not is_kept(key) or values == sorted(set(values)), f'{key} has lost a write: {values}'


def through_failovers(program, work, lines, listener='redis', variables={}, **options):
    ports = free_ports()
    directory = tempfile.mkdtemp(dir=work)
    nodes = [Node(program, n, f'{directory}/{n}').configure(ports, *{'redis', listener}, election_timeout='1s', **options)
             for n in (1, 2, 3)]
    network = Network(nodes)
    for node in nodes:
        node.init('--size=128M', *(f'--member={i}={at}' for i, at in network.addresses.items()))
        node.start()
    settle(nodes)
    with Counters(work, lines, 'sentinel', [node.ports[listener] for node in nodes], **variables) as counters:
        counters.progress('at first')
        make_leader(nodes, nodes[settle(nodes).id % 3])
        counters.progress('after a handover')
        for name, victims in ('the leader', [settle(nodes)]), ('all nodes', nodes):
            for node in victims:
                node.end(signal.SIGKILL)
            for node in victims:
                node.start()
            counters.progress(f'after a restart of {name}')
        network.partition([settle(nodes)])
        counters.progress('while the former leader has no quorum')
        network.heal()
        leader = settle(nodes)
        leader.end(signal.SIGKILL)
        counters.progress('after a kill')
        counters.expect_rising()
    for node in nodes:
        if node is not leader:
            node.end(signal.SIGTERM)


def through_map_changes(work, lines):
    with new_fleet(work, 4, '--auth-file', f'{work}/passwords', '--open', 'http') as fleet:
        def start(cache):
            cache.start()
            assert cache.redis('AUTH', PASSWORD) == 'OK'
        fleet.publish(fleet.caches[:3])
        for cache in fleet.caches:
            start(cache)
        with Counters(work, lines, 'cluster', [cache.port for cache in fleet.caches[:2]]) as counters:
            counters.progress('at first')
            owners, moved = {key: fleet.owner(key) for key in counters.values()}, set()
            for members in fleet.caches[1:3], fleet.caches[1:]:
                if fleet.caches[3] in members:
                    # 5.3.7 crashes when it is sent to a server that it does not know, also by Redis.
                    del counters.outputs['phpredis']
                fleet.publish(members)
                moved |= {key for key, owner in owners.items() if fleet.owner(key) is not owner}
                counters.progress(f'with {len(members)} caches')
                counters.expect_rising(lambda key: key not in moved)
            assert 0 < len(moved) < len(owners)
        assert Client(fleet.caches[0].port)('CLUSTER', 'SLOTS').startswith('NOAUTH')


def test_stock_clients_go_on():
    program, work = Program(GOBLIN), WORK
    pathlib.Path(work, 'passwords').write_text(f'default:{PASSWORD}\n')
    lines = find_clients(work)
    if os.environ.get('CLIENTS_ALL') == 'yes':
        through_failovers(program, work, build_go_client(work))
    through_failovers(program, work, lines, auth_file=f'{work}/passwords', open='http,memcache')
    subprocess.run(['openssl', 'req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes',
                    '-days', '2', '-subj', '/CN=node', '-addext', 'subjectAltName=IP:127.0.0.1', '-keyout', 'key.pem',
                    '-out', 'node.pem'], cwd=work, check=True, capture_output=True)
    through_failovers(program, work, {'redis-py': lines['redis-py']}, 'redis-tls', {'CA_FILE': f'{work}/node.pem'},
                      certificate=f'{work}/node.pem:{work}/key.pem', auth_file=f'{work}/passwords', open='http,memcache')
    through_map_changes(work, lines)
