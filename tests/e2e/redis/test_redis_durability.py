"""Tests Redis commands on a server whose writes wait for the drive.

With --durability written, a write is acknowledged only after its pwrite, and with `synced` only
after an fdatasync. The tests check three promises:

- Commands share that wait. A pipeline of thousands of writes needs only a few system calls.
- No reply that depends on a write leaves before the wait has ended.
- If the wait fails, no command that depends on it reports a success.

Further tests check WAIT and WAITAOF, and the data that survives a kill or a simulated power cut.

start_with_faults preloads a library (failing_writes.c) into the server. While a file such as
hold-pwrite or fail-fdatasync exists, that call blocks or fails; switch() creates such a file.
`site` is a temporary directory in which a test starts its server.
"""
import contextlib
import os
import pathlib
import random
import select
import socket

from resp import expect, expect_error, in_parallel, new_site
from launch import until

CALLS = {"written": "pwrite", "synced": "fdatasync"}
COUNTERS = {"written": "device_writes_total", "synced": "device_syncs_total"}
SCRIPT = "return redis.call('INCR', KEYS[1])"
SAVE = "redis.call('SET', KEYS[1], 1) return redis.call('SADD', KEYS[2], KEYS[1])"


def start_with_faults(site, level, *options, store=None):
    faults = {"LD_PRELOAD": os.environ["GOBLIN_FAILING_WRITES"], "FAILING_WRITES": site.directory,
              "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"}
    return site.start("--durability", level, "--io", "sync", *options, store=store or level, env=os.environ | faults)


def with_faults(site, levels=CALLS):
    """Starts a server for each durability, and yields the system call that it waits for."""
    for level in levels:
        redis = start_with_faults(site, level)
        redis.pipeline(*(["SET", i, 0] for i in range(50)), ["SCRIPT", "LOAD", SCRIPT])
        yield CALLS[level]
        site.process.end()


@contextlib.contextmanager
def switch(site, name):
    path = pathlib.Path(site.directory, name)
    path.touch()
    yield
    path.unlink()


def test_wait_reports_only_what_is_synced(site):
    for level, local in ("none", 0), ("written", 0), ("synced", 1):
        redis = site.start("--durability", level, store=level)
        expect(redis.pipeline(["SET", "a", 1], ["WAIT", 1, 20], ["WAITAOF", 0, 1, 20]), ["OK", 0, [local, 0]])
        expect(redis.multi(["WAIT", 1, 0]), [0])
        expect(redis("EVAL", "return {redis.call('wait', 1, 0), redis.call('waitaof', 0, 1, 0)}", 0), [0, [local, 0]])
        if local:
            expect(redis("WAITAOF", 1, 0, 0), [1, 0])
        else:
            expect_error(redis("WAITAOF", 1, 0, 0), "ERR WAITAOF cannot be used when numlocal is set")
        for command in ["WAIT", "x", 0], ["WAIT", 0, "x"], ["WAIT", 0, -1], ["WAITAOF", 2, 0, 0], ["WAITAOF", "x", 0, 0]:
            expect_error(redis(*command), "ERR")
        site.process.end()


def test_wait_without_a_timeout_ends_with_its_client_or_the_server(site):
    staying, leaving = site.start("--durability", "synced"), site.connect()
    for client in staying, leaving:
        client.input = client.socket.makefile("rb", buffering=0)  # so that select sees each reply
        client.send(["SET", "a", 1], ["WAIT", 1, 0])
        expect(client.read(), "OK")
    expect(select.select([staying.socket, leaving.socket], [], [], 0.3)[0], [])
    leaving.socket.shutdown(socket.SHUT_WR)
    expect(leaving.read(), 0)
    site.process.stop()
    expect(staying.read(), 0)


def test_a_pipeline_or_a_script_shares_its_wait(site):
    for level, counter in COUNTERS.items():
        redis = site.start("--durability", level, store=level)
        for commands in ([["SET", i, i] for i in range(3000)], [["EVAL", SCRIPT, 1, "n"]] * 1000,
                         [["MULTI"], ["INCR", "n"], ["EXPIRE", "n", 900], ["EXEC"]] * 1000,
                         [["EVAL", "for i = 0, 2999 do redis.call('EXPIRE', i, 900) end", 0]]):
            before = site.metric(counter)
            redis.pipeline(*commands)
            waits = site.metric(counter) - before
            assert 0 < waits < 100, (level, commands[0], waits)
        expect([redis("GET", "n"), redis("TTL", 2999) > 0], [b"2000", True])
        site.process.stop()


