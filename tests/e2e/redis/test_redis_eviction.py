"""Tests which Redis keys a server keeps when it has to evict.

In cache mode any key may be evicted, but keys that are being read must stay. In volatile mode only
keys with a TTL may be evicted; the others are called lasting. These rules must hold wherever
objects are dropped: in a full store, after a kill, and at a restart with less disk or memory.

A large collection consists of a root, the object under its key, and hidden objects with its
members, its tables. It must be evicted whole, and its tables must not be counted as keys.

The tests name their lasting keys "setting", and most keys with a TTL "page". `site` is a temporary
directory in which a test starts its server.
"""
import os
import random
import re
import subprocess
import time

from resp import Error, expect, expect_error, new_site
from launch import until

PAGE = random.Random(1).randbytes(8000)
DAY_S = 86400
VOLATILE = "--store-mode", "volatile"


def fill(site, prefix, count, value=PAGE, ttl=("EX", DAY_S)):
    for first in range(0, count, 100):
        replies = site.redis.pipeline(*(["SET", f"{prefix}{n}", value, *ttl] for n in range(first, first + 100)))
        expect(set(replies), {"OK"})


def count(site, prefix, numbers):
    return site.redis("EXISTS", *(f"{prefix}{n}" for n in numbers))


def read(site, prefix, numbers, times=1):
    site.redis.pipeline(*(["GET", f"{prefix}{n}"] for _ in range(times) for n in numbers))


def restart(site, *options, kill=False, **how):
    if kill:
        site.process.end()
    else:
        site.process.stop()
    return site.start(*options, **how)


def goblin(site, verb, *options):
    command = [os.environ["GOBLIN"], verb, f"{site.directory}/store", *options]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def test_volatile_mode_keeps_keys_without_a_ttl_through_a_kill_and_a_smaller_size(site):
    redis = site.start(*VOLATILE, size="64M")
    expect(redis("CONFIG", "GET", "maxmemory-policy"), [b"maxmemory-policy", b"volatile-lru"])
    assert b"maxmemory_policy:volatile-lru" in redis("INFO", "memory")
    fill(site, "setting", 1000, ttl=())
    members = [f"{n:050}" for n in range(5000)]
    expect(redis("SADD", "tag", *members), 5000)
    fill(site, "page", 10000)
    restart(site, kill=True, size="64M")
    fill(site, "later", 5000)
    assert 1001 <= site.metric("lasting_objects") < 1020
    assert site.metric("disk_fill_permille") < 400
    redis = restart(site, size="32M")
    expect([count(site, "setting", range(1000)), redis("SCARD", "tag")], [1000, 5000])
    expect([count(site, "page", range(1000)), count(site, "later", range(4500, 5000))], [0, 500])
    site.process.stop()
    refusal = goblin(site, "resize", "--size", "8M")
    assert refusal.returncode != 0 and "do not fit" in refusal.stderr, refusal
    site.start(size="32M")
    expect(count(site, "setting", range(1000)), 1000)


def fill_hashes(site, count):
    """Each has 400 KB and a TTL. The small changes move its fields to a table."""
    fields = [word for n in range(199) for word in (n, PAGE[:2000])]
    for name in (f"hash{n}" for n in range(count)):
        replies = site.redis.pipeline(["HSET", name, *fields], *(["HSET", name, "last", n] for n in range(4)),
                                      ["EXPIRE", name, DAY_S])
        expect(replies, [199, 1, 0, 0, 0, 1])
    assert site.metric("objects") > site.redis("DBSIZE"), "the hashes have no tables"


def hash_lengths(site, count):
    return [len(reply) for reply in site.redis.pipeline(*(["HVALS", f"hash{n}"] for n in range(count)))]


def test_volatile_mode_evicts_large_collections_whole(site):
    site.start(*VOLATILE, size="32M")
    fill_hashes(site, 250)
    lengths = hash_lengths(site, 250)
    expect([set(lengths[:50]), set(lengths[-5:]), set(lengths)], [{0}, {200}, {0, 200}])


def test_hidden_tables_do_not_count_as_evicted_keys(site):
    redis = site.start(size="32M")
    fill_hashes(site, 150)
    evicted = int(redis("INFO", "stats").split(b"evicted_keys:")[1].split()[0])
    assert 0 < evicted <= 150 - redis("DBSIZE"), evicted
    memcached = site.memcached()
    lines = [memcached(b"stats")]
    while not lines[-1].startswith(b"STAT evictions "):
        lines.append(memcached(b"mn"))
    assert 0 < int(lines[-1].split()[2]) <= 150 - redis("DBSIZE"), lines[-1]


def test_check_and_resize_count_no_hidden_tables(site):
    for mode in "cache", "volatile":
        site.start("--store-mode", mode, size="128M")("FLUSHALL")
        fill_hashes(site, 100)
        site.process.stop()
        assert "read 100 objects" in goblin(site, "check").stdout
        report = goblin(site, "resize", "--size", "32M").stderr
        kept = int(re.search(r"read (\d+) objects", goblin(site, "check").stdout)[1])
        assert 0 < kept < 100 and f"dropped {100 - kept} objects" in report, (kept, report)
        # At 32M the store is full, and a server could evict before its first reply.
        expect(site.start("--store-mode", mode, size="128M")("DBSIZE"), kept)
        site.process.stop()


