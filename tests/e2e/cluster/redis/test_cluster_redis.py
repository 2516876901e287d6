"""Tests Redis commands, transactions and scripts on a cluster of three nodes whose leader never
changes.

Only the leader accepts Redis writes, and followers serve reads. A transaction must be atomic and
isolated, also against writes through other protocols, and must not be starved by them. The tests
use these terms:

    commit   one request that the leader replicates through the Raft log
    round    the transactions that the leader runs together and commits as one, each a "member"
    table    a hidden object that holds a part of a large hash, set or sorted set
    sweep    the background removal of tables whose collection is gone
    torn     of a read: it has seen only a part of another transaction

All tests share one cluster. `fixture` empties it, and passes the leader and one follower to each
test. A Lua loop such as `for i = 1, 3e7 do end` keeps a script running while other commands arrive.
"""
import functools
import os
import pathlib
import random
import select
import signal
import threading
import time
import unittest

from clocks import script_clock
from commits import commits_of, connect, emptied, hidden_keys, in_one_round
from nodes import Program, until
from resp import MIB, Error, expect, expect_error, in_parallel, new_site
from setups import steady_cluster
from testbed import GOBLIN, WORK

cluster = []


def test_followers_read_but_write_nothing(leader, follower):
    writer, reader = connect(leader), connect(follower)
    for number in range(200):
        expect(writer('MSET', 'a', number, 'b', number), 'OK')
        expect(reader('GET', 'a') if number % 2 else reader('MGET', 'a', 'b')[1], b'%d' % number)
    expect(reader('EVAL', "return redis.call('get', 'a')", 0), b'199')
    for command in (['SET', 'a', 1], ['SET', 'a', bytes(5 * MIB)], ['DEL', 'a'], ['FLUSHALL'],
                    ['EVAL', "redis.pcall('del', 'a') return 1", 0]):
        expect_error(connect(follower)(*command), 'READONLY')
    replies = reader.pipeline(['MULTI'], ['GET', 'a'], ['INCR', 'a'], ['EXEC'])
    expect_error(replies[2], 'READONLY')
    expect_error(replies[3], 'EXECABORT')
    expect(writer('GET', 'a'), b'199')


def test_wait_counts_the_members_that_have_the_write(leader, follower):
    redis = connect(leader)
    assert redis.pipeline(['SET', 'a', 1], ['WAIT', 1, 0])[1] in (1, 2)
    until('all members', lambda: redis.pipeline(['SET', 'a', 2], ['WAITAOF', 1, 9, 50]) == ['OK', [1, 2]])
    expect_error(connect(follower)('WAIT', 0, 0), 'ERR WAIT cannot be used with replica')
    follower.send(signal.SIGSTOP)
    try:
        until('the stop', lambda: all(
            stat.read_text().rsplit(') ', 1)[1][0] == 'T' for stat in pathlib.Path(f'/proc/{follower.pid}/task').glob('*/stat')))
        for _ in range(20):
            expect(redis.pipeline(['SET', 'a', 3], ['WAIT', 2, 1], ['WAITAOF', 1, 1, 0]), ['OK', 1, [1, 1]])
        expect(redis.multi(['SET', 'a', 4], ['WAIT', 2, 0]), ['OK', 1])
        redis.send(['WAIT', 2, 0])
    finally:
        follower.send(signal.SIGCONT)
    expect(redis.read(), 2)
    until('the follower', lambda: redis('WAIT', 2, 0) == 2)


def test_a_slow_read_of_two_keys_is_not_torn(leader, follower):
    script = "local a = redis.call('get', 'a') for i = 1, 3e7 do end return {a, redis.call('get', 'b')}"
    for node in leader, follower:
        writer, reader = connect(leader), connect(node)
        expect(writer('MSET', 'a', 0, 'b', 0), 'OK')
        reader.send(['EVAL_RO', script, 0])
        time.sleep(0.05)
        expect(writer('MSET', 'a', 1, 'b', 1), 'OK')
        assert (values := reader.read()) in ([b'0', b'0'], [b'1', b'1']), values


