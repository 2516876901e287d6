"""Pipelined memcached writes share commits and keep their order."""
import base64
import concurrent.futures
import random
import struct

from nodes import Program, expect, is_temporary, make_leader
from observe import metric
from setups import steady_cluster
from testbed import GOBLIN, WORK

SEED = 1
HEADER = struct.Struct('>BBHBBHIIQ')
pool = concurrent.futures.ThreadPoolExecutor()


def store(verb, key, value, more=b''):
    return b'%s %s 0 0 %d%s\r\n%s' % (verb, key, len(value), more, value)


def exchange(client, commands):
    """Returns the lines of all responses."""
    sent = pool.submit(client.socket.sendall, b'\r\n'.join([*commands, b'mn\r\n']))
    lines = list(iter(client.line, b'MN'))
    sent.result()
    return lines


def requests_so_far(leader):
    return metric(leader, 'goblin_cluster_proposed_requests_total')


def writes_share_commits(leader, client):
    before = requests_so_far(leader)
    commands = [command for n in range(300)
                for command in (store(b'set', b'k%d' % n, b'x'), b'get absent')]
    expect(exchange(client, commands), [b'STORED', b'END'] * 300)
    versions = [int(line[4:]) for line in exchange(client, [b'ms same 1 c\r\nx'] * 300)]
    expect(versions, sorted(set(versions)))
    expect(exchange(client, [store(b'cas', b'same', b'y', b' %d' % v) for v in versions[-2:] * 2]),
           [b'EXISTS', b'STORED', b'EXISTS', b'EXISTS'])
    assert requests_so_far(leader) - before < 60


def binary_writes_share_commits(leader, client):
    def packet(opcode, extras=b'', value=b''):
        body = extras + b'binary' + value
        return HEADER.pack(0x80, opcode, 6, len(extras), 0, 0, len(body), 0, 0) + body

    before = requests_so_far(leader)
    quiet_set, incr = packet(0x11, bytes(8), b'0'), packet(0x05, struct.pack('>QQI', 1, 0, 0))
    client.socket.sendall(quiet_set + incr * 300 + packet(0x00) + quiet_set + incr)
    bodies = [client.file.read(HEADER.unpack(client.file.read(HEADER.size))[6]) for _ in range(302)]
    counts = [struct.pack('>Q', n) for n in range(1, 301)]
    expect(bodies, [*counts, bytes(4) + b'300', counts[0]])
    assert requests_so_far(leader) - before < 60


def draw_command(rng, keys):
    key, number = rng.choice(keys), b'%d' % rng.randrange(1000)
    value = rng.choice([number] * 6 + [b'', b'text', number.ljust(100), b'v' * 30000])
    quiet = rng.choice([b'', b'', b' noreply'])
    if rng.randrange(20) == 0:
        return rng.choice([b'gat 0 ' + key, b'md %s x' % key, b'mg %s N0 v' % key, b'nonsense',
                           b'set %s 0 0 1\r\nlong' % key, b'md %s E1' % key, b'version',
                           store(b'set', b'\xffgb/reserved', value), b'md %s I' % key])
    return rng.choice([
        *(store(verb, key, value, quiet) for verb in b'set set add replace append prepend'.split()),
        b'incr %s %s%s' % (key, number, quiet), b'decr %s %s' % (key, number), b'delete ' + key,
        b'touch %s %d' % (key, rng.choice([0, -1])), b'ma %s N0 J%s v' % (key, number),
        b'ms %s %d b k MA N0\r\n%s' % (base64.b64encode(key), len(value), value), b'md %s q' % key,
        b'get %s %s' % (key, rng.choice(keys)), b'mg %s b v' % base64.b64encode(key)])


def a_pipeline_gets_the_responses_of_single_commands(client, rng):
    for count in 2, 30:
        keys = [b'random%d' % n for n in range(count)]
        commands = [*(b'delete %s noreply' % key for key in keys),
                    *(draw_command(rng, keys) for _ in range(400)), b'get ' + b' '.join(keys)]
        singly = [line for command in commands for line in exchange(client, [command])]
        expect(exchange(client, commands), singly)


def an_edit_that_the_leader_declines_keeps_its_place(client):
    long = b'v' * (4 << 20)
    expect(exchange(client, [store(b'set', b'long', long)]), [b'STORED'])
    lines = exchange(client, [store(b'append', b'long', b'1'), b'mg long s', b'delete absent',
                              store(b'append', b'long', b'2'), store(b'set', b'long', b'3'),
                              b'mg long v'])
    expect(lines, [b'STORED', b'HD s%d' % (len(long) + 1), b'NOT_FOUND', b'STORED', b'STORED',
                   b'VA 1', b'3'])


def order_survives_changes_of_leader(nodes, client):
    transfers = pool.submit(lambda: [make_leader(nodes, node) for node in nodes[::-1] * 2])
    while not transfers.done():
        nodes[0].put('list', b'0')
        lines = exchange(client, [store(b'append', b'list', b' %d' % n) for n in range(1, 600)])
        assert all(line == b'STORED' or is_temporary(line) for line in lines), lines
        stored = [n for n, line in enumerate(lines, 1) if line == b'STORED']
        found = map(int, nodes[0].read_all(['list'])['list'][0].split()[1:])
        expect([n for n in found if lines[n - 1] == b'STORED'], stored)
    transfers.result()


def a_full_quota_fails_only_the_writes_that_exceed_it(client):
    for size in 1 << 20, 20000:
        count = 0
        while exchange(client, [store(b'set', b'%d-%d' % (size, count), bytes(size))]) == [b'STORED']:
            count += 1
    lines = exchange(client, [store(b'set', b'k1', b'y'), store(b'set', b'k2', bytes(30000)),
                              b'delete k3'])
    expect(lines, [b'STORED', b"SERVER_ERROR the cluster's quota is used up", b'DELETED'])


def test_pipelines():
    print('seed', SEED)
    rng = random.Random(SEED)
    with steady_cluster(Program(GOBLIN), WORK, size='128M') as nodes:
        for node in nodes[:2]:
            with node.memcache() as client:
                binary_writes_share_commits(nodes[0], client)
            with node.memcache() as client:
                writes_share_commits(nodes[0], client)
                a_pipeline_gets_the_responses_of_single_commands(client, rng)
                an_edit_that_the_leader_declines_keeps_its_place(client)
                client.socket.sendall(b'delete absent\r\n' * 1000)  # closes during a batch
        with nodes[1].memcache() as client:
            order_survives_changes_of_leader(nodes, client)
            a_full_quota_fails_only_the_writes_that_exceed_it(client)
