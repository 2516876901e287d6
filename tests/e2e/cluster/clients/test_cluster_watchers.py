"""A node with as many watchers as it admits, each on its own connection."""
import contextlib
import hashlib
import json
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

from testbed import need_grpc, need_open_files

need_grpc('goblin_kv.proto')

import grpc

from clients import CONTENT_BYTES, TIMEOUT_S, content
from grpc_client import KV, Call, entry, field, is_ok, opening, unary, watch_of
from launch import until
from nodes import Program
from setups import steady_cluster
from single_node import GOBLIN, WORK, Node, first_events

FILES_MIN = 8192
HEARTBEAT_BYTES_MAX = 100
FIRST_CALL_S = 2.9
Status = grpc.StatusCode


def is_refused(node, status, reason):
    try:
        node.watch(True)
    except grpc.RpcError as error:
        assert error.code() == status and reason in error.details(), error
        return True
    return False


def test_default_memory_holds_2000_of_a_library(stack):
    node = Node(stack, '256M')
    old = node.channel().unary_unary(KV + 'Put')
    assert is_ok(old(field(2, entry('other', 1))))
    # By default each call has a polling thread, and so many starve the interpreter for minutes.
    watchers = [node.watch(number % 2, ('SingleThreadedUnaryStream', 1)) for number in range(2000)]
    print(2000 + len(node.fill_with_watchers()), 'watchers take', node.metric('network_bytes'), 'bytes')
    until(lambda: is_refused(node, Status.RESOURCE_EXHAUSTED, 'network memory')
          and 'refuses' in json.loads(node.page('_cluster'))['reason'], 'the verdict')
    assert node.metric('watches_refused_total') >= 2
    for _ in range(1000):
        node.connect(node.port)
    node.check_reserve()
    assert is_ok(old(field(2, entry('config', 100_000))))
    value = bytes(content(100_000))
    assert all(value in next(r for r in responses if len(r) > HEARTBEAT_BYTES_MAX) for responses in watchers)
    node.put('other', CONTENT_BYTES - 200)


def fill_with_keys(node, share, key_of):
    count = int(json.loads(node.page('_cluster'))['quota_keys'] * share) - 100
    link = node.connect(node.process.ports['memcache'])
    for first in range(0, count, 10_000):
        numbers = range(first, min(count, first + 10_000))
        link.sendall(b''.join(b'set %s 0 86400 1 noreply\r\nx\r\n' % key_of(n) for n in numbers) + b'mn\r\n')
        assert link.recv(100) == b'MN\r\n'
    until(lambda: json.loads(node.page('_cluster'))['keys'] == count, 'all keys', TIMEOUT_S)
    return count


def hashed(number):
    return hashlib.sha256(b'%d' % number).hexdigest()[:32].encode()


def test_a_pool_without_a_loan_keeps_the_reserve(stack):
    node = Node(stack, '64M')
    fill_with_keys(node, 1, hashed)
    node.put('job', 4_000_000)
    assert len(node.fill_with_watchers()) >= 40
    assert len(unary(node.port, KV + 'Delete', field(2, field(1, b'job')) + field(3, 1))) > 4_000_000


def test_long_values_leave_the_loan_to_watchers(stack):
    node = Node(stack, '256M')
    fill_with_keys(node, 0.7, hashed)
    for _ in range(10):
        node.put('job', 3_000_000)
    assert len(node.fill_with_watchers()) >= 2000


def test_a_full_quota_of_keys_leaves_memory_for_2000(stack):
    node = Node(stack, '256M')
    count = fill_with_keys(node, 1, lambda number: b'%032d' % number)
    watchers = len(node.fill_with_watchers())
    print(watchers, 'watchers beside', count, 'keys')
    assert watchers >= 2000
    node.check_reserve()


def test_unread_events_keep_no_writer_out(stack):
    node = Node(stack, '64M')
    calls = node.fill_with_watchers()
    assert len(calls) >= 150, len(calls)
    sizes = 1_000_000, 1, 63, 64, 600, 20_000
    for size in sizes:
        node.put('config', size)
    for call in calls[:10]:
        assert all(content(size) in call.receive() for size in sizes)
    for size in [40] * 200 + [CONTENT_BYTES - 200] * 4:
        node.put('config', size)
    node.check_reserve()
    for call in calls:
        call.close()
    until(lambda: node.metric('network_bytes') < 1 << 19, 'the memory of the watchers', TIMEOUT_S)


