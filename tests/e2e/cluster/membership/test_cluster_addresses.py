"""Recorded addresses, and the verdict on them.

It has a network namespace of its own, if it can make one.
"""
import shutil
import signal
import socket
import subprocess
import time

from network import Network
from nodes import ELECTION, PATIENCE_S, Node, Program, expect, free_ports, in_one_term, until
from observe import await_line, log_lines
from testbed import GOBLIN, WORK, isolate, skip_part

program, work = Program(GOBLIN), WORK
ISOLATED = isolate('-n')
ports = free_ports()


def set_option(node, name, value):
    """None removes it."""
    with open(node.dir + '.ini', encoding='utf-8') as file:
        lines = [line for line in file if not line.startswith(name + ' =')]
    with open(node.dir + '.ini', 'w', encoding='utf-8') as file:
        file.writelines(lines + ([f'{name} = {value}\n'] if value is not None else []))


def restart(node, **options):
    node.end(signal.SIGTERM)
    for name, value in options.items():
        set_option(node, name.replace('_', '-'), value)
    node.start()


def await_verdict(nodes, reason=''):
    def agrees(node):
        status = node.status()
        return (status['verdict'], status['reason']) == ('degraded' if reason else 'healthy', reason)
    until(reason or 'health', lambda: all(map(agrees, nodes)))


def found(name, relayed=False):
    nodes = [Node(program, i, f'{work}/{name}-{i}').configure(ports, 'grpc') for i in (1, 2, 3)]
    network = Network(nodes) if relayed else None
    peers = network.addresses if relayed else {node.id: node.at('peer-listen') for node in nodes}
    for node in nodes:
        node.init('--size=128M', *(f'--member={n.id}={peers[n.id]},{n.at("grpc")}' for n in nodes))
        node.start()
    await_verdict(nodes)
    return nodes, network


def readdress(nodes, addresses):
    program.insist('cluster', 'readdress', f'3={addresses}', '--server', nodes[0].at('http'))


def a_wrong_grpc_address_shows(nodes):
    node, reason = nodes[2], 'node 3 does not listen at its recorded gRPC address'
    recorded, port = node.at('grpc'), node.ports['grpc']
    for wrong in (f'127.0.0.1:{next(ports)}', None, f'127.0.0.2:{port}'):
        restart(node, grpc=wrong)
        await_verdict(nodes, reason)
        until('misaddressed', lambda: nodes[0].status()['members'][2]['health'] == 'misaddressed')
    await_line(node, f' warning .*does not serve gRPC at its recorded address {recorded}')
    restart(node, grpc_forwarded=recorded)
    await_verdict(nodes)
    restart(node, grpc=f':{port}' if ISOLATED else recorded, grpc_forwarded=None, open='grpc')
    await_verdict(nodes)
    readdress(nodes, f'{node.at("peer-listen")},127.0.0.1:{next(ports)}')
    await_verdict(nodes, reason)
    readdress(nodes, f'{node.at("peer-listen")},localhost:{port}')
    await_verdict(nodes)


def a_wrong_peer_address_shows(nodes):
    readdress(nodes, f'127.0.0.1:{next(ports)}')
    await_verdict(nodes, '; '.join(f'node {i} does not reach node 3 at its peer address'
                                   for i in (1, 2)))
    until('the unreached members', lambda:
          [member['unreached'] for member in nodes[2].status()['members']] == [[3], [3], []])


def a_node_follows_its_peer_address(nodes):
    node = nodes[2]
    restart(node, peer_listen=None)
    await_verdict(nodes)
    for is_down in (False, True):
        port = next(ports)
        if is_down:
            node.end(signal.SIGTERM)
        readdress(nodes, f'127.0.0.1:{port}')
        if is_down:
            node.start()
        until('the listener', lambda port=port:
              socket.create_connection(('127.0.0.1', port)).close() is None)
        await_verdict(nodes)
    with socket.create_server(('127.0.0.1', next(ports))) as squatter:
        address = '127.0.0.1:%d' % squatter.getsockname()[1]
        readdress(nodes, address)
        await_line(node, f' warning .*does not accept peers at its recorded address {address}')
    await_verdict(nodes)


