"""goblin watch and goblin lock against real nodes."""
import contextlib
import json
import os
import pathlib
import pty
import signal
import socket
import subprocess
import sys

from nodes import PATIENCE_S, Program, expect, until
from setups import TOKENS, dev_cluster, secure_node, steady_cluster
from testbed import BUILD, GOBLIN, WORK

program, work = Program(GOBLIN), WORK


def start(*words, errors=None):
    return subprocess.Popen([program.path, *words], stdout=subprocess.PIPE, stderr=errors, text=True)


def holder(*words):
    """A holder, and a grandchild that has left the session and ignores SIGTERM."""
    process = start('lock', *words, '--', 'sh', '-c',
                    'setsid sh -c \'trap "" TERM; echo $$; exec sleep 200\' & wait')
    return process, f'/proc/{int(process.stdout.readline())}'


def ctrl_c_ends_lock_by_the_signal(is_stalled):
    """A stalled holder learns of the signal and of the command's end at the same time."""
    pid, terminal = pty.fork()
    if pid == 0:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        os.execv(program.path, [program.path, 'lock', *server, 'c', '--', sys.executable, '-c',
                                'import signal; signal.signal(2, signal.SIG_DFL); print(); signal.pause()'])
    os.read(terminal, 100)
    if is_stalled:
        os.kill(pid, signal.SIGSTOP)
        os.waitpid(pid, os.WUNTRACED)
    os.write(terminal, b'\x03')
    if is_stalled:
        guard = pathlib.Path(f'/proc/{pid}/task/{pid}/children').read_text().split()[0]
        until('the end of the guard', lambda: ') Z ' in pathlib.Path(f'/proc/{guard}/stat').read_text())
        os.kill(pid, signal.SIGCONT)
    expect(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]), -signal.SIGINT)
    os.close(terminal)
    program.run('lock', *server, '--wait', '0', 'c', 'true')


def an_omitted_value_is_not_an_empty_one():
    nodes[1].put('large', bytes(4 << 20))
    watch = start('watch', *server, '--prefix', 'large')
    expect(watch.stdout.readline().split('\t')[3], '\\omitted: 4194304 bytes\n')
    watch.stdout.close()
    expect(watch.wait(PATIENCE_S), 0)


@contextlib.contextmanager
def commands_end_before_their_locks_pass_on():
    """The holders are killed and stopped, and their locks expire while the body runs. A stopped
    holder's command is ended a tenth of the TTL before that, which must be longer than a stall."""
    cases = []
    for number, code in ((signal.SIGKILL, -signal.SIGKILL), (signal.SIGSTOP, 3)):
        first, child = holder(*server, '--ttl', '20s', number.name)
        first.send_signal(number)
        second = start('lock', *server, number.name, '--', 'test', '!', '-e', child)
        cases.append((first, code, second))
    yield
    for first, code, second in cases:
        expect(second.wait(PATIENCE_S), 0)
        first.send_signal(signal.SIGCONT)
        expect(first.wait(PATIENCE_S), code)


def an_outage_is_reported_and_outlasted(leader, *followers):
    through = ('--server', followers[0].at('http'))
    watch = start('watch', *through, 'k', errors=subprocess.PIPE)
    expect(watch.stdout.readline().split()[0], 'synced')
    first, child = holder(*through, '--ttl', '6s', 'o')
    for node in followers:
        node.send(signal.SIGSTOP)
    waiter = start('lock', '--server', leader.at('http'), '--wait', '5m', 'o', 'true')
    with contextlib.suppress(subprocess.TimeoutExpired):
        waiter.wait(11)  # longer than one attempt
    expect((first.wait(PATIENCE_S), os.path.exists(child)), (3, False))
    assert 'no leader can be reached' in watch.stderr.readline()
    for node in followers:
        node.send(signal.SIGCONT)
    expect(waiter.wait(PATIENCE_S), 0)
    assert 'connected again' in watch.stderr.readline()
    watch.stdout.close()
    expect(watch.wait(PATIENCE_S), 0)


