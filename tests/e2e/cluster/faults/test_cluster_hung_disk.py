"""Nodes whose disks hang.

It needs a mount namespace of its own. The cases run at once, since each waits out a 10 s deadline.
"""
import concurrent.futures
import contextlib
import http.client
import os
import queue
import shutil
import signal
import socket
import subprocess
import threading

from testbed import GOBLIN, IS_ROOT, WORK, isolate, need_grpc, need_tools, skip, skip_part

need_tools('mkfs.ext4', 'fsfreeze')
if not (IS_ROOT and os.access('/dev/loop-control', os.W_OK) and isolate('-m')):
    skip('no loop devices or mount namespaces')
os.environ['GRPC_ENABLE_FORK_SUPPORT'] = '0'  # the children only exec
need_grpc('goblin_kv.proto')

import grpc

import goblin_kv_pb2 as kv
from nodes import PATIENCE_S, Node, Program, expect, free_ports, settle, until
from observe import await_line, metric

program, work = Program(GOBLIN), WORK
ports = free_ports()
pool = concurrent.futures.ThreadPoolExecutor(64)
UNAVAILABLE = b'the cluster is unavailable'
UNKNOWN = b'the outcome of the write is unknown'
FREEZES_MAX = 3


def run(*words):
    subprocess.run(words, check=True)


def create(name, count, **options):
    nodes = [Node(program, i, f'{work}/{name}-{i}').configure(ports, 'grpc', **options)
             for i in range(1, count + 1)]
    return nodes, [f'--member={node.id}={node.at("peer-listen")},{node.at("grpc")}' for node in nodes]


def make_image(node):
    with open(node.dir + '.img', 'wb') as image:
        image.truncate(400 << 20)
    run('mkfs.ext4', '-q', '-b', '4096', node.dir + '.img')
    os.mkdir(node.dir)
    return node.dir + '.img'


@contextlib.contextmanager
def frozen(node):
    run('fsfreeze', '--freeze', node.dir)
    try:
        yield
    finally:
        run('fsfreeze', '--unfreeze', node.dir)


class Watchdog:
    """Plays systemd, and counts how often it is fed."""

    def __init__(self, node):
        self.feeds = 0
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind(node.dir + '.notify')
        self.environment = {'NOTIFY_SOCKET': node.dir + '.notify', 'WATCHDOG_USEC': '300000'}
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self):
        while True:
            if self.socket.recv(4096) == b'WATCHDOG=1':
                self.feeds += 1


class Grpc:
    def __init__(self, node):
        self.channel = grpc.insecure_channel(node.at('grpc'), [('grpc.enable_http_proxy', 0)])

    def reads_stale(self, key):
        call = self.channel.unary_unary('/goblin.proto.KVStore/Get', kv.Get.Request.SerializeToString,
                                        kv.Get.Response.FromString)
        try:
            response = call(kv.Get.Request(entry={'key': key}, allowStale=True), timeout=PATIENCE_S)
        except grpc.RpcError as error:
            expect(error.code(), grpc.StatusCode.UNAVAILABLE)
            return False
        return response.header.code == kv.OK

    def watch(self, key):
        """A future that is done when the server has ended the watch. None if it cannot begin yet."""
        requests = queue.Queue()
        requests.put(kv.Watch.Request(createReq={'entries': [{'key': key}]}))
        call = self.channel.stream_stream('/goblin.proto.KVStore/Watch',
                                          kv.Watch.Request.SerializeToString,
                                          kv.Watch.Response.FromString)
        responses = call(iter(requests.get, None), timeout=PATIENCE_S)
        try:
            code = next(responses).header.code
        except grpc.RpcError as error:
            expect(error.code(), grpc.StatusCode.UNAVAILABLE)
            code = kv.GENERAL_ERROR
        if code in (kv.NOT_LEADER, kv.GENERAL_ERROR):
            requests.put(None)
            return None
        expect(code, kv.OK)

        def follow():
            try:
                list(responses)
            except grpc.RpcError as error:
                assert error.code() != grpc.StatusCode.DEADLINE_EXCEEDED, 'the watch goes on'
            requests.put(None)
        return pool.submit(follow)


def write(node, key, size=1):
    with node.memcache() as client:
        return client.ask(b'set %s 0 0 %d\r\n%s' % (key.encode(), size, bytes(size)))


def await_stall(node):
    until(f'the stall of {node.dir}', lambda: node.status()['stalled'])
    status = node.status()
    expect((status['role'], status['leader'], status['ready']), ('follower', 0, False))
    expect(node.request('GET', '/readyz')[0], 503)
    expect(metric(node, 'goblin_cluster_stalled'), 1)
    await_line(node, 'the disk does not answer')


def recovers(nodes):
    settle(nodes)
    await_line(nodes[0], 'the disk answers again')
    nodes[0].put('after', b'1')
    expect(nodes[0].read_all(['after'])['after'][0], b'1')
    until('an end to all uploads', lambda: metric(nodes[0], 'goblin_server_streams') == 0)
    for node in nodes:
        node.end(signal.SIGTERM)