def count_waits(site, level, commands):
    before = site.metric(COUNTERS[level])
    replies = site.redis.pipeline(*commands)
    return site.metric(COUNTERS[level]) - before, replies


def save(item):
    return [["MULTI"], ["HSET", item, "data", 1], ["SADD", "tag", item], ["INCR", "n"], ["EXEC"]]


def test_transactions_on_several_keys_share_their_wait(site):
    for level in COUNTERS:
        redis = site.start("--durability", level, store=level)
        for commands, wanted in (
                ([["MSET", f"a{i}", i, f"b{i}", i] for i in range(1000)], ["OK"] * 1000),
                ([["EVAL", SAVE, 2, f"item{i}", "items"] for i in range(1000)], [1] * 1000),
                ([["RENAME", f"a{i}", f"a{i + 1}"] for i in range(1000)], ["OK"] * 1000),
                ([command for i in range(1000) for command in (*save(i), ["GET", "n"])],
                 [reply for i in range(1, 1001) for reply in ("OK", *["QUEUED"] * 3, [1, 1, i], b"%d" % i)])):
            waits, replies = count_waits(site, level, commands)
            assert 0 < waits < 100, (level, commands[0], waits)
            expect(replies, wanted)
        expect(redis.pipeline(["GET", "a1000"], ["SCARD", "items"], ["SCARD", "tag"]), [b"0", 1000, 1000])
        stats = redis("INFO", "commandstats")
        assert b"cmdstat_mset:calls=1000," in stats and b"cmdstat_exec:calls=1000," in stats, stats
        site.process.stop()


def test_writes_under_admission_share_their_wait_and_reach_the_drive(site):
    for level, options in ("written", ("--admit", "second")), ("synced", ("--write-budget", "1G")):
        site.start("--durability", level, *options, store=level)
        waits, _ = count_waits(site, level, [command for i in range(500) for command in (["SET", i, i], ["INCR", "n"])])
        assert 0 < waits < 100, (level, waits)
        site.process.end()
        expect(site.start(store=level).pipeline(["GET", "n"], ["DBSIZE"]), [b"500", 501])
        site.process.stop()


def test_a_pipeline_gets_the_replies_of_separate_commands(site):
    """The commands that follow a transaction on several keys run in its batch, unless they cannot."""
    both, long = ["MSET", "a", 1, "b", 2], "x" * 30000
    commands = [
        both, ["INCR", "a"], ["HGET", "a", 1], ["GET"], ["EXEC"], ["NOSUCH", "a"], ["GET", "a"],
        both, ["MULTI"], ["INCR", "a"], ["GET"], ["EXEC"], ["MULTI"], ["MULTI"], ["EXEC"], ["GET", "a"],
        both, ["MULTI"], ["INCR", "a"], ["DISCARD"], ["SELECT", 1], ["GET", "a"], ["SELECT", 0],
        ["WATCH", "a"], both, ["MULTI"], ["INCR", "b"], ["EXEC"], ["GET", "b"],
        both, ["INCR", "a"], ["EVAL", "redis.call('INCR', 'a') return ('x'):rep(2^30)", 0], ["INCR", "a"],
        both, ["INCR", "a"], ["EVAL", "redis.call('INCR', 'a') return redis.call('DBSIZE')", 0], ["INCR", "a"],
        both, ["INCR", "a"], ["EVAL", "for i = 1, 3000 do redis.call('SET', i, i) end", 0], ["DBSIZE"],
        both, ["INCR", "a"], ["SETRANGE", "long", 400000, "x"], ["STRLEN", "long"],
        both, ["GET", "long"], ["SET", "long", long], ["GET", "long"], ["EXPIRE", "long", 900], ["GETDEL", "long"],
        both, ["EVAL", "redis.call('FLUSHDB') return 1", 0], ["MGET", "a", "b"]]
    redis = site.start(store="none")
    wanted = [redis(*command) for command in commands]
    site.process.stop()
    replies = site.start("--durability", "written").pipeline(*commands)
    for command, reply, separate in zip(commands, replies, wanted):
        expect((command, reply), (command, separate))


