"""Tests that each key which a Redis command reads is counted exactly once, as a hit or a miss.

Every command in READS runs on an absent key and on an existing one, with a small and a large value,
and in each of the WAYS: alone, within MULTI, and from a script. The counts in /metrics and in INFO
must agree. The metrics divide the gets by tier, which is `ram` or `disk` for a hit, and `miss`
otherwise. The access log must name each key that missed.

`site` is a temporary directory in which a test starts its server.
"""
import re

from resp import Error, expect, new_site

# K stands for the key. Some of these also write, so each runs on new keys.
READS = {
    "string": ["GET K", "GETEX K", "GETEX K EX 100", "GETDEL K", "GETRANGE K 0 2", "GETSET K v", "SET K v GET", "MGET K",
               "STRLEN K", "SUBSTR K 0 0", "TOUCH K"],
    "hash": ["HGET K 1", "HMGET K 1 x", "HGETALL K", "HKEYS K", "HVALS K", "HLEN K", "HEXISTS K x", "HSCAN K 0",
             "HSTRLEN K 1"],
    "set": ["SMEMBERS K", "SISMEMBER K 1", "SMISMEMBER K 1 x", "SCARD K", "SSCAN K 0", "SUNION K", "SINTER K", "SDIFF K"],
    "zset": ["ZSCORE K 1", "ZCARD K", "ZCOUNT K 0 5", "ZRANGE K 0 5", "ZREVRANGE K 0 5", "ZRANGEBYSCORE K 0 5",
             "ZREVRANGEBYSCORE K 5 0", "ZMSCORE K 1 x", "ZRANK K 1", "ZREVRANK K 1", "ZSCAN K 0"],
}
WAYS = {
    "alone": lambda command: [command],
    "multi": lambda command: [["MULTI"], command, ["EXEC"]],
    "script": lambda command: [["EVAL", "redis.call(unpack(ARGV))", 0, *command]],
}


def counts(site):
    """Returns the hits and the misses, on which INFO and the metrics must agree."""
    page, info = site.http("metrics").read().decode(), site.redis("INFO", "stats").decode()
    gets = dict(re.findall(r'goblin_request_seconds_count{op="get",tier="(\w+)"} (\d+)', page))
    ram, disk, miss = (int(gets.get(tier, 0)) for tier in ("ram", "disk", "miss"))
    expect([int(number) for number in re.findall(r"keyspace_(?:hits|misses):(\d+)", info)], [ram + disk, miss])
    return ram + disk, miss


def expect_counts(site, commands, hits, misses):
    before = counts(site)
    replies = site.redis.pipeline(*commands)
    assert not any(isinstance(reply, Error) for reply in replies), (commands, replies)
    after = counts(site)
    assert (after[0] - before[0], after[1] - before[1]) == (hits, misses), (str(commands)[:200], before, after)


def creation(kind, size):
    if kind == "string":
        return ["SET", "key", bytes(size * 10)]
    if kind == "set":
        return ["SADD", "key", *range(size)]
    return ["HSET" if kind == "hash" else "ZADD", "key", *(i // 2 for i in range(2 * size))]


def test_every_read_counts_its_key_once(site):
    redis = site.start()
    for kind, lines in READS.items():
        for size in 2, 5000:
            for line in lines:
                command = ["key" if word == "K" else word for word in line.split()]
                for way in WAYS.values():
                    redis("DEL", "key")
                    expect_counts(site, way(command), 0, 1)
                    redis(*creation(kind, size))
                    expect_counts(site, way(command), 1, 0)


def test_a_command_with_many_keys_counts_each(site):
    redis = site.start()
    for i in range(60):
        redis.pipeline(["SET", i, bytes(8000)], ["SADD", f"set{i}", *(b"%0100d" % (i * 200 + n) for n in range(200))])
    for way in WAYS.values():
        expect_counts(site, way(["MGET", *range(70)]), 60, 10)
        expect_counts(site, way(["SUNION", *(f"set{i}" for i in range(70))]), 60, 10)


def test_the_log_names_each_key_that_missed(site):
    redis = site.start("--access-log", site.directory + "/access", "--durability", "written")
    redis.pipeline(["SELECT", 3], ["SET", "there", 1], ["MGET", "there", "joined"])
    for name, way in WAYS.items():
        redis.pipeline(*way(["MGET", "there", name + "1", "there", name + "2"]))
    site.process.stop()
    missed = [re.search(r"key=(\S*)", line)[1] for line in open(site.directory + "/access") if "tier=miss" in line]
    expect(missed, ["joined", *(name + n for name in WAYS for n in "12")])


fixture = new_site
