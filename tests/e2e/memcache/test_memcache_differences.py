"""Sends the same random commands to memcached and to `goblin memcached`, and compares answers,
counters and contents.

GOBLIN_SEED is the first seed, GOBLIN_DIFFER_SEEDS their number.

What is not compared is what docs/reference/memcached-protocol.md lists under "Differences from memcached".
"""
import base64
import collections
import os
import random
import re
import subprocess
import time

import commands
import wire
from testbed import GOBLIN, WORK, need_tools, skip

STEPS = 500
COUNTERS = '''cmd_get cmd_set cmd_flush cmd_touch cmd_meta get_hits get_misses delete_hits
    delete_misses incr_hits incr_misses decr_hits decr_misses cas_hits cas_misses cas_badval
    touch_hits touch_misses store_too_large store_no_memory auth_cmds auth_errors total_items
    evictions'''.split()
CLOCK_S = 2  # memcached's clock moves in whole seconds


class Difference(Exception):
    pass


def short(value):
    text = re.sub(r'(.{1,4}?)\1{20,}', lambda m: f'<{m[1]} x {len(m[0]) // len(m[1])}>', repr(value))
    return text[:1000]


def words(line):
    """memcached returns a key in base64 if it was stored so, Goblin if it was asked for so."""
    parts = line.split(b' ')
    if parts[0] == b'ME':
        return parts[:1] + parts[2:]
    if b'b' in parts[2:] and parts[0] != b'VALUE':
        at = parts.index(b'b', 2)
        parts[at - 1:at + 1] = [b'k' + base64.b64decode(parts[at - 1][1:])]
    return parts


class Pair:
    """Everything is done to both servers; memcached's is first."""

    def __init__(self, servers, seed, item_max):
        self.servers = servers
        self.rng = random.Random(seed)
        self.commands = commands.Commands(self.rng, item_max)
        self.connections = {}
        self.versions = [{0: 0}, {0: 0}]  # each server's cas values, as the other calls them
        self.history = collections.deque(maxlen=30)
        self.delay_s = 0  # the longest exchange; the servers may see a command this far apart

    def connect(self, protocol):
        if protocol not in self.connections:
            self.connections[protocol] = [server.connect() for server in self.servers]
            for connection in self.connections[protocol]:
                assert getattr(connection, protocol)(b'') == []  # chooses the protocol
        return self.connections[protocol]

    def disconnect(self, protocol):
        for connection in self.connections.pop(protocol, []):
            connection.close()

    def same_cas(self, theirs, ours):
        return (self.versions[0].setdefault(theirs, ours) == ours and
                self.versions[1].setdefault(ours, theirs) == theirs)

    def same_word(self, theirs, ours):
        """Of a meta answer."""
        name = re.match(rb'(c|cas=|t|exp=|la=|fetch=|cls=|size=)(-?\d+|yes|no)$', theirs)
        if not name or not ours.startswith(name[1]):
            return theirs == ours
        if name[1] in (b'la=', b'fetch=', b'cls=', b'size='):
            return True
        left, right = int(name[2]), int(ours[len(name[1]):])
        if name[1] in (b'c', b'cas='):
            return self.same_cas(left, right)
        if -1 in (left, right):
            return left == right
        tolerance_s = CLOCK_S + 2 * self.delay_s  # when a time is set, and when it is read
        if name[1] == b'exp=':  # 1.6.18 has the sign wrong, and 32 bits
            return abs((-left) % 2**32 - right) <= tolerance_s
        return abs((0 if left > 2**32 - 10**6 else left) - right) <= tolerance_s

    def same_line(self, theirs, ours):
        left, right = words(theirs), words(ours)
        if len(left) != len(right):
            return False
        if left[0] == b'VALUE' and len(left) == 5:
            return left[:4] == right[:4] and self.same_cas(int(left[4]), int(right[4]))
        if left[0] in (b'HD', b'VA', b'NS', b'EX', b'NF', b'ME'):
            return all(map(self.same_word, left, right))
        return theirs == ours

    def same_response(self, theirs, ours):
        return theirs._replace(cas=0) == ours._replace(cas=0) and self.same_cas(theirs.cas, ours.cas)

    def exchange(self, protocol, batch):
        connections = self.connect(protocol)
        begun = time.monotonic()
        answers = [getattr(connection, protocol)(b''.join(command(who) for command in batch))
                   for who, connection in enumerate(connections)]
        self.delay_s = max(self.delay_s, time.monotonic() - begun)
        self.history.append((batch, answers))
        same = self.same_line if protocol == 'text' else self.same_response
        if len(answers[0]) != len(answers[1]) or not all(map(same, *answers)):
            raise Difference('the answers differ')
        if connections[0].closed != connections[1].closed:
            raise Difference(f'closed: {[connection.closed for connection in connections]}')
        if connections[0].closed:
            self.disconnect(protocol)
        return answers

    def compare_counters(self, names):
        theirs, ours = (connection.stats() for connection in self.connect('text'))
        different = {name: (theirs[name], ours[name]) for name in names if theirs[name] != ours[name]}
        if different:
            raise Difference(f'the counters differ: {different}')

    def look(self, key):
        """Compares an object, and learns its cas."""
        theirs, ours = self.exchange('binary', [lambda _: wire.packet(wire.GET, key)])
        if theirs[0].status == 0:
            self.commands.seen.setdefault(key, []).append((theirs[0].cas, ours[0].cas))

    def compare_contents(self):
        for key in commands.KEYS + commands.ODD_KEYS:
            self.look(key)
            name = key if key in commands.KEYS else base64.b64encode(key) + b' b'
            self.exchange('text', [lambda _, name=name: b'mg %s t u\r\n' % name])

    def step(self):
        c = self.commands
        protocol = self.rng.choice(['text', 'text', 'binary'])
        if protocol == 'text':
            plain = [c.text_store] * 3 + [c.text_get, c.text_change, c.text_other, c.meta_get,
                                          c.meta_get, c.meta_set, c.meta_set, c.meta_delete]
            deltas, flush, end = [c.text_delta, c.meta_delta, c.meta_delta], c.text_flush, c.text_end
            reset = b'stats reset\r\n'
        else:
            plain = [c.binary_store] * 4 + [c.binary_get] * 3 + [c.binary_delete, c.binary_other]
            deltas, flush, end = [c.binary_delta] * 2, c.binary_flush, c.binary_end
            reset = wire.packet(wire.STAT, b'reset')
        kind = self.rng.choices(['one', 'many', 'look', 'flush', 'reset', 'end', 'long key'],
                                [65, 12, 18, 1, 2, 2, 0.5])[0]
        if kind in ('one', 'many'):
            # Only the first is arithmetic: memcached pads a number unless a response still holds it.
            batch = [self.rng.choice(plain + deltas)()]
            batch += [self.rng.choice(plain)() for _ in range(4 if kind == 'many' else 0)]
            # Only the first is long: this client does not read while it writes, and memcached closes
            # on a line above 2 KiB that is cut by the end of its buffer.
            self.exchange(protocol, [batch[0]] + [b for b in batch[1:] if len(b(0)) < 2048])
        elif kind == 'long key':
            self.exchange('text', [c.text_long_key()])
        elif kind == 'look':
            self.look(c.packet_key())
        elif kind == 'flush':
            self.compare_contents()
            self.exchange(protocol, [flush()])
            self.compare_contents()
        else:
            self.exchange(protocol, [end() if kind == 'end' else lambda _: reset])
        self.compare_counters(COUNTERS)

    def run(self):
        self.exchange('text', [lambda _: b'flush_all\r\nstats reset\r\n'])
        self.compare_contents()
        for _ in range(STEPS):
            self.step()
        self.compare_contents()
        self.compare_counters(COUNTERS)


