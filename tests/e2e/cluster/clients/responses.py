"""A node whose responses together exceed its memory: responses.py GOBLIN SCRATCH [TEST...]"""
import os
import struct
import sys

sys.path += [os.path.join(os.path.dirname(__file__), '../..', name) for name in ('overload', 'cluster/rig')]
from clients import TIMEOUT_S, content
from grpc_client import COORDINATION, END_HEADERS, END_STREAM, KV, entry, field, is_ok
from http2 import DATA, HEADERS, PING, SETTINGS, frame, frames, header_block
from single_node import Node, run_tests

SIZES = {'long': 100_000, 'short': 2_000}


def get(key):
    return KV + 'Get', field(2, entry(key))


def get_and_put(key):
    return KV + 'Transaction', field(3, field(2, entry(key))) + field(3, field(1, entry('written', 1)))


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


def a_client_that_does_not_read_leaves_memory_for_others(stack):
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


def a_burst_of_calls_gets_every_value(stack):
    node = Node(stack, '64M')
    node.put('key', 200_000)
    channels = [node.channel() for _ in range(4)]
    for call in [get_and_put, get] * 4:
        calls = [start(channel, *call('key')) for channel in channels * 100]
        assert all(content(200_000) in call.result() for call in calls)


def cancelled_calls_leave_their_turn_to_the_next(stack):
    node = Node(stack, '64M')
    node.put('key', 1_000_000)
    channel = node.channel()
    for _ in range(5):
        call_without_reading(node, [get('key')] * 50).close()
        calls = [start(channel, *get_and_put('key')) for _ in range(40)]
        for call in calls[::2]:
            call.cancel()
        assert all(content(1_000_000) in call.result() for call in calls[1::2])


run_tests(a_client_that_does_not_read_leaves_memory_for_others, a_burst_of_calls_gets_every_value,
          cancelled_calls_leave_their_turn_to_the_next)
