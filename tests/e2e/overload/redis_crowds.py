"""The rounds of overload.py with Redis clients, which also send huge pipelines and runaway scripts."""
import functools
import os
import sys

sys.path.append(os.path.join(os.path.dirname(__file__), "../lib"))
from clients import CONTENT_BYTES, Client, Redis, content
from overload import ANY_PORT, FAST, READS, SLOW, STILL, WRITES, Deployment, main, run_round, run_rounds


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
        return [*super().options(), "--redis", ANY_PORT, "--redis-tls", ANY_PORT]

    def protocols(self):
        return [Redis(self.process.ports["redis"]), Redis(self.process.ports["redis-tls"], tls=True)]

    def behaviours(self, _protocol):
        return READS + WRITES + [huge_pipeline, open_transaction, slow_mset, large_hash, runaway_script] * 2


if __name__ == "__main__":
    sys.exit(main(lambda: run_rounds(functools.partial(run_round, kind=RedisServer), 3)))