def test_a_smaller_volatile_store_keeps_the_large_collections_that_fit(site):
    site.start(*VOLATILE, size="256M")
    fill(site, "setting", 100, ttl=())
    fill_hashes(site, 170)
    # The copy meets all tables before their roots, and the roots are few among the keys.
    fill(site, "page", 20000, value=PAGE[:200])
    site.redis.pipeline(*(["HSET", f"hash{n}", "last", "new"] for n in range(170)))
    restart(site, size="64M")
    lengths = hash_lengths(site, 170)
    assert set(lengths) == {0, 200} and lengths.count(200) >= 80, lengths
    expect(count(site, "setting", range(100)), 100)


def test_a_smaller_volatile_store_needs_no_space_for_expired_collections(site):
    site.start(*VOLATILE, size="128M")
    fill(site, "setting", 100, ttl=())
    fill_hashes(site, 60)
    end_s = time.time() + 2
    site.redis.pipeline(*(["PEXPIREAT", f"hash{n}", int(end_s * 1000)] for n in range(60)))
    site.process.stop()
    time.sleep(max(0, end_s - time.time()))
    site.start(*VOLATILE, size="16M")
    expect([count(site, "setting", range(100)), site.metric("objects")], [100, 100])


def check_smaller_volatile(site):
    site.process.stop()
    command = [os.environ["GOBLIN"], "serve", "--store", f"{site.directory}/store", "--store-size", "16M"]
    return subprocess.run([*command, *VOLATILE, "--check-config"], capture_output=True, text=True, check=False)


def test_check_config_counts_what_a_smaller_volatile_store_must_keep(site):
    site.start(size="128M")
    fill(site, "setting", 2500, ttl=())
    refusal = check_smaller_volatile(site)
    assert refusal.returncode != 0 and "do not fit" in refusal.stderr, refusal
    site.start(*VOLATILE, size="128M")("FLUSHALL")
    fill(site, "page", 2500)
    fill_hashes(site, 50)
    expect(check_smaller_volatile(site).stderr, "")
    site.start(*VOLATILE, size="16M")


def test_volatile_mode_refuses_writes_only_when_lasting_keys_fill_it(site):
    redis = site.start(*VOLATILE, size="16M")
    fill(site, "page", 3000)
    replies = redis.pipeline(*(["SET", f"setting{n}", PAGE] for n in range(2000)))
    stored = replies.count("OK")
    assert 800 < stored < 2000, stored
    expect_error(next(reply for reply in replies if isinstance(reply, Error)), "OOM")
    expect([redis("DBSIZE"), count(site, "setting", range(2000))], [stored, stored])


def test_store_mode_becomes_volatile_and_back(site):
    site.start("--store-mode", "store", size="16M")
    fill(site, "setting", 100, ttl=())
    fill(site, "page", 500)
    restart(site, *VOLATILE, size="16M")
    fill(site, "later", 3000)
    kept = site.redis("DBSIZE")
    redis = restart(site, "--store-mode", "store", kill=True, size="16M")
    assert b"maxmemory_policy:noeviction" in redis("INFO", "memory")
    expect([count(site, "setting", range(100)), count(site, "page", range(500))], [100, 0])
    assert redis("DBSIZE") <= kept


def test_a_cluster_refuses_volatile_mode(site):
    command = [os.environ["GOBLIN"], "serve", "--cluster", f"{site.directory}/node", *VOLATILE, "--check-config"]
    refusal = subprocess.run(command, capture_output=True, text=True, check=False)
    assert refusal.returncode != 0 and "--store-mode" in refusal.stderr, refusal


def checkpoint_time(site):
    try:
        return os.stat(f"{site.directory}/store/CHECKPOINT").st_mtime_ns
    except FileNotFoundError:
        return None


def check_read_keys_outlast_a_kill(site, read_count):
    before = checkpoint_time(site)
    fill(site, "page", 5500)
    until(lambda: checkpoint_time(site) not in (before, None), "a checkpoint")
    restart(site, kill=True, size="64M")
    fill(site, "later", 4000)
    expect([count(site, "hot", range(read_count)), count(site, "page", range(100))], [read_count, 0])


def test_a_cache_keeps_read_keys_through_a_kill(site):
    site.start(size="64M")
    fill(site, "hot", 100)
    read(site, "hot", range(100), times=4)
    check_read_keys_outlast_a_kill(site, 100)


def test_a_cache_keeps_its_only_read_key_through_a_kill(site):
    site.start(size="64M")
    fill(site, "hot", 1)
    read(site, "hot", [0], times=4)
    check_read_keys_outlast_a_kill(site, 1)


