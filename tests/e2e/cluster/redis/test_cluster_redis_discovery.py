"""Tests that Redis clients reach a cluster's leader, however their library looks for it.

A library finds the server for writes, the master, by asking a Sentinel. It may also subscribe there
to the event +switch-master. Every Goblin node acts as a Sentinel, and names the leader. The tests
imitate these libraries with plain connections:

    Lettuce    asks the first Sentinel on a new connection, and again only when its data
               connection closes
    Jedis      asks each Sentinel once, subscribes there, and uses the last address that it got
    Redisson   polls on connections that stay open, as go-redis does for each new data connection

A client with an outdated address may thus never ask again by itself. So a node must close the
connections of such clients, and announce the leader to subscribers. A node that is cut off must
stop acting as a Sentinel, so that clients ask another.

All tests share three nodes, and a `network` that can cut the links between them. settle() waits for
a leader and returns it.
"""
import contextlib
import select
import signal
import time

from network import Network
from nodes import Node, Program, free_ports, make_leader, settle, until
from resp import Client, expect, expect_error
from testbed import GOBLIN, WORK

QUESTION = 'SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster'


def port_of(node):
    return node.ports['redis']


def connect(node):
    return until(f'a connection to node {node.id}', lambda: Client(port_of(node)))


def ask(client):
    address = client(*QUESTION)
    return address and int(address[1])


def others(nodes, node):
    return [other for other in nodes if other is not node]


def has_input(client):
    return select.select([client.socket], [], [], 0)[0]


def await_close(client):
    until('the connection to close', lambda: has_input(client))
    with contextlib.suppress(ConnectionError):
        expect(client.input.read(1), b'')


def subscribe(client):
    """The reader is unbuffered afterwards, so that has_input sees each event."""
    client.input = client.socket.makefile('rb', buffering=0)
    expect(client('SUBSCRIBE', '+switch-master'), [b'subscribe', b'+switch-master', 1])
    return client


def await_announcement(subscriber, nodes):
    def is_leader_announced():
        return has_input(subscriber) and int(subscriber.read()[2].split()[4]) == port_of(settle(nodes))
    until('an event that names the leader', is_leader_announced)


def write_like_lettuce(sentinel, writer=None):
    def attempt():
        nonlocal writer
        if writer is None:
            port = ask(connect(sentinel))
            assert port, 'Lettuce cannot start without an address'
            writer = Client(port)
        try:
            return writer('SET', 'k', 'v') == 'OK'
        except ConnectionError:
            writer = None
            return False
    until('a write', attempt)


def test_a_follower_closes_a_connection_that_it_has_refused(nodes, _):
    """A client may have been given the address just before the node restarted or handed over."""
    for commands in ([['SET', 'k', 'v']], [['SENTINEL', 'MASTERS'], ['DEL', 'k']], [['MULTI'], ['INCR', 'n']],
                     [['EVAL', "return redis.call('del', 'k')", 0]], [['FLUSHALL']]):
        def is_refused():
            follower = others(nodes, settle(nodes))[0]
            reader, writer = connect(follower), connect(follower)
            if not str(writer.pipeline(*commands)[-1]).startswith('READONLY'):
                return False
            await_close(writer)
            return reader('PING') == 'PONG'
        until('a refusal', is_refused)


def test_a_restarted_leader_sends_its_writers_away(nodes, network):
    old = settle(nodes)
    network.partition([old])
    old.end(signal.SIGKILL)
    old.start()
    writer = connect(old)
    sentinel = settle(others(nodes, old))
    network.heal()
    write_like_lettuce(sentinel, writer)


def test_a_former_leader_closes_data_connections_that_sent_sentinel(nodes, _):
    def connect_to_leader():
        old = settle(nodes)
        before, after = connect(old), connect(old)
        replies = before.pipeline(QUESTION, ['SET', 'k', 'v']) + after.pipeline(['SET', 'k', 'v'], QUESTION)
        return replies[1:3] == ['OK', 'OK'] and (old, before, after)
    old, *writers = until('two writes', connect_to_leader)
    make_leader(nodes, others(nodes, old)[0])
    for writer in writers:
        await_close(writer)


def test_a_new_leader_closes_connections_that_know_it_as_a_replica(nodes, _):
    """StackExchange.Redis reads a server's role when it connects."""
    def connect_to_follower():
        follower = others(nodes, settle(nodes))[0]
        clients = [connect(follower) for _ in range(3)]
        roles = [client(*command) for client, command in zip(clients, (['ROLE'], ['INFO'], ['HELLO']))]
        return roles[0][0] == b'slave' and b'role:slave' in roles[1] and b'replica' in roles[2] and (follower, clients)
    follower, clients = until('three replies of a replica', connect_to_follower)
    make_leader(nodes, follower)
    for client in clients:
        await_close(client)


