"""Predicts the states that each key may have after a server was killed, for test_kills.py.

A key's state is its value and its expiry. A write is described by its effect, a function from the
old state to the new one, such as assign(b"a") or increment. Only one connection writes to a key, so
its writes take effect in the order in which they were sent.

An acknowledged write must survive, so acknowledge() applies its effect. A write that got no reply
before the kill may or may not have happened, so leave_open() only adds a permitted state. For
example, after an acknowledged SET to 1 and two INCRs without a reply, the key may be 1, 2 or 3.
With `may_refuse`, the store is full and may also have skipped any write without a reply.

After the restart, check() compares the keys with their permitted states. settle() then makes the
states that were found the acknowledged ones for the next kill.

Threads: clients share a model, but not keys.
"""
import collections

# `value` is bytes, or a frozenset for a set. `expiry` is a Unix time or None.
State = collections.namedtuple("State", "value expiry")
ABSENT = State(None, None)


def assign(value, expiry=None):
    return lambda _: State(value, expiry)


def delete(_):
    return ABSENT


def expire(expiry):
    return lambda old: old if old == ABSENT else State(old.value, expiry)


def increment(old):
    return State(b"%d" % (int(old.value or 0) + 1), old.expiry)


def add_member(member):
    return lambda old: State((old.value or frozenset()) | {member}, old.expiry)


def describe(state):
    if state == ABSENT:
        return "nothing"
    return f"{state.value!r:.40} (length {len(state.value)}, expiry {state.expiry})"


class Model:
    def __init__(self, may_refuse):
        self.may_refuse = may_refuse
        self.acknowledged = {}
        self.unacknowledged = collections.defaultdict(list)
        self.recent = set()  # the keys that were written since the last check

    def acknowledge(self, effects):
        for key, effect in effects:
            assert key not in self.unacknowledged
            self.acknowledged[key] = effect(self.acknowledged.get(key, ABSENT))
            self.recent.add(key)

    def leave_open(self, effects):
        for key, effect in effects:
            self.unacknowledged[key].append(effect)
            self.recent.add(key)

    def permitted(self, key):
        states = [self.acknowledged.get(key, ABSENT)]
        for effect in self.unacknowledged.get(key, ()):
            # A full store may have refused any of the writes before this one.
            states += map(effect, set(states) if self.may_refuse else states[-1:])
        return states

    def check(self, found, source, may_miss=lambda key: False, view=lambda state: state):
        """`found` maps keys to states. `view` reduces a state to the part that `source` can show."""
        errors = []
        for key, state in found.items():
            permitted = self.permitted(key)
            if state not in map(view, permitted) and not (state == ABSENT and may_miss(key)):
                errors.append(f"{key:.24} has {describe(state)}, but {describe(permitted[0])} was "
                              f"acknowledged, and {len(permitted) - 1} later states are permitted")
        assert not errors, "\n  ".join([f"{len(errors)} of {len(found)} keys are wrong in {source}:", *errors[:8]])

    def settle(self, found):
        assert self.recent <= found.keys()
        self.acknowledged.update(found)
        self.unacknowledged.clear()
        self.recent.clear()

    def count(self):
        return sum(state.value is not None for state in self.acknowledged.values())
