"""Tests the listeners of --redis-sentinel and --redis-sentinel-tls on cluster nodes.

A Sentinel is the service that Redis clients ask for the master's address. A node's ordinary Redis
listener answers such questions too, but the library StackExchange.Redis requires a server that
identifies itself as a Sentinel. So these listeners must report that mode, and refuse commands for
data. They must name the other nodes' Sentinel listeners as the other Sentinels, and the leader's
ordinary listener as the master.

test_sentinel_listeners runs the scenarios on one cluster, and checks the validation of the options.
The other two tests check that `goblin cluster dev` and `goblin cluster start` provide such
listeners.
"""
import pathlib
import signal
import ssl
import subprocess

from launch import Server
from nodes import Node, Program, free_ports, make_leader, settle, until
from resp import MIB, Client, expect, expect_error
from setups import start_dev
from testbed import GOBLIN, WORK

USAGE = 2
PASSWORD = 'a-long-enough-password'
program, work = Program(GOBLIN), WORK
CERTIFICATE = f'{work}/node.pem:{work}/key.pem'


def connect(node, listener):
    tls = listener.endswith('-tls') and ssl.create_default_context(cafile=f'{work}/node.pem')
    client = Client(node.ports[listener], tls)
    client('AUTH', PASSWORD)
    return client


def fields(reply):
    return dict(zip(reply[::2], reply[1::2]))


def other_ports(client):
    return {int(fields(other)[b'port']) for other in client('SENTINEL', 'SENTINELS', 'mymaster')}


def master_port(client):
    address = client('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster')
    return address and int(address[1])


def each_listener_names_its_own_kind(nodes):
    """The third node has no Sentinel listener, like one of an earlier release."""
    for tls in '', '-tls':
        sentinel = connect(nodes[0], 'redis-sentinel' + tls)
        until('the other Sentinel', lambda: other_ports(sentinel) == {nodes[1].ports['redis-sentinel' + tls]})
        until('the other nodes', lambda: other_ports(connect(nodes[0], 'redis' + tls)) == {
            node.ports['redis' + tls] for node in nodes[1:]})
        until('the leader', lambda: master_port(sentinel) == settle(nodes).ports['redis' + tls])
        until('its summary', lambda: b'slaves=2,sentinels=2' in sentinel('INFO', 'sentinel'))


def a_sentinel_is_nothing_else(nodes):
    leader = nodes[0]
    make_leader(nodes, leader)
    expect_error(Client(leader.ports['redis-sentinel'])('SENTINEL', 'MASTERS'), 'NOAUTH')
    sentinel = connect(leader, 'redis-sentinel')
    info = sentinel('INFO')
    assert b'redis_mode:sentinel' in info and b'role:' not in info and b'# Keyspace' not in info, info
    expect((sentinel('ROLE'), fields(sentinel('HELLO'))[b'mode']), ([b'sentinel', [b'mymaster']], b'sentinel'))
    for command in ['GET', 'k'], ['SET', 'k', bytes(5 * MIB)], ['MULTI'], ['FLUSHALL'], ['EVAL', 'return 1', 0]:
        expect_error(sentinel(*command), 'ERR unknown command')
    info = connect(nodes[2], 'redis')('INFO')
    assert b'redis_mode:standalone' in info and b'# Sentinel' not in info, info


def a_former_leader_keeps_and_notifies_its_clients(nodes):
    make_leader(nodes, nodes[0])
    silent, subscriber = connect(nodes[0], 'redis-sentinel'), connect(nodes[0], 'redis-sentinel')
    subscriber('SUBSCRIBE', '+switch-master')
    make_leader(nodes, nodes[1])
    until('the event', lambda: int(subscriber.read()[2].split()[4]) == nodes[1].ports['redis'])
    expect(silent('PING'), 'PONG')


def another_port_can_be_announced(nodes):
    nodes[1].end(signal.SIGTERM)
    nodes[1].start('--redis-announce', nodes[1].at('redis') + '+7/8')
    for listener, port in ('redis-sentinel', 7), ('redis-sentinel-tls', 8):
        until('the announced port', lambda: other_ports(connect(nodes[0], listener)) == {port})


def options_are_checked(node):
    check = 'serve', '--check-config', '--cluster', node.dir, '--memory', '128M'
    both = *check, '--redis', '127.0.0.1:0', '--redis-sentinel', ':0'
    program.refuses(USAGE, 'needs --cluster', 'serve', '--check-config', '--store', work, *both[-4:])
    program.refuses(USAGE, 'cannot be used with --redis-cluster', *both, '--redis-cluster')
    program.refuses(USAGE, 'needs a --redis ADDRESS', *check, '--redis-sentinel', ':0')
    program.refuses(USAGE, 'needs a --redis-tls', *both, '--redis-sentinel-tls', ':0')
    for address in 'h:1+', 'h:1+2+3', 'h:1/2/3', 'h:1+2/3+4', 'h:1+70000', 'h+1':
        program.refuses(USAGE, '--redis-announce', *both, '--redis-announce', address)
    program.insist(*both, '--redis-announce', 'h:1/2+3/4')  # a Sentinel reaches no key, and needs no --open
    assert '--redis-sentinel' not in program.attempt(*both, '--auth-file', f'{work}/passwords').stderr


def test_cluster_dev_has_sentinels():
    dev, nodes = start_dev(program, work)
    sentinel = Client(nodes[0].ports['redis-sentinel'])
    until('the other Sentinels', lambda: other_ports(sentinel) == {node.ports['redis-sentinel'] for node in nodes[1:]})
    dev.end(signal.SIGTERM)


def test_cluster_start_has_a_sentinel():
    ports = free_ports()
    own = {name: next(ports) for name in ('peer', 'grpc', 'http', 'redis', 'redis-sentinel')}
    with Server([program.path, 'cluster', 'start', f'{work}/start', '--hosts=127.0.0.1', '--id=1', '--size=128M',
                 '--memory=128M', *(f'--{name}=:{port}' for name, port in own.items())], log=f'{work}/start.log'):
        until('the leader', lambda: master_port(Client(own['redis-sentinel'])) == own['redis'])


def test_sentinel_listeners():
    pathlib.Path(work, 'passwords').write_text(f'default:{PASSWORD}\n')
    subprocess.run(['openssl', 'req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes',
                    '-days', '2', '-subj', '/CN=node', '-addext', 'subjectAltName=DNS:localhost', '-keyout', 'key.pem',
                    '-out', 'node.pem'], cwd=work, check=True, capture_output=True)
    ports = free_ports()
    sentinels = 'redis-sentinel', 'redis-sentinel-tls'
    nodes = [Node(program, n, f'{work}/{n}').configure(ports, 'redis', 'redis-tls', *(sentinels if n < 3 else ()),
                                                       certificate=CERTIFICATE, auth_file=f'{work}/passwords',
                                                       open='http,memcache') for n in (1, 2, 3)]
    for node in nodes:
        node.init('--size=128M', *(f'--member={other.id}={other.at("peer-listen")}' for other in nodes))
    options_are_checked(nodes[0])
    for node in nodes:
        node.start()
    settle(nodes)
    for scenario in (each_listener_names_its_own_kind, a_sentinel_is_nothing_else,
                     a_former_leader_keeps_and_notifies_its_clients, another_port_can_be_announced):
        print(scenario.__name__, flush=True)
        scenario(nodes)
    for node in nodes:
        node.end(signal.SIGTERM)