def test_the_first_leader_is_announced(nodes, _):
    for node in nodes:
        node.end(signal.SIGKILL)
    nodes[0].start()
    early, late = connect(nodes[0]), connect(nodes[0])
    expect((ask(early), ask(late)), (None, None))
    subscribe(early)
    for node in nodes[1:]:
        node.start()
    await_announcement(early, nodes)
    # This leader was elected between the client's question and its subscription.
    await_announcement(subscribe(late), nodes)


def test_a_refused_writer_causes_an_announcement(nodes, _):
    """Jedis reconnects to the same address until an event gives it another."""
    follower = others(nodes, settle(nodes))[0]
    subscriber = subscribe(connect(follower))
    writer = connect(follower)
    if str(writer('SET', 'k', 'v')).startswith('READONLY'):
        await_announcement(subscriber, nodes)


def is_hung_up(node, *command, listener='redis'):
    try:
        Client(node.ports[listener])(*command)
    except ConnectionError:
        return True
    return False


def expect_no_sentinel(node):
    """go-redis and Jedis accept any address, and Lettuce asks the next Sentinel only after a failed handshake."""
    # A leader that steps down closes its data connections, so one of those would not show that it is cut off.
    until('a closed connection', lambda: is_hung_up(node, *QUESTION, listener='redis-sentinel'))
    for command in QUESTION, ['SENTINEL', 'MASTERS'], ['SENTINEL', 'SENTINELS', 'mymaster'], ['HELLO', 3]:
        assert is_hung_up(node, *command), command
    for command in QUESTION, ['PING'], ['AUTH', 'secret'], ['INFO']:
        assert is_hung_up(node, *command, listener='redis-sentinel'), command
    client = connect(node)
    assert client('PING') == 'PONG' and b'role:slave' in client('INFO')
    expect_error(client('SET', 'k', 'v'), 'READONLY')


def test_a_follower_that_is_cut_off_is_no_sentinel(nodes, network):
    """The leader changes meanwhile, so the last one that the follower knew is wrong."""
    old = settle(nodes)
    lonely, new = others(nodes, old)
    network.partition([lonely])
    make_leader([old, new], new)
    expect_no_sentinel(lonely)
    lonely.end(signal.SIGKILL)
    lonely.start()
    expect(ask(connect(lonely)), None)
    assert is_hung_up(lonely, 'HELLO', 3) and is_hung_up(lonely, 'PING', listener='redis-sentinel')
    network.heal()
    until('the address of the leader', lambda: ask(connect(lonely)) == port_of(settle(nodes)))


def test_a_follower_that_lacks_only_the_leader_does_not_insist_on_the_former(nodes, network):
    """It reaches a majority, so it stays a Sentinel, but it never hears from the new leader."""
    old = settle(nodes)
    lonely, new = others(nodes, old)
    network.held = frozenset({(lonely.id, new.id), (new.id, lonely.id)})
    make_leader([old, new], new)
    until('the address of the leader', lambda: ask(connect(lonely)) == port_of(settle([old, new])))
    network.heal()


def test_a_leader_that_is_cut_off_is_no_sentinel(nodes, network):
    old = settle(nodes)
    network.partition([old])
    expect_no_sentinel(old)
    reader = connect(old)
    expect_error(reader('GET', 'k'), 'CLUSTERDOWN')
    await_close(reader)
    network.heal()


def test_a_leader_that_only_hears_its_successor_releases_its_clients(nodes, network):
    """It cannot learn the outcome of its last commands. Their own timeout would be 10 s."""
    def connect_to_leader():
        old = settle(nodes)
        clients = connect(old), connect(old)
        return all(client('SET', 'k', 'v') == 'OK' for client in clients) and (old, clients)
    old, clients = until('two writes', connect_to_leader)
    network.partition([old], one_way=True)
    begun = time.monotonic()
    for client, command in zip(clients, (['SET', 'k', 'w'], ['GET', 'k'])):
        with contextlib.suppress(ConnectionError):
            client.send(command)
    for client in clients:
        with contextlib.suppress(ConnectionError):
            expect_error(client.read(), ('ERR the node lost its quorum', 'READONLY', 'CLUSTERDOWN'))
        await_close(client)
    assert time.monotonic() < begun + 9.5, 'the clients waited for the timeout'
    network.heal()


def setUpModule():
    global cluster
    ports = free_ports()
    nodes = [Node(Program(GOBLIN), n, f'{WORK}/{n}').configure(ports, 'redis', 'redis-sentinel') for n in (1, 2, 3)]
    network = Network(nodes)
    for node in nodes:
        node.init('--size=128M', *(f'--member={i}={at}' for i, at in network.addresses.items()))
        node.start()
    cluster = nodes, network


def tearDownModule():
    for node in cluster[0]:
        node.end(signal.SIGTERM)


def fixture():
    return contextlib.nullcontext(cluster)