def a_node_leaves_a_port_that_was_taken(nodes):
    node, copy = nodes[2], Node(program, 3, f'{work}/copy').configure(ports)
    set_option(copy, 'peer-listen', None)
    host, port = node.status()['members'][2]['peer'].split(':')
    node.end(signal.SIGTERM)
    shutil.copytree(node.dir, copy.dir)
    with socket.create_server((host, int(port))):
        node.start('--election-timeout=100ms')
        expect(node.process.wait(PATIENCE_S), 3)
        assert log_lines(node, f' error .*peer address {host}:{port}: Address already in use')
        readdress(nodes, f'127.0.0.1:{next(ports)}')
        node.start('--election-timeout=2s')  # it has ten of these to learn the new address
        await_verdict(nodes)
        program.refuses(3, f'serve: peer address {host}:{port}: Address already in use', 'serve',
                        '--config', copy.dir + '.ini')
    restart(node)
    await_verdict(nodes)


def a_longer_election_timeout_keeps_the_verdict(nodes):
    """Node 3 reports every 4 s, and the others' own timeout would expire that after 0.6 s."""
    restart(nodes[2], election_timeout='8s')

    def stays_healthy():  # a slow machine only causes further attempts
        for _ in range(15):
            if nodes[0].status()['verdict'] != 'healthy':
                return False
            time.sleep(0.1)
        return True
    until('a steady verdict', stays_healthy)
    restart(nodes[2], election_timeout=ELECTION)
    await_verdict(nodes)


def a_node_starts_without_its_old_address(nodes):
    node, old = nodes[2], '10.9.9.9'
    set_option(node, 'peer-plain', 'yes')
    subprocess.run(['ip', 'address', 'add', f'{old}/32', 'dev', 'lo'], check=True)
    restart(node)
    readdress(nodes, f'{old}:5254')
    await_line(node, f'now accepting peers at {old}')
    node.end(signal.SIGTERM)
    subprocess.run(['ip', 'address', 'delete', f'{old}/32', 'dev', 'lo'], check=True)
    readdress(nodes, f'127.0.0.1:{next(ports)}')
    node.start()
    await_verdict(nodes)


def loopback_serves_no_other_host():
    """Connections to `far` come from `near`, as if it were on another host."""
    near, far = '10.9.9.7', '10.9.9.8'
    for words in (f'address add {near}/32 dev lo', f'route add local {far} dev lo src {near}'):
        subprocess.run(['ip', *words.split()], check=True)
    nodes = [Node(program, i, f'{work}/far-{i}').configure(ports, 'grpc', open='grpc') for i in (1, 2)]
    peers = {1: nodes[0].at('peer-listen'), 2: f'{far}:5254'}
    for node in nodes:
        set_option(node, 'peer-plain', 'yes')
        set_option(node, 'peer-listen', peers[node.id])
        node.init('--size=128M', *(f'--member={n.id}={peers[n.id]},{n.at("grpc")}' for n in nodes))
        node.start()
    wrong = 'node 1 does not listen at its recorded gRPC address'
    await_verdict(nodes, wrong)
    await_line(nodes[0], 'listens only on loopback')
    restart(nodes[0], grpc=f':{nodes[0].ports["grpc"]}')
    for host, reason in ((near, ''), ('0.0.0.0', wrong), (near, ''), ('127.0.0.1', wrong)):
        program.insist('cluster', 'readdress', f'1={peers[1]},{host}:{nodes[0].ports["grpc"]}',
                       '--server', nodes[0].at('http'))
        await_verdict(nodes, reason)
    for node in nodes:
        node.end(signal.SIGTERM)


