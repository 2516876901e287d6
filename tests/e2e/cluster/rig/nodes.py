"""Real node processes for the cluster tests, and small HTTP and memcached clients."""
import errno
import http.client
import json
import os
import signal
import socket
import struct
import subprocess

import launch

PATIENCE_S = 120  # only ends a test that hangs
ELECTION = '300ms'
STEADY = '10s'  # an election timeout that no stall of a busy machine reaches
NETWORK_ERRORS = (OSError, http.client.HTTPException)
ATTEMPTS_MAX = 10  # of a step that elections interrupt

# The temporary errors of docs/reference/cluster-guarantees.md. After those in NOT_APPLIED, nothing has been written.
NOT_APPLIED = ('the cluster is unavailable', 'this node is overloaded')
UNKNOWN_OUTCOME = 'the outcome of the write is unknown'


def expect(got, wanted):
    assert got == wanted, f'expected {wanted!r:.300}, got {got!r:.300}'


def until(what, attempt):
    """Returns the first true result of attempt(). Network errors count as false."""
    return launch.until(attempt, what, PATIENCE_S, pause_s=0.02, ignore=NETWORK_ERRORS)


def is_temporary(text, errors=(*NOT_APPLIED, UNKNOWN_OUTCOME)):
    """Whether a response or a message, as bytes or text, reports one of the temporary errors."""
    return any((error.encode() if isinstance(text, bytes) else error) in text for error in errors)


def reserve(name):
    """Takes a lock that all tests see, until this process ends. False if it is taken already."""
    lock = socket.socket(socket.AF_UNIX)
    try:
        lock.bind(f'\0goblin-test-{name}')
    except OSError as error:
        lock.close()
        if error.errno != errno.EADDRINUSE:
            raise
        return False
    lock.detach()
    return True


def free_ports():
    """Unused ports that stay free while a node is down: they are reserved against other tests, and
    below the ranges of the kernel and of `goblin cluster dev`."""
    for i in range(10000):
        port = 10000 + (os.getpid() * 64 + i) % 10000
        if not reserve(f'port-{port}'):
            continue
        with socket.socket() as probe:
            try:
                probe.bind(('127.0.0.1', port))
            except OSError:
                continue
        yield port


def connect(port, timeout):
    """A socket that closes with a reset, so that thousands of them leave nothing in TIME_WAIT."""
    made = socket.create_connection(('127.0.0.1', port), timeout)
    made.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))
    made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return made


class Program:
    """The goblin program."""

    def __init__(self, path):
        self.path = path

    def attempt(self, *words):
        return subprocess.run([self.path, *map(str, words)], capture_output=True, text=True,
                              timeout=PATIENCE_S, check=False)

    def run(self, *words):
        done = self.attempt(*words)
        assert done.returncode == 0, f'{words}: {done.stderr}'
        return done.stdout

    def refuses(self, code, message, *words):
        done = self.attempt(*words)
        if message not in done.stderr and is_temporary(done.stderr, NOT_APPLIED):
            done = self.served(*words)
        assert done.returncode == code and message in done.stderr, f'{words}: {done}'

    def served(self, *words):
        """Like attempt, but repeated after a temporary error. The command may run twice."""
        def attempt():
            done = self.attempt(*words)
            return (done.returncode == 0 or not is_temporary(done.stderr)) and done
        return until(words, attempt)

    def insist(self, *words):
        """Repeats a membership change that the cluster may refuse for a while, until it is made,
        perhaps by an attempt whose outcome was unknown."""
        made = {'add': 'has this id or peer address already', 'remove': 'no member has this id'}
        said = set()

        def attempt():
            done = self.attempt(*words)
            if words[1] in made and made[words[1]] in done.stderr:
                if any(UNKNOWN_OUTCOME in text for text in said):
                    return True
            if done.returncode != 0 and done.stderr not in said:
                said.add(done.stderr)
                print('  retrying after:', done.stderr.strip(), flush=True)
            return done.returncode == 0
        until(words, attempt)


class Memcache:
    """One connection."""

    def __init__(self, port, timeout=PATIENCE_S):
        self.socket = connect(port, timeout)
        self.file = self.socket.makefile('rb')

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.file.close()
        self.socket.close()

    def line(self):
        line = self.file.readline()
        if not line.endswith(b'\r\n'):
            raise ConnectionError('the connection ended')
        return line[:-2]

    def ask(self, request):
        self.socket.sendall(request + b'\r\n')
        return self.line()

    def get_all(self, keys):
        """{key: (value, version)} of those that exist. A server error raises ConnectionError."""
        found = {}
        for start in range(0, len(keys), 200):
            part = keys[start:start + 200]
            self.socket.sendall(b'gets ' + ' '.join(part).encode() + b'\r\n')
            while (line := self.line()) != b'END':
                if not line.startswith(b'VALUE '):
                    raise ConnectionError(line.decode())
                _, key, _, size, version = line.split()
                value = self.file.read(int(size))
                expect(self.line(), b'')
                found[key.decode()] = (value, int(version))
        return found


