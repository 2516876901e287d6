"""Runs Redis clients against a cluster while a test injects faults, and checks their history.

The history must be strictly serializable: the transactions appear to run one at a time, in an order
that agrees with real time.

Each write has a unique word, its token. A Redis transaction appends its token to two strings,
`first` and `second`, and adds it to a set. These three keys are called a pair, and the clients move
to a new pair after WRITES_PER_PAIR writes. memcached clients append only to `first`, and their
tokens begin with "m". The final value of `first` thus lists all writes in their order, so the check
needs no search. For example, if it is "a m b ", a read may have seen "a m ", but never "a b ".

A write's outcome is OK (acknowledged), REFUSED (certainly not made) or UNKNOWN. The check reports:

    repeated   a token appears twice
    lost       an acknowledged write is missing
    refused    a refused write is present
    moved      a token does not end at the length that its APPEND returned
    torn       the keys of a pair show only a part of a transaction
    invented   a read saw a value that is no prefix of the final one

history.violations then checks the order against real time, with the length of `first` as the
version. A test creates Appends, calls progress() after its faults, and finally calls finish().
"""
import collections
import random
import threading
import time

from history import OK, REFUSED, UNKNOWN, Op, violations
from nodes import NETWORK_ERRORS, until
from protocols import refusal
from resp import Client, Error

TIMEOUT_S = 2
WRITES_PER_PAIR = 400
PADDING = '.' * 300  # gives the sets tables
NOTHING_WRITTEN = ('READONLY', 'MOVED', 'TRYAGAIN', 'CLUSTERDOWN', 'EXECABORT')
SCRIPT = """redis.call('append', KEYS[2], ARGV[1]) redis.call('sadd', KEYS[3], ARGV[2])
return redis.call('append', KEYS[1], ARGV[1])"""

# `length` is the reply of an APPEND, if known. A read has the two values, and a snapshot also the set's size.
Write = collections.namedtuple('Write', 'pair token length begun ended outcome')
Read = collections.namedtuple('Read', 'pair first second members begun ended')


def keys_of(pair):
    return [f'{name}-{pair}' for name in ('first', 'second', 'set')]


def by_redis(value):
    return [token for token in value.split() if not token.startswith(b'm')]


def pair_violations(writes, reads, first, second, members):
    """`first`, `second` and `members` are the final state."""
    ends, length = {}, 0
    for token in first.split():
        length += len(token) + 1
        if ends.setdefault(token, length) != length:
            yield f'repeated: {token}'
    if by_redis(first) != second.split() or sorted(second.split()) != sorted(members):
        yield 'torn: the final values differ'
    ops = []
    for write in writes:
        end = ends.get(write.token)
        if (write.outcome, end is None) in ((OK, True), (REFUSED, False)) or write.length not in (None, end):
            yield f'{"lost" if end is None else "refused" if write.outcome == REFUSED else "moved"}: {write}'
        elif end is not None:
            ops.append(Op('', True, write.token, end, write.begun, write.ended, write.outcome, 0, ''))
    for read in reads:
        ours, theirs = by_redis(read.first), read.second.split()
        if not (first.startswith(read.first) and second.startswith(read.second)):
            yield f'invented: {read!r:.200}'
        elif len(theirs) < len(ours) or read.members is not None and not len(ours) == len(theirs) == read.members:
            yield f'torn: {len(ours)}, {len(theirs)} and {read.members} tokens'
        else:
            last = (read.first.split() or [None])[-1]
            ops.append(Op('', False, last, len(read.first), read.begun, read.ended, OK, 0, ''))
    yield from violations(ops)


def test_checker():
    """The checker passes a good history and catches each planted fault."""
    def found(*more, first=b'a m b ', second=b'a b ', members=(b'a', b'b')):
        ops = [Write(0, b'a', 2, 0, 1, OK), Write(0, b'm', None, 2, 3, OK), Write(0, b'b', None, 4, 5, UNKNOWN),
               Write(0, b'c', None, 4, 5, REFUSED), Read(0, b'a m ', b'a ', 1, 4, 5), *more]
        return ' '.join(pair_violations([op for op in ops if isinstance(op, Write)],
                                        [op for op in ops if isinstance(op, Read)], first, second, members))
    assert not found()
    for kind, text in (('lost', found(Write(0, b'd', None, 6, 7, OK))),
                       ('repeated', found(first=b'a m b a ')),
                       ('refused', found(first=b'a m b c ', second=b'a b c ', members=(b'a', b'b', b'c'))),
                       ('torn', found(members=(b'a',))), ('torn', found(Read(0, b'a m b ', b'a ', None, 6, 7))),
                       ('torn', found(Read(0, b'a m ', b'a b ', 2, 6, 7))),
                       ('stale', found(Read(0, b'a ', b'a ', 1, 6, 7))),
                       ('invented', found(Read(0, b'a m x ', b'a ', 1, 6, 7)))):
        assert kind in text, (kind, text)


