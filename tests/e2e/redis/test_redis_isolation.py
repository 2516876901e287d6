"""Histories of concurrent Redis clients on several loops, with other protocols' writers and kills.

A transaction appends its own token to some keys and reads others, so each key's last value gives the order
of its writes. The history is strictly serializable if those orders, the reads and real time form no cycle.
"""
import bisect
import collections
import contextlib
import dataclasses
import functools
import graphlib
import http.client
import itertools
import math
import os
import pathlib
import random
import time
import urllib.error

from resp import Error, expect, in_parallel, new_site
from launch import until

SEED = os.environ.get("GOBLIN_SEED", "1")
KEYS = ["a", "b", "c", "d", "e"]
OPERATIONS = 150
APPEND_ALL = """
local seen = {}
for i = 3, #ARGV do
    seen[i - 2] = redis.call('GET', ARGV[i]) or ''
    if i - 2 <= tonumber(ARGV[2]) then redis.call('SET', ARGV[i], seen[i - 2] .. ARGV[1]) end
end
return seen"""


@dataclasses.dataclass
class Operation:
    token: bytes
    writes: list
    begun: float
    ended: float = math.inf  # no reply: it may or may not have taken effect
    reads: dict = dataclasses.field(default_factory=dict)


def check(history, final):
    before = collections.defaultdict(set)
    for tokens in final.values():
        assert len(set(tokens)) == len(tokens), "a write was repeated"
        for earlier, later in itertools.pairwise(tokens):
            before[later].add(earlier)
    ends = sorted(operation.ended for operation in history)
    for earlier, later in itertools.pairwise(sorted(set(ends))):
        before[later].add(earlier)
    for operation in history:
        written = {key for key, tokens in final.items() if operation.token in tokens}
        assert written == set(operation.writes) or (operation.ended == math.inf and not written), \
            f"{operation.token} of {operation.writes} is in {written}"
        for key, seen in operation.reads.items():
            assert seen == final[key][:len(seen)], f"{operation.token} read a value that was not committed"
            before[operation.token].update(seen[-1:])
            for later in set(final[key][len(seen):len(seen) + 1]) - {operation.token}:
                before[later].add(operation.token)
        before[operation.ended].add(operation.token)
        before[operation.token].update(ends[:bisect.bisect_left(ends, operation.begun)][-1:])
    graphlib.TopologicalSorter(before).prepare()


def transact(client, rng, operation, keys, ballast):
    """Returns the values before the operation, in one of the ways that clients have."""
    token, writes = operation.token + b" ", operation.writes
    way = rng.choice(("multi", "script", "watch") if writes else ("multi", "script", "plain", "plain"))
    if way == "plain":
        return client("MGET", *keys) if len(keys) > 1 else [client("GET", keys[0])]
    if way == "script":
        declared = keys[:rng.randint(0, len(keys))]
        return client("EVAL", APPEND_ALL, len(declared), *declared, token, len(writes), *keys)
    if way == "multi":
        extra = [rng.choice(ballast)] if ballast and rng.random() < 0.3 else []
        changes = [command for key in writes for command in (["APPEND", key, token], *extra)]
        return client.multi(["MGET", *keys], *changes)[0]
    seen = client.pipeline(["WATCH", *keys], ["MGET", *keys])[1]
    if client.multi(*(["SET", key, (old or b"") + token] for key, old in zip(writes, seen))) is None:
        operation.writes = []
    return seen


def run_client(site, name, history, ballast=()):
    rng = random.Random(f"{SEED}/{name}")
    with contextlib.closing(site.connect()) as client:
        for number in range(OPERATIONS):
            keys = rng.sample(KEYS, rng.randint(1, 3))
            operation = Operation(f"{name}.{number}".encode(), keys[:rng.randint(0, len(keys))], time.monotonic())
            history.append(operation)
            seen = transact(client, rng, operation, keys, ballast)
            assert not isinstance(seen, (Error, str)), seen
            operation.reads = {key: (value or b"").split() for key, value in zip(keys, seen)}
            operation.ended = time.monotonic()


def read_all(site):
    return {key: (value or b"").split() for key, value in zip(KEYS, site.redis("MGET", *KEYS))}


