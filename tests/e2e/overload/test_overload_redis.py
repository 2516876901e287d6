"""The rounds of overload.py with Redis clients, which also send huge pipelines and runaway scripts."""
import concurrent.futures
import contextlib
import functools
import random

from clients import CONTENT_BYTES, Client, Redis, content
from container import Container
from launch import scratch
from overload import (ANY_PORT, FAST, READS, SLOW, STILL, WRITES, Deployment, check_memory, print_peaks, request,
                      run_round, run_rounds)

SCRIPTS = ["local t = {} for i = 1, ARGV[1] * 350 do t[i] = {i} end return 1",
           "local t, s = {}, ('x'):rep(200000) for i = 1, ARGV[1] / 5 do t[i] = i .. s end return 1"]


def huge_pipeline(site, protocol, number):
    """Keeps sending behind a reply that it does not read. All of them together fit the spool."""
    sets = protocol.put(f"piped{number % 10}", 30_000) * (300 if number % 500 == 0 else 3)
    return Client(protocol, [protocol.get(site.large), *sets], CONTENT_BYTES, (16 * FAST, STILL))


def open_transaction(_site, protocol, number):
    return Client(protocol, protocol.command("MULTI") + protocol.put(f"queued{number}", 20_000) * 5, None, (FAST, STILL))


def slow_mset(_site, protocol, number):
    pairs = (word for i in range(20) for word in (f"many{number % 10}.{i}", content(5000)))
    return Client(protocol, protocol.command("MSET", *pairs), None, (SLOW, FAST))


def large_hash(_site, protocol, number):
    return Client(protocol, protocol.command("HSET", f"hash{number % 20}", str(number % 9), content(100_000)))


def runaway_script(_site, protocol, number):
    """The first few never end, and the others take all the memory that they can."""
    script = "while true do end" if number < 4 else "local s = 'x' while true do s = s .. s end"
    return Client(protocol, protocol.command("EVAL", script, "0"))


class RedisServer(Deployment):
    def options(self):
        return [*super().options(), "--redis", ANY_PORT, "--redis-tls", ANY_PORT, "--store-mode", "cache"]

    def protocols(self):
        return [Redis(self.process.ports["redis"]), Redis(self.process.ports["redis-tls"], tls=True)]

    def behaviours(self, _protocol):
        return READS + WRITES + [huge_pipeline, open_transaction, slow_mset, large_hash, runaway_script] * 2


def churn_heaps(mib):
    """Every worker allocates and frees large blocks of many sizes. Its heap must not keep them."""
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(scratch("overload"))
        site = RedisServer(stack, directory, stack.enter_context(contextlib.closing(Container(mib))))
        site.start(*site.options(), "--threads", "8")
        site.fill(2000)
        site.container.watch(site.process.pid)
        protocol = site.protocols()[0]

        def change(seed):
            draw = random.Random(seed).randrange
            if seed % 8 < len(SCRIPTS):
                return request(protocol, protocol.command("EVAL", SCRIPTS[seed % 8], "0", str(draw(site.memory_mib))))
            return request(protocol, protocol.command("HSET", f"h{draw(100)}", str(draw(3)), content(draw(300_000))))
        with concurrent.futures.ThreadPoolExecutor(40) as pool:
            assert set(pool.map(change, range(3000))) == {"served"}
        print_peaks(site)
        check_memory(site)


def test_churning_heaps():
    churn_heaps(128)
    churn_heaps(512)


def test_seeded_rounds():
    run_rounds(functools.partial(run_round, kind=RedisServer), 3)
