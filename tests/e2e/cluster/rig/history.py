"""Checks a history of reads and writes for linearizability.

Every written value is unique and every answer names a version, so no search is needed: the versions
give the only possible order, and that order must agree with real time.
"""
import collections

OK, REFUSED, UNKNOWN = 'ok', 'refused', 'unknown'

# A read of an absent key has the value None and the version 0. Only an OK operation has a version.
Op = collections.namedtuple('Op', 'key writes value version begun ended outcome node protocol')


def wrong_values(ops):
    writes = {op.value: op for op in ops if op.writes}
    versions, values = {}, {}
    for op in ops:
        if op.outcome != OK or op.value is None:
            continue
        write = writes.get(op.value)
        if write is None or write.outcome == REFUSED or write.begun > op.ended:
            yield f'invented: {op}, written by {write}'
        if versions.setdefault(op.value, op).version != op.version:
            yield f'applied twice: {op} and {versions[op.value]}'
        if values.setdefault(op.version, op).value != op.value:
            yield f'version reused: {op} and {values[op.version]}'


def wrong_order(ops):
    answered = [op for op in ops if op.outcome == OK]
    began = {op.value: op.begun for op in ops if op.writes}
    # A read also places the write that it saw, even one that was never answered.
    starts = [(op.begun, False, op) for op in answered if not op.writes]
    starts += [(began[op.value], True, op) for op in answered if op.value in began]
    ended = collections.deque(sorted(answered, key=lambda op: op.ended))
    newest = None
    for begun, is_write, op in sorted(starts, key=lambda start: start[0]):
        while ended and ended[0].ended < begun:
            before = ended.popleft()
            if newest is None or before.version > newest.version:
                newest = before
        if newest is not None and op.version < newest.version + is_write:
            yield f'{"lost" if is_write or op.value is None else "stale"}: {op} after {newest}'


def violations(history):
    by_key = collections.defaultdict(list)
    for op in history:
        by_key[op.key].append(op)
    return [text for ops in by_key.values() for text in (*wrong_values(ops), *wrong_order(ops))]


def test_checker():
    """The checker passes a good history and catches each planted fault."""
    def op(writes, value, version, begun, outcome=OK):
        return Op('k', writes, value, version, begun, begun + 1, outcome, 0, '')
    good = [op(False, None, 0, 0), op(True, 'a', 1, 2), op(True, 'b', 2, 4), op(False, 'a', 1, 4),
            op(True, 'c', None, 6, UNKNOWN), op(True, 'd', None, 6, REFUSED), op(False, 'b', 2, 8)]
    assert not violations(good + [op(False, 'c', 3, 10)])
    for kind, planted in (('stale', op(False, 'a', 1, 10)), ('lost', op(False, None, 0, 10)),
                          ('invented', op(False, 'x', 3, 10)), ('invented', op(False, 'd', 3, 10)),
                          ('applied twice', op(False, 'a', 3, 10)),
                          ('version reused', op(True, 'e', 2, 10))):
        assert any(text.startswith(kind) for text in violations(good + [planted])), kind
