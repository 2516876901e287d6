"""Tests very large Redis transactions on a cluster, and absolute expiries when the wall clock
jumps.

The size of a transaction is limited by its bytes, not by its number of keys. With a node's default
memory, a script must be able to invalidate a tag of 100,000 keys. A tag is a set in which a web
framework lists cached items, and invalidating it deletes them all. Large transactions must also
work with a node that was down, and during a backup. Those above 9 MiB are refused while the leader
does not know that every member's release supports them.

The other tests preload a library that puts the server's wall clock an hour ahead while the file
`step` exists. An expiry that is given as a Unix time just after such a step must be measured
against the new time, on a cluster node and on a single server.
"""
import os
import pathlib
import select
import signal
import time

from clocks import preloading, script_clock
from nodes import STEADY, Node, Program, free_ports, make_leader, settle, start_steady, until
from resp import MIB, Client, expect, in_parallel, new_site
from testbed import GOBLIN, WORK

program, work, wrong_clock = Program(GOBLIN), WORK, os.environ['GOBLIN_WRONG_CLOCK']
PORTS = free_ports()

# It does what Symfony's RedisTagAwareAdapter does to invalidate a tag.
INVALIDATE = """local at, count = '0', 0
    repeat
        local page = redis.call('sscan', KEYS[1], at, 'count', 5000)
        for _, key in ipairs(page[2]) do count = count + redis.call('del', key) end
        if #page[2] > 0 then redis.call('srem', KEYS[1], unpack(page[2])) end
        at = page[1]
    until at == '0' return count"""


def connect(node):
    return Client(node.ports['redis'])


def invalidate_a_tag(client, reader):
    keys = [f'shop-production:product.{number:016}' for number in range(100000)]
    expect(client('MSET', *(word for key in keys for word in (key, 'old'))), 'OK')
    for first in range(0, len(keys), 20000):
        expect(client('SADD', 'tag', *keys[first:first + 20000]), 20000)
    expect(reader('MGET', *keys, *keys), [b'old'] * 200000)
    expect((client('EVAL', INVALIDATE, 1, 'tag'), reader('EXISTS', 'tag', *keys)), (100000, 0))


def invalidate_a_tag_whose_items_expire(client, reader):
    keys = [f'product.{number}' for number in range(20000)]
    client.multi(*(['SET', key, 'old', 'PX', 1 + 3 * number] for number, key in enumerate(keys)))
    expect(client('SADD', 'tag', *keys), len(keys))
    count = client('EVAL', INVALIDATE, 1, 'tag')
    assert isinstance(count, int) and count > 0, count
    expect(reader('EXISTS', 'tag', *keys), 0)


def set_many(client, reader):
    values = {f':1:page{number}': os.urandom(290) for number in range(30000)}
    expect(client.multi(*(['SET', key, value, 'PX', 300000] for key, value in values.items())), ['OK'] * len(values))
    assert reader('MGET', *values) == list(values.values())
    return values


def test_transactions_are_bounded_by_bytes():
    nodes = [Node(program, n, f'{work}/large-{n}').configure(PORTS, 'redis', memory='256M') for n in (1, 2, 3)]
    for node in nodes:
        node.init(*(f'--member={other.id}={other.at("peer-listen")}' for other in nodes), '--size', '1G', '--memory', '256M')
    start_steady(nodes, lambda _: script_clock(GOBLIN, wrong_clock))
    leader, follower, absent = nodes
    absent.end(signal.SIGKILL)
    invalidate_a_tag(connect(leader), connect(follower))
    invalidate_a_tag_whose_items_expire(connect(leader), connect(follower))
    values = set_many(connect(leader), connect(follower))
    absent.start('--election-timeout', STEADY)
    until('the node that was absent', lambda: connect(absent)('MGET', *values) == list(values.values()))
    expect(connect(absent)('DBSIZE'), len(values))
    # A backup takes the entries that are logged while it runs.
    client, backup = connect(leader), f'{work}/backup'
    in_parallel(lambda: program.run('cluster', 'backup', backup, '--server', follower.at('http')),
                lambda: client('MSET', *(word for key in 'abcde' for word in (key, bytes(3 * MIB)))))
    program.run('restore', backup, f'{work}/restored')
    assert len(program.run('ls', f'{work}/restored').split()) in (len(values), len(values) + 5)
    expect(connect(absent)('STRLEN', 'e'), 3 * MIB)
    # The limit is the same under a new leader that has never reached one of the members.
    absent.end(signal.SIGTERM)
    follower.end(signal.SIGTERM)
    follower.start('--election-timeout', STEADY)
    make_leader([leader, follower], follower)
    client = connect(follower)
    expect(client('MSET', *(word for key in 'abcde' for word in (key, bytes(3 * MIB)))), 'OK')
    expect(client('MSET', *(word for key in 'abc' for word in (key, bytes(3 * MIB)))), 'OK')
    for node in follower, leader:
        node.end(signal.SIGTERM)


def check_absolute_expiries(redis, step):
    """The clock steps while a script runs, which then sets an expiry 1,000 s after the new time."""
    script = "redis.call('set', KEYS[1], 1) for _ = 1, 5e7 do end redis.call('expireat', KEYS[1], ARGV[1])"
    redis.send(['EVAL', script, 1, 'key', int(time.time()) + 3600 + 1000])
    time.sleep(0.05)
    step.touch()
    was_running = not select.select([redis.socket], [], [], 0.05)[0]
    expect(redis.read(), None)
    assert 900 < (ttl := redis('TTL', 'key')) <= 1000 or not was_running, ttl
    # These commands follow a step at once, with and without a key that has an expiry.
    for turn in range(8):
        if turn < 4:
            redis('FLUSHALL')
        ahead_s = 3600 * (turn % 2)
        step.touch() if ahead_s else step.unlink()
        at_ms = int((time.time() + ahead_s + 1000) * 1000)
        expect(redis('SET', 'key', bytes(5 * MIB if turn == 7 else 1), 'PXAT', at_ms), 'OK')
        until('the shown expiry', lambda: abs(redis('PEXPIRETIME', 'key') - at_ms) < 500 and 900 < redis('TTL', 'key') <= 1000)


def stepping_clock(step):
    return preloading(wrong_clock, WRONG_CLOCK_S='3600', WRONG_CLOCK_FILE=str(step))


def test_absolute_expiries_on_a_node():
    node = Node(program, 1, f'{work}/stepped').configure(PORTS, 'redis', election_timeout=STEADY)
    node.init('--member', f'1={node.at("peer-listen")}')
    step = pathlib.Path(work, 'node-step')
    node.start(environment=stepping_clock(step))
    settle([node])
    check_absolute_expiries(connect(node), step)
    node.end(signal.SIGTERM)


def test_absolute_expiries_on_a_server():
    step, before = pathlib.Path(work, 'server-step'), dict(os.environ)
    with new_site() as site:
        os.environ.update(stepping_clock(step))
        redis = site.start('--store-mode', 'store')
        os.environ.clear()
        os.environ.update(before)
        check_absolute_expiries(redis, step)
