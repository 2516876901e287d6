"""Tests Redis writes on a cluster whose quota, the number of keys and bytes that it may hold, is used up.

Only the writes that would exceed the quota may fail, and they must leave nothing behind. The cluster, the fixture and
the terms are those of test_cluster_redis.py.
"""
import os
import signal
import unittest

from commits import commits_of, connect, emptied, in_one_round
from nodes import Program, until
from observe import metric
from resp import MIB, Error, expect, expect_error
from setups import steady_cluster
from testbed import GOBLIN, WORK

cluster = []


def fill_quota(client):
    for size in MIB, 20000, 500:
        while client('SET', os.urandom(8).hex(), bytes(size)) == 'OK':
            pass


def bytes_left(leader):
    return metric(leader, 'goblin_cluster_quota_bytes') - metric(leader, 'goblin_cluster_bytes')


def test_a_full_quota_fails_only_the_writes_that_exceed_it(leader, _):
    client, other = connect(leader), connect(leader)
    members = [f'{number:040}' for number in range(5000)]
    expect(client('SADD', 's', *members), 5000)
    for size in MIB, 20000, 500:
        for number in range(10000):
            if isinstance(reply := client('SET', f'{size}-{number}', bytes(size)), Error):
                break
        expect_error(reply, 'OOM')
    (big,), (small, pipelined, removal) = in_one_round(
        leader, (client, [['SET', 'big', bytes(30000)]]),
        (other, [['SET', f'{MIB}-0', bytes(MIB - 1)], ['SET', 'big', bytes(30000)], ['STRLEN', f'{MIB}-0']]))
    expect_error(big, 'OOM')
    expect_error(pipelined, 'OOM')
    expect((small, removal, client('EXISTS', 'big')), ('OK', MIB - 1, 0))
    crowd, replies = [connect(leader) for _ in range(32)], []

    def overfill():
        leader.send(signal.SIGSTOP)
        for number, member in enumerate(crowd):
            member.send(['SET', f'session{number}', bytes(30000)])
        other.send(['EXPIRE', 's', 10000])
        leader.send(signal.SIGCONT)
        replies.extend(member.read() for member in [*crowd, other])
    refusals = metric(leader, 'goblin_cluster_refused_quota_total')
    assert commits_of(leader, overfill) == 1, 'the refused writes cost commits'
    assert replies.pop() == 1 and all(reply.startswith('OOM') for reply in replies), replies
    until('the metric', lambda: metric(leader, 'goblin_cluster_refused_quota_total') == refusals + 32)
    # The table that a transaction replaces makes no room for its other writes.
    rewrite = [['SREM', 's', *members[:100]], ['SADD', 's', *members[:100]]]
    expect_error(client.pipeline(['MULTI'], *rewrite, ['SET', 'big', bytes(30000)], ['EXEC'])[-1][-1], 'OOM')
    expect([client('SREM', 's', *members[start:start + 50]) for start in range(0, 5000, 50)], [50] * 100)
    for number in range(3):
        expect(client('DEL', f'{MIB}-{2 + number}'), 1)
    expect(client('SADD', 's', *members), 5000)
    for size in MIB, 20000, 500:
        while client('SET', f'filler-{number}', bytes(size)) == 'OK':
            number += 1
    expect(in_one_round(leader, (client, [['DEL', f'{MIB}-1']]), (other, [['SET', f'{MIB}-1', bytes(MIB)]])),
           [[1], ['OK']])
    expect(client('SET', 's', bytes(30000)), 'OK')  # longer than the root, but shorter than the tables


def test_a_full_quota_takes_one_command_that_removes_many_members(leader, follower):
    client, count = connect(leader), 0
    while client('ZADD', 'z', *(word for n in range(count, count + 4000) for word in (n, b'%0200d' % n))) == 4000:
        count += 4000
    assert count > 40000
    for removed in count // 3, count // 2:
        fill_quota(client)
        expect(client('ZREMRANGEBYRANK', 'z', -removed, -1), removed)
        count -= removed
        until('the freed space', lambda least=removed * 200: bytes_left(leader) > least)
    expect(connect(follower)('ZRANGE', 'z', 0, -1), [b'%0200d' % n for n in range(count)])


def test_a_refused_transaction_leaves_no_table(leader, _):
    client = connect(leader)
    for first in range(0, 2200, 200):
        expect(client('HSET', 'h', *(word for n in range(first, first + 200) for word in (n, bytes(2000)))), 200)
    expect(client('SET', 'spare', bytes(MIB)), 'OK')
    fill_quota(client)
    expect(client('DEL', 'spare'), 1)
    for turn in range(3):
        reply = client.multi(['HSET', 'h', *(word for n in range(600) for word in (n, b'x' * 2000))],
                             ['SET', 'long', bytes(2 * MIB)])
        assert 'OOM' in str(reply), reply
        expect(client('SET', turn, 1), 'OK')


def test_a_refused_member_leaves_the_tables_of_its_round_alone(leader, _):
    client = connect(leader)
    for first in range(0, 2200, 200):
        expect(client('HSET', 'h', *(word for n in range(first, first + 200) for word in (n, bytes(2000)))), 200)
    fill_quota(client)

    def count_commits(refused_key):
        def work():
            changed, refused = in_one_round(leader, (client, [['HSET', 'h', 1, os.urandom(2000), 2, os.urandom(2000), 3, bytes(2000)]]),
                                            (connect(leader), [['HSET', refused_key, 'new', bytes(100000)]]))
            expect(changed, [0])
            expect_error(refused[0], 'OOM')
        return commits_of(leader, work)
    count_commits('other')
    assert min(count_commits('h') for _ in range(3)) <= count_commits('other')
    expect(client('HLEN', 'h'), 2200)


def test_a_full_quota_takes_changes_that_do_not_enlarge_the_largest_collection(leader, follower):
    client, reader = connect(leader), connect(follower)
    count = 0
    for step in 2000, 100:
        while client('HSET', 'h', *(word for n in range(count, count + step) for word in (n, bytes(2000)))) == step:
            count += step
    assert count * 2000 > metric(leader, 'goblin_cluster_quota_bytes') / 6
    fill_quota(client)
    value = b'x' * 2000
    expect([client('HSET', 'h', number, value) for number in range(3)], [0] * 3)
    expect(client.multi(*(['HSET', 'h', number, value] for number in range(3, 12))), [0] * 9)
    expect(in_one_round(leader, *((connect(leader), [['HSET', 'h', n, value, n + 1, value]]) for n in (12, 14))), [[0]] * 2)
    expect_error(client('HSET', 'h', 'new', bytes(30000)), 'OOM')
    expect(client.pipeline(['EXPIRE', 'h', 1000], ['HDEL', 'h', *range(100, 1100)]), [1, 1000])
    expect((reader('HMGET', 'h', *range(17)), reader('HLEN', 'h')), ([value] * 16 + [bytes(2000)], count - 1000))
    until('the return of the reserve', lambda: bytes_left(leader) >= 0)


def setUpModule():
    cluster.extend(unittest.enterModuleContext(steady_cluster(Program(GOBLIN), WORK, '512M')))


def fixture():
    return emptied(cluster)
