"""Checks that Redis clients find a cluster's new leader after a fault, and that no write is lost.

Redis libraries find the server for writes, the master, by asking a Sentinel: a service that names
the master and announces each change with the event +switch-master. Goblin's nodes act as Sentinels
themselves, and name their leader. The libraries differ in when they ask, so each subclass of
Strategy imitates one of five common libraries. A Writer is a thread that keeps writing with one
strategy.

No strategy reacts to the error READONLY, because most versions of the libraries do not. The
libraries' own pauses, such as the 5 s before Jedis subscribes again, are cut to PAUSE_S, because
the server cannot shorten them.

Each writer appends consecutive numbers to keys of its own. The final values must contain every
acknowledged number, no refused one, and none twice. A test creates Seekers, calls expect_writes()
after each fault, and finally calls finish(). With GOBLIN_TIME_BOUNDS=1, a writer that reaches the
leader late is a violation too.
"""
import contextlib
import os
import random
import select
import threading
import time

from appends import NOTHING_WRITTEN
from history import OK, REFUSED, UNKNOWN
from nodes import ELECTION, until
from resp import Client, Error

IS_TIMED = os.environ.get('GOBLIN_TIME_BOUNDS') == '1'
ELECTION_S = int(ELECTION.removesuffix('ms')) / 1000
LIMIT_S = 30  # without time bounds
PAUSE_S = 0.05
TIMEOUT_S = 60  # as in Lettuce, so that no writer escapes a silent node by its own timeout
WRITES_PER_KEY = 200
QUESTION = 'SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster'


def connect(port):
    client = Client(port)
    client.socket.settimeout(TIMEOUT_S)
    return client


def has_input(client):
    return select.select([client.socket], [], [], 0)[0]


def ask(client):
    address = client(*QUESTION)
    return address and int(address[1])


class Connections(dict):
    """Connections by port, which are opened on demand."""

    def __missing__(self, port):
        self[port] = connect(port)
        return self[port]

    def drop(self, port):
        if port in self:
            self.pop(port).close()

    @contextlib.contextmanager
    def dropping(self, port):
        """Ends the block at a network error, and closes the connection."""
        try:
            yield
        except OSError:
            self.drop(port)

    def subscribe(self, port):
        """The reader is unbuffered afterwards, so that has_input sees each event."""
        client = self[port]
        client.input = client.socket.makefile('rb', buffering=0)
        client('SUBSCRIBE', '+switch-master')

    def announced(self, port):
        """Yields the master's port from each event that has arrived."""
        while has_input(self[port]):
            yield int(self[port].read()[2].split()[4])


class Strategy:
    """find_master returns the port for the next write, or None. `data` has the connections for writes."""

    def __init__(self, sentinels, rng):
        self.sentinels, self.rng, self.master = sentinels, rng, None
        self.data, self.askers, self.listeners = Connections(), Connections(), Connections()


class Lettuce(Strategy):
    """Asks only when its data connection has closed, and only the first Sentinel that completes a new handshake."""

    def find_master(self):
        if self.master in self.data:
            return self.master
        for port in self.sentinels:
            with contextlib.suppress(OSError), contextlib.closing(connect(port)) as client:
                if isinstance(client('HELLO', 2), Error):
                    continue
                self.master = ask(client)
                return self.master
        return None


class Jedis(Strategy):
    """Has a thread for each Sentinel, which asks once for each connection and then subscribes. Writers use the
    last address that any thread was told."""

    def __init__(self, sentinels, rng):
        super().__init__(sentinels, rng)
        for port in sentinels:
            threading.Thread(target=self.listen, args=(port,), daemon=True).start()

    def listen(self, port):
        listeners = Connections()
        while True:
            with listeners.dropping(port):
                master = ask(listeners[port])
                if master:
                    self.master = master
                listeners.subscribe(port)
                while select.select([listeners[port].socket], [], []):
                    for master in listeners.announced(port):
                        self.master = master
            time.sleep(PAUSE_S)

    def find_master(self):
        return self.master


class GoRedis(Strategy):
    """Asks for each new data connection, and stays with one Sentinel until that names no master. Its events
    close the connections to other servers."""

    def find_master(self):
        for port in list(self.listeners):
            with self.listeners.dropping(port):
                if any(master != self.master for master in self.listeners.announced(port)):
                    self.data.drop(self.master)
        if self.master in self.data:
            return self.master
        for port in [*self.askers, *self.rng.sample(self.sentinels, len(self.sentinels))]:
            with self.askers.dropping(port):
                self.master = ask(self.askers[port])
                if self.master and port not in self.listeners:
                    self.listeners.subscribe(port)
                if self.master:
                    return self.master
            self.askers.drop(port)
            self.listeners.drop(port)
        return None


class Redisson(Strategy):
    """Polls the Sentinels in a random order, on connections that stay open, until one names a master. It then
    keeps only the Sentinels that this one lists."""

    def find_master(self):
        for port in self.rng.sample(self.sentinels, len(self.sentinels)):
            with self.askers.dropping(port):
                master = ask(self.askers[port])
                listed = self.askers[port]('SENTINEL', 'SENTINELS', 'mymaster')
                if listed:
                    self.sentinels = [port, *(int(entry[entry.index(b'port') + 1]) for entry in listed)]
                if master:
                    self.master = master
                    break
        return self.master