def test_every_watcher_gets_a_batch_that_exceeds_the_pool(stack):
    node = Node(stack, '64M')
    calls = node.fill_with_watchers()
    assert is_ok(unary(node.port, KV + 'ExeBatch', field(2, field(1, entry('config', 40))) * 300))
    assert all(is_ok(call.receive()) for call in calls for _ in range(300))


def test_unread_events_leave_memory_for_long_responses(stack):
    node = Node(stack, '256M')
    node.fill_with_watchers()
    for _ in range(60):
        assert is_ok(unary(node.port, KV + 'ExeBatch', field(2, field(1, entry('config', 1000))) * 10))
    for size in 40_000, 3_000_000:
        node.put('job', size)
        assert len(unary(node.port, KV + 'Delete', field(2, field(1, b'job')) + field(3, 1))) > size


def test_a_batch_reaches_2000_watchers(stack):
    node = Node(stack, '256M')
    calls = [node.call(*watch_of('config', True)) for _ in range(2000)]
    assert all(is_ok(first_events(call.receive)) for call in calls)
    assert is_ok(unary(node.port, KV + 'ExeBatch', field(2, field(1, entry('config', 1))) * 300))
    assert all(is_ok(first_events(call.receive)) for call in calls[::100] for _ in range(300))


def test_watchers_of_a_long_value_start_together(stack):
    node = Node(stack, '64M')
    node.put('config', 400_000)
    request = field(2, field(1, field(1, b'config')) + field(2, 1))
    calls = [node.call(KV + 'Watch', request) for _ in range(100)]
    with ThreadPoolExecutor(len(calls)) as pool:
        assert all(pool.map(lambda call: len(call.receive() or b'') > 400_000, calls))


def test_prefix_watchers_of_a_long_value_start_together(stack):
    node = Node(stack, '64M')
    node.put('config', 2_000_000)
    calls = [node.call(*watch_of('config', True)) for _ in range(120)]
    with ThreadPoolExecutor(len(calls)) as pool:
        assert all(pool.map(lambda call: len(first_events(call.receive) or b'') > 2_000_000, calls))


def test_watchers_of_a_key_and_of_its_prefix_share_a_long_value(stack):
    node = Node(stack, '64M')
    calls = [node.call(*watch_of('config', is_prefix)) for is_prefix in (False, True) * 3]
    assert all(is_ok(first_events(call.receive)) for call in calls)
    node.put('config', 4_000_000)
    sizes = [len(first_events(call.receive) or b'') for call in calls]
    assert min(sizes) > 4_000_000, sizes


def test_unread_short_values_end_no_other_watcher(stack):
    node = Node(stack, '256M')
    calls = [node.call(*watch_of(key, True)) for key in ('a', 'b', 'c', 'd', 'read')]
    assert all(is_ok(first_events(call.receive)) for call in calls)
    batch = b''.join(field(2, field(1, entry(key, 10_000))) for key in 'abcd' * 10)
    for _ in range(140):
        assert is_ok(unary(node.port, KV + 'ExeBatch', batch))
        node.put('read', 20_000)
        assert len(first_events(calls[-1].receive) or b'') > 20_000


def test_connections_that_grow_keep_within_the_share(stack):
    """Each new deadline adds an entry to the connection's table of header fields."""
    node = Node(stack, '64M')
    path, request = watch_of('config', False)
    channels = [node.channel() for _ in range(200)]
    watches = [channel.unary_stream(path)(request) for channel in channels]
    assert all(is_ok(next(watch)) for watch in watches)
    for channel in channels:
        get = channel.unary_unary(KV + 'Get')
        assert all(is_ok(get(field(2, entry('none')), TIMEOUT_S * 1.05 ** i)) for i in range(90))
    node.put('other', 4_100_000)
    node.put('config', 1)
    served = 0
    for watch in watches:
        try:
            served += is_ok(next(watch))
        except grpc.RpcError as error:
            assert error.code() == Status.UNAVAILABLE and 'network memory' in error.details(), error
    assert served >= 100, served


def test_watchers_that_do_not_read_end_first(stack):
    node = Node(stack, '256M')
    keys = 'a', 'b', 'c', 'read'
    calls = [node.call(*watch_of(key, True)) for key in keys]
    assert all(is_ok(first_events(call.receive)) for call in calls)
    for _ in range(25):
        for key in keys:
            node.put(key, 500_000)
        assert len(first_events(calls[-1].receive) or b'') > 500_000