def test_a_member_that_serves_grpc_needs_an_address():
    first, second = nodes = [Node(program, i, f'{work}/bare-{i}').configure(ports, 'grpc')
                             for i in (1, 2)]
    for node in nodes:
        node.init('--size=128M', f'--member=1={first.at("peer-listen")},{first.at("grpc")}',
                  f'--member=2={second.at("peer-listen")}')
        node.start()
    await_verdict(nodes, 'node 2 has no recorded gRPC address')
    for node in nodes:
        node.end(signal.SIGTERM)


def test_the_certificate_must_name_the_grpc_address():
    certificate, key, grpc = f'{work}/node.pem', f'{work}/node.key', f'127.0.0.1:{next(ports)}'

    def certify(host):
        subprocess.run(['openssl', 'req', '-x509', '-newkey', 'ec', '-pkeyopt',
                        'ec_paramgen_curve:P-256', '-nodes', '-subj', '/CN=node', '-addext',
                        f'subjectAltName=IP:{host}', '-keyout', key, '-out', certificate],
                       check=True, capture_output=True)
    certify('127.0.0.2')
    node = Node(program, 1, f'{work}/tls').configure(ports, grpc_tls=grpc,
                                                     certificate=f'{certificate}:{key}')
    node.init('--size=128M', f'--member=1={node.at("peer-listen")},{grpc}')
    node.start()
    await_line(node, 'its --certificate does not name that host')
    await_verdict([node], 'node 1 does not listen at its recorded gRPC address')
    certify('127.0.0.1')
    node.send(signal.SIGHUP)
    await_verdict([node])
    node.end(signal.SIGTERM)


def an_unknown_name_is_a_passing_error():
    words = ('cluster', 'start', f'{work}/unnamed', '--id=1', '--hosts=goblin.invalid',
             '--size=128M', '--memory=64M', '--', '--election-timeout=100ms')
    program.refuses(3, 'peer address goblin.invalid', *words)
    peer = f'--peer-listen=127.0.0.1:{next(ports)}'
    program.refuses(3, '--http goblin.invalid', *words, peer, '--open=http,grpc')
    program.refuses(3, '--http goblin.invalid', *words[:-2], '--http=:8080', *words[-2:], peer)


def test_an_only_member_may_be_behind_nat():
    node = Node(program, 1, f'{work}/nat').configure(ports, 'grpc')
    peer, grpc = (f'127.0.0.1:{next(ports)}' for _ in range(2))
    node.init('--size=128M', f'--member=1={peer},{grpc}')
    node.start()
    await_line(node, f'does not accept peers at its recorded address {peer}')
    restart(node, grpc_forwarded=grpc)
    await_verdict([node])
    node.end(signal.SIGTERM)


def a_cut_between_followers_shows_at_the_leader():
    nodes, network = found('cut', relayed=True)

    def cut(leader):
        one, other = (node.id for node in nodes if node is not leader)

        def leader_knows():
            status = leader.status()
            assert status['leader'] in (0, leader.id), 'another node leads'
            return status['verdict'] == 'degraded' and \
                f'node {one} does not reach node {other}' in status['reason']
        network.held = frozenset({(one, other), (other, one)})
        try:
            until('the leader to know', leader_knows)
        finally:
            network.heal()  # if one of the two has become the leader, the other cannot follow it
    in_one_term(nodes, cut)
    await_verdict(nodes)
    return nodes


def test_wrong_and_changed_addresses():
    cluster, _ = found('plain')
    a_wrong_grpc_address_shows(cluster)
    a_wrong_peer_address_shows(cluster)
    a_node_follows_its_peer_address(cluster)
    a_longer_election_timeout_keeps_the_verdict(cluster)
    a_node_leaves_a_port_that_was_taken(cluster)
    if ISOLATED:
        a_node_starts_without_its_old_address(cluster)
    else:
        skip_part('a host that has lost its address: cannot make a network namespace')
    for each in cluster:
        each.end(signal.SIGTERM)
    if ISOLATED:
        loopback_serves_no_other_host()
        an_unknown_name_is_a_passing_error()


def test_a_cut_between_followers():
    for each in a_cut_between_followers_shows_at_the_leader():
        each.end(signal.SIGTERM)