def test_clients_of_one_counter_share_commits(leader, _):
    clients, numbers = [connect(leader) for _ in range(32)], []

    def count():
        for _ in range(20):
            leader.send(signal.SIGSTOP)  # so that they arrive together
            for client in clients:
                client.send(['INCR', 'n'])
            leader.send(signal.SIGCONT)
            numbers.extend(client.read() for client in clients)
    assert commits_of(leader, count) < 640 / 4
    expect(sorted(numbers), list(range(1, 641)))


def test_a_pipeline_shares_commits_and_keeps_its_order(leader, _):
    client, replies = connect(leader), []
    commands = [['INCR', 'n'], ['GET', 'n'], ['SADD', 'n', 1]] * 700
    assert commits_of(leader, lambda: replies.extend(client.pipeline(*commands))) < 2100 / 50
    expect((replies[0::3], replies[1::3]), (list(range(1, 701)), [b'%d' % n for n in range(1, 701)]))
    assert all(reply.startswith('WRONGTYPE') for reply in replies[2::3])

    def send_inline():
        client.socket.sendall(b'INCR "n"\r\n' * 2000)
        expect([client.read() for _ in range(2000)], list(range(701, 2701)))
    assert commits_of(leader, send_inline) < 2000 / 50


def test_watch_notices_an_earlier_write_of_its_round(leader, _):
    watcher, writer = connect(leader), connect(leader)
    for change in ['SET', 'w', ''], ['SET', 'w', ''], ['PEXPIREAT', 'w', 1 << 42], ['DEL', 'w']:
        expect(watcher.pipeline(['WATCH', 'w'], ['MULTI'], ['SET', 'x', 1]), ['OK', 'OK', 'QUEUED'])
        (changed,), (result,) = in_one_round(leader, (writer, [change]), (watcher, [['EXEC']]))
        assert changed in ('OK', 1) and result is None, (change, changed, result)
    expect(watcher.pipeline(['WATCH', 'w'], ['MULTI'], ['SET', 'x', 1], ['EXEC'])[-1], ['OK'])


def test_a_failed_member_leaves_its_round(leader, _):
    first, second, third = (connect(leader) for _ in range(3))
    script = "redis.call('incrby', 'n', 100) redis.call('flushall')"
    replies = in_one_round(leader, (first, [['INCR', 'n']]), (second, [['EVAL', script, 0]]), (third, [['INCR', 'n']]))
    expect_error(replies[1][0], 'ERR a cluster cannot flush')
    expect((sorted(replies[0] + replies[2]), first('GET', 'n')), ([1, 2], b'2'))


def test_other_protocols_lose_no_write(leader, follower):
    def by_redis():
        client = connect(leader)
        return [client('INCR', 'n') for _ in range(150)]

    def by_memcached():
        with follower.memcache() as client:
            return [int(client.ask(b'incr n 1')) for _ in range(150)]
    expect(connect(leader)('SET', 'n', 0), 'OK')
    expect(sorted(sum(in_parallel(by_redis, by_redis, by_memcached), [])), list(range(1, 451)))


def test_a_touch_is_a_conflict(leader, _):
    client = connect(leader)
    expect(client('SET', 't', 1, 'EX', 100), 'OK')
    client.send(['EVAL', "redis.call('rename', 't', 'u') for i = 1, 3e7 do end", 0])
    time.sleep(0.05)
    with leader.memcache() as other:
        touched = other.ask(b'touch t 5000') == b'TOUCHED'
    expect((client.read(), client('TTL', 'u') > 1000), (None, touched))


def test_expiries(leader, follower):
    client, reader = connect(leader), connect(follower)
    expect(client.pipeline(['SET', 'n', 0, 'EX', 1000], ['SET', 'lock', 1, 'PX', 100]), ['OK', 'OK'])
    end_ms = client('PEXPIRETIME', 'n')
    assert abs(end_ms - (time.time() + 1000) * 1000) < 60000 and 900 < reader('TTL', 'n') <= 1000
    for _ in range(20):
        client('INCR', 'n')
    expect(client('PEXPIRETIME', 'n'), end_ms)
    for at_ms in range(end_ms, end_ms + 100):
        expect((client('PEXPIREAT', 'n', at_ms), client('PEXPIRETIME', 'n')), (1, at_ms))
    until('the end of the lock', lambda: reader('GET', 'lock') is None)
    expect((reader('KEYS', '*'), client('SET', 'lock', 2, 'NX')), ([b'n'], 'OK'))