def run_seed(servers, seed, item_max):
    pair = Pair(servers, seed, item_max)
    try:
        pair.run()
        return True
    except (Difference, TimeoutError) as difference:
        for batch, answers in pair.history:
            print('sent     ', *(short(command(0)) for command in batch))
            print('memcached', short(answers[0]))
            print('goblin   ', short(answers[1]))
        print(f'FAILED: seed {seed}, -I {item_max}: {difference}')
        return False
    finally:
        pair.disconnect('text')
        pair.disconnect('binary')


def test_goblin_answers_as_memcached_does():
    need_tools('memcached')
    version = subprocess.check_output(['memcached', '-V'], text=True).strip()
    if version != 'memcached 1.6.18':
        skip(f'the answers are those of 1.6.18, not of {version}')
    first, count = int(os.environ.get('GOBLIN_SEED', 1)), int(os.environ.get('GOBLIN_DIFFER_SEEDS', 16))
    failures = 0
    for odd, item_max in enumerate([2048, 2**20]):
        options = ['-m', '256', '-I', str(item_max)]
        # Its background threads would hold items at random moments.
        steady = ['-t', '1', '-o', 'no_lru_maintainer,no_lru_crawler',
                  '-o', f'slab_chunk_max={min(item_max, 2**19)}']
        with wire.Server(['memcached'], f'{WORK}/theirs', *options, *steady) as theirs, \
             wire.Server([GOBLIN, 'memcached'], f'{WORK}/ours', *options, '-t', '2',
                         '-o', f'ext_path={WORK}/store{odd}:512M') as ours:
            failures += sum(not run_seed([theirs, ours], seed, item_max)
                            for seed in range(first, first + count) if seed % 2 == odd)
    print(f'seeds {first} to {first + count - 1}, {STEPS} steps each: {failures} differ')
    assert not failures