class StackExchange(Strategy):
    """Stays connected to the master and all replicas, reads a server's role only when it connects, and writes
    to one that it knows as a master. Sentinels only add to the servers that it knows."""

    def __init__(self, sentinels, rng):
        super().__init__(sentinels, rng)
        self.is_master = {}

    def learn_servers(self):
        for port in self.sentinels:
            with self.askers.dropping(port):
                client = self.askers[port]
                assert b'redis_mode:sentinel' in client('INFO', 'server')
                replicas = client('SENTINEL', 'REPLICAS', 'mymaster')
                for server in [ask(client), *(int(entry[entry.index(b'port') + 1]) for entry in replicas)]:
                    if server:
                        self.is_master.setdefault(server, False)

    def find_master(self):
        for port in self.is_master:
            if port in self.data and has_input(self.data[port]):
                self.data.drop(port)
            if port not in self.data:
                self.is_master[port] = False
                with self.data.dropping(port):
                    self.is_master[port] = b'role:master' in self.data[port]('INFO', 'replication')
        masters = [port for port, is_master in self.is_master.items() if is_master]
        if not masters:
            self.learn_servers()
        return next(iter(masters), None)


def violations(outcomes, stored):
    """Compares the outcome of each numbered write with the numbers in the final values."""
    kept = set(stored)
    if len(kept) != len(stored):
        yield 'a write was repeated'
    for number, outcome in enumerate(outcomes):
        if outcome == OK and number not in kept:
            yield f'write {number} was lost'
        if outcome == REFUSED and number in kept:
            yield f'write {number} was refused, but made'


def test_checker():
    outcomes = [OK, UNKNOWN, REFUSED]
    assert not [*violations(outcomes, [0]), *violations(outcomes, [0, 1])]
    for stored in [1], [0, 0], [0, 2]:
        assert list(violations(outcomes, stored)), stored


class Writer(threading.Thread):
    def __init__(self, strategy, first):
        """`first` is the node that the strategy asks first."""
        super().__init__(name=f'{type(strategy).__name__}-{first.id}', daemon=True)
        self.strategy, self.stopping = strategy, False
        self.outcomes = []
        self.successes = []  # when each acknowledged write began and ended
        self.start()

    def key(self, number):
        return f'{self.name}-{number // WRITES_PER_KEY}'

    def write(self, port):
        number, begun, outcome = len(self.outcomes), time.monotonic(), REFUSED
        with self.strategy.data.dropping(port):
            client = self.strategy.data[port]
            outcome = UNKNOWN
            reply = client('APPEND', self.key(number), f'{number} ')
            if not isinstance(reply, Error):
                outcome = OK
                self.successes.append((begun, time.monotonic()))
            elif reply.startswith(NOTHING_WRITTEN):
                outcome = REFUSED
            else:
                assert 'may or may not' in reply, reply
        self.outcomes.append(outcome)

    def run(self):
        while not self.stopping:
            port = self.strategy.find_master()
            if port:
                self.write(port)
            time.sleep(PAUSE_S)

    def await_write(self, since):
        """Returns the time until the end of the first acknowledged write that began after `since`."""
        known = max(0, len(self.successes) - 1000)
        while True:
            assert self.is_alive(), f'{self.name} has failed'
            for begun, ended in self.successes[known:]:
                if begun > since:
                    return ended - since
            assert time.monotonic() < since + LIMIT_S, f'{self.name} does not reach the leader'
            time.sleep(0.02)

    def check(self, node):
        def read():
            keys = [self.key(number) for number in range(0, len(self.outcomes), WRITES_PER_KEY)]
            values = Client(node.ports['redis'])('MGET', *keys)
            return not isinstance(values, Error) and values
        stored = [int(word) for value in until('the final values', read) for word in (value or b'').split()]
        return [f'{self.name}: {text}' for text in violations(self.outcomes, stored)]


class Seekers:
    """One writer for each strategy. Lettuce depends on its first Sentinel, so it has one for each node."""

    def __init__(self, nodes, seed):
        self.nodes, self.writers, self.late = nodes, [], []
        rng = random.Random(seed)
        kinds = [(Lettuce, node) for node in nodes]
        kinds += [(kind, rng.choice(nodes)) for kind in (Jedis, GoRedis, Redisson, StackExchange)]
        for kind, first in kinds:
            listener = 'redis-sentinel' if kind is StackExchange else rng.choice(('redis', 'redis-sentinel'))
            ports = [node.ports[listener] for node in sorted(nodes, key=lambda node: node is not first)]
            self.writers.append(Writer(kind(ports, random.Random(rng.random())), first))

    def expect_writes(self):
        """Call after a fault, or after its repair. The time counts from when all running nodes listen.

        The bound is three election timeouts, and two of the writer's own pauses. Raft cannot bound the number of
        elections, so each one after the first counts as a further fault.
        """
        running = [node for node in self.nodes if node.pid is not None]
        term = max(until(f'the status of node {node.id}', node.status)['term'] for node in running)
        since = time.monotonic()
        times = {writer.name: writer.await_write(since) for writer in self.writers}
        elections = max(node.status()['term'] for node in running) - term
        slowest = max(times, key=times.get)
        bound_s = 3 * ELECTION_S * max(elections, 1) + 2 * PAUSE_S
        text = f'{slowest} wrote last, after {times[slowest]:.2f} s; term {term} rose by {elections}'
        print(' ', text, flush=True)
        if IS_TIMED and times[slowest] > bound_s:
            self.late.append(f'late: {text}')

    def finish(self):
        """Stops the writers, and returns the violations that the final state of any node shows."""
        for writer in self.writers:
            writer.stopping = True
        for writer in self.writers:
            writer.join()
        return [text for writer in self.writers for node in self.nodes for text in writer.check(node)] + self.late
