"""Checks every read of test_overload_endurance.py, which keeps killing a cache that is under load.

The ledger knows the permitted states of each key (kills/model.py): the state after its last
acknowledged write, and those after the writes that a kill left without a reply. A read must show
one of them, which is the key's state from then on. So a key that was deleted, or once seen absent,
must never return. A miss of a key that should exist has only two excuses:

- Expiry. Within GRACE_S of that time, both a hit and a miss are correct.
- Eviction. A cache evicts its oldest objects, so at least `young` writes must have followed the
  key's own. The caller compares the number of such losses with the server's count of evictions.

The ledger keeps no bytes. A state's value is the serial number of its write, from which value_of
computes the bytes. Keys that begin with FILE have large values. Keys that begin with TAG are Redis
sets that list other keys, and their state's value is a frozenset of the members.

Threads: clients share a ledger, but not keys.
"""
import itertools
import time

from clients import CONTENT_BYTES, content
from model import ABSENT, Model

GRACE_S = 2  # a process may stall between reading the clock and using it
FILE, TAG = "file/", "tag/"


def value_of(key, serial):
    if key.startswith(FILE):
        # Files differ at every offset, so a block of another one is noticed.
        return content(CONTENT_BYTES)[serial * 7919 % (CONTENT_BYTES * 3 // 4):]
    return (b"%d," % serial).ljust(20 + serial % 180, b"v")


def has_value(key, state, value):
    return value == (state.value if key.startswith(TAG) else value_of(key, state.value))


def has_expiry(_key, state, expiry):
    return expiry == -1 if state.expiry is None else abs(expiry - state.expiry) <= GRACE_S


class Ledger(Model):
    def __init__(self, young):
        super().__init__(may_refuse=False)
        self.young, self.serials, self.writes = young, itertools.count(1), 0
        self.loss_ages = []  # for each lost key, the writes that had followed its own

    def next_serial(self):
        self.writes = serial = next(self.serials)
        return serial

    def state(self, key):
        return self.acknowledged.get(key, ABSENT)

    def observe(self, key, found, sent_at, matches=has_value):
        """Checks the result of a read that was sent at the Unix time `sent_at`. None is a miss."""
        states = self.permitted(key)
        if found is None:
            if ABSENT not in states:
                self.explain_miss(key, states)
            if key in self.acknowledged:
                self.acknowledged[key] = ABSENT
            return
        state = next((state for state in states if state != ABSENT and matches(key, state, found)), None)
        assert state, f"{key:.24} has a wrong value, {found!r:.60}; permitted: {states!r:.200}"
        assert not state.expiry or sent_at < state.expiry + GRACE_S, \
            f"{key:.24} was served {sent_at - state.expiry:.1f} s after its expiry"
        self.acknowledged[key] = state

    def explain_miss(self, key, states):
        if any(state.expiry and time.time() > state.expiry - GRACE_S for state in states):
            return
        assert not key.startswith(TAG), f"{key} was lost, although no tag lives long enough to be evicted"
        age = self.writes - states[0].value
        assert age >= self.young, f"{key:.24} was lost after only {age} further writes"
        self.loss_ages.append(age)

    def forget_absent(self):
        """Ends a check of all keys. A key without an entry must also be absent."""
        self.acknowledged = {key: state for key, state in self.acknowledged.items() if state != ABSENT}
        self.unacknowledged.clear()
        self.recent.clear()