def first_error(replies):
    flat = [item for reply in replies for item in (reply if isinstance(reply, list) else [reply])]
    return next((item for item in flat if isinstance(item, Error)), None)


class Appends:
    """One client for each node, which mostly reads there. Writes follow the leader."""

    def __init__(self, nodes, seed):
        self.nodes, self.writes, self.reads, self.stopping = nodes, [], [], False
        self.acknowledged = 0
        self.threads = [threading.Thread(target=self.run, args=(node, random.Random(seed * 100 + node.id)),
                                         daemon=True) for node in nodes]
        for thread in self.threads:
            thread.start()

    def read(self, client, pair, rng):
        first, second, members = keys_of(pair)
        begun = time.monotonic_ns()
        if rng.random() < 0.5:
            replies = [*client.pipeline(['GET', first], ['GET', second]), None]
        else:
            replies = client.multi(['GET', first], ['GET', second], ['SCARD', members])
        if error := first_error([replies]):
            assert error.startswith(NOTHING_WRITTEN) or 'may or may not' in error, error
        else:
            self.reads.append(Read(pair, replies[0] or b'', replies[1] or b'', replies[2], begun, time.monotonic_ns()))

    def write(self, client, pair, token, rng):
        """Returns the outcome and the new length."""
        first, second, members = keys_of(pair)
        text, member = token + ' ', token + PADDING
        if rng.random() < 0.5:
            replies = [client('EVAL', SCRIPT, 3, first, second, members, text, member)]
        else:
            replies = client.pipeline(['MULTI'], ['APPEND', second, text], ['SADD', members, member],
                                      ['APPEND', first, text], ['EXEC'])[-1:]
        if error := first_error(replies):
            assert error.startswith(NOTHING_WRITTEN) or 'may or may not' in error, error
            return REFUSED if error.startswith(NOTHING_WRITTEN) else UNKNOWN, None
        return OK, replies[0][-1] if isinstance(replies[0], list) else replies[0]

    def append_by_memcached(self, node, pair, token):
        with node.memcache(TIMEOUT_S) as client:
            line = client.ask(f'append {keys_of(pair)[0]} 0 0 {len(token) + 1}\r\n{token} '.encode())
        return {b'STORED': OK, b'NOT_STORED': REFUSED}.get(line) or refusal(line), None

    def run(self, own, rng):
        clients, target, serial = {}, own, 0
        while not self.stopping:
            serial += 1
            pair, draw = self.acknowledged // WRITES_PER_PAIR, rng.random()
            token = f'{"m" if draw > 0.9 else "r"}{own.id}-{serial}'
            node, begun, result = target if 0.5 <= draw <= 0.9 else own, time.monotonic_ns(), (REFUSED, None)
            try:
                if node not in clients:
                    clients[node] = Client(node.ports['redis'])
                    clients[node].socket.settimeout(TIMEOUT_S)
                result = UNKNOWN, None
                if draw < 0.5:
                    self.read(clients[node], pair, rng)
                elif draw <= 0.9:
                    result = self.write(clients[node], pair, token, rng)
                else:
                    result = self.append_by_memcached(node, pair, token)
            except NETWORK_ERRORS:
                if node in clients:
                    clients.pop(node).close()
            if draw >= 0.5:
                self.writes.append(Write(pair, token.encode(), result[1], begun, time.monotonic_ns(), result[0]))
                self.acknowledged += result[1] is not None
                target = target if result[0] == OK else rng.choice(self.nodes)
            time.sleep(0.002 if node in clients else 0.02)

    def progress(self, writes):
        goal = self.acknowledged + writes

        def reached():
            assert all(thread.is_alive() for thread in self.threads), 'a Redis client has failed'
            return self.acknowledged >= goal
        until('acknowledged Redis writes', reached)

    def finish(self):
        """Stops the clients, and returns the violations that the final state of any node shows."""
        self.stopping = True
        for thread in self.threads:
            thread.join()
        print('Redis reads', len(self.reads), 'writes', dict(collections.Counter(op.outcome for op in self.writes)))
        assert self.reads and self.acknowledged
        return [text for node in self.nodes for pair in {op.pair for op in self.writes}
                for text in self.check(node, pair)]

    def check(self, node, pair):
        def read_state():
            first, second, members = keys_of(pair)
            replies = Client(node.ports['redis']).multi(['GET', first], ['GET', second], ['SMEMBERS', members])
            return not first_error([replies]) and replies
        first, second, members = until(f'a read at node {node.id}', read_state)
        return pair_violations([op for op in self.writes if op.pair == pair],
                               [op for op in self.reads if op.pair == pair], first or b'', second or b'',
                               [member.rstrip(b'.') for member in members])