def test_a_pipeline_is_joined_by_the_names_that_its_inline_commands_run_under(site):
    redis = site.start("--durability", "synced")
    for code in set(range(256)) - set(b"\n\"'"):
        suffix = bytes([code])
        redis.socket.sendall(b"MSET a 1 b 2\r\nMULTI\r\nEXEC%b\r\nDISCARD\r\nPING\r\n" % suffix)
        mset, multi, end, discard, ping = (redis.read() for _ in range(5))
        expect([mset, multi, ping], ["OK", "OK", "PONG"])
        if suffix.isspace():
            expect(end, [])
            expect_error(discard, "ERR DISCARD without MULTI")
        else:
            expect_error(end, "ERR")
            expect(discard, "OK")


def test_a_full_store_refuses_only_the_transactions_that_add_data(site):
    redis = site.start("--store-mode", "store", "--durability", "written", size="64M")
    redis("MSET", *(word for i in range(40) for word in (i, i)))
    for size in 40000, 2000:
        first = redis("DBSIZE")
        while "OK" in redis.pipeline(*(["SET", f"{first}:{i}", bytes(size)] for i in range(50))):
            first += 50
    replies = redis.pipeline(["DEL", 0, 1], ["GET", 2], ["MSET", "a", bytes(20000), "b", bytes(20000)], ["GET", 3], ["DEL", 4, 5])
    expect_error(replies.pop(2), "OOM")
    expect(replies, [2, b"2", b"3", 2])


def test_long_values_are_stored_while_an_earlier_one_waits(site):
    for call in with_faults(site, ["synced"]):
        writer, sizes = site.connect(), [60000, 200000, 600000] * 2
        with switch(site, "hold-" + call):
            for i, size in enumerate(sizes):
                writer.send(["SET", f"long{i}", bytes(size)], ["APPEND", f"long{i}", "x"])
                until(lambda: site.redis("STRLEN", f"long{i}") == size + 1)
            expect(select.select([writer.socket], [], [], 0)[0], [])
        expect([writer.read() for _ in sizes * 2], [reply for size in sizes for reply in ("OK", size + 1)])


def test_without_synced_no_change_waits_for_a_sync(site):
    for level, mode in ("none", "store"), ("none", "volatile"), ("written", "store"):
        redis, rng = start_with_faults(site, level, "--store-mode", mode, store=level + mode), random.Random(1)
        fields = {b"%d" % i: rng.randbytes(5000) for i in range(300)}
        with switch(site, "hold-fdatasync"):
            expect(redis("HSET", "h", *(word for pair in fields.items() for word in pair)), len(fields))
            for name in rng.sample(sorted(fields), 60):
                fields[name] = rng.randbytes(5000)
                expect(redis("HSET", "h", name, fields[name]), 0)
            expect(redis("RENAME", "h", "moved"), "OK")
            expect(redis("HMGET", "moved", *fields), list(fields.values()))
            expect(redis.pipeline(["SET", "moved", bytes(1 << 20)], ["RENAME", "moved", "h"]), ["OK", "OK"])
        site.process.end()


def test_no_reply_that_depends_on_a_write_precedes_its_wait(site):
    for call in with_faults(site):
        clients = writer, reader, loser, copier = [site.connect() for _ in range(4)]
        with switch(site, "hold-" + call):
            writer.send(["SET", "k", 1], ["EVAL", SCRIPT, 1, "k"], ["GET", "k"], ["QUIT"])
            writer.socket.shutdown(socket.SHUT_WR)
            until(lambda: site.redis("GET", "k") is not None)
            reader.send(["EXISTS", "k", "absent"])
            loser.send(["SETNX", "k", 9])
            copier.send(["COPY", "k", "copy"])
            expect(select.select([client.socket for client in clients], [], [], 0.5)[0], [])
            expect([site.redis("GET", "copy"), site.redis("MGET", 1, 2)], [None, [b"0", b"0"]])
        expect([writer.read() for _ in range(4)], ["OK", 2, b"2", "OK"])
        expect([reader.read(), loser.read(), copier.read()], [1, 0, 1])


