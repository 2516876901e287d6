"""Tests that this build still reads the Redis data that earlier releases have written.

Each archive in tests/releases holds a store that a released server filled over the Redis protocol,
and a manifest with that server's options. The test unpacks each archive, starts this build on it
with the same options, and checks the data. An archive's name is KIND-MODE-INDEX-ENDING.txz, where
the ending shows whether the server was closed or killed. KINDS has the functions for each kind:

    redis    every type, with and without an expiry, in several databases
    full     keys fill the memory; the archive also lists the keys that the release itself
             found in a copy of the store
    large    collections of about 1 MiB
    tables   collections that consist of a root object and several further ones, their tables
    clears   only the file CLEARS, which records flushes, hides the keys of flushed databases
    twins    only the shadow blocks in the file BLOCKS, the copies of buffered writes that
             survive a kill, hold the last acknowledged changes

manual_record is no part of the usual run. It writes new archives into $OUTPUT, with the program of
the release that $GOBLIN names.
"""
import collections
import itertools
import json
import os
import pathlib
import subprocess

from resp import FAR_MS, expect, new_site
from launch import metric_in, until

RELEASES = pathlib.Path(__file__).parents[2] / "releases"
DATABASES = 0, 1, 15
BATCH = 100
HOT_KEYS = range(BATCH)


def start(site, manifest, *more, store="store"):
    return site.start(*manifest["options"], *more, store=store)


def statistic(site, name):
    with site.http("metrics") as response:
        return metric_in(response.read().decode(), f"goblin_{name}(?:_total)?")


def end(site, ending):
    site.process.end() if ending == "killed" else site.process.stop()


# ---- types ----

def typed_objects(database):
    """Yields a key, its type, the command that writes it, one that reads it, and that one's reply."""
    for count in 1, 300:
        names = [b"%d\0\xff%03d" % (database, i) for i in range(count)]
        pairs = [word for i, name in enumerate(names) for word in (name, b"%d.5" % i)]
        text = b"".join(names) * 20
        yield f"string-{count}", "string", ["SET", text], ["GET"], text
        yield f"number-{count}", "string", ["INCRBY", count], ["GET"], b"%d" % count
        yield f"hash-{count}", "hash", ["HSET", *pairs], ["HMGET", *names], pairs[1::2]
        yield f"set-{count}", "set", ["SADD", *names], ["SMISMEMBER", "other", *names], [0] + [1] * count
        yield f"zset-{count}", "zset", ["ZADD", *pairs[::-1]], ["ZRANGE", 0, -1, "WITHSCORES"], pairs


def write_types(site, manifest):
    redis = start(site, manifest, "--durability", "written")
    redis.pipeline(["SET", "flushed", 1], ["FLUSHALL"], ["SELECT", 2], ["SET", "flushed", 1], ["FLUSHDB"])
    for database in DATABASES:
        redis.pipeline(["SELECT", database], ["SET", "clock", 1, "PXAT", FAR_MS])
        for key, _, (verb, *arguments), _, _ in typed_objects(database):
            redis.multi(*([verb, prefix + key, *arguments] for prefix in ("", "expiring-", "deleted-")))
            redis.pipeline(["PEXPIREAT", "expiring-" + key, FAR_MS + 5000], ["DEL", "deleted-" + key])


def check_types(site, manifest):
    redis = start(site, manifest)
    expect(redis.pipeline(["SELECT", 2], ["DBSIZE"]), ["OK", 0])
    for database in DATABASES:
        redis("SELECT", database)
        # All expiries move if the system clock is earlier than it was at the recording.
        far_ms = redis("PEXPIRETIME", "clock")
        assert FAR_MS * 0.9 < far_ms < FAR_MS + 1000, far_ms
        objects = list(typed_objects(database))
        expect(redis("DBSIZE"), 1 + 2 * len(objects))
        for name, kind, _, (verb, *arguments), reply in objects:
            for key, expiry_ms in (name, -1), ("expiring-" + name, far_ms + 5000):
                expect(redis.pipeline(["TYPE", key], [verb, key, *arguments], ["PEXPIRETIME", key]),
                       [kind, reply, expiry_ms])
        expect(redis.multi(["HSET", "hash-300", "new", 1], ["HLEN", "hash-300"], ["SADD", "set-300", "new"],
                           ["SCARD", "set-300"], ["ZADD", "zset-300", 1, "new"], ["ZCARD", "zset-300"]),
               [1, 301] * 3)


