"""A node whose responses together exceed its memory."""
import contextlib
import pathlib
import signal
import struct

from testbed import need_grpc

need_grpc('goblin_kv.proto')

from clients import TIMEOUT_S, content
from grpc_client import COORDINATION, END_HEADERS, END_STREAM, KV, entry, field, is_ok, unary
from http2 import DATA, HEADERS, PING, SETTINGS, frame, frames, header_block
from single_node import WORK, Node

SIZES = {'long': 100_000, 'short': 2_000}


def get(key):
    return KV + 'Get', field(2, entry(key))


def get_and_put(key):
    return KV + 'Transaction', field(3, field(2, entry(key))) + field(3, field(1, entry('written', 1)))


def put_and_get(key, size):
    return KV + 'Transaction', field(3, field(1, entry(key, size))) + field(3, field(2, entry(key)))


def list_prefix(key):
    return COORDINATION + 'Range', field(2, key.encode())


def start(channel, path, request):
    return channel.unary_unary(path).future(request, TIMEOUT_S)


def call_without_reading(node, calls):
    """Sends the calls on one connection with closed windows, and waits until the node has read them."""
    connection = node.connect(node.port)
    data = b'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n' + frame(SETTINGS, 0, 0, struct.pack('>HI', 4, 0))
    for i, (path, request) in enumerate(calls):
        fields = {':method': 'POST', ':scheme': 'http', ':path': path, ':authority': 'goblin',
                  'content-type': 'application/grpc'}
        data += frame(HEADERS, END_HEADERS, 2 * i + 1, header_block(fields))
        data += frame(DATA, END_STREAM, 2 * i + 1, struct.pack('>BI', 0, len(request)) + request)
    connection.sendall(data + frame(PING, 0, 0, bytes(8)))
    assert any(kind == PING for kind, *_ in frames(connection))
    return connection


def test_a_client_that_does_not_read_leaves_memory_for_others(stack):
    for call in get_and_put, get, list_prefix:
        node = Node(stack, '64M')
        for key, size in SIZES.items():
            node.put(key, size)
        call_without_reading(node, [call('long')] * 300 + [call('short')] * 300)
        channel = node.channel()
        for _ in range(20):
            node.put('other', 1)
        for _ in range(5):
            puts = [start(channel, KV + 'Put', field(2, entry('other', 5_000))) for _ in range(20)]
            assert all(is_ok(put.result()) for put in puts), call.__name__
        node.page('healthz')


def test_a_burst_of_calls_gets_every_value(stack):
    node = Node(stack, '64M')
    node.put('key', 200_000)
    channels = [node.channel() for _ in range(4)]
    for call in [get_and_put, get] * 4:
        calls = [start(channel, *call('key')) for channel in channels * 100]
        assert all(content(200_000) in call.result() for call in calls)


def test_cancelled_calls_leave_their_turn_to_the_next(stack):
    node = Node(stack, '64M')
    node.put('key', 1_000_000)
    channel = node.channel()
    for _ in range(5):
        call_without_reading(node, [get('key')] * 50).close()
        calls = [start(channel, *get_and_put('key')) for _ in range(40)]
        for call in calls[::2]:
            call.cancel()
        assert all(content(1_000_000) in call.result() for call in calls[1::2])


def test_a_response_takes_over_the_memory_of_its_request(stack):
    node = Node(stack, '64M')
    channels = [node.channel() for _ in range(12)]
    served = 0
    for turn in range(6):
        keys = [f'{turn}/{i}' for i in range(len(channels))]
        calls = [start(channel, *put_and_get(key, 1_000_000)) for channel, key in zip(channels, keys)]
        for key, response in zip(keys, [b'' if call.exception() else call.result() for call in calls]):
            is_written = len(unary(node.port, *get(key))) > 1_000_000
            assert is_written == (content(1_000_000) in response), (key, response[:100])
            served += is_written
    assert served >= 24, served


def test_many_readers_leave_memory_for_new_calls(stack):
    node = Node(stack, '64M')
    node.put('key', 100_000)
    for _ in range(120):
        call_without_reading(node, [get('key')])
    channel = node.channel()
    puts = [start(channel, KV + 'Put', field(2, entry('other', 1))) for _ in range(50)]
    assert all(is_ok(put.result()) for put in puts)


def test_short_reads_overtake_a_waiting_write_and_writes_do_not(stack):
    node = Node(stack, '64M')
    node.put('long', 4_000_000)
    node.put('short', 4_000)
    put = KV + 'Put', field(2, entry('written', 2))
    call_without_reading(node, [get('long'), get_and_put('long'), get('short'), get('short'), put])
    assert node.metric('waits_bytes_total') == 2
    assert unary(node.port, *get('written')) == unary(node.port, *get('absent'))


def test_a_waiting_write_ends_when_its_right_is_revoked(stack):
    tokens = pathlib.Path(WORK, 'tokens')
    tokens.touch(0o600)
    tokens.write_text('write anonymous\n')
    node = Node(stack, '64M', '--grpc-tokens', str(tokens))
    node.put('long', 4_000_000)
    connection = call_without_reading(node, [get('long'), get_and_put('long')])
    tokens.write_text('read anonymous\n')
    node.process.send_signal(signal.SIGHUP)
    assert any(kind == HEADERS and stream == 3 for kind, _, stream, *_ in frames(connection))
    assert unary(node.port, *get('written')) == unary(node.port, *get('absent'))


fixture = contextlib.ExitStack
