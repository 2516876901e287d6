"""Tests large Redis hashes, sets and sorted sets, which Goblin stores as several objects.

A small collection is compact: a single object. A large one has a root, the object under its key,
and tables, hidden objects with most of its members. Recent changes collect in the root's journal,
and are merged into tables later. The tests check three promises:

- A small change of a large collection reads and writes little.
- After a kill, an eviction or the loss of a table, a collection is either whole or absent.
- However a key goes away, its tables are freed. The metric `objects` counts tables too.

A tag is a set in which a web framework lists its cached items. A transaction that is too large for
one atomic batch is written in pieces, in an order that leaves no item missing from its tag. `site`
is a temporary directory in which a test starts its server.
"""
import contextlib
import itertools
import json
import os
import pathlib
import random
import subprocess
import threading
import time
import urllib.error
import urllib.parse

from resp import MIB, Error, expect, expect_error, in_parallel, new_site
from launch import metric_in, until

STORE = "--store-mode", "store"
# Compact; about to leave that form; and with a table of each of the first three classes.
SIZES = 100, 470, 1000, 15000, 30000


def goblin(*arguments):
    subprocess.run([os.environ["GOBLIN"], *arguments], check=True, timeout=120, stdout=subprocess.DEVNULL)


def names(*bounds):
    return [b"%032d" % i for i in range(*bounds)]


def metric(site, name):
    return metric_in(site.http("metrics").read().decode(), "goblin_" + name)


def expect_objects(site, count):
    until(lambda: metric(site, "objects") == count, f"a store with {count} objects")


