"""Prefix watches that start together all reach their marker."""
import os
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor

from testbed import GOBLIN, WORK, need_grpc

need_grpc('goblin_kv.proto', 'goblin_coordination.proto')

import grpc

import goblin_coordination_pb2 as co
import goblin_kv_pb2 as kv
from nodes import PATIENCE_S, STEADY, Node, Program, expect, free_ports, settle, until
from observe import log_lines, metric

program, work = Program(GOBLIN), WORK
node = Node(program, 1, f'{work}/node').configure(
    free_ports(), 'grpc', memory='64M', threads=2, residency='fixed',
    election_timeout=STEADY, stall_timeout='10m')
OPTIONS = [('grpc.enable_http_proxy', 0), ('grpc.use_local_subchannel_pool', 1),
           ('grpc.http2.bdp_probe', 0), ('grpc.http2.lookahead_bytes', 16384)]


def fill(prefix, count, size):
    values = {f'{prefix}{i:04}'.encode(): os.urandom(size) for i in range(count)}
    for key, value in values.items():
        node.put(key.decode(), value)
    return values


def watch(prefix):
    channel = grpc.insecure_channel(node.at('grpc'), OPTIONS)
    call = channel.unary_stream('/goblin.v1.Coordination/WatchPrefix',
                                co.WatchPrefixRequest.SerializeToString,
                                co.WatchPrefixResponse.FromString)
    return channel, call(co.WatchPrefixRequest(prefix=prefix.encode()), timeout=5 * PATIENCE_S)


def expect_listing(watcher, values):
    """The one stream must bring every key once, in order, and then the marker."""
    channel, stream = watcher
    wanted = iter(values.items())
    with channel:
        for response in stream:
            assert response.header.code == 200, response.header
            for event in response.events:
                if event.kind == co.Event.SYNCED:
                    expect(next(wanted, None), None)
                    return
                expect((event.entry.key, event.entry.value), next(wanted))
    raise AssertionError('the stream has ended')


def expect_listings_beside_writers(prefix, values):
    """A burst of long writes keeps the node busy, so that it refuses a listing's first read."""
    until('unread pages', lambda: metric(node, 'goblin_server_network_bytes') > 2_000_000)
    for _ in range(10):
        with ThreadPoolExecutor(8) as pool:
            writes = [pool.submit(node.served, 'PUT', '/busy', bytes(900_000)) for _ in range(16)]
            expect_listing(watch(prefix), values)
        for write in writes:
            assert write.result()[0] in (201, 204), write.result()


def a_crowd_is_served(prefix, count, size):
    """The pages of all need several times the network memory, and none is read at first."""
    values = fill(prefix, count, size)
    few = fill('few-' + prefix, 3, 100)
    crowd = [watch(prefix) for _ in range(60)]
    expect_listing(watch('few-' + prefix), few)
    expect(node.request('PUT', '/beside-' + prefix, bytes(100_000))[0], 201)
    expect_listings_beside_writers('few-' + prefix, few)
    with ThreadPoolExecutor(len(crowd)) as pool:
        list(pool.map(lambda watcher: expect_listing(watcher, values), crowd))


def watchers_that_do_not_read_make_way():
    node.end(signal.SIGTERM)
    node.start('--stall-timeout', '30s')
    settle([node])
    fill('unread/', 8, 2_000_000)
    values = fill('read/', 2, 2_000_000)
    warnings = len(log_lines(node, 'limit reached'))
    channel, unread = watch('unread/')
    until('an unread page', lambda: metric(node, 'goblin_server_network_bytes') > 2_000_000)
    expect_listing(watch('read/'), values)
    until('an end before the stall timeout', lambda: len(log_lines(node, 'limit reached')) > warnings)
    unread.cancel()
    channel.close()


class Overloaded(grpc.GenericRpcHandler):
    """Refuses watches as an overloaded node does, and passes other calls to the real one."""

    def __init__(self):
        self.channel = grpc.insecure_channel(node.at('grpc'), OPTIONS)

    def service(self, details):
        refusal = co.WatchPrefixResponse(
            header={'code': kv.GENERAL_ERROR, 'message': 'the node is overloaded'})

        def respond(request, _):
            if 'Watch' in details.method:
                return refusal.SerializeToString()
            return self.channel.unary_unary(details.method)(request, timeout=PATIENCE_S)
        return grpc.unary_unary_rpc_method_handler(respond)


def overload_is_not_called_a_lack_of_leader():
    server = grpc.server(ThreadPoolExecutor(2), [Overloaded()])
    address = f'127.0.0.1:{server.add_insecure_port("127.0.0.1:0")}'
    server.start()
    watcher = subprocess.Popen([program.path, 'watch', '--grpc', address, '--balanced', '--prefix', 'x'],
                               stderr=subprocess.PIPE, text=True)
    try:
        line = watcher.stderr.readline()
        assert 'the cluster is overloaded' in line, line
    finally:
        watcher.kill()
        watcher.wait()


def test_crowds_of_watchers():
    node.init('--member', f'1={node.at("peer-listen")},{node.at("grpc")}', '--memory', '64M')
    node.start()
    settle([node])
    a_crowd_is_served('short/', 100, 8000)
    a_crowd_is_served('long/', 2, 900_000)
    watchers_that_do_not_read_make_way()
    overload_is_not_called_a_lack_of_leader()
    node.end(signal.SIGTERM)
