"""Tests what a cluster of three nodes reports to Redis clients about its leader, also while the
leader changes.

Redis has two protocols for this, and Goblin speaks both. With Sentinel, a client asks any node for
the master's address, and can subscribe to changes. With Redis Cluster (--redis-cluster), the leader
owns all hash slots, and the other nodes redirect clients to it with the error MOVED.

The scenarios cover a handover, which is a planned change of the leader, a leader that is cut off, a
restart, and the command WAIT, which counts the replicas that have a write. Each scenario is a
function, and test_clients_find_the_leader at the end runs them on several new clusters.
"""
import contextlib
import select
import signal
import socket
import time

from network import Network
from nodes import Node, Program, free_ports, make_leader, settle, start_steady, until
from resp import Client, expect, expect_error
from testbed import GOBLIN, WORK, isolate

isolate('-n')  # if it can

HOST = b'127.0.0.1'
REQUEST_TIMEOUT_S = 9.5  # a little less than the server's


def connect(node):
    return Client(node.ports['redis'])


def create(program, work, name, **options):
    ports = free_ports()
    nodes = [Node(program, n, f'{work}/{name}-{n}').configure(ports, 'redis', **options) for n in (1, 2, 3)]
    network = Network(nodes)
    for node in nodes:
        node.init('--size=128M', *(f'--member={i}={at}' for i, at in network.addresses.items()))
    return nodes, network


def stop(nodes):
    for node in nodes:
        if node.pid is not None:
            node.end(signal.SIGTERM)


def ports_in(entries):
    return sorted(int(entry[entry.index(b'port') + 1]) for entry in entries)


def ports_of(*nodes):
    return sorted(node.ports['redis'] for node in nodes)


def is_closed(client):
    with contextlib.suppress(ConnectionError):
        return client.input.read(1) == b''
    return True


