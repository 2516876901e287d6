"""A cluster of one node, for the tests of its limits."""
import json
import socket
import subprocess
import tempfile
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import grpc

from clients import TIMEOUT_S
from grpc_client import KV, Call, entry, field, is_ok, unary, watch_of
from launch import Server, metric_in, reserved_port, until
from testbed import GOBLIN, WORK


def first_events(receive):
    """Skips the heartbeats of a prefix watch that waits, which have only a header."""
    while (response := receive()) and is_ok(response) and len(response) == 2 + response[1]:
        pass
    return response


class Node:
    def __init__(self, stack, memory, *options):
        self.stack, self.work = stack, stack.enter_context(tempfile.TemporaryDirectory(dir=WORK))
        peer, self.port = (stack.enter_context(reserved_port()) for _ in range(2))
        self.address = f'127.0.0.1:{self.port}'
        run('cluster', 'init', self.work + '/node', '--id=1', '--size=1G' if memory == '256M' else '--size=256M', '--memory', memory,
            f'--member=1=127.0.0.1:{peer},{self.address}')
        self.process = Server.serve(
            self.work, '--cluster', self.work + '/node', '--memory', memory, '--grpc', self.address,
            '--http', '127.0.0.1:0', '--memcache', '127.0.0.1:0', '--threads', '2',
            '--election-timeout', '10s', '--stall-timeout', '10m', '--request-timeout', '10m', *options)
        stack.callback(self.process.end)
        until(lambda: json.loads(self.page('_cluster'))['ready'], 'the node', TIMEOUT_S)

    def page(self, path):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f'http://{self.process.addresses["http"]}/{path}', timeout=TIMEOUT_S) as response:
            return response.read().decode()

    def metric(self, name):
        return metric_in(self.page('metrics'), 'goblin_server_' + name)

    def channel(self, *options):
        return self.stack.enter_context(grpc.insecure_channel(
            self.address, [('grpc.enable_http_proxy', 0), ('grpc.use_local_subchannel_pool', 1), *options]))

    def connect(self, port):
        return self.stack.enter_context(socket.create_connection(('127.0.0.1', port), TIMEOUT_S))

    def put(self, key, size):
        assert is_ok(unary(self.port, KV + 'Put', field(2, entry(key, size)))), (key, size)

    def watch(self, is_prefix, *options):
        path, request = watch_of('config', is_prefix)
        responses = self.channel(*options).unary_stream(path)(request)
        assert is_ok(first_events(lambda: next(responses)))
        return responses

    def call(self, path, request):
        call = Call(self.port, path, request)
        self.stack.callback(call.close)
        return call

    def fill_with_watchers(self):
        calls = []
        while True:
            call = self.call(*watch_of('config', len(calls) % 2))
            if not is_ok(first_events(call.receive)):
                return calls
            calls.append(call)

    def check_reserve(self):
        self.put('other', 1000)
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(lambda _: run('lock', '--grpc', self.address, 'job', '--', 'sleep', '0.3'), range(2)))
        run('cluster', 'status', '--server', self.process.addresses['http'])
        assert unary(self.port, '/gringofts.app.protos.AppNetAdmin/GetAppliedIndex', b'')
        self.page('healthz')


def run(*words):
    subprocess.run([GOBLIN, *words], check=True, stdout=subprocess.DEVNULL, timeout=TIMEOUT_S)