class Node:
    """A node whose directory is `base`, with its options in base.ini and its log in base.log."""

    def __init__(self, program, number, base):
        self.program, self.id, self.dir = program, number, base
        self.ports = {}
        self.pid = None
        self.process = None  # None if `goblin cluster dev` started it

    def configure(self, ports, *listeners, **options):
        self.ports = {name: next(ports) for name in ('peer-listen', 'http', 'memcache', *listeners)}
        options = {'cluster': self.dir, 'memory': '128M', 'threads': 1, 'log': 'info',
                   'election-timeout': ELECTION, **{name: self.at(name) for name in self.ports},
                   **{name.replace('_', '-'): value for name, value in options.items()}}
        with open(self.dir + '.ini', 'w', encoding='utf-8') as file:
            file.writelines(f'{name} = {value}\n' for name, value in options.items())
        return self

    def init(self, *options):
        return self.program.run('cluster', 'init', self.dir, '--id', self.id, '--size', '256M',
                                '--memory', '128M', *options)

    def at(self, name):
        return f'127.0.0.1:{self.ports[name]}'

    def start(self, *options, environment=None):
        self.process = launch.Server(
            [self.program.path, 'serve', '--quiet', '--config', self.dir + '.ini', *options],
            log=self.dir + '.log', env={**os.environ, **(environment or {})})
        self.pid = self.process.pid

    def send(self, number):
        os.kill(self.pid, number)

    def end(self, number, codes=(0,)):
        """Signals the node and waits for its end, by that signal or, at SIGTERM, with a code."""
        if self.process is None:
            self.send(number)
            until(f'the end of node {self.id}', lambda: not os.path.exists(f'/proc/{self.pid}'))
        else:
            self.process.stop(number, PATIENCE_S, codes)
        self.pid = self.process = None

    def request(self, method, path, body=None, headers=None, timeout=PATIENCE_S):
        """(status, body, headers)"""
        connection = http.client.HTTPConnection('127.0.0.1', self.ports['http'])
        connection.sock = connect(self.ports['http'], timeout)
        try:
            connection.request(method, path, body, headers or {})
            response = connection.getresponse()
            return response.status, response.read(), response.headers
        finally:
            connection.close()

    def served(self, method, path, body=None, headers=None):
        """Like request, but repeated after a temporary error. A write may be applied twice, so it
        can get 204 for 201, or 404 for 204."""
        def attempt():
            response = self.request(method, path, body, headers)
            return not (response[0] == 503 and is_temporary(response[1])) and response
        return until(f'{method} {path} at node {self.id}', attempt)

    def memcache(self, timeout=PATIENCE_S):
        return Memcache(self.ports['memcache'], timeout)

    def status(self):
        return json.loads(self.request('GET', '/_cluster')[1])

    def is_ready(self):
        assert self.process is None or self.process.poll() is None, f'node {self.id} has ended'
        return self.request('GET', '/readyz')[0] == 200

    def put(self, key, value):
        """Repeats the write until it is acknowledged."""
        def attempt():
            status, body, _ = self.request('PUT', '/' + key, value)
            assert status in (201, 204, 503), (status, body)
            return status != 503
        until(f'a write at node {self.id}', attempt)

    def read_all(self, keys):
        """Memcache.get_all, repeated until it is answered."""
        def attempt():
            with self.memcache() as client:
                return [client.get_all(list(keys))]
        return until(f'a read at node {self.id}', attempt)[0]


def settle(nodes):
    """Waits until all are ready and follow one of them, which it returns."""
    def leader():
        if not all(node.is_ready() for node in nodes):
            return None
        leaders = {node.status()['leader'] for node in nodes}
        return next((node for node in nodes if leaders == {node.id}), None)
    return until(f'a leader among nodes {[node.id for node in nodes]}', leader)


def make_leader(nodes, wanted):
    """Transfers leadership until all follow `wanted`."""
    def attempt():
        if settle(nodes) is wanted:
            return True
        wanted.program.insist('cluster', 'transfer', wanted.id, '--server', wanted.at('http'))
        return False
    until(f'node {wanted.id} to lead', attempt)


def start_steady(nodes, environment=lambda node: None):
    """Starts three or more voters with the timeout STEADY. The first of them leads.

    The first election would take as long as the timeout. So the last node starts with a short one,
    wins, hands over and is restarted.
    """
    def start(node, timeout):
        node.start('--election-timeout', timeout, environment=environment(node))

    for node in reversed(nodes):  # lower ids dial higher ones, and pause after a failure
        start(node, ELECTION if node is nodes[-1] else STEADY)
        until(f'the status of node {node.id}', node.status)
    until('ready followers', lambda: all(m.get('ready') for m in settle(nodes).status()['members']))
    nodes[-1].end(signal.SIGTERM)
    start(nodes[-1], STEADY)
    make_leader(nodes, nodes[0])


def leader_and_term(nodes):
    """Like settle, but also returns the term in which that node leads."""
    def attempt():
        leader = settle(nodes)
        status = leader.status()
        return status['leader'] == leader.id and (leader, status['term'])
    return until('a leader and its term', attempt)


def in_one_term(nodes, step):
    """Returns step(leader), for a repeatable step whose checks hold only while that node leads. A
    failure is raised unless the term has changed meanwhile; then the step is repeated."""
    for attempts_left in reversed(range(ATTEMPTS_MAX)):
        leader, term = leader_and_term(nodes)
        try:
            return step(leader)
        except (AssertionError, *NETWORK_ERRORS) as error:
            if attempts_left == 0 or leader_and_term(nodes)[1] == term:
                raise
            print(f'  repeating a step after an election: {error!r:.300}', flush=True)
