"""Opens the stores that released servers filled over the Redis protocol, with the same options.

    released.py                  checks the archives in tests/releases
    released.py record OUTPUT    writes them; GOBLIN names the release's program

redis-*.txz hold every type, with and without an expiry, in several databases. In full-*.txz, keys
fill the memory. Each of those also lists the keys that the release itself found in a copy of it.
large-*.txz hold collections of about 1 MiB.
"""
import itertools
import json
import pathlib
import subprocess
import sys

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

def record(output, kind, mode, index, ending):
    archive = output / f"{kind}-{mode}-{index}-{ending}.txz"
    print(archive.name, flush=True)
    manifest = {"options": ["--memory", "16M", "--threads", "2", "--store-mode", mode, "--index", index]}
    with new_site() as site:
        {"full": write_full, "large": write_large, "redis": write_types}[kind](site, manifest)
        end(site, ending)
        if kind == "full":
            list_found(site, manifest)
        pathlib.Path(site.directory, "manifest.json").write_text(json.dumps(manifest))
        subprocess.run(["tar", "--create", "--sparse", "--owner=0", "--group=0", "--numeric-owner", "--xz",
                        "--file", archive, "manifest.json", "store"], cwd=site.directory, check=True)


def record_all(output):
    record(output, "large", "store", "hashed", "closed")
    record(output, "redis", "cache", "hashed", "killed")
    record(output, "redis", "store", "packed", "closed")
    record(output, "full", "cache", "hashed", "closed")
    record(output, "full", "store", "packed", "closed")
    for mode, index in itertools.product(("cache", "store"), ("hashed", "packed")):
        record(output, "full", mode, index, "killed")


def check_all():
    for kind, check in ("redis", check_types), ("large", check_large), ("full", check_full):
        archives = sorted(RELEASES.glob(f"*/{kind}-*.txz"))
        assert archives
        for archive in archives:
            print(archive.relative_to(RELEASES), flush=True)
            with new_site() as site:
                subprocess.run(["tar", "xf", archive, "--no-same-owner"], cwd=site.directory, check=True)
                check(site, json.loads(pathlib.Path(site.directory, "manifest.json").read_text()))


if __name__ == "__main__":
    record_all(pathlib.Path(sys.argv[2]).resolve()) if sys.argv[1:2] == ["record"] else check_all()