def test_a_failed_wait_is_no_success(site):
    for call in with_faults(site):
        with switch(site, "fail-" + call):
            earlier, own, later = site.redis.pipeline(["PING"], ["SET", 7, 1], ["PING"])
            expect([earlier, own[:4], later[:4]], ["PONG", "ERR ", "ERR "])
            for command in ["SET", 1, 1], ["EVAL", SCRIPT, 1, 2], ["DEL", 3], ["MSET", 4, 1, 5, 1], \
                    ["EVAL", "redis.call('SET', 6, 1) return redis.call('DBSIZE')", 0]:
                expect_error(site.connect()(*command), "ERR")
            expect(site.redis("PING"), "PONG")


def test_a_failed_wait_closes_a_connection_that_has_changed_its_database(site):
    for call in with_faults(site):
        with switch(site, "fail-" + call), contextlib.suppress(ConnectionResetError):
            site.redis.send(["SET", 1, 1], ["SELECT", 1])
            expect(site.redis.input.read(), b"")


def test_a_failed_wait_gives_each_command_an_error_and_repeats_none(site):
    """After a closed connection, or most other errors, a client would send an INCR again."""
    for first in ["INCR", 1], ["MSET", 2, 1, 3, 1]:
        for call in with_faults(site):
            redis = site.redis
            expect(redis.pipeline(["MULTI"], first, ["INCR", 1]), ["OK", "QUEUED", "QUEUED"])
            with switch(site, "fail-" + call):
                replies = redis.pipeline(["EXEC"], ["INCR", 1], ["INCR", 1])
            expect(len(replies[0]), 2)
            for reply in *replies[0], *replies[1:]:
                expect_error(reply, "ERR")
            expect(redis("GET", 1), b"%d" % (3 + (first[0] == "INCR")))


def test_a_failed_wait_leaves_no_multi_open(site):
    for call in with_faults(site):
        with switch(site, "fail-" + call), contextlib.suppress(ConnectionResetError):
            site.redis.send(["SET", 1, 1], ["MULTI"], ["INCR", 2])
            expect(site.redis.input.read(), b"")


def test_a_joined_command_has_its_own_time(site):
    redis = site.start("--durability", "written")
    wait, lock = ["EVAL", "for i = 1, 5e6 do end", 1, "a"], ["SET", "lock", 1, "PX", 900000]
    expect(redis.pipeline(["MSET", "a", 1, "b", 2], ["SET", "brief", 1, "PX", 1], wait, ["GET", "brief"])[-1], None)
    replies = redis.pipeline(["MSET", "a", 1, "b", 2], lock, ["PEXPIRETIME", "lock"], wait, lock, ["PEXPIRETIME", "lock"])
    assert replies[5] > replies[2], replies


def test_a_damaged_value_fails_only_its_own_command(site):
    site.start("--durability", "written", "--store-mode", "store", size="32M")("SET", "bad", b"a" * 900 + b"NEEDLE")
    site.process.stop()
    for path in pathlib.Path(site.directory, "store").iterdir():
        with path.open("r+b") as file:
            if (at := file.read().find(b"NEEDLE")) >= 0:
                file.seek(at)
                file.write(b"damage")
    redis = site.start("--durability", "written", size="32M")
    expect_error(redis("GET", "bad"), "ERR")
    replies = redis.pipeline(["MSET", "a", 1, "b", 2], ["SET", "c", 3], ["EXPIRE", "bad", 1000], ["INCR", "n"])
    expect([replies[0], replies[1], replies[3]], ["OK", "OK", 1])


def test_pipelined_expiries_copy_no_long_values(site):
    redis = site.start("--durability", "written", "--write-budget", "100G")
    redis.pipeline(*(["SET", i, bytes(40000)] for i in range(100)))
    before = site.metric("device_write_bytes_total")
    expect(redis.pipeline(*(["EXPIRE", i, 1000] for i in range(100))), [1] * 100)
    assert site.metric("device_write_bytes_total") - before < 100 * 20000


def test_unread_replies_of_a_pipeline_leave_the_spool_to_others(site):
    redis = site.start("--durability", "written", size="64M")
    redis("HSET", "hash", *(word for i in range(100) for word in (i, bytes(10000))))
    slow = site.connect()
    slow.send(["MSET", "a", 1, "b", 2], *[["HGETALL", "hash"]] * 100)
    expect(slow.input.readline(), b"+OK\r\n")
    expect(len(redis("HGETALL", "hash")), 200)
    slow.socket.shutdown(socket.SHUT_RDWR)