def test_limits_of_a_transaction(leader, follower):
    client = connect(leader)
    for reply in (client('MSET', *(word for key in 'abcde' for word in (key, bytes(3 * MIB)))),
                  client('MSET', 'a', bytes(9 * MIB), 'b', bytes(8 * MIB + 1))):
        expect_error(reply, 'ERR a transaction on a cluster writes at most')
    for reply in client.multi(['SET', 'a', 1], ['FLUSHDB']):
        expect_error(reply, 'ERR a cluster cannot flush')
    expect(client('DBSIZE'), 0)
    value = bytes(300000)
    expect(client.pipeline(*(['SET', number, value] for number in range(30))), ['OK'] * 30)
    expect(connect(follower)('DBSIZE'), 30)


def test_a_transaction_lists_keys_with_its_own_writes(leader, follower):
    client = connect(leader)
    expect(client.multi(['SET', 'first', 1], ['KEYS', '*'], ['RANDOMKEY'], ['DBSIZE']), ['OK', [b'first'], b'first', 1])
    expect(client('MSET', 'kept', 1, 'retyped', 1), 'OK')
    *_, keys, sets, count = client.multi(['DEL', 'first', 'retyped'], ['SADD', 'retyped', 1], ['SADD', 'new', *range(9000)],
                                         ['INCR', 'kept'], ['KEYS', '*'], ['SCAN', 0, 'COUNT', 10 ** 6, 'TYPE', 'set'], ['DBSIZE'])
    expect((sorted(keys), sorted(sets[1]), count), ([b'kept', b'new', b'retyped'], [b'new', b'retyped'], 3))
    expect(client('MSET', *(word for number in range(500) for word in (f'n:{number}', 0))), 'OK')
    scan = """local at, count = '0', 0
        repeat
            local page = redis.call('scan', at, 'match', 'n:*')
            for _, key in ipairs(page[2]) do count = count + redis.call(ARGV[1], key) end
            at = page[1]
        until at == '0' return count"""
    expect((client('EVAL', scan, 0, 'incr'), connect(follower)('EVAL', scan, 0, 'exists')), (500, 500))
    expect((client('EVAL', scan, 0, 'del'), client('DBSIZE')), (500, 3))
    # It sees the earlier members of its round.
    _, (listed,) = in_one_round(leader, (client, [['SET', 'n:last', 1]]),
                                (connect(leader), [['EVAL', "redis.call('incr', 'kept') return redis.call('keys', 'n:*')", 0]]))
    expect(listed, [b'n:last'])


def beside_redis(leader, commands, work):
    """Returns the result of `work`, during which clients of the leader repeat commands(turn)."""
    is_done = threading.Event()

    def own():
        try:
            return work()
        finally:
            is_done.set()

    def write():
        client = connect(leader)
        for turn, _ in enumerate(iter(is_done.is_set, True)):
            assert not isinstance(reply := client(*commands(turn)), Error), reply
    return in_parallel(own, write, write)[0]


def test_a_listing_is_not_torn(leader, follower):
    script = "local before = redis.call('keys', '*') for i = 1, 1e6 do end return {before, redis.call('keys', '*')}"
    move = "redis.call('rename', redis.call('keys', '*')[1], ARGV[1])"
    expect(connect(leader)('SET', 'only', 1), 'OK')
    for node in leader, follower:
        reader = connect(node)
        for before, after in beside_redis(leader, lambda turn: ['EVAL', move, 0, turn],
                                          lambda: [reader('EVAL_RO', script, 0) for _ in range(10)]):
            assert before == after and len(before) == 1, (before, after)


