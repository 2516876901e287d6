"""With `written` and `synced`, commands share their wait for the drive, and no reply precedes it."""
import contextlib
import os
import pathlib
import select
import socket

from resp import expect, expect_error, in_parallel, run_tests
from launch import until

CALLS = {"written": "pwrite", "synced": "fdatasync"}
COUNTERS = {"written": "device_writes_total", "synced": "device_syncs_total"}
SCRIPT = "return redis.call('INCR', KEYS[1])"


def with_faults(site):
    """Starts a server for each durability, and yields the system call that it waits for."""
    faults = {"LD_PRELOAD": os.environ["GOBLIN_FAILING_WRITES"], "FAILING_WRITES": site.directory,
              "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"}
    for level, call in CALLS.items():
        redis = site.start("--durability", level, "--io", "sync", store=level, env=os.environ | faults)
        redis.pipeline(*(["SET", i, 0] for i in range(50)), ["SCRIPT", "LOAD", SCRIPT])
        yield call
        site.process.end()


@contextlib.contextmanager
def switch(site, name):
    path = pathlib.Path(site.directory, name)
    path.touch()
    yield
    path.unlink()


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
            for command in ["SET", 1, 1], ["EVAL", SCRIPT, 1, 2], ["DEL", 3], ["MSET", 4, 1, 5, 1], \
                    ["EVAL", "redis.call('SET', 6, 1) return redis.call('DBSIZE')", 0]:
                with contextlib.suppress(ConnectionError):
                    expect_error(site.connect()(*command), "")
            expect(site.redis("PING"), "PONG")


def test_a_kill_loses_no_acknowledged_write_of_concurrent_pipelines(site):
    def write(name):
        client = site.connect()
        for at in range(0, 300, 20):
            commands = [command for i in range(at, at + 20) for command in (["SET", f"{name}:{i}", i], ["INCR", "n"])]
            client.pipeline(*commands, ["MSET", name, at, "last", name], ["SET", "long", bytes(at * 999)], ["GET", "long"])
        client("INCR", "n")
    for store, options in enumerate([["written"], ["synced"], ["written", "--admit", "second"]]):
        site.start("--threads", "2", "--durability", *options, store=store)
        in_parallel(*(lambda name=name: write(name) for name in range(6)))
        site.process.kill()
        site.process.wait()
        expect(site.start(store=store).pipeline(["GET", "n"], ["DBSIZE"]), [b"1806", 1809])
        site.process.stop()


run_tests(globals())