def test_the_checker_finds_write_skew_and_stale_reads(_site):
    skew = [Operation(b"1", ["a"], 0, 5, {"b": []}), Operation(b"2", ["b"], 0, 6, {"a": []})]
    stale = [Operation(b"1", ["a"], 0, 1), Operation(b"2", ["b"], 2, 3, {"a": []})]
    for history in skew, stale:
        with contextlib.suppress(graphlib.CycleError):
            check(history, {"a": [b"1"], "b": [b"2"]})
            raise AssertionError("an anomaly passed")


def test_histories_are_strictly_serializable_also_in_pieces(site):
    site.start("--threads", "4", "--store-mode", "store")
    ballast = [["DBSIZE"], ["DBSIZE"], ["SET", "ballast", bytes(1100000)]]
    history = []
    in_parallel(*(functools.partial(run_client, site, n, history, ballast * (n < 2)) for n in range(8)))
    check(history, read_all(site))


def append_by_memcached(site, name, history):
    exchange = site.memcached()
    for number in range(OPERATIONS):
        key, token = KEYS[number % len(KEYS)], f"{name}.{number}"
        history.append(operation := Operation(token.encode(), [key], time.monotonic()))
        expect(exchange(f"append {key} 0 0 {len(token) + 1}\r\n{token} ".encode()), b"STORED")
        operation.ended = time.monotonic()