def test_a_read_of_many_busy_keys_is_one_snapshot(leader, follower):
    expect(connect(leader)('MSET', *(word for number in range(20000) for word in (number, 0))), 'OK')
    for node in leader, follower:
        for count in 3000, 20000:
            reader = connect(node)
            for values in beside_redis(leader, lambda turn: ['MSET', 0, turn, count - 1, turn],
                                       lambda: [reader('MGET', *range(count)) for _ in range(3)]):
                assert isinstance(values, list) and values[0] == values[-1] is not None, values[:80]
            expect(connect(leader)('MSET', 0, 0, count - 1, 0), 'OK')


def test_a_script_that_only_reads_has_no_limit_of_keys(leader, follower):
    script = "local n = 0 for i = 1, 200000 do n = n + redis.call('exists', i) end return n"
    expect(connect(leader)('MSET', 1, 1, 200000, 1), 'OK')
    expect([connect(node)('EVAL', script, 1, 1) for node in (leader, follower)], [2, 2])
    expect_error(connect(leader)('EVAL', script.replace('return n', "redis.call('del', 1)"), 1, 1), 'OOM')


def test_a_script_that_only_reads_outlasts_expiries(leader, follower):
    """A key expires every 50 ms for 30 s, so each attempt loses some."""
    script = """local n = 0 for i = 1, 600 do n = n + redis.call('exists', i) end
        for _ = 1, 8e7 do end return n"""
    connect(leader).multi(*(['SET', number, 1, 'PX', 50 * number] for number in range(1, 601)))
    for node in leader, follower:
        count = connect(node)('EVAL', script, 0)
        assert isinstance(count, int), count


def test_a_script_that_writes_outlasts_expiries(leader, follower):
    """It takes effect at one moment: until then, no reader has missed a key that it has counted."""
    script = """local n = 0 for i = 1, 3000 do n = n + redis.call('exists', i) end
        for _ = 1, 3e7 do end redis.call('set', 'counted', n) return n"""
    client, reader, replies, seen = connect(leader), connect(follower), [], []
    client.multi(*(['SET', number, 1, 'PX', 10 * number] for number in range(1, 3001)))

    def read():
        while not replies:
            alive, counted = reader.multi(['EXISTS', *range(1, 3001)], ['GET', 'counted'])
            seen.append((alive, counted))
            time.sleep(0.02)
    in_parallel(lambda: replies.append(client('EVAL', script, 0)), read)
    assert isinstance(replies[0], int), replies
    for alive, counted in seen:
        assert alive >= replies[0] if counted is None else alive <= replies[0], (alive, counted, replies)


def test_a_walk_agrees_with_a_script_about_expiries(leader, _):
    """The script is repeated ahead of the clock, where its walk must not list what has expired."""
    script = """local n = 0 for i = 1, 3000 do n = n + redis.call('exists', i) end
        for _ = 1, 3e7 do end
        local listed = #redis.call('keys', '*') redis.call('set', 'counted', n) return {n, listed}"""
    client = connect(leader)
    client.multi(*(['SET', number, 1, 'PX', 10 * number] for number in range(1, 3001)))
    counted, listed = client('EVAL', script, 0)
    assert listed <= counted, (listed, counted)


def test_writers_of_a_hot_key_share_commits_when_it_expires(leader, _):
    clients = [connect(leader) for _ in range(64)]

    def count():
        for _ in range(10):
            expect(clients[0]('SET', 'n', 0, 'PX', 20), 'OK')
            leader.send(signal.SIGSTOP)  # so that they arrive together, and just after the expiry
            for client in clients:
                client.send(['INCR', 'n'])
            time.sleep(0.02)
            leader.send(signal.SIGCONT)
            assert all(1 <= client.read() <= 64 for client in clients)
    commits = commits_of(leader, count)
    assert commits < 640 / 4, commits


