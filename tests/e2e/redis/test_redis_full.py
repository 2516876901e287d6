"""Tests that a server whose disk or memory is full still accepts the commands that add no data.

In store mode, a full server refuses new data with the error OOM instead of evicting. Users must
still be able to free space, although a removal or a new expiry also has to be written to the log.
So the tests fill the disk with values, or the memory with keys, and then run such commands
(shrink). Listing keys and purging them by prefix must work too, and new data must be accepted again
once space is free.

A store's log consists of parallel lanes, which fill separately. `site` is a temporary directory in
which a test starts its server.
"""
import itertools
import json
import random
import time
import urllib.request

from resp import ANY_PORT, FAR_MS, MIB, TIMEOUT_S, Error, expect, expect_error, in_parallel, new_site

MEMBERS = 300
CLEAN = "redis.call('UNLINK', KEYS[1]) return redis.call('SREM', KEYS[2], ARGV[1])"


def fill(redis, key_bytes, *value_sizes):
    """Stores values of each size in turn, until all lanes refuse them. Returns their keys."""
    rng = random.Random(1)
    stored = []
    for size in value_sizes:
        replies = ["OK"]
        while "OK" in replies:
            keys = [rng.randbytes(key_bytes // 2).hex() for _ in range(50)]
            replies = redis.pipeline(*(["SET", key, bytes(size)] for key in keys))
            stored += [key for key, reply in zip(keys, replies) if reply == "OK"]
    return stored


def create_objects(redis):
    pairs = [word for i in range(MEMBERS) for word in (i, i)]
    replies = redis.pipeline(*(["HSET", f"h{n}", *pairs] for n in range(4)), ["ZADD", "z", *pairs],
                             ["SADD", "s", *range(MEMBERS)], *(["SET", f"k{i}", "v"] for i in range(12)),
                             *(["HSET", "large", i, bytes(10000)] for i in range(104)))
    assert not any(isinstance(reply, Error) for reply in replies), replies


def shrink(site):
    redis, memcached = site.redis, site.memcached()
    for *command, reply in (
            ["EXPIRE", "k0", 900, 1], ["PEXPIREAT", "k1", FAR_MS, 1], ["PERSIST", "k1", 1],
            ["GETEX", "k2", "EX", 900, b"v"], ["GETDEL", "k3", b"v"], ["RENAME", "k4", "n4", "OK"],
            ["SREM", "s", 0, 1], ["EVAL", CLEAN, 2, "k5", "s", 1, 1], ["ZREM", "z", 0, 1],
            ["ZREMRANGEBYSCORE", "z", 0, 4, 4], ["ZREMRANGEBYRANK", "z", 0, 1, 2]):
        expect((command, redis(*command)), (command, reply))
    expect(redis.multi(["SREM", "s", 2], ["EXPIRE", "k6", 900], ["DEL", "k7"]), [1, 1, 1])
    assert redis("SPOP", "s").isdigit()
    expect(memcached(b"touch k8 900"), b"TOUCHED")
    expect(memcached(b"gat 900 k9", 3), b"VALUE k9 0 1\r\nv\r\nEND")

    def empty_hash(key, count):
        expect(site.connect().pipeline(*(["HDEL", key, i] for i in range(count))), [1] * count)
    empty_hash("large", 10)
    in_parallel(*(lambda n=n: empty_hash(f"h{n}", MEMBERS) for n in range(4)))


def test_a_full_disk_takes_commands_that_add_nothing(site):
    redis = site.start("--store-mode", "store", size="64M")
    create_objects(redis)
    fill(redis, 20, 10000, 1)
    expect_error(redis("SADD", "s", "new"), "OOM")
    shrink(site)


def test_every_key_of_a_full_store_takes_an_expiry_repeatedly(site):
    def expire(keys, at_ms):
        replies = site.connect().pipeline(*(["PEXPIREAT", key, at_ms] for key in keys))
        expect([reply for reply in replies if reply != 1][:1], [])

    for index, size, memory in ("hashed", "32M", "64M"), ("hashed", "256M", "16M"), ("packed", "256M", "16M"):
        redis = site.start("--store-mode", "store", "--memory", memory, "--index", index, size=size, store=index + size)
        keys = fill(redis, 250, 600)
        for at_ms in FAR_MS, FAR_MS + 1000:
            in_parallel(*(lambda part=keys[n::4], at_ms=at_ms: expire(part, at_ms) for n in range(4)))
        site.process.stop()


def test_a_memory_full_of_keys_takes_commands_that_add_nothing(site):
    for index in "hashed", "packed":
        redis = site.start("--store-mode", "store", "--memory", "32M", "--index", index, store=index)
        create_objects(redis)
        fill(redis, 1000, 1)
        fill(redis, 8, 1)
        shrink(site)
        site.process.stop()


def test_a_memory_full_of_keys_is_listed_and_purged(site):
    for mode in "cache", "store":
        redis = site.start("--store-mode", mode, "--memory", "16M", "--admin", ANY_PORT, store=mode)
        rng = random.Random(1)
        redis.pipeline(*(["SET", rng.randbytes(500).hex(), 1] for _ in range(16000)))
        keys = sorted(key.decode() for key in redis("KEYS", "a*"))
        assert len(keys) > 256, len(keys)
        page = [entry["key"] for entry in json.load(site.http("?prefix=a&limit=20"))["objects"]]
        kept = {key.decode() for key in redis("KEYS", "a*")}  # a cache may still be evicting
        expect(page, [key for key in keys if key in kept or key in page][:20])
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        opener.open(f"http://{site.process.addresses['admin']}/purge?prefix=/a", b"", TIMEOUT_S).close()
        expect(redis("KEYS", "a*"), [])
        assert redis("DBSIZE") > 10 * len(keys)
        site.process.stop()


def test_every_kind_of_touch_counts_as_an_access(site):
    redis, memcached = site.start(), site.memcached()
    for request, lines in (b"touch k 900", 1), (b"gat 900 k", 3), (b"mg k T900", 1):
        redis("SET", "k", 1)
        expect(memcached(b"mg k h u"), b"HD h0")
        memcached(request, lines)
        expect((request, memcached(b"mg k h u")), (request, b"HD h1"))


def test_a_repeated_refusal_ends_with_a_delete_or_an_expiry(site):
    redis, keys = site.start("--store-mode", "store", size="64M"), itertools.count()
    for free in lambda: redis("DEL", "large"), lambda: redis("PEXPIRE", "large", 200):
        expect(redis.pipeline(["FLUSHALL"], ["SET", "large", bytes(16 * MIB)]), ["OK", "OK"])
        while "OK" in redis.pipeline(*(["SET", next(keys), bytes(20000)] for _ in range(50))):
            pass
        expect(free(), 1)
        while redis("EXISTS", "large"):
            redis("SET", next(keys), bytes(20000))
        time.sleep(0.01)
        expect(redis("SET", next(keys), bytes(20000)), "OK")


fixture = new_site