def append_by_http(site, name, history):
    for number in range(OPERATIONS // 3):
        key = KEYS[number % len(KEYS)]
        history.append(operation := Operation(f"{name}.{number}".encode(), [key], time.monotonic()))
        old = site.http(key)
        try:
            site.http(key, method="PUT", data=old.read() + operation.token + b" ", headers={"If-Match": old.headers["ETag"]})
        except urllib.error.HTTPError as error:
            expect(error.code, 412)
            operation.writes = []
        operation.ended = time.monotonic()


def test_no_write_is_lost_or_torn_by_other_protocols_and_kills(site):
    """Only the reads of written keys are checked: other protocols take no locks, and a read can see a
    write that is not yet durable."""
    options = "--threads", "4", "--store-mode", "store", "--durability", "written"
    site.start(*options)("MSET", *(word for key in KEYS for word in (key, "")))
    history = []

    def until_killed(run, name):
        try:
            run(site, name, history)
        except (OSError, http.client.HTTPException):
            expect(site.process.wait(10), -9)

    for life in range(4):
        def kill(goal=len(history) + 150 + 70 * life):
            until(lambda: len(history) > goal, "the clients", pause_s=0.001)
            site.process.end()
        runs = [run_client] * 5 + [append_by_memcached, append_by_http]
        in_parallel(kill, *(functools.partial(until_killed, run, f"{life}.{n}") for n, run in enumerate(runs)))
        site.start(*options)
    for operation in history:
        operation.reads = {key: seen for key, seen in operation.reads.items() if key in operation.writes}
    check(history, read_all(site))


def test_increments_undo_no_expiry_of_either_protocol(site):
    redis = site.start("--threads", "4")
    memcached, finished = site.memcached(), []
    redis("SET", "n", 0)

    def increment():
        client, count = site.connect(), 0
        while not finished:
            count += len(client.pipeline(*[["INCR", "n"]] * 50))
        return count

    def expire():
        try:
            for at in range(int(time.time()) + 10**6, int(time.time()) + 10**6 + 600):
                expect(redis("EXPIREAT", "n", at) if at % 2 else memcached(b"touch n %d" % at), 1 if at % 2 else b"TOUCHED")
                expect(redis("EXPIRETIME", "n"), at)
        finally:
            finished.append(True)
        return 0
    expect(sum(in_parallel(increment, increment, expire)), int(redis("GET", "n")))


def test_store_mode_keeps_each_batch_through_a_kill_at_any_durability(site):
    """Otherwise a batch could outlast an earlier one that it has read, and so keep half of that."""
    redis, rng, keys = site.start("--store-mode", "store", "--flush", "1m"), random.Random(SEED), range(50)
    for _ in range(200):
        redis.multi(["INCR", rng.choice(keys)], ["DECR", rng.choice(keys)], ["SET", "note", bytes(5000)])
    before = redis("MGET", *keys)
    site.process.end()
    expect(site.start()("MGET", *keys), before)


def test_a_kill_keeps_a_renamed_value_under_one_of_its_names(site):
    options = "--store-mode", "store", "--flush", "1m"
    site.start(*options, size="2G").pipeline(*(["SET", f"old{i}", bytes(600000)] for i in range(8)))
    site.process.stop()
    for i in range(8):
        site.start(*options, size="2G").pipeline(["RENAME", f"old{i}", f"new{i}"], ["MSET", f"x{i}", 1, f"y{i}", 1])
        site.process.end()
    assert all(site.start(size="2G").pipeline(*(["EXISTS", f"old{i}", f"new{i}"] for i in range(8))))


def test_a_kill_keeps_a_renamed_value_whose_old_name_is_used_again(site):
    options, size = ("--store-mode", "store", "--durability", "synced"), 30 << 20
    rotate = [["DEL", "old"], ["RENAME", "new", "old"], ["SET", "new", "abc"]]
    swap = [["RENAME", "new", "tmp"], ["RENAME", "old", "new"], ["RENAME", "tmp", "old"]]
    for commands in rotate, [["SET", "piece", 1], ["DBSIZE"], *rotate], [["EXISTS", "old"], *swap]:
        redis, memcached = site.start(*options, size="1G"), site.memcached()
        redis.pipeline(["SET", "new", bytes(size)], ["SET", "old", "abc"])
        redis.send(["MULTI"], *commands, ["EXEC"])
        deadline = time.monotonic() + 120
        while memcached(b"mg new s") != b"HD s3":
            assert time.monotonic() < deadline
        time.sleep(0.005)
        site.process.end()
        sizes = site.start(*options, size="1G").pipeline(*(["STRLEN", key] for key in ("new", "old", "tmp")))
        assert size in sizes, (commands, sizes)
        site.process.stop()


def test_a_kill_keeps_the_delete_of_an_absent_key_with_its_batch(site):
    options = "--store-mode", "store", "--flush", "1m"
    redis = site.start(*options, size="2G")
    for i in range(8):
        redis.pipeline(["MSET", f"a{i}", 1, f"b{i}", 1], ["DEL", f"a{i}"])
        redis.multi(["DEL", f"a{i}"], ["SET", f"b{i}", 2])
        site.process.end()
        redis = site.start(*options, size="2G")
        expect(redis("MGET", f"a{i}", f"b{i}"), [None, b"2"])


def test_the_delete_of_an_absent_key_loses_no_write_of_another_protocol(site):
    take = "local v = redis.call('get', 'k') for i = 1, 2e5 do end redis.call('del', unpack(KEYS)) return v"
    for mode in "cache", "store":
        redis, memcached = site.start("--store-mode", mode, store=mode), site.memcached()
        for keys in [["k"], ["k", "other"]] * 100:
            redis.send(["EVAL", take, len(keys), *keys])
            time.sleep(0.0005)
            expect(memcached(b"set k 0 0 1\r\n1"), b"STORED")
            expect({redis.read(), redis("GETDEL", "k")}, {None, b"1"})
        site.process.stop()


def test_a_transaction_of_many_reads_loses_no_write_of_another_protocol(site):
    redis, memcached = site.start(size="1G"), site.memcached()
    redis("SET", "n", 0)
    redis.send(["EVAL", """
        local n = redis.call('GET', 'n')
        redis.log(redis.LOG_WARNING, 'has read n')
        repeat for i = 1, 4200 do redis.call('EXISTS', i) end until redis.call('EXISTS', 'go') == 1
        redis.call('SET', 'n', n + 1)""", 0])
    until(lambda: "has read n" in pathlib.Path(site.directory, "log").read_text())
    expect(memcached(b"incr n 100\r\nset go 0 0 0\r\n", 2), b"100\r\nSTORED")
    expect((redis.read(), redis("GET", "n")), (None, b"101"))


def test_an_expiry_that_is_extended_in_pieces_keeps_its_key(site):
    extended, exists = site.start().pipeline(["SET", "k", 1, "PX", 100], ["EVAL", """
        redis.call('SET', 'piece', 1) redis.call('DBSIZE')
        local extended = redis.call('EXPIRE', 'k', 9000)
        for i = 1, 4e7 do end
        return extended""", 0], ["EXISTS", "k"])[1:]
    expect(exists, extended)


fixture = new_site