def test_a_kill_loses_no_acknowledged_write_of_concurrent_pipelines(site):
    def write(name):
        client = site.connect()
        for at in range(0, 300, 20):
            commands = [command for i in range(at, at + 20) for command in (["SET", f"{name}:{i}", i], ["INCR", "n"])]
            client.pipeline(*commands[:20], ["MSET", name, at, "last", name], *commands[20:],
                            ["SET", "long", bytes(at * 999)], ["GET", "long"])
        client("INCR", "n")
    for store, options in enumerate([["written"], ["synced"], ["written", "--admit", "second"]]):
        site.start("--threads", "2", "--durability", *options, store=store)
        in_parallel(*(lambda name=name: write(name) for name in range(6)))
        site.process.kill()
        site.process.wait()
        expect(site.start(store=store).pipeline(["GET", "n"], ["DBSIZE"]), [b"1806", 1809])
        site.process.stop()


def test_concurrent_pipelines_of_batches_stay_isolated_and_whole(site):
    def transfer(seed):
        client, rng = site.connect(), random.Random(seed)
        for _ in range(10):
            pairs = [rng.sample(accounts, 2) for _ in range(20)]
            replies = client.pipeline(*(command for a, b in pairs for command in (
                ["MULTI"], ["DECR", a], ["INCR", b], ["INCR", "n"], ["EXEC"], ["MGET", *accounts])))
            expect({sum(int(value or 0) for value in values) for values in replies[5::6]}, {0})

    def increment():
        memcached = site.memcached()
        for _ in range(100):
            assert memcached(b"incr n 1").isdigit()

    accounts = range(12)
    site.start("--threads", "2", "--durability", "written")("SET", "n", 0)
    in_parallel(increment, *(lambda seed=seed: transfer(seed) for seed in range(4)))
    site.process.end()
    expect([site.start()("GET", "n"), sum(map(int, site.redis("MGET", *accounts)))], [b"900", 0])


def lose_unsynced_writes(site, store, rng):
    """Undoes half of the writes to segments that no sync has covered. See failing_writes.c."""
    writes = []
    with open(site.directory + "/undo", "rb") as undo:
        while (line := undo.readline()).endswith(b"\n"):
            kind, path, *_, offset, length = line.decode().split()  # a path may end in " (deleted)"
            if kind == "S":
                writes = [write for write in writes if write[1] != path or write[0] > int(offset)]
            elif len(old := undo.read(int(length))) == int(length) and path.endswith(".seg"):
                writes.append((undo.tell(), path, int(offset), old))
    for _, path, offset, old in reversed(writes):
        if rng.random() < 0.5:
            with open(path, "r+b") as file:
                os.pwrite(file.fileno(), old, offset)
    pathlib.Path(site.directory, store, "BLOCKS").unlink()  # it is only in the page cache
    return len(writes)


def test_a_power_cut_leaves_a_collection_whole_and_with_its_batch(site):
    def names(first, end):
        return [b"%032d" % i for i in range(first, end)]

    def add(first):
        return [["MULTI"], ["SADD", "tag", *names(first, first + 40)], ["INCRBY", "n", 40], ["EXEC"]]

    rng, unsynced = random.Random(int(os.environ.get("GOBLIN_SEED", 1))), 0
    undo, cut = pathlib.Path(site.directory, "undo"), pathlib.Path(site.directory, "cut")
    for level in "none", "synced":
        safe = 2000
        site.start("--store-mode", "store", store=level).multi(["SADD", "tag", *names(0, safe)], ["SET", "n", safe])
        site.process.stop()
        for _ in range(10):
            undo.write_bytes(b"")
            redis = start_with_faults(site, level, "--store-mode", "store")
            members = sorted(redis("SMEMBERS", "tag"))
            count = int(redis("GET", "n"))
            expect((count >= safe, len(members), members), (True, count, names(0, count)))
            cut.write_bytes(bytes(rng.randrange(60, 100)))
            with contextlib.suppress(ConnectionError):
                while True:
                    expect(redis.pipeline(*add(count), *add(count + 40))[-1], [40, count + 80])
                    count += 80
                    safe = count if level == "synced" else safe
            expect(site.process.wait(), -9)
            cut.unlink()
            unsynced += lose_unsynced_writes(site, level, rng)
    assert unsynced > 0


fixture = new_site