def wait_covers_a_node_that_is_not_up_yet():
    listener = socket.socket()
    listener.bind(('127.0.0.1', 0))  # it refuses connections until it listens
    waiter = start('lock', '--server', '%s:%d' % listener.getsockname(), '--wait', '5m', 'w', 'true')
    with contextlib.suppress(subprocess.TimeoutExpired):
        waiter.wait(0.5)
    expect(waiter.poll(), None)
    listener.listen()
    listener.settimeout(PATIENCE_S)
    with listener, listener.accept()[0] as asker:
        asker.recv(4096)
        body = nodes[1].request('GET', '/_cluster')[1]
        asker.sendall(b'HTTP/1.0 200 OK\r\nGoblin-Cluster: 1\r\n\r\n' + body)
    expect(waiter.wait(PATIENCE_S), 0)


def test_wrong_usage():
    program.refuses(2, '--server is required', 'watch', 'k')
    program.refuses(2, 'whole number', 'lock', '--ttl', '1500ms', 'k', 'true')
    program.refuses(2, 'one address', 'watch', '--server', '127.0.0.1:1,127.0.0.1:2', 'k')
    program.refuses(2, 'not a URL', 'watch', '--grpc', 'http://127.0.0.1:1', 'k')


def test_watch_and_lock():
    global nodes, server
    with steady_cluster(program, work, '256M') as nodes, contextlib.ExitStack() as stack:
        server = ('--server', nodes[1].at('http'))
        stack.enter_context(commands_end_before_their_locks_pass_on())
        subprocess.run([f'{BUILD}/tests/cluster_ranges_test', nodes[1].at('grpc')], check=True,
                       timeout=PATIENCE_S)
        nodes[1].put('k', b'\xff')
        watch = start('watch', *server, '--json', 'k')
        expect(json.loads(watch.stdout.readline())['value_hex'], 'ff')
        expect(json.loads(watch.stdout.readline())['event'], 'synced')
        until('the delete', lambda: nodes[1].request('DELETE', '/k')[0] != 503)
        expect(json.loads(watch.stdout.readline())['event'], 'delete')
        watch.stdout.close()
        expect(watch.wait(PATIENCE_S), 0)

        program.refuses(127, 'No such file', 'lock', *server, 'a', '--', f'{work}/absent')
        first, child = holder(*server, 'a')
        program.refuses(1, 'is taken', 'lock', *server, '--wait', '0', 'a', 'true')
        first.terminate()
        expect((first.wait(PATIENCE_S), os.path.exists(child)), (128 + signal.SIGTERM, False))
        ctrl_c_ends_lock_by_the_signal(is_stalled=False)
        ctrl_c_ends_lock_by_the_signal(is_stalled=True)
        wait_covers_a_node_that_is_not_up_yet()
        an_omitted_value_is_not_an_empty_one()
        with dev_cluster(program, work) as others:  # a short election timeout shows an outage soon
            an_outage_is_reported_and_outlasted(*others)


def test_tokens_and_certificates():
    with secure_node(program, work) as node:
        with open(f'{work}/token', 'w', encoding='utf-8') as file:
            file.write(TOKENS['write'])
        for trust in ('--insecure', f'--ca-file={work}/ca.pem'):
            words = ('lock', '--grpc', node.at('grpc'), trust, '--cert-file', f'{work}/node.pem',
                     '--key-file', f'{work}/node.key', 'a', 'true')
            program.refuses(3, '--token-file', *words)
            program.run(*words, '--token-file', f'{work}/token')
        words = ('lock', '--grpc', node.at('grpc'), '--insecure', '--token-file', f'{work}/token', 'a', 'true')
        for names in (('node.pem', 'node.key'), ('node.key', 'node.pem')):
            with open(f'{work}/both.pem', 'wb') as file:
                subprocess.run(['cat', *names], cwd=work, stdout=file, check=True)
            program.run(*words, '--cert-file', f'{work}/both.pem')