def freeze_the_leader(nodes, watchdog, prefix):
    """Returns whether the freeze caught a write in progress. An election or a stall just before
    the writes can prevent that, but all other checks hold even then."""
    hung, client = nodes[0], Grpc(nodes[0])
    settle(nodes)
    hung.put('key', b'1')
    until('a stale read', lambda: client.reads_stale(b'key'))
    until('the watchdog', lambda: watchdog.feeds)

    def watch_at_the_leader():
        program.insist('cluster', 'transfer', 1, '--server', hung.at('http'))
        begun = client.watch(b'key')
        return hung.status()['role'] == 'leader' and begun
    watch = until('a watch at the leader', watch_at_the_leader)
    with frozen(hung):
        # These overflow the journal's buffers, so the node's thread blocks with some in its hands.
        writes = {f'{prefix}{i}': pool.submit(write, hung, f'{prefix}{i}', 200000) for i in range(12)}
        await_stall(hung)
        feeds = watchdog.feeds
        late = pool.submit(write, hung, 'late')
        read = pool.submit(hung.request, 'GET', '/key')
        change = pool.submit(hung.request, 'PUT', '/_cluster/demote?id=3')
        assert not client.reads_stale(b'key')
        watch.result()
        assert UNAVAILABLE in late.result()
        expect((read.result()[0], change.result()[0]), (503, 503))
        answers = {key: future.result() for key, future in writes.items()}
        assert watchdog.feeds <= feeds + 1, 'the watchdog is still fed'
        nodes[1].put('key', b'2')
    until('the watchdog', lambda: watchdog.feeds > feeds + 1)
    found = hung.read_all(['key', 'late', *answers])
    expect((found['key'][0], 'late' in found), (b'2', False))
    for key, answer in answers.items():
        assert UNKNOWN in answer or (key in found) == (answer == b'STORED'), (key, answer)
    assert all(member['voter'] for member in hung.status()['members'])
    print('the writes during the freeze got', set(answers.values()), flush=True)
    return any(UNKNOWN in answer for answer in answers.values())


def frozen_leader(nodes, members):
    hung = nodes[0]
    run('mount', '-o', 'loop', make_image(hung), hung.dir)
    watchdog = Watchdog(hung)
    for node in nodes:
        node.init(*members)
        node.start(environment=watchdog.environment if node is hung else {})
    assert any(freeze_the_leader(nodes, watchdog, f'early{i}-') for i in range(FREEZES_MAX)), \
        'no write had an unknown outcome'
    recovers(nodes)


def frozen_upload(nodes, members):
    """Only a worker touches the disk."""
    node = nodes[0]
    run('mount', '-o', 'loop', make_image(node), node.dir)
    node.init(*members)
    node.start()
    node.put('key', b'1')
    with frozen(node):
        assert UNAVAILABLE in write(node, 'long', 2 << 20)
        await_stall(node)
    expect(node.read_all(['long']), {})
    recovers(nodes)


@contextlib.contextmanager
def on_nbd(node):
    """Mounts the node's directory on a drive that a process serves, and yields that process."""
    image, fuse = make_image(node), node.dir + '.fuse'
    os.mkdir(fuse)
    with contextlib.ExitStack() as stack:
        drive = subprocess.Popen(['nbdkit', '--foreground', '--pidfile', image + '.pid',
                                  '--unix', image + '.sock', 'file', image])
        stack.callback(drive.wait)
        stack.callback(drive.kill)
        until('nbdkit', lambda: os.path.exists(image + '.pid'))  # written once it listens
        bridge = subprocess.Popen(['nbdfuse', fuse, '--unix', image + '.sock'])
        stack.callback(bridge.wait)
        stack.callback(bridge.kill)
        until('nbdfuse', lambda: os.path.exists(fuse + '/nbd'))
        stack.callback(run, 'umount', '--lazy', fuse)
        device = subprocess.check_output(
            ['losetup', '--find', '--show', '--direct-io=on', fuse + '/nbd'], text=True).strip()
        stack.callback(run, 'losetup', '--detach', device)
        run('mount', device, node.dir)
        stack.callback(run, 'umount', '--lazy', node.dir)
        yield drive


def fetches(node, key):
    try:
        return node.request('GET', '/' + key)[0] == 200
    except (http.client.IncompleteRead, ConnectionError):
        return False


def hung_reads(nodes, members):
    """Only the loop's reader touches the disk."""
    node, value = nodes[0], os.urandom(200000)
    with on_nbd(node) as drive:
        node.init(*members)
        node.start()
        for key in ('first', 'second'):
            node.put(key, value)
        node.end(signal.SIGTERM)
        node.start('--residency', 'fixed')
        settle(nodes)
        for i in range(40):  # pushes the values out of the write buffers
            node.put(f'filler{i}', value)
        drive.send_signal(signal.SIGSTOP)
        try:
            os.waitid(os.P_PID, drive.pid, os.WSTOPPED)  # until then its threads still serve
            reads = [pool.submit(fetches, node, 'first'), pool.submit(Grpc(node).reads_stale, b'second')]
            await_stall(node)
            expect([read.result() for read in reads], [False, False])
            expect(node.status()['stalled'], 1)
        finally:
            drive.send_signal(signal.SIGCONT)
        expect(node.read_all(['first'])['first'][0], value)
        recovers(nodes)


def test_hung_disks():
    cases = [pool.submit(frozen_leader, *create('leader', 3, leader_reads='lease')),
             pool.submit(frozen_upload, *create('upload', 1))]
    if shutil.which('nbdkit') and shutil.which('nbdfuse') and os.path.exists('/dev/fuse'):
        cases.append(pool.submit(hung_reads, *create('reads', 1)))
    else:
        skip_part('reads that hang: there is no nbdkit, nbdfuse or /dev/fuse')
    concurrent.futures.wait(cases)
    for case in cases:
        case.result()