def test_a_cache_writes_no_checkpoint_for_access_counts_until_a_key_is_read(site):
    site.start(size="64M")
    before = checkpoint_time(site)
    fill(site, "page", 5500)
    time.sleep(2)  # the checkpointer looks ten times a second
    expect(checkpoint_time(site), before)
    read(site, "page", [5499], times=4)
    until(lambda: checkpoint_time(site) != before, "a checkpoint")


def test_a_cache_keeps_a_touched_key_through_a_kill(site):
    site.start(size="64M")
    fill(site, "hot", 1)
    memcached = site.memcached()
    expect([memcached(b"touch hot0 0") for _ in range(4)], [b"TOUCHED"] * 4)
    check_read_keys_outlast_a_kill(site, 1)


def test_a_cache_keeps_a_key_read_before_a_restart_through_a_kill(site):
    site.start(size="64M")
    fill(site, "hot", 1)
    read(site, "hot", [0], times=4)
    restart(site, size="64M")
    check_read_keys_outlast_a_kill(site, 1)


def test_a_smaller_cache_keeps_read_keys(site):
    site.start(size="128M")
    fill(site, "hot", 100)
    fill(site, "page", 10000)
    read(site, "hot", range(100), times=4)
    restart(site, size="32M")
    expect([count(site, "hot", range(100)), count(site, "page", range(100))], [100, 0])
    expect(count(site, "page", range(9000, 10000)), 1000)


def settled_size(site):
    """Returns the number of keys once the cleaner, which may evict after an open, has stopped."""
    before, now = None, site.redis("DBSIZE")
    while now != before:
        time.sleep(2)
        before, now = now, site.redis("DBSIZE")
    return now


def test_a_cache_with_less_memory_keeps_read_keys(site):
    name = "p" * 500
    site.start("--memory", "96M")
    fill(site, "hot", 100, value=b"1")
    fill(site, name, 50000, value=b"1")
    read(site, "hot", range(100), times=4)
    restart(site, "--memory", "24M")
    expect([count(site, "hot", range(100)), count(site, name, range(100))], [100, 0])
    kept = settled_size(site)
    redis = restart(site, "--memory", "96M", kill=True)
    expect([redis("DBSIZE"), count(site, "hot", range(100))], [kept, 100])


def test_old_tables_last_as_long_as_their_new_root(site):
    """The kill takes the access counts, so only the root's place in the log speaks for the set."""
    options = "--checkpoint", "1h"
    redis = site.start(*options, size="64M")
    expect(redis("SADD", "tag", *(f"{n:050}" for n in range(5000))), 5000)
    fill(site, "page", 5000)
    expect(redis("SADD", "tag", "new"), 1)
    redis = restart(site, *options, kill=True, size="64M")
    fill(site, "later", 4000)
    expect([count(site, "page", range(100)), redis("SCARD", "tag")], [0, 5001])


def test_the_first_read_of_an_upload_earns_no_round(site):
    site.start(size="64M")
    read(site, "asked", range(100))
    site.redis("MGET", *(f"listed{n}" for n in range(100)))
    for prefix in "asked", "listed", "once", "twice":
        fill(site, prefix, 100)
    site.redis("MSET", *(word for n in range(10) for word in (f"batch{n}", PAGE)))
    for prefix in "asked", "listed", "once", "batch", "twice", "twice":
        read(site, prefix, range(100))
    fill(site, "page", 9000)
    kept = {prefix: count(site, prefix, range(100)) for prefix in ("asked", "listed", "once", "batch", "twice")}
    # A few misses displace each other from the table.
    assert min(kept["asked"], kept["listed"]) >= 95 and (kept["once"], kept["batch"], kept["twice"]) == (0, 0, 100), kept


def test_admission_writes_every_set_and_takes_every_removal(site):
    redis = site.start()
    fields = [f"{n:040}" for n in range(3000)]
    expect(redis("HSET", "hash", *(word for field in fields for word in (field, PAGE[:90]))), 3000)
    expect([redis("SADD", "large", *fields), redis("SADD", "small", "a")], [3000, 1])
    expect(redis("HSET", "entry", *(word for n in range(40) for word in (n, PAGE))), 40)  # has no table
    for options in ("--write-budget", "1G"), ("--admit", "second"):
        redis = restart(site, *options)
        fill(site, "page", 4000, value=PAGE[:3000])
        removed, fields = fields[:1000], fields[1000:]
        expect(set(redis.pipeline(*(["HDEL", "hash", field] for field in removed))), {1})
        name = options[0]
        expect(redis("HDEL", "entry", redis("HLEN", "entry") - 1), 1)
        expect(redis.pipeline(["SADD", "large", name], ["SADD", "small", name], ["SADD", name, "a"],
                              ["ZADD", "z" + name, 1, "a"]), [1] * 4)
        sizes = [["HLEN", "hash"], ["HLEN", "entry"], ["SCARD", "large"], ["SCARD", "small"], ["SCARD", name],
                 ["ZCARD", "z" + name]]
        before = redis.pipeline(*sizes)
        expect(restart(site).pipeline(*sizes), before)


fixture = new_site