def test_one_unread_event_each_ends_no_other_watcher(stack):
    node = Node(stack, '256M')
    keys = 'a', 'b', 'c', 'd', 'read'
    calls = [node.call(*watch_of(key, True)) for key in keys]
    assert all(is_ok(first_events(call.receive)) for call in calls)
    for _ in range(4):
        for key in keys:
            node.put(key, 3_500_000)
        assert len(first_events(calls[-1].receive) or b'') > 3_500_000


def test_a_wider_watch_ends_no_narrow_one(stack):
    node = Node(stack, '256M')
    calls = [node.call(*watch_of(key, True)) for key in [''] + ['config'] * 1000]
    assert all(is_ok(first_events(call.receive)) for call in calls)
    pair = b''.join(field(2, field(1, entry(key, 1))) for key in ('config', 'other'))
    assert is_ok(unary(node.port, KV + 'ExeBatch', pair * 1100))
    assert all(is_ok(first_events(call.receive)) for call in calls[::100] for _ in range(1100))


def test_new_connections_do_not_evict_each_other(stack):
    node = Node(stack, '64M')
    began = time.monotonic()
    for _ in range(800):
        node.connect(node.port)
    time.sleep(0.5)
    evicted = node.metric('closed_total{why="evicted"}')
    assert evicted == 0 or time.monotonic() - began > FIRST_CALL_S, evicted
    node.check_reserve()


def test_idle_connections_stay_while_they_fit_and_yield_to_a_long_put(stack):
    for memory, count in ('256M', 1000), ('64M', 200):
        node = Node(stack, memory)
        for _ in range(2):
            for _ in range(count):
                node.connect(node.port)
            time.sleep(1.1)  # only connections of this age are closed early
        node.put('other', 3_000_000)
        assert memory == '64M' or node.metric('connections') >= 2 * count


def test_long_calls_wait_for_each_other(stack):
    node = Node(stack, '256M')
    node.watch(True)
    with ThreadPoolExecutor(6) as pool:
        list(pool.map(lambda _: node.put('job', 4_000_000), range(18)))
    for _ in range(10):
        calls = [node.call(KV + 'Get', field(2, entry('job'))) for _ in range(8)]
        assert all(is_ok(call.receive()) for call in calls)


def test_a_long_value_is_no_backlog(stack):
    node = Node(stack, '64M')
    call = node.call(*watch_of('config', True))
    assert is_ok(first_events(call.receive))
    sizes = 3_000_000, 1, 2
    assert is_ok(unary(node.port, KV + 'ExeBatch', b''.join(field(2, field(1, entry('config', n))) for n in sizes)))
    assert all(is_ok(first_events(call.receive)) for _ in sizes)


def test_a_small_pool_starts_a_watch_of_a_long_value(stack):
    node = Node(stack, '64M', '--network-memory', '9M')
    node.put('config', 4_000_000)
    assert len(first_events(node.call(*watch_of('config', True)).receive) or b'') > 4_000_000


def test_a_watch_leaves_a_full_leader_for_a_follower(stack):
    leader = stack.enter_context(steady_cluster(Program(GOBLIN), WORK, '128M'))[0]
    while True:
        call = Call(leader.ports['grpc'], *watch_of('config', True))
        stack.callback(call.close)
        if not is_ok(first_events(call.receive)):
            break
    watcher = stack.enter_context(subprocess.Popen(
        [GOBLIN, 'watch', '--grpc', leader.at('grpc'), '--prefix', 'config'], stdout=subprocess.PIPE))
    stack.callback(watcher.kill)
    assert b'synced' in watcher.stdout.readline()


def test_watchers_and_idle_clients_leave_slots(stack):
    node = Node(stack, '64M', '--connections', '64')
    assert len(node.fill_with_watchers()) >= 40
    assert is_refused(node, Status.RESOURCE_EXHAUSTED, 'connections')
    for _ in range(64):
        node.connect(node.process.ports['memcache'])
    until(lambda: node.metric('accept_stops_total') > 0, 'the limit')
    node.check_reserve()


def test_a_connection_is_refused_with_a_reason(stack):
    node = Node(stack, '64M', '--connections', '16')
    while node.metric('rejected_total') == 0:
        busy = node.connect(node.port)
        busy.sendall(opening(KV + 'Put'))
        busy.recv(100)
    until(lambda: is_refused(node, Status.UNAVAILABLE, 'too many connections'), 'the reason', ignore=(AssertionError,))


fixture = contextlib.ExitStack


def setUpModule():
    need_open_files(FILES_MIN)