def sentinel_names_the_members(nodes):
    leader, *followers = nodes
    port = leader.ports['redis']
    for node in nodes:
        client = connect(node)
        until('all members', lambda: ports_in(client('SENTINEL', 'REPLICAS', 'shop')) == ports_of(*followers))
        expect(client('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'shop'), [HOST, b'%d' % port])
        expect(ports_in([*client('SENTINEL', 'MASTERS'), client('SENTINEL', 'MASTER', 'shop')]), [port, port])
        expect(ports_in(client('SENTINEL', 'SENTINELS', 'shop')), ports_of(*set(nodes) - {node}))
        expect(client('ROLE')[0], b'master' if node is leader else b'slave')
        expect(b'role:master' in client('INFO', 'replication'), node is leader)
        expect(client('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster'), None)
        expect_error(client('SENTINEL', 'SLAVES', 'mymaster'), 'ERR No such master')


def a_handover_reaches_every_client(nodes):
    old, new, third = nodes
    idle, busy, asker, reader, channel, pattern = map(connect, (old, old, old, third, old, third))
    expect((idle('PING'), len(asker('SENTINEL', 'MASTERS')), reader('GET', 'n')), ('PONG', 1, None))
    expect_error(channel('SUBSCRIBE', '+switch-master', 'news'), 'ERR Goblin has no pub/sub')
    expect(channel('SUBSCRIBE', '+switch-master'), [b'subscribe', b'+switch-master', 1])
    expect(pattern('PSUBSCRIBE', '[-+]sdown'), [b'psubscribe', b'[-+]sdown', 1])
    expect((channel('PING'), busy('INCR', 'n')), ([b'pong', b''], 1))
    busy.send(*[['INCR', 'n']] * 3000)
    make_leader(nodes, new)
    replies = []
    with contextlib.suppress(ConnectionError):
        while True:
            replies.append(busy.read())
    counted = [reply for reply in replies if isinstance(reply, int)]
    expect(counted, list(range(2, 2 + len(counted))))
    assert all(reply.startswith('READONLY') for reply in replies[len(counted):]), replies[-1]
    expect(reader('GET', 'n'), b'%d' % (1 + len(counted)))  # what got no reply has not run
    assert is_closed(idle)
    ports = old.ports['redis'], new.ports['redis']
    expect(channel.read(), [b'message', b'+switch-master', b'shop 127.0.0.1 %d 127.0.0.1 %d' % ports])
    expect(pattern.read(), [b'pmessage', b'[-+]sdown', b'+sdown', b'master shop 127.0.0.1 %d' % ports[0]])
    expect(channel.pipeline(['UNSUBSCRIBE'], ['PING']), [[b'unsubscribe', b'+switch-master', 0], 'PONG'])
    expect(ports_in(asker('SENTINEL', 'MASTERS')), [ports[1]])
    third.end(signal.SIGKILL)
    until('a shorter list', lambda: ports_in(asker('SENTINEL', 'REPLICAS', 'shop')) == ports_of(old))


def wait_counts_only_the_replicas_that_are_there(nodes):
    """Returns a client that waits for the dead node, and the time since which it does."""
    leader, _, dead = nodes
    client = connect(leader)
    expect(client.pipeline(['SET', 'w', 1], ['WAIT', 2, 0]), ['OK', 2])
    dead.end(signal.SIGKILL)
    until('a lower count', lambda: client('WAIT', 2, 1) == 1)
    client.send(['WAIT', 2, 0])
    return client, time.monotonic()


def wait_lasts_until_the_leader_changes(nodes, client, since):
    """It outlasts the time after which other commands fail."""
    left_s = max(0, since + REQUEST_TIMEOUT_S + 1.5 - time.monotonic())
    expect(select.select([client.socket], [], [], left_s)[0], [])
    make_leader(nodes[:2], nodes[1])
    expect_error(client.read(), 'UNBLOCKED')
    assert is_closed(client)


def a_cluster_redirects(nodes):
    leader, follower, third = nodes
    client, other = connect(leader), connect(follower)
    until('all members', lambda: len(other('CLUSTER', 'SLOTS')[0]) == 5)
    (first, last, master, *replicas), = other('CLUSTER', 'SLOTS')
    expect((first, last, master[:3]), (0, 16383, [HOST, leader.ports['redis'], client('CLUSTER', 'MYID')]))
    expect(sorted(replica[1] for replica in replicas), ports_of(follower, third))
    assert b'myself,slave ' + master[2] in other('CLUSTER', 'NODES')
    moved = f'MOVED 15495 {leader.at("redis")}'
    expect((client('SET', 'a', 1), other('GET', 'a'), other('SET', 'a', 2)), ('OK', moved, moved))
    expect(other.pipeline(['READONLY'], ['GET', 'a'], ['DEL', 'a'], ['EVAL', "redis.call('del', KEYS[1])", 1, 'a'],
                          ['READWRITE'], ['GET', 'a']), ['OK', b'1', moved, moved, 'OK', moved])
    expect_error(other('FLUSHALL'), 'READONLY')
    expect_error(client('MGET', 'a', 'b'), 'CROSSSLOT')
    expect(client.pipeline(['MULTI'], ['SET', 'a', 3]), ['OK', 'QUEUED'])
    make_leader(nodes, follower)
    expect((client('EXEC'), other('GET', 'a')), (f'MOVED 15495 {follower.at("redis")}', b'1'))


def a_cluster_without_a_leader_names_a_server(nodes, network):
    """Some clients never recover from an empty map, and ask for a new one only after MOVED."""
    old = settle(nodes)
    others = [node for node in nodes if node is not old]
    network.partition([old])

    def has_moved():
        for node in nodes:
            (first, last, master, *_), = connect(node)('CLUSTER', 'SLOTS')
            expect((first, last), (0, 16383))
            assert master[1] in ports_of(*nodes), master
        return any('cluster_state:ok' in text and 'myself,master' in layout for text, layout in (
            (connect(node)('CLUSTER', 'INFO').decode(), connect(node)('CLUSTER', 'NODES').decode()) for node in others))
    until('a new leader', has_moved)
    until('the old one to step down', lambda: b'cluster_state:fail' in connect(old)('CLUSTER', 'INFO'))
    until('a redirection', lambda: connect(old)('SET', 'a', 4) in [f'MOVED 15495 {n.at("redis")}' for n in others])
    assert connect(old)('CLUSTER', 'SLOTS')[0][2][1] in ports_of(*others)


def a_leader_that_is_cut_off_claims_nothing(nodes, network):
    """Only a plain ERR may leave a write's outcome open, because clients repeat the others."""
    for attempt in range(20):
        old = settle(nodes)
        commands = (['GET', 'k'], ['WATCH', 'k'], ['EVAL', "return redis.call('get', KEYS[1])", 1, 'k'],
                    ['FLUSHDB'], ['SET', 'long', b'x' * (5 << 20)])
        writer, *waiters = (connect(old) for _ in range(1 + len(commands)))
        for waiter in waiters:
            expect(waiter('PING'), 'PONG')
        if writer('SET', 'k', 'old') != 'OK':
            continue
        network.partition([old])
        cut_at = time.monotonic()
        writer.send(['INCR', f'n{attempt}'])
        for waiter, command in zip(waiters, commands):
            with contextlib.suppress(ConnectionError):
                waiter.send(command)
        new = settle([node for node in nodes if node is not old])
        until('a write', lambda: connect(new)('SET', 'k', 'new') == 'OK')
        reader = connect(old)
        with contextlib.suppress(ConnectionError):
            reader.send(['GET', 'k'])
        with contextlib.suppress(ConnectionError):  # it may have stepped down first
            expect_error(writer.read(), ('ERR the node lost its quorum', 'READONLY', 'CLUSTERDOWN'))
        checked_at = time.monotonic()
        for waiter in waiters:
            with contextlib.suppress(ConnectionError):
                expect_error(waiter.read(), ('ERR the node lost its quorum', 'READONLY', 'CLUSTERDOWN'))
            assert is_closed(waiter)
        assert time.monotonic() < max(cut_at + REQUEST_TIMEOUT_S, checked_at + 1), 'the clients waited for the timeout'
        # Only now has it stepped down for certain: the others may elect a leader before that.
        expect_error(connect(old)('SET', 'k', 'lost'), 'READONLY')
        network.heal()
        try:
            value = reader.read()
        except ConnectionError:  # it stepped down before the GET arrived
            value = connect(old)('GET', 'k')
        assert value == b'new' or value.startswith('CLUSTERDOWN'), value
        return
    raise AssertionError('no leader lasted')


def a_restarted_node_never_reads_as_empty(nodes):
    for node in nodes:
        node.end(signal.SIGKILL)
    for node in nodes:
        node.start()
    for node in nodes:
        def read():
            replies = connect(node).pipeline(['GET', 'k'], ['KEYS', 'k'], ['EXISTS', 'k', 'k'])
            for reply, wanted in zip(replies, (b'new', [b'k'], 2)):
                assert reply == wanted or reply.startswith('CLUSTERDOWN'), reply
            return replies[0] == b'new'
        until('a read', read)


def addresses_are_announced(program, work):
    """A wildcard takes the host of the peer address."""
    ports = free_ports()
    node = Node(program, 1, f'{work}/lone').configure(ports)
    node.ports['redis'] = next(ports)
    node.init('--size=128M', f'--member=1=localhost:{node.ports["peer-listen"]}')
    port = b'%d' % node.ports['redis']
    cases = [(['--redis', node.at('redis'), '--redis-announce', '[::1]:7'], [b'::1', b'7']),
             (['--redis', node.at('redis'), '--redis-announce', 'shop:7/8'], [b'shop', b'7'])]
    if len(socket.if_nameindex()) == 1:  # only loopback, as in a namespace
        cases.append((['--redis', b':' + port, '--open', 'redis'], [b'localhost', port]))
    for options, address in cases:
        node.start(*options)
        expect(until('an address', lambda: connect(node)('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster')), address)
        node.end(signal.SIGTERM)


def test_clients_find_the_leader():
    program, work = Program(GOBLIN), WORK
    waiting, _ = create(program, work, 'wait')
    start_steady(waiting)
    waiter = wait_counts_only_the_replicas_that_are_there(waiting)  # it waits during the other scenarios
    addresses_are_announced(program, work)
    nodes, _ = create(program, work, 'sentinel', redis_name='shop')
    start_steady(nodes)
    sentinel_names_the_members(nodes)
    a_handover_reaches_every_client(nodes)
    stop(nodes)
    nodes, _ = create(program, work, 'slots', redis_cluster='true')
    start_steady(nodes)
    a_cluster_redirects(nodes)
    stop(nodes)
    nodes, network = create(program, work, 'cut-slots', redis_cluster='true')
    for node in nodes:
        node.start()
    a_cluster_without_a_leader_names_a_server(nodes, network)
    stop(nodes)
    nodes, network = create(program, work, 'cut')
    for node in nodes:
        node.start()
    a_leader_that_is_cut_off_claims_nothing(nodes, network)
    a_restarted_node_never_reads_as_empty(nodes)
    stop(nodes)
    wait_lasts_until_the_leader_changes(waiting, *waiter)
    stop(waiting)