def grow(redis, key, count):
    """Makes a set whose members are spread over several tables and the journal."""
    ends = [0, count * 9 // 10, count - 10, count]
    for first, end in itertools.pairwise(ends):
        assert first == end or redis("SADD", key, *names(first, end)) == end - first


def expect_prefix(redis, key):
    """Returns n for a set that has exactly the first n names."""
    members = sorted(redis("SMEMBERS", key))
    expect(members, names(len(members)))
    return len(members)


def test_a_million_members_fit_in_little_memory_and_a_change_writes_little(site):
    redis, count = site.start("--memory", "64M", size="1G"), 1000000
    for first in range(0, count, 100000):
        expect(redis("SADD", "tag", *names(first, first + 100000)), 100000)
    written, read = metric(site, "device_write_bytes_total"), metric(site, "device_read_bytes_total")
    expect(redis.pipeline(*(["SADD", "tag", name] for name in names(count, count + 2000))), [1] * 2000)
    assert metric(site, "device_write_bytes_total") - written < 2000 * 12000
    assert metric(site, "device_read_bytes_total") - read < 2000 * MIB / 2
    expect(redis("SUNIONSTORE", "copy", "none", "tag"), count + 2000)
    expect(expect_prefix(redis, "copy"), count + 2000)
    expect(redis("DEL", "tag", "copy"), 2)
    expect(metric(site, "objects"), 0)


def test_the_limits_refuse_a_command_whole(site):
    redis, value = site.start("--memory", "64M", size="1G"), random.Random(1).randbytes(8 * MIB)
    expect([redis("HSET", "h", i, value) for i in range(9)], [1] * 9)
    expect_error(redis("HSET", "h", "a", 1, "b", value), "ERR the hash would exceed the limit")
    expect_error(redis("HSET", "h", "a", 1, bytes(MIB + 1), 1), "ERR member is too long")
    expect(redis.pipeline(["HKEYS", "h"], ["HGET", "h", 3]), [[b"%d" % i for i in range(9)], value])
    assert 72 * MIB < redis("MEMORY", "USAGE", "h") < 73 * MIB
    expect(redis("HDEL", "h", *range(8)), 8)
    assert redis("MEMORY", "USAGE", "h") < 9 * MIB


def test_sessions_in_hashes_and_deletes_wait_for_no_sync(site):
    redis = site.start(*STORE, size="1G")
    redis.pipeline(*(["SADD", i, *names(600)] for i in range(100)))
    before = metric(site, "device_syncs_total")
    for i in range(100):
        expect(redis.pipeline(["HINCRBY", "session", "lock", 1], ["HMSET", "session", "data", bytes(20000)], ["DEL", i]),
               [i + 1, "OK", 1])
    assert metric(site, "device_syncs_total") - before < 50
    written = metric(site, "device_write_bytes_total")
    redis.pipeline(*[["HINCRBY", "session", "lock", 1]] * 2000)
    assert metric(site, "device_write_bytes_total") - written < 2000 * 8000


def test_scans_honour_count_and_survive_changes(site):
    redis = site.start()
    for count in 200, *SIZES[1:]:
        members = names(count)
        redis.pipeline(["DEL", "S", "H", "Z"], ["SADD", "S", *members],
                       ["HSET", "H", *(word for name in members for word in (name, 7))],
                       ["ZADD", "Z", *(word for name in members for word in (7, name))])
        for key, remove, width in ("S", "SREM", 1), ("H", "HDEL", 2), ("Z", "ZREM", 2):
            cursor, seen = 0, set()
            while cursor != b"0":
                cursor, page = redis(key + "SCAN", key, cursor, "COUNT", 150)
                assert 0 < len(page) <= 151 * width and (width == 1 or set(page[1::2]) == {b"7"})
                seen.update(page[::width])
                redis(remove, key, *page[::2 * width])
            expect(seen, set(members))


def test_the_stored_hash_of_a_name_never_changes(site):
    def mix(value):
        value = (value ^ value >> 30) * 0xbf58476d1ce4e5b9 % 2**64
        value = (value ^ value >> 27) * 0x94d049bb133111eb % 2**64
        return value ^ value >> 31

    def hash_of(name):
        value = len(name)
        for at in range(0, len(name) + 1, 8):
            value = mix(value) ^ int.from_bytes(name[at:at + 8], "little")
        return mix(value) >> 32

    members = [b"x" * length for length in range(300)]
    expect(site.start().pipeline(["SADD", "s", *members], ["SMEMBERS", "s"]), [300, sorted(members, key=hash_of)])


def test_pops_take_each_member_once_and_hashes_keep_their_order(site):
    redis, fields = site.start(), random.Random(1).sample(names(512), 512)
    grow(redis, "s", 15000)
    popped = redis.pipeline(*[["SPOP", "s"]] * 300)
    for count in 9000, 1024, 3600, 1000, 9000:
        popped += redis("SPOP", "s", count)
    expect(redis("SCARD", "s"), 0)
    expect((sorted(popped), metric(site, "objects")), (names(15000), 0))
    for first in range(0, 512, 4):
        redis("HSET", "h", *(word for name in fields[first:first + 4] + fields[:1] for word in (name, "v" * 60)))
    expect(redis("HKEYS", "h"), fields)


def test_a_kill_keeps_every_acknowledged_change(site):
    def add(key):
        client = site.connect()
        with contextlib.suppress(OSError):
            for step in itertools.cycle([1, 1, 7, 150]):
                expect(client.multi(["SADD", key, *names(counts[key], counts[key] + step)], ["INCRBY", f"n{key}", step]),
                       [step, counts[key] + step])
                counts[key] += step

    def kill():
        time.sleep(rng.random() / 5 + 0.05)
        site.process.end()

    rng = random.Random(1)
    for store, options in ("cache", ()), ("store", (*STORE, "--index", "packed", "--durability", "written")):
        redis, counts = site.start(*options, store=store, size="1G"), {size: size for size in SIZES}
        for size in SIZES:
            grow(redis, size, size)
            redis("SET", f"n{size}", size)
        for _ in range(5):
            in_parallel(kill, *(lambda key=key: add(key) for key in SIZES))
            redis = site.start(*options, store=store, size="1G")
            for key, acknowledged in counts.items():
                counts[key] = expect_prefix(redis, key)
                assert acknowledged <= counts[key] == int(redis("GET", f"n{key}"))
        redis("DEL", *SIZES)
        expect_objects(site, len(SIZES))
        site.process.stop()


def test_pieces_extend_a_tag_before_its_items_and_clean_it_after_them(site):
    def version(key):
        return int(memcached(b"mg %b c" % key).split(b"c")[1])

    redis, items = site.start(*STORE), names(3500)
    memcached = site.memcached()
    redis.multi(["SADD", "tag", "other", *items], *(["SET", item, 1] for item in items))
    assert version(b"tag") < min(version(items[0]), version(items[-1]))
    redis("SET", "before", 1)
    expect(redis.multi(["DEL", *items], ["SREM", "tag", *items]), [3500, 3500])
    assert version(b"tag") > version(b"before") + 1000, "each write takes the next version"


def test_a_tag_that_is_renewed_in_pieces_keeps_its_tables(site):
    redis = site.start(*STORE)
    grow(redis, "tag", 15000)
    redis("PEXPIRE", "tag", 900000)
    script = "redis.call('SET', 'k', 1) redis.call('DBSIZE') redis.call('SADD', 'tag', 1) redis.call('PERSIST', 'tag')"
    expect_error(redis("EVAL", script + " string.rep('x', 1e9)", 0), "ERR Script stopped")
    expect(redis.pipeline(["TTL", "tag"], ["SCARD", "tag"]), [-1, 15000])  # the expiry did not wait for the put


def test_a_key_that_is_renewed_in_pieces_gets_its_expiry_at_once(site):
    redis = site.start(*STORE)
    redis("SET", "item", 1, "EX", 900)
    script = "redis.call('SET', 'k', 1) redis.call('DBSIZE') redis.call('EXPIRE', 'item', 800) redis.call('PERSIST', 'item')"
    expect_error(redis("EVAL", script + " string.rep('x', 1e9)", 0), "ERR Script stopped")
    expect(redis("TTL", "item"), -1)  # the expiry did not wait for the next piece


def test_ranges_skip_many_removed_members(site):
    redis, members = site.start(), names(30000)
    redis("ZADD", "z", *(word for pair in enumerate(members) for word in pair))
    expect(redis.pipeline(["ZREMRANGEBYRANK", "z", 10, 5009], ["ZRANGE", "z", 8, 11]),
           [5000, members[8:10] + members[5010:5012]])


def test_every_way_to_lose_the_key_frees_its_tables(site):
    redis = site.start(*STORE)
    for key in "expired", "set", "memcached", "appended", "http", "k" * 4092, "":
        grow(redis, key, 15000)
    expect((redis("DBSIZE"), len(redis("KEYS", "*"))), (7, 7))
    expect(redis.pipeline(["PEXPIRE", "expired", 1], ["SET", "set", 1], ["RENAME", "k" * 4092, ""],
                          ["COPY", "", "copy", "DB", 3], ["PEXPIRE", "", 1], ["SELECT", 3], ["SCARD", "copy"],
                          ["FLUSHDB"]), [1, "OK", "OK", 1, 1, "OK", 15000, "OK"])
    expect(site.memcached()(b"delete memcached\r\nappend appended 0 0 1\r\nx", 2), b"DELETED\r\nSTORED")
    site.http("http", method="PUT", data=b"text")
    expect_objects(site, 3)


def test_a_server_without_a_redis_listener_frees_orphaned_tables(site):
    redis = site.start(*STORE)
    for key in "deleted", "kept":
        grow(redis, key, 15000)
    objects = metric(site, "objects")
    site.process.stop()
    site.start(*STORE, redis=False)
    expect(site.memcached()(b"delete deleted"), b"DELETED")
    expect_objects(site, objects / 2)
    site.process.stop()
    expect(expect_prefix(site.start(*STORE), "kept"), 15000)


def test_the_tables_of_expired_collections_make_no_write_fail(site):
    redis, fields = site.start(*STORE, size="64M"), [word for i in range(600) for word in (i, bytes(1500))]
    assert os.path.exists(site.directory + "/store/CLEARS"), "FLUSHDB would need free space"
    for i in range(200):
        expect(redis.pipeline(["HSET", i, *fields], ["PEXPIRE", i, 1]), [600, 1])


def test_a_collection_without_one_of_its_tables_is_absent(site):
    redis = site.start()
    grow(redis, "tag", 30000)
    for slot in range(13):
        with contextlib.suppress(urllib.error.HTTPError):
            site.http(urllib.parse.quote(b"\xffrd%ctag" % (32 + 17 * slot)), method="DELETE")
            break
    expect(redis.pipeline(["EXISTS", "tag"], ["TYPE", "tag"], ["SMEMBERS", "tag"]), [0, "none", []])
    expect_objects(site, 0)


def test_eviction_keeps_collections_in_use_and_thins_out_none(site):
    for store, size, value_bytes, count in ("disk", "64M", 50000, 40), ("memory", "1G", 1, 1500):
        redis = site.start("--memory", "24M", store=store, size=size)
        for key in "added", "renewed", "counted", "idle":
            grow(redis, key, 5000)
        for step in range(80):
            redis.pipeline(*(["SET", f"{step}:{i:0300}", bytes(value_bytes)] for i in range(count)))
            expect(redis.pipeline(["SADD", "added", *names(5000 + step, 5001 + step)], ["EXPIRE", "renewed", 900],
                                  ["SCARD", "counted"]), [1, 1, 5000])
        expect([expect_prefix(redis, key) for key in ("added", "renewed", "counted")], [5080, 5000, 5000])
        assert expect_prefix(redis, "idle") in (0, 5000) and redis("EXISTS", f"0:{0:0300}") == 0
        site.process.stop()


def test_a_cache_full_of_keys_spares_a_tag_for_its_last_change_as_an_item_for_a_read(site):
    redis, fillers = site.start("--memory", "24M", size="1G"), (f"{i:01000}" for i in itertools.count())
    for tag in "compact", "large":
        redis.pipeline(["SADD", tag, "first"], ["SADD", tag, *names(1000 if tag == "large" else 1)])
    # Without the miss, the read would be the first one of an upload, which earns nothing.
    redis.pipeline(["GET", "item"], ["SET", "item", 1], ["GET", "item"], *(["SET", f"unread{i}", 1] for i in range(50)))
    while redis("EXISTS", *(f"unread{i}" for i in range(50))) > 0:
        redis.pipeline(*(["SET", next(fillers), 1] for _ in range(200)))
    expect([redis("EXISTS", key) for key in ("item", "compact", "large")], [1, 1, 1])


def test_readers_and_backups_see_whole_collections_during_merges(site):
    def add():
        client = site.connect()
        for first in itertools.count(30000, 120):
            client.multi(["SADD", 30000, *names(first, first + 120)], ["SREM", 30000, *names(first - 30000, first - 29880)])
            if done.is_set():
                break

    def expect_window(client):
        members = sorted(client("SMEMBERS", 30000))
        expect(members, names(int(members[0]), int(members[0]) + 30000))

    def back_up():
        try:
            for i in range(5):
                goblin("backup", "--server", site.process.addresses["http"], f"{d}/backup{i}")
                expect(redis.pipeline(*[["SCARD", 30000], ["EXISTS", 30000]] * 500), [30000, 1] * 500)
                expect_window(redis)
        finally:
            done.set()

    redis, d, done = site.start(*STORE), site.directory, threading.Event()
    for size in SIZES:
        grow(redis, size, size)
    in_parallel(add, back_up)
    site.process.stop()
    goblin("export", f"{d}/store", f"{d}/files")
    assert all(name in pathlib.Path(f"{d}/files/15000").read_bytes() for name in names(99, 15000, 100))
    goblin("resize", f"{d}/store", "--size", "128M")
    for i in range(5):
        goblin("restore", f"{d}/backup{i}", f"{d}/{i}", "--size", "128M", "--mode", "store")
    for store in "store", *range(5):
        redis = site.start(*STORE, store=store, size="128M")
        expect_window(redis)
        for size in SIZES[:-1]:
            expect((expect_prefix(redis, size), redis("SADD", size, *names(size, size + 1))), (size, 1))
            expect(expect_prefix(redis, size), size + 1)
        site.process.stop()


def test_a_full_store_lets_large_collections_shrink(site):
    for store, size, key_bytes, value_sizes in ("disk", "64M", 20, (10000, 1)), ("memory", "1G", 2000, (1,)):
        if store == "disk":  # its largest set comes from a backup
            grow(site.start(store="source"), 100000, 100000)
            site.process.stop()
            goblin("backup", f"{site.directory}/source", f"{site.directory}/backup")
            goblin("restore", f"{site.directory}/backup", f"{site.directory}/disk", "--size", size)
        redis, rng = site.start(*STORE, "--memory", "24M", store=store, size=size), random.Random(1)
        for key, count in *zip(SIZES, SIZES), ("capped", 2000), (100000, 100000):
            if not redis("EXISTS", key):
                grow(redis, key, count)
        for value_bytes in value_sizes:
            while not all(isinstance(reply, Error) for reply in redis.pipeline(
                    *(["SET", rng.randbytes(key_bytes), bytes(value_bytes)] for _ in range(50)))):
                pass
        expect(redis.pipeline(["RENAME", 1000, 1001], ["RENAME", 1001, 1000]), ["OK", "OK"])
        for count in 100000, *SIZES:
            left = max(count - 600, 1)
            expect(set(redis.pipeline(*(["SREM", count, name] for name in names(left, count)))), {1})
            expect(expect_prefix(redis, count), left)
        for i in range(150):
            expect(redis.multi(["SADD", "capped", *names(2000 + i, 2001 + i)], ["SREM", "capped", *names(i, i + 1)]), [1, 1])
        expect(redis("SET", "capped", bytes(10000)), "OK")
        expect(set(redis.pipeline(*(["SMOVE", 30000, 15000, name] for name in names(20000, 20300)))), {1})
        expect(redis("SDIFFSTORE", 30000, 30000, 15000), 29100 - 14400)
        expect({redis("SREM", 100000, *names(first, first + 9000)) for first in range(0, 99000, 9000)}, {9000})
        site.process.stop()


def test_a_full_store_takes_one_command_that_removes_many_members(site):
    redis, fillers = site.start(*STORE, "--memory", "128M", size="64M"), itertools.count()
    for share in 0.25, 0.5, 0.9:
        count = int(150000 * share)
        expect(redis("FLUSHALL"), "OK")
        grow(redis, "set", 150000)
        expect(redis("ZADD", "ranks", *(word for i, name in enumerate(names(60000)) for word in (i, name))), 60000)
        for command, removed in ((["SREM", "set", *names(150000 - count, 150000)], count),
                                 (["ZREMRANGEBYRANK", "ranks", 1, int(60000 * share)], int(60000 * share))):
            for value_bytes in MIB, 20000, 500:
                while redis("SET", f"filler{next(fillers)}", bytes(value_bytes)) == "OK":
                    pass
            before = redis("MEMORY", "USAGE", command[1])
            expect(redis(*command), removed)
            assert redis("MEMORY", "USAGE", command[1]) < before * (1.1 - share)
        expect(expect_prefix(redis, "set"), 150000 - count)
        expect(redis("ZRANGE", "ranks", 0, -1), names(1) + names(removed + 1, 60000))


def test_a_cache_that_has_become_a_full_store_lets_its_collections_shrink(site):
    redis, rng = site.start(size="64M"), random.Random(1)
    for count in SIZES[2:]:
        grow(redis, count, count)
    site.process.stop()
    goblin("resize", f"{site.directory}/store", "--mode", "store")
    redis = site.start(*STORE, size="64M")
    for value_bytes in 10000, 1:
        while "OK" in redis.pipeline(*(["SET", rng.randbytes(20), bytes(value_bytes)] for _ in range(50))):
            pass
    expect(redis.pipeline(*(["SREM", count, *names(1)] for count in SIZES[2:])), [1, 1, 1])


def output_of(*arguments):
    return subprocess.check_output([os.environ["GOBLIN"], *arguments], timeout=120)


def test_tables_are_in_no_count_or_list(site):
    redis = site.start()
    for first in range(0, 9000, 300):
        expect(redis.pipeline(["SADD", "tag", *names(first, first + 300)], ["SISMEMBER", "tag", "x"]), [300, 0])
    assert metric(site, "objects") > 1
    expect([entry["key"] for entry in json.load(site.http("?hot"))["hot"]], ["tag"])
    memcached = site.memcached()
    lines = [memcached(b"stats")]
    while lines[-1] != b"END":
        lines.append(memcached(b"mn"))
    assert b"STAT curr_items 1" in lines, lines
    site.process.stop()
    for options in [], ["--unsorted"]:
        expect(output_of("ls", f"{site.directory}/store", *options), b"tag\n")


def test_a_collection_that_lacks_a_table_is_neither_exported_nor_backed_up(site):
    redis, store = site.start(), f"{site.directory}/store"
    expect(redis.pipeline(["SADD", "tag", *names(3000)], ["SET", "plain", 1]), [3000, "OK"])
    site.process.stop()
    goblin("rm", store, "--hex", b"\xffrd\x20tag".hex())
    goblin("export", store, f"{site.directory}/out")
    expect(os.listdir(f"{site.directory}/out"), ["plain"])
    assert b" 1 object" in output_of("backup", store, f"{site.directory}/backup")


def test_a_full_store_takes_the_removal_of_most_members_with_long_names(site):
    redis, members = site.start(*STORE, size="64M"), [b"%0107d" % i for i in range(60000)]
    for command, first, end in ((["ZREMRANGEBYSCORE", "z", "-inf", "(42000"], 0, 42000),
                                (["ZREMRANGEBYRANK", "z", 5, -6], 5, 59995),
                                (["ZREM", "z", "absent", members[9], *members[9:50000]], 9, 50000)):
        expect(redis("FLUSHALL"), "OK")
        for at in range(0, 60000, 10000):
            expect(redis("ZADD", "z", *(word for i in range(at, at + 10000) for word in (i // 7 * 7, members[i]))), 10000)
        fillers = itertools.count()
        for value_bytes in 200000, 20000, 200:
            while redis("SET", next(fillers), bytes(value_bytes)) == "OK":
                pass
        expect(redis(*command), end - first)
        expect(redis("ZRANGE", "z", 0, -1), members[:first] + members[end:])
        expect(redis.pipeline(["ZRANK", "z", members[end - 1]], ["ZRANK", "z", members[end]]), [None, first])


def test_the_algebra_of_many_sets_is_right_through_the_spool(site):
    redis, rng = site.start(), random.Random(1)
    sets = {f"s{i}": {b"%0200d" % rng.randrange(200000) for _ in range(50)} for i in range(1000)}
    sets["large"], sets["odd"] = {b"%0200d" % i for i in range(30000)}, {b"", bytes(9000)}
    for key, members in sets.items():
        expect(redis("SADD", key, *members), len(members))
    union, small = set().union(*sets.values()), [key for key in sets if key != "large"]
    expect(sorted(redis("SUNION", "absent", *sets)), sorted(union))
    expect(sorted(redis("SDIFF", "large", *small)), sorted(sets["large"].difference(*map(sets.get, small))))
    expect(redis("SUNIONSTORE", "s0", *sets), len(union))
    expect(sorted(redis("SMEMBERS", "s0")), sorted(union))
    expect(redis("SET", "text", 1), "OK")
    expect_error(redis("SUNION", *sets, "text"), "WRONGTYPE")


def test_a_growing_collection_does_not_read_back_all_that_it_writes(site):
    redis, members = site.start("--memory", "256M", size="1G"), names(40000)
    for at in range(0, len(members), 64):
        expect(redis("ZADD", "z", *(word for i in range(at, at + 64) for word in (i, members[i]))), 64)
    assert metric(site, "device_read_bytes_total") < metric(site, "device_write_bytes_total") * 3 / 4
    expect(redis("ZRANGE", "z", 0, -1), members)


def test_the_popular_places_of_a_table_beyond_the_memory_stay_in_ram(site):
    redis, members = site.start("--memory", "64M", size="1G"), [b"%0400d" % i for i in range(100000)]
    for at in range(0, len(members), 20000):
        expect(redis("ZADD", "z", *(word for i in range(at, at + 20000) for word in (i, members[i]))), 20000)
    reads = [["ZREVRANGE", "z", 0, 9], ["ZRANK", "z", members[777]], ["ZRANGE", "z", 50000, 50001]]
    wanted = [members[:-11:-1], 777, members[50000:50002]]
    expect(redis.pipeline(*reads * 5), wanted * 5)
    before = metric(site, "device_read_bytes_total")
    expect(redis.pipeline(*reads * 200), wanted * 200)
    assert metric(site, "device_read_bytes_total") - before < MIB
    # The same key, slot and size must not bring back the blocks of an earlier table.
    for score in 1, 2, 3:
        redis("DEL", "y")
        redis("ZADD", "y", *(word for member in members[:2000] for word in (score, member)))
        expect(redis("ZSCORE", "y", members[1000]), b"%d" % score)


def test_cached_blocks_give_way_to_keys(site):
    def count_keys(store, lookups):
        redis = site.start(*STORE, "--memory", "32M", store=store, size="1G")
        for first in range(0, 250000, 25000):
            expect(redis("SADD", "tag", *names(first, first + 25000)), 25000)
        expect(redis.pipeline(*(["SISMEMBER", "tag", name] for name in names(lookups))), [1] * lookups)
        keys = (b"%01000d" % i for i in itertools.count())
        for _ in range(3):
            while "OK" in redis.pipeline(*(["SET", next(keys), ""] for _ in range(200))):
                pass
            time.sleep(0.3)
        count = redis("DBSIZE")
        site.process.stop()
        return count
    assert count_keys("read", 3000) > 0.9 * count_keys("unread", 0)


def test_long_fields_share_their_syncs_and_can_be_replaced_in_a_full_store(site):
    redis, rng = site.start(*STORE, size="64M"), random.Random(1)
    fields = {b"%d" % i: rng.randbytes(5000) for i in range(1000)}

    def replace(count):
        for name in rng.sample(sorted(fields), count):
            fields[name] = rng.randbytes(5000)
            expect(redis("HSET", "h", name, fields[name]), 0)
    expect(redis("HSET", "h", *itertools.chain(*fields.items())), 1000)
    before = metric(site, "device_syncs_total")
    replace(100)
    assert metric(site, "device_syncs_total") - before < 100
    for value_bytes in MIB, 20000, 500:
        while redis("SET", rng.randbytes(20), bytes(value_bytes)) == "OK":
            pass
    replace(25)
    expect(redis("HMGET", "h", *fields), list(fields.values()))


fixture = new_site
