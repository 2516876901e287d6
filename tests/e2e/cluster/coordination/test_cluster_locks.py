"""goblin lock and goblin watch in adverse conditions."""
import contextlib
import os
import re
import signal
import socket
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

from http2 import DATA, HEADERS, SETTINGS, frame, frames, header_block
from nodes import ATTEMPTS_MAX, PATIENCE_S, Program, expect, settle, until
from setups import TOKENS, lone_node, secure_node, steady_cluster
from testbed import GOBLIN, WORK, skip, succeeds

if not succeeds('unshare', '-rpf', '--mount-proc', 'true'):
    skip('no process namespaces')

AS_PROCESS_ONE = ('unshare', '-rpf', '--mount-proc', '--kill-child')
program, work = Program(GOBLIN), WORK


def start(*words, launcher=()):
    return subprocess.Popen([*launcher, program.path, *words], stdin=subprocess.PIPE,
                            stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def hold(script, *words, launcher=()):
    """Returns the holder, and the first line that the script has printed."""
    holder = start('lock', *words, '--', 'sh', '-c', script, launcher=launcher)
    line = holder.stdout.readline()
    assert line, holder.stderr.read()
    return holder, line.strip()


def expect_end(process, code, message=''):
    got = process.wait(PATIENCE_S)
    said = process.stderr.read()
    assert got == code and message in said, (got, said)


def child_of(pid):
    def children():
        with open(f'/proc/{pid}/task/{pid}/children', encoding='ascii') as file:
            return file.read().split()
    return int(until('a child', children)[0])


class Relay:
    """Forwards connections. A request that holds `trigger` begins an outage, once `spared` such
    messages have passed."""

    def __init__(self, trigger, spared=0):
        self.listener = socket.create_server(('127.0.0.1', 0))
        self.address = '%s:%d' % self.listener.getsockname()
        self.trigger, self.spared, self.is_down = trigger, spared, False

    def carry(self, source, sink):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                if self.is_down:
                    continue
                if self.trigger is not None and self.trigger in data:
                    self.spared -= 1
                    if self.spared < 0:
                        self.trigger, self.is_down = None, True
                sink.sendall(data)

    def serve(self, port):
        while True:
            ends = self.listener.accept()[0], socket.create_connection(('127.0.0.1', port))
            for pair in (ends, ends[::-1]):
                threading.Thread(target=self.carry, args=pair, daemon=True).start()


def a_lost_answer_is_recognized(relay, node):
    threading.Thread(target=relay.serve, args=(node.ports['grpc'],), daemon=True).start()
    waiter = start('lock', '--grpc', relay.address, '--ttl', '1h', '--wait', '1h', 'nightly',
                   'true')
    assert 'no leader can be reached' in waiter.stderr.readline()  # the attempt has been given up
    expect(node.request('GET', '/nightly')[0], 200)
    relay.is_down = False
    expect_end(waiter, 0)
    expect(node.request('GET', '/nightly')[0], 404)


def a_wait_that_ends_in_an_outage_says_so():
    """A slow first attempt leaves too little of --wait to notice the outage, or to begin it."""
    follower.put('occupied', b'another holder')
    for _ in range(ATTEMPTS_MAX):
        relay = Relay(b'occupied', spared=1)  # the attempt is answered, but the watch is not
        threading.Thread(target=relay.serve, args=(follower.ports['grpc'],), daemon=True).start()
        done = program.attempt('lock', '--grpc', relay.address, '--balanced', '--wait', '5s',
                               'occupied', 'true')
        if not relay.is_down:
            assert done.returncode == 1 and 'is taken' in done.stderr, done
            continue
        assert done.returncode == 3 and 'is taken' not in done.stderr, done
        if 'no leader can be reached' in done.stderr:
            break
    assert 'no leader can be reached' in done.stderr, done
    assert re.search(r'lock: \w.*; check goblin cluster status', done.stderr), done


def a_port_that_leads_to_a_follower_is_enough():
    for words in (server, server[:2]):
        watch = start('watch', *words, '--prefix', 'f')
        expect(watch.stdout.readline().split()[0], 'synced')
        program.run('lock', *words, '--wait', '1m', 'f', 'true')
        expect([watch.stdout.readline().split()[0] for _ in range(2)], ['put', 'delete'])
        watch.stdout.close()
        expect_end(watch, 0)


def the_lock_is_taken_in_the_named_cluster():
    """The address that one cluster has recorded leads to another."""
    os.mkdir(f'{work}/far')
    os.mkdir(f'{work}/near')
    with contextlib.ExitStack() as stack:
        near = stack.enter_context(lone_node(program, f'{work}/near'))
        far = stack.enter_context(lone_node(program, f'{work}/far', near.at('grpc')))
        settle([near]).put('other', b'value')
        settle([far]).put('job', b'another holder')
        program.refuses(1, '', 'lock', '--grpc', far.at('grpc'), '--wait', '0', 'job', 'true')

        def is_refused():  # a slow answer proves nothing
            done = program.attempt('lock', '--server', far.at('http'), '--wait', '0', 'job', 'true')
            return done.returncode == 3 and 'lead to another cluster' in done.stderr
        until('the refusal', is_refused)


def serve_one_watch(listener, value):
    """Plays a node that has `value` at version 5, and fails after it has said so."""
    def field(number, data):
        return bytes([number << 3 | 2, len(data)]) + data

    route = field(2, field(3, field(3, field(1, b''))))
    state = field(3, field(1, b'k') + field(2, value) + b'\x18\x05\x20\x01')
    with listener.accept()[0] as client, contextlib.suppress(OSError):
        client.recv(24, socket.MSG_WAITALL)
        client.sendall(frame(SETTINGS, 0, 0))
        for kind, _, stream, request in frames(client):
            if kind != DATA:
                continue
            is_watch = len(request) > 5
            message = field(1, b'\x08\xc8\x01') + (state if is_watch else route)
            client.sendall(frame(HEADERS, 4, stream, header_block({':status': '200'})) +
                           frame(DATA, 0, stream, len(message).to_bytes(5, 'big') + message))
            if is_watch:
                client.shutdown(socket.SHUT_WR)
            else:
                client.sendall(frame(HEADERS, 5, stream, header_block({'grpc-status': '0'})))


def a_second_value_of_one_version_is_printed():
    listener = socket.create_server(('127.0.0.1', 0))
    values = [b'busy']

    def serve():
        while True:
            serve_one_watch(listener, values[-1])

    threading.Thread(target=serve, daemon=True).start()
    watch = start('watch', '--grpc', '%s:%d' % listener.getsockname(), '--balanced', 'k')
    expect([watch.stdout.readline() for _ in range(2)], ['put\t5\tk\tbusy\n', 'synced\t5\tk\n'])
    values.append(b'done')
    expect(watch.stdout.readline(), 'put\t5\tk\tdone\n')
    watch.stdout.close()
    expect_end(watch, 0)


def a_broken_lock_ends_the_command():
    for method, body in (('DELETE', None), ('PUT', b'other'), ('PUT', bytes((4 << 20) + 1))):
        holder, pid = hold('echo $$; read line', *server, '--ttl', '1h', 'b')
        until('the break', lambda: follower.request(method, '/b', body)[0] != 503)
        expect_end(holder, 3, 'deleted or overwritten')
        expect(os.path.exists(f'/proc/{pid}'), False)
        until('the delete', lambda: follower.request('DELETE', '/b')[0] == 404)


def a_loss_after_the_end_keeps_the_exit_code():
    holder, _ = hold('echo; read line; exit 0', *server, '--ttl', '12s', 'e')
    guard = child_of(holder.pid)
    holder.send_signal(signal.SIGSTOP)
    holder.stdin.close()
    until('the expiry', lambda: follower.request('GET', '/e')[0] == 404)
    os.kill(guard, 0)  # it has not been collected, so the lock was not released
    holder.send_signal(signal.SIGCONT)
    expect_end(holder, 0, 'after the command had ended')


def process_one_ends_on_signals():
    holder, _ = hold('echo; read line', *server, '--ttl', '1h', 'p', launcher=AS_PROCESS_ONE)
    for number in (signal.SIGTERM, signal.SIGHUP):
        waiter = start('lock', *server, 'p', 'echo', 'ran', launcher=AS_PROCESS_ONE)
        pid = child_of(waiter.pid)
        child_of(pid)  # its guard, which starts once signals are handled
        os.kill(pid, number)
        expect_end(waiter, 128 + number)
        expect(waiter.stdout.read(), '')
        watch = start('watch', *server, 'p', launcher=AS_PROCESS_ONE)
        expect(watch.stdout.readline().split()[0], 'put')
        os.kill(child_of(watch.pid), number)
        expect_end(watch, 128 + number)
    os.kill(child_of(holder.pid), signal.SIGTERM)
    expect_end(holder, 128 + signal.SIGTERM)
    expect(follower.request('GET', '/p')[0], 404)


def a_rotated_token_is_named(node):
    with open(f'{work}/token', 'w', encoding='utf-8') as file:
        file.write(TOKENS['write'])
    holder, _ = hold('echo; read line', '--grpc', node.at('grpc'), '--insecure', '--cert-file',
                     f'{work}/node.pem', '--key-file', f'{work}/node.key', '--token-file',
                     f'{work}/token', '--ttl', '10s', 't')
    with open(f'{work}/tokens', 'w', encoding='utf-8') as file:
        file.write('write rotated-0123456789abcdef\n')
    node.send(signal.SIGHUP)
    expect_end(holder, 3, '--token-file')


def start_hidden_cluster(stack):
    """Three nodes whose recorded gRPC addresses refuse connections. Returns a follower."""
    def closed_address(_):
        closed = stack.enter_context(socket.socket())
        closed.bind(('127.0.0.1', 0))
        return '%s:%d' % closed.getsockname()
    return stack.enter_context(steady_cluster(program, work, '128M', closed_address))[1]


def test_locks_and_watches():
    global follower, server
    with contextlib.ExitStack() as cleanup:
        lossy = Relay(b'nightly')
        lone = cleanup.enter_context(lone_node(program, work, lossy.address))
        secure = cleanup.enter_context(secure_node(program, work))
        follower = start_hidden_cluster(cleanup)
        server = ('--grpc', follower.at('grpc'), '--balanced')
        pool = ThreadPoolExecutor()  # these mostly wait for timeouts
        slow = [pool.submit(a_lost_answer_is_recognized, lossy, lone),
                pool.submit(a_wait_that_ends_in_an_outage_says_so),
                pool.submit(a_rotated_token_is_named, secure),
                pool.submit(a_loss_after_the_end_keeps_the_exit_code)]
        program.refuses(2, '--balanced needs --grpc', 'watch', '--server', '127.0.0.1:1', '--balanced',
                        'k')
        a_port_that_leads_to_a_follower_is_enough()
        the_lock_is_taken_in_the_named_cluster()
        a_second_value_of_one_version_is_printed()
        a_broken_lock_ends_the_command()
        process_one_ends_on_signals()
        for test in slow:
            test.result(PATIENCE_S)