# ---- collections at the size limit of 0.5 ----

MEMBERS = [b"%040d" % i for i in range(20000)]


def write_large(site, manifest):
    pairs = [word for name in MEMBERS for word in (name, 7)]
    expect(start(site, manifest).pipeline(["HSET", "H", *pairs], ["SADD", "S", *MEMBERS], ["ZADD", "Z", *pairs[::-1]]),
           [len(MEMBERS)] * 3)


def check_large(site, manifest):
    redis = start(site, manifest)
    for key, remove, listing in ("H", "HDEL", ["HKEYS"]), ("S", "SREM", ["SMEMBERS"]), ("Z", "ZREM", ["ZRANGE", 0, -1]):
        for i in range(3):
            expect(sorted(redis(listing[0], key, *listing[1:])), MEMBERS[i:])
            assert 100 <= len(redis(key + "SCAN", key, 0, "COUNT", 100)[1]) <= 202
            expect(redis(remove, key, MEMBERS[i]), 1)


# ---- collections of several tables ----

def table_steps():
    """Yields the members that each step removes, and the scores that it sets. The steps shrink, so
    that each leaves a smaller table, and the last stays in the root."""
    for step, count in enumerate((30000, 3000, 200, 5)):
        numbers = range(step, 30000 + count * step, 30000 // count)
        yield [b"%040d" % n for n in numbers[::5]], {b"%040d" % n: b"%d" % (n % 7 + step) for n in numbers[1:count]}


def write_tables(site, manifest):
    redis = start(site, manifest)
    for removed, scores in table_steps():
        pairs = list(itertools.chain(*scores.items()))
        replies = redis.pipeline(["HSET", "H", *pairs], ["SADD", "S", *scores], ["ZADD", "Z", *pairs[::-1]],
                                 ["HDEL", "H", *removed], ["SREM", "S", *removed], ["ZREM", "Z", *removed])
        assert all(isinstance(reply, int) for reply in replies), replies
    expect(redis("PEXPIREAT", "S", FAR_MS), 1)
    assert statistic(site, "objects") >= 3 * 3, "each collection needs a root and two tables"


def expect_collections(redis, scores):
    fields = redis("HGETALL", "H")
    expect(sorted(zip(fields[::2], fields[1::2])), sorted(scores.items()))
    expect(sorted(redis("SMEMBERS", "S")), sorted(scores))
    ranked = sorted(scores.items(), key=lambda pair: (int(pair[1]), pair[0]))
    expect(redis("ZRANGE", "Z", 0, -1, "WITHSCORES"), list(itertools.chain(*ranked)))
    expect(redis.pipeline(["HLEN", "H"], ["SCARD", "S"], ["ZCARD", "Z"], ["DBSIZE"]), [len(scores)] * 3 + [3])
    assert redis("TTL", "S") > 0


def check_tables(site, manifest):
    scores = {}
    for removed, added in table_steps():
        scores.update(added)
        for name in removed:
            scores.pop(name, None)
    redis = start(site, manifest)
    expect_collections(redis, scores)
    # So many removals merge the release's tables into new ones.
    removed = list(scores)[::2]
    expect(redis.pipeline(["HDEL", "H", *removed], ["SREM", "S", *removed], ["ZREM", "Z", *removed]), [len(removed)] * 3)
    end(site, "killed")
    expect_collections(start(site, manifest), {name: scores[name] for name in list(scores)[1::2]})


# ---- changes that only one file records ----

def contents(redis):
    """Returns the strings of each database."""
    found = {}
    for database in DATABASES:
        redis("SELECT", database)
        found[database] = {key.decode(): redis("GET", key).decode() for key in redis("KEYS", "*")}
    return found


def fill_databases(redis, prefix):
    for database in DATABASES:
        redis("SELECT", database)
        expect(redis.pipeline(*(["SET", f"{prefix}-{n}", prefix] for n in range(BATCH))), ["OK"] * BATCH)


def strings(prefix, numbers=range(BATCH), value=None):
    return {f"{prefix}-{n}": value or prefix for n in numbers}


def check_contents(site, manifest, wanted):
    """The second and third start show that an open preserves what it has recovered."""
    for ending in "killed", "closed", "closed":
        expect(contents(start(site, manifest)), wanted)
        end(site, ending)


def contents_without(site, manifest, name):
    """Returns what a copy of the store holds if it lacks the named file."""
    subprocess.run(["cp", "-a", "--sparse=always", "store", "copy"], cwd=site.directory, check=True)
    pathlib.Path(site.directory, "copy", name).unlink()
    return contents(start(site, manifest, store="copy"))


def write_clears(site, manifest):
    """One database is flushed before a checkpoint, and one after it."""
    redis = start(site, manifest)
    fill_databases(redis, "old")
    expect(redis.pipeline(["SELECT", 15], ["FLUSHDB"]), ["OK"] * 2)
    end(site, "closed")
    redis = start(site, manifest)
    expect(redis.pipeline(["SELECT", 1], ["FLUSHDB"]), ["OK"] * 2)
    fill_databases(redis, "new")


def verify_clears(site, manifest):
    assert "old-0" in contents_without(site, manifest, "CLEARS")[1], "the archive does not depend on CLEARS"


def check_clears(site, manifest):
    check_contents(site, manifest, {0: strings("old") | strings("new"), 1: strings("new"), 15: strings("new")})


def write_twins(site, manifest):
    """Adds, replaces and deletes keys, singly and in a batch, while no write block is flushed."""
    fill_databases(start(site, manifest), "old")
    end(site, "closed")
    redis = start(site, manifest, "--flush", "1h")
    fill_databases(redis, "new")
    for database in DATABASES:
        expect(redis.pipeline(["SELECT", database], ["DEL", "old-0"], ["SET", "old-2", "replaced"]), ["OK", 1, "OK"])
        expect(redis.multi(["DEL", "old-1"], ["SET", "old-3", "replaced"]), [1, "OK"])


def verify_twins(site, manifest):
    expect(contents_without(site, manifest, "BLOCKS"), dict.fromkeys(DATABASES, strings("old")))


def check_twins(site, manifest):
    wanted = strings("old", range(4, BATCH)) | strings("old", (2, 3), "replaced") | strings("new")
    check_contents(site, manifest, dict.fromkeys(DATABASES, wanted))


# ---- memory that is full of keys ----

def key_of(number):
    """Long keys keep the archive small. They differ at the start, so the packed index stores them whole."""
    return (b"%06d" % number)[::-1].ljust(2000, b"k")


def value_of(number):
    return (b"%06d" % number)[::-1] * 8


def put(redis, numbers):
    """Returns how many keys were stored. Every other one has an expiry."""
    return redis.pipeline(*(["SET", key_of(n), value_of(n), *["PXAT", FAR_MS] * (n % 2)]
                            for n in numbers)).count("OK")


def find(redis, numbers):
    """Returns the numbers whose keys exist, and verifies their values."""
    found = []
    for at in range(0, len(numbers), BATCH):
        batch = numbers[at:at + BATCH]
        for number, value in zip(batch, redis.pipeline(*(["GET", key_of(n)] for n in batch))):
            if value is not None:
                expect(value, value_of(number))
                found.append(number)
    return found


def write_full(site, manifest):
    """Adds keys until the store refuses them, or the cache has evicted a good part."""
    redis = start(site, manifest, "--durability", "written")
    for count in itertools.count(BATCH, BATCH):
        if put(redis, range(count - BATCH, count)) == 0 or statistic(site, "left_ram") > count / 5:
            break
        find(redis, HOT_KEYS)
    manifest["keys"] = count


def list_found(site, manifest):
    subprocess.run(["cp", "-a", "--sparse=always", "store", "copy"], cwd=site.directory, check=True)
    manifest["found"] = find(start(site, manifest, store="copy"), range(manifest["keys"]))
    print(f"  finds {len(manifest['found'])} of {manifest['keys']} keys")


def check_full(site, manifest):
    found, count = manifest["found"], manifest["keys"]
    assert len(found) > count / 2
    for ending in "killed", "closed", None:
        redis = start(site, manifest)
        until(lambda: statistic(site, "warming") == 0, "the end of the warming")
        lost = set(found) - set(find(redis, range(count)))
        assert not lost, f"{len(lost)} of {len(found)} keys are lost, from number {min(lost)} on"
        expect([statistic(site, "left_ram"), statistic(site, "left_disk")], [0, 0])
        if ending:
            end(site, ending)
    if statistic(site, "store_mode"):
        for number in found[:len(found) // 4]:
            expect(redis("DEL", key_of(number)), 1)
    new = range(count, count + 3 * BATCH)
    expect(put(redis, new), len(new))
    expect(find(redis, new), list(new))


# ---- archives ----

# `inspect` runs at the recording, after the server that wrote the store has ended.
Kind = collections.namedtuple("Kind", "write check inspect", defaults=[None])
KINDS = {
    "redis": Kind(write_types, check_types),
    "large": Kind(write_large, check_large),
    "tables": Kind(write_tables, check_tables),
    "clears": Kind(write_clears, check_clears, verify_clears),
    "twins": Kind(write_twins, check_twins, verify_twins),
    "full": Kind(write_full, check_full, list_found),
}


def record(output, kind, mode, index, ending):
    archive = output / f"{kind}-{mode}-{index}-{ending}.txz"
    print(archive.name, flush=True)
    manifest = {"options": ["--memory", "16M", "--threads", "2", "--store-mode", mode, "--index", index]}
    with new_site() as site:
        KINDS[kind].write(site, manifest)
        end(site, ending)
        if KINDS[kind].inspect:
            KINDS[kind].inspect(site, manifest)
        pathlib.Path(site.directory, "manifest.json").write_text(json.dumps(manifest))
        subprocess.run(["tar", "--create", "--sparse", "--owner=0", "--group=0", "--numeric-owner", "--xz",
                        "--file", archive, "manifest.json", "store"], cwd=site.directory, check=True)


def manual_record():
    output = pathlib.Path(os.environ["OUTPUT"]).resolve()
    record(output, "large", "store", "hashed", "closed")
    record(output, "tables", "store", "packed", "closed")
    record(output, "tables", "cache", "hashed", "killed")
    record(output, "clears", "store", "hashed", "killed")
    record(output, "clears", "cache", "packed", "killed")
    record(output, "twins", "store", "hashed", "killed")
    record(output, "twins", "cache", "packed", "killed")
    record(output, "redis", "cache", "hashed", "killed")
    record(output, "redis", "store", "packed", "closed")
    record(output, "redis", "volatile", "hashed", "closed")
    record(output, "tables", "volatile", "packed", "killed")
    record(output, "full", "volatile", "hashed", "closed")
    record(output, "full", "cache", "hashed", "closed")
    record(output, "full", "store", "packed", "closed")
    for mode, index in itertools.product(("cache", "store", "volatile"), ("hashed", "packed")):
        record(output, "full", mode, index, "killed")


def test_each_archive_opens_whole():
    for name, kind in KINDS.items():
        archives = sorted(RELEASES.glob(f"*/{name}-*.txz"))
        assert archives
        for archive in archives:
            print(archive.relative_to(RELEASES), flush=True)
            with new_site() as site:
                subprocess.run(["tar", "xf", archive, "--no-same-owner"], cwd=site.directory, check=True)
                kind.check(site, json.loads(pathlib.Path(site.directory, "manifest.json").read_text()))