def test_long_values(leader, follower):
    client, reader = connect(leader), connect(follower)
    value = random.Random(1).randbytes(9 * MIB)
    expect(client.pipeline(['SET', 'v', value, 'EX', 1000], ['SET', 'v', value, 'NX']), ['OK', None])
    expect((client('APPEND', 'v', 'x'), reader('GET', 'v')), (len(value) + 1, value + b'x'))
    assert 900 < reader('TTL', 'v') <= 1000
    expect_error(client('SET', 'w', bytes(65 * MIB)), 'ERR value is too large')
    expect((client('RENAME', 'v', 'w'), client('COPY', 'w', 'x'), reader('MGET', 'v', 'x')), ('OK', 1, [None, value + b'x']))
    assert 900 < reader('TTL', 'x') <= 1000
    expect(client.multi(['SET', 'v', value, 'PXAT', 1 << 42], ['DEL', 'w'], ['INCR', 'n']), ['OK', 1, 1])
    expect(reader.pipeline(['PEXPIRETIME', 'v'], ['MGET', 'v', 'w', 'n']), [1 << 42, [value, None, b'1']])
    expect(client.pipeline(['INCR', 'n'], ['INCR', 'n'], ['MSET', 'v', value[1:], 'n', 7], ['INCR', 'n']), [2, 3, 'OK', 8])
    expect((client('MSET', 'v', value[:8 * MIB], 'w', value), reader('MGET', 'v', 'w')), ('OK', [value[:8 * MIB], value]))


def test_other_writers_continue_during_a_transaction_with_an_upload(leader, follower):
    client, other, value = connect(leader), connect(leader), bytes(6 * MIB)
    expect(client('SET', 'long', value), 'OK')
    for write in "redis.call('copy', 'long', 'copy')", "redis.call('hset', 'hash', 'field', ARGV[1])":
        client.send(['EVAL', write + slow_loop(other) * 2, 0, value[:2 * MIB]])
        time.sleep(0.1)
        renewals = 0
        while not select.select([client.socket], [], [], 0)[0]:
            expect(other('SET', 'lock', 1, 'PX', 1000), 'OK')
            renewals += 1
        expect((client.read(), renewals > 2), (None, True))
    expect(connect(follower).pipeline(['STRLEN', 'copy'], ['HSTRLEN', 'hash', 'field']), [6 * MIB, 2 * MIB])


def test_busy_keys_cannot_starve_an_upload(leader, follower):
    client, value = connect(leader), bytes(5 * MIB)
    expect(client('SET', 'n', 0), 'OK')

    def upload():
        return [client.multi(['SET', 'v', value], ['INCRBY', 'n', 10 ** 6])[1] // 10 ** 6 for _ in range(3)]
    expect(beside_redis(leader, lambda _: ['INCR', 'n'], upload), [1, 2, 3])
    expect(beside_memcached([leader, follower], b'incr n 1', upload), [4, 5, 6])


def test_large_collections_are_whole_and_leave_nothing(leader, follower):
    client, reader = connect(leader), connect(follower)

    def fill(key):
        for start in range(0, 6000, 500):
            expect(client('SADD', key, *(f'{number:040}' for number in range(start, start + 500))), 500)

    def watch_growth():
        while (count := len(members := reader('SMEMBERS', 's'))) < 6000:
            expect((count % 500, max(members, default=b'-1')), (0, b'%040d' % (count - 1) if count else b'-1'))
    in_parallel(lambda: fill('s'), watch_growth)
    assert hidden_keys(leader) > 0
    expect((client('COPY', 's', 't'), client('RENAME', 's', 'u'), reader('SCARD', 't')), (1, 'OK', 6000))
    expect((len(reader('SINTER', 't', 'u')), sorted(reader('KEYS', '*'))), (6000, [b't', b'u']))
    expect((client('DEL', 't'), client('SET', 'u', 1)), (1, 'OK'))
    until('the removal of the tables', lambda: hidden_keys(leader) == 0)
    fill('s')
    with follower.memcache() as other:
        expect(other.ask(b'delete s'), b'DELETED')
    until('the sweep', lambda: hidden_keys(leader) == 0)


def test_a_slow_restore_of_a_backup_keeps_large_collections(leader, _):
    client, backup = connect(leader), leader.dir + '.backup'
    for key in range(20):
        expect(client('SADD', key, *range(9000)), 9000)
    leader.program.run('cluster', 'backup', backup, '--server', leader.at('http'))
    with new_site() as site:
        restored = site.start('--store-mode', 'store')
        leader.program.run('restore', '--server', site.process.addresses['http'], backup,
                           '--rate', os.path.getsize(backup) // 4)
        expect(restored.pipeline(*(['SCARD', key] for key in range(20))), [9000] * 20)


def test_flushes(leader, follower):
    client, reader = connect(leader), connect(follower)
    for database in 0, 3:
        client.pipeline(['SELECT', database], ['MSET', *range(6000)], ['SADD', 's', *range(9000)])
    expect((client('FLUSHDB'), client('DBSIZE'), reader('DBSIZE'), reader('SCARD', 's')), ('OK', 0, 3001, 9000))
    expect((client('FLUSHALL'), reader('SCAN', 0, 'COUNT', 100000), reader('RANDOMKEY')), ('OK', [b'0', []], None))
    until('the removal of the tables', lambda: hidden_keys(leader) == 0)


def test_a_command_with_repeated_members_takes_one_commit(leader, follower):
    client, reader, replies = connect(leader), connect(follower), []
    names = [f'{number:040}' for number in range(3000)]
    expect(client('HSET', 'h', *(word for name in names for word in (name, 0))), 3000)
    expect(client('ZADD', 'z', *(word for name in names for word in (0, name))), 3000)
    expect(client('SADD', 's', *names), 3000)
    names = names[1500:] + [f'new{number}' for number in range(1500)]
    for command, reply in ((['HSET', 'h', *(word for n in (1, 2) for name in names for word in (name, n))], 1500),
                           (['ZADD', 'z', 'CH', *(word for n in (1, 1, 0) for name in names for word in (n, name))], 6000),
                           (['SADD', 's', *names, *names], 1500)):
        expect((commits_of(leader, lambda: replies.append(client(*command))), replies.pop()), (1, reply))
    expect((reader('HMGET', 'h', *names), reader('ZCOUNT', 'z', 0, 0)), ([b'2'] * 3000, 4500))
    for command, key in ('HDEL', 'h'), ('ZREM', 'z'), ('SREM', 's'):
        expect((commits_of(leader, lambda: replies.append(client(command, key, *names, *names))), replies.pop()), (1, 3000))
    expect(reader.pipeline(['HLEN', 'h'], ['ZCOUNT', 'z', '-inf', 'inf'], ['SCARD', 's']), [1500] * 3)


def test_a_transaction_commits_its_short_tables_together(leader, follower):
    client, reader, replies = connect(leader), connect(follower), []
    value = 'v' * 100
    commands = [['HSET', 'h', number, value] for number in range(4000)]
    reads = [['HGET', 'h', 7], ['MEMORY', 'USAGE', 'h'], ['COPY', 'h', 'copy']]
    expect(commits_of(leader, lambda: replies.extend(client.multi(*commands, *reads))), 1)
    expect(replies, [1] * 4000 + [value.encode(), reader('MEMORY', 'USAGE', 'h'), 1])
    expect(reader('HVALS', 'copy'), [value.encode()] * 4000)
    # Tables do not count against the bytes of a transaction.
    commands = [['COPY', 'h', number] for number in range(15)] + [['SET', 'v', bytes(3 * MIB)]]
    assert commits_of(leader, lambda: expect(client.multi(*commands), [1] * 15 + ['OK'])) <= 4
    expect([len(reader('HVALS', number)) for number in range(15)], [4000] * 15)
    expect(client('DEL', 'h', 'copy', *range(15)), 17)
    until('the removal of the tables', lambda: hidden_keys(leader) == 0)


def test_members_of_a_round_read_the_tables_of_earlier_ones(leader, follower):
    def adding(start):
        return [['SADD', 's', *(f'{number:040}' for number in range(start, start + 600))]]
    failing = "for i = 1, 900 do redis.call('sadd', 's', string.rep('x', 40) .. i) end redis.call('flushall')"
    sent = adding(0), adding(300), [['EVAL', failing, 0]], adding(600), adding(900)
    replies = in_one_round(leader, *((connect(leader), commands) for commands in sent))
    expect_error(replies.pop(2)[0], 'ERR a cluster cannot flush')
    expect(sum(reply for (reply,) in replies), 1500)
    expect(sorted(connect(follower)('SMEMBERS', 's')), [b'%040d' % number for number in range(1500)])


def test_other_protocols_cannot_starve_a_transaction(leader, follower):
    script = "local n = redis.call('incr', 'n') for i = 1, 3e6 do end return n"
    client, is_done = connect(leader), threading.Event()

    def by_redis():
        try:
            return [client('EVAL', script, 0) for _ in range(3)] + [client('INCR', 'n') for _ in range(50)]
        finally:
            is_done.set()

    def by_memcached(node):
        with node.memcache() as other:
            return [int(other.ask(b'incr n 1')) for _ in iter(is_done.is_set, True)]
    expect(client('SET', 'n', 0), 'OK')
    own, *others = in_parallel(by_redis, *(functools.partial(by_memcached, node) for node in [leader, follower] * 3))
    expect([reply for reply in own if isinstance(reply, Error)], [])
    numbers = sorted(sum(others, own))
    expect(numbers, list(range(1, len(numbers) + 1)))
    assert all(others), 'the memcached clients starve'


def beside_memcached(nodes, request, work):
    """Returns the result of `work`, during which a client of each node repeats the request."""
    is_done = threading.Event()

    def by_redis():
        try:
            return work()
        finally:
            is_done.set()

    def by_memcached(node):
        with node.memcache() as other:
            return [other.ask(request) for _ in iter(is_done.is_set, True)]
    own, *others = in_parallel(by_redis, *(functools.partial(by_memcached, node) for node in nodes))
    expect([reply for reply in sum(others, []) if b'ERROR' in reply], [])
    return own


def slow_loop(client):
    """Returns Lua that runs for about 0.4 s."""
    began = time.monotonic()
    expect(client('EVAL', 'for i = 1, 1e7 do end', 0), None)
    return f' for i = 1, {int(min(1e8, 4e6 / (time.monotonic() - began)))} do end '


def test_uploads_cannot_starve_a_transaction(leader, follower):
    client = connect(leader)
    script = "redis.call('set', 'out', redis.call('strlen', 'n'))" + slow_loop(client) + 'return 1'
    expect(client('SET', 'n', 0), 'OK')
    expect(beside_memcached([leader, follower], b'set n 0 0 %d\r\n' % (5 * MIB) + bytes(5 * MIB),
                            lambda: [client('EVAL', script, 0) for _ in range(2)]), [1, 1])


def test_a_repeated_transaction_holds_only_the_keys_that_changed(leader, _):
    client, stored_at, is_done = connect(leader), [], threading.Event()
    script = "redis.call('incr', 'n') for i = 1, 1900 do redis.call('exists', 'k' .. i) end" + slow_loop(client)

    def write_others():
        with leader.memcache() as other:
            while not is_done.is_set():
                expect(other.ask(b'set other%d 0 0 1\r\n1' % len(stored_at)), b'STORED')
                stored_at.append(time.monotonic())

    def run_script():
        expect(client('EVAL', script, 0), None)
        return time.monotonic()

    def repeat_scripts():
        try:
            return beside_memcached([leader], b'incr n 1', lambda: [run_script() for _ in range(2)])
        finally:
            is_done.set()
    began = time.monotonic()
    seconds = run_script() - began
    ends, _ = in_parallel(repeat_scripts, write_others)
    # Other keys were written while a script's last attempt was running.
    assert any(0.2 * seconds < end - at < 0.6 * seconds for at in stored_at for end in ends)


def setUpModule():
    environment = script_clock(GOBLIN, os.environ['GOBLIN_WRONG_CLOCK'])
    cluster.extend(unittest.enterModuleContext(steady_cluster(Program(GOBLIN), WORK, '512M', environment=environment)))


def fixture():
    return emptied(cluster)
