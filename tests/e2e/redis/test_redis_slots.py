"""Tests the protocol of Redis Cluster on one server, and on several independent caches that divide
the keys.

Each key hashes to one of 16,384 slots. With --redis-cluster, one server owns them all. With
--redis-slots, a file called the slot map assigns each slot to one cache, and its generation rises
with each change. A fleet is a group of caches with their map.

A cache must refuse a foreign key, whose slot belongs to another cache, in every protocol. No data
moves with a slot. So a cache must clean a slot, that is, delete its keys, before it serves that
slot again: the values may have changed elsewhere in the meantime. The tests change maps and kill
caches, and require that no old value returns.

In the maps of two caches, the key "a" (slot 15495) belongs to the second, and "b" (3300) to the
first. `site` is a test's temporary directory.
"""
import collections
import os
import pathlib
import random
import signal
import subprocess
import urllib.error

from mapped import SLOTS, goblin, new_fleet, read_owners, slot_of
from resp import MIB, Client, expect, expect_error, new_site
from launch import metric_in, until

SEED = int(os.environ.get("GOBLIN_SEED", 1))
KEYS = [f"key{number}" for number in range(200)]


def test_one_server_has_all_slots(site):
    redis = site.start("--redis-cluster")
    port, name = site.process.ports["redis"], redis("CLUSTER", "MYID")
    expect(redis("CLUSTER", "SLOTS"), [[0, SLOTS - 1, [b"127.0.0.1", port, name, []]]])
    expect(redis("CLUSTER", "NODES"), name + b" 127.0.0.1:%d@0 myself,master - 0 0 0 connected 0-16383\n" % port)
    expect(redis("CLUSTER", "SHARDS")[0][:2], [b"slots", [0, SLOTS - 1]])
    assert b"cluster_state:ok" in redis("CLUSTER", "INFO") and b"cluster_enabled:1" in redis("INFO")
    for key, hashed in (("123456789",) * 2, ("", ""), ("x{a}y{b}", "a"), ("{}{a}", "{}{a}"), ("{{a}}", "{a"), ("}{", "}{")):
        expect(redis("CLUSTER", "KEYSLOT", key), slot_of(hashed))
    expect((redis("MSET", "{u}1", 1, "{u}2", 2), redis("SELECT", 0), redis("ROLE")[0]), ("OK", "OK", b"master"))
    expect_error(redis("MSET", "a", 1, "b", 2), "CROSSSLOT")
    expect_error(redis.multi(["SET", "a", 1], ["SET", "b", 2]), "CROSSSLOT")
    expect_error(redis("EVAL", "return redis.call('mset', 'a', 1, 'b', 2)", 0), "ERR Script attempted")
    expect_error(redis("SELECT", 1), "ERR DB index")
    expect_error(redis("COPY", "{u}1", "{u}3", "DB", 1), "ERR DB index")
    expect(redis("DBSIZE"), 2)


def test_no_protocol_stores_a_foreign_key(site):
    with new_fleet(site.directory, 2) as fleet:
        fleet.publish(fleet.caches)
        cache, other = fleet.caches
        cache.start()
        site.process = cache.process
        redis, moved, memcached = cache.redis, f"MOVED 15495 {other.address}", site.memcached()
        for command in ["GET", "a"], ["SET", "a", bytes(3 * MIB)], ["EVAL", "return 1", 1, "a"], ["WATCH", "a"]:
            expect(redis(*command), moved)
        expect(redis.pipeline(["MULTI"], ["SET", "b", 1], ["SET", "a", 1])[-1], moved)
        expect_error(redis("EXEC"), "EXECABORT")
        expect_error(redis("EVAL", "return redis.call('set', 'a', 1)", 0), "ERR Script attempted to access a non local")
        for request in b"set a 0 0 1\r\nx", b"set a 0 0 %d\r\n%b" % (MIB // 2, bytes(MIB // 2)), b"ma a N0":
            assert memcached(request).startswith(b"SERVER_ERROR --redis-slots"), request[:20]
        try:
            raise AssertionError(site.http("a", method="PUT", data=b"x").status)
        except urllib.error.HTTPError as error:
            assert error.code == 421 and b"--redis-slots" in error.read()
        with new_site() as source:
            source.start()("MSET", "a", "old", "c", "kept")
            goblin("backup", "--server", source.process.addresses["http"], site.directory + "/backup")
        done = goblin("restore", "--server", cache.process.addresses["http"], site.directory + "/backup")
        assert done.returncode == 0 and "were left out" in done.stderr, done
        expect(redis.pipeline(["DBSIZE"], ["GETDEL", "c"]), [1, b"kept"])
        expect((redis("DBSIZE"), memcached(b"set b 0 0 1\r\nx"), redis("GET", "b")), (0, b"STORED", b"x"))
        expect(redis.pipeline(["MULTI"], ["SET", "b", 2]), ["OK", "QUEUED"])
        cache.redis = Client(cache.port)
        fleet.publish([other])
        expect((redis("EXEC"), redis("KEYS", "*"), redis("DBSIZE")), (f"MOVED 3300 {other.address}", [], 0))
        with site.http("metrics") as response:
            expect(metric_in(response.read().decode(), "goblin_server_slot_generation"), 2)


def test_a_slot_returns_without_what_was_stored_offline(site):
    with new_fleet(site.directory, 2) as fleet:
        cache = fleet.caches[0]
        fleet.publish(fleet.caches)
        cache.start()
        expect((cache.redis("SADD", "b", *range(20000)), cache.redis("SADD", "{c}", *range(20000))), (20000, 20000))
        cache.process.stop()
        subprocess.run([os.environ["GOBLIN"], "put", cache.base, "a", "-"], input=b"old", check=True)
        cache.process = None
        fleet.publish([cache])
        cache.start()
        expect((cache.redis("GET", "a"), cache.redis("SCARD", "b"), cache.redis("DBSIZE")), (None, 20000, 2))
        cache.kill()
        pathlib.Path(cache.base, "SLOTS").write_bytes(b"damaged")
        cache.start()
        expect(cache.redis("SCARD", "b"), 0)


def test_no_protocol_reads_a_slot_before_it_is_clean(site):
    with new_fleet(site.directory, 2) as fleet:
        cache = fleet.caches[0]
        fleet.publish([cache])
        cache.start("--log", "info")
        site.process = cache.process
        expect(cache.redis("SET", "a", "old"), "OK")
        until(lambda: "slots_served" in cache.log())  # until then the start may be writing that file
        os.mkdir(cache.base + "/SLOTS.new")  # stops the cleaning
        fleet.publish(fleet.caches)
        fleet.publish([cache])
        until(lambda: "slots_not_cleaned" in cache.log())
        cache.redis.send(["GET", "a"])
        expect(site.memcached()(b"get a"), b"END")
        os.rmdir(cache.base + "/SLOTS.new")
        assert (reply := cache.redis.read()) is None or reply.startswith("TRYAGAIN"), reply


def test_random_maps_and_kills(site):
    """A read gives the last acknowledged value or a miss, and a miss only after the key's slot has moved, or its
    cache has skipped a generation."""
    print("seed", SEED)
    rng = random.Random(SEED)
    with new_fleet(site.directory, 4) as fleet:
        values, seen, counts = {}, {}, collections.Counter()
        fleet.publish(fleet.caches)
        for step in range(int(os.environ.get("GOBLIN_ROUNDS", 30))):
            before = {key: fleet.owner(key) for key in KEYS}
            for cache in rng.sample(fleet.caches, rng.choice((0, 0, 1, 2))):
                cache.process and cache.kill()
            if rng.random() < 0.8:
                fleet.publish(rng.sample(fleet.caches, rng.randint(1, 4)))
            values = {key: value for key, value in values.items() if fleet.owner(key) is before[key]}
            for cache in fleet.caches:
                if cache.process and rng.random() < 0.2:  # while it deletes
                    cache.kill()
                if not cache.process and rng.random() < 0.6:
                    cache.start()
                if cache.process:
                    keys = [key for key in KEYS if fleet.owner(key) is cache]
                    found = cache.redis.pipeline(*(["GET", key] for key in keys))
                    # A kill can come before the cache has recorded a map that it has read.
                    if fleet.generation > seen.get(cache, fleet.generation) + 1 and not any(found):
                        values = {key: value for key, value in values.items() if key not in keys}
                        counts["cold starts"] += 1
                    expect(found, [values.get(key) for key in keys])
                    expect(sorted(cache.redis("KEYS", "*")), sorted(key.encode() for key in keys if key in values))
                    seen[cache] = fleet.generation
                    counts["hits"] += sum(key in values for key in keys)
                    for key in rng.sample(keys, len(keys) // 2):
                        values[key] = b"%d" % step
                        expect(cache.redis("SET", key, step), "OK")
        print(dict(counts))
        assert counts["hits"] > 0


FAULTS = [("", "slots:1: the file has no line 'generation"), ("generation 0", "slots:1: expected 'generation"),
          ("generation 9\ngeneration 9", "slots:2: the file has a generation"),
          ("generation 9\nh:1 0-16382", "no line has the slots 16383-16383"),
          ("generation 9\nh:1 0-9\n\nh:2 9-16383", "slots:4: slot 9 belongs to h:1"),
          ("generation 9\nh:1 0-16384", "slots:2: '0-16384'"), ("generation 9\nh:1 9-0", "slots:2: '9-0'"),
          ("generation 9\nh:1 0\nH:1 1-16383", "slots:3: H:1 has a line"), ("generation 9\nh 0-16383", "slots:2: 'h'"),
          ("generation 9\n0.0.0.0:1 0-16383", "slots:2: '0.0.0.0:1'"), ("generation 9\nh:65536 0-16383", "slots:2:"),
          ("generation 1\nh:1 0-16383", "is older than"), ("generation 2\nh:1 0-16383", "differs from")]


def expect_refusal(cache, message, *options):
    for check in ["--check-config"], []:
        done = goblin(*cache.line[1:], *options, *check)
        assert done.returncode == 2 and message in done.stderr, done


def test_a_check_agrees_with_the_start(site):
    with new_fleet(site.directory, 3) as fleet:
        listed, spare, unmapped = fleet.caches

        def expect_start(cache):
            expect(goblin(*cache.line[1:], "--check-config").returncode, 0)
            cache.start()
            expect(goblin(*cache.line[1:], "--check-config").returncode, 0)
        fleet.publish([listed])
        expect_start(listed)
        expect_start(spare)
        done = goblin(*listed.line[1:], "--redis-announce", "h:1", "--check-config")
        assert done.returncode == 2 and "has no line for h:1" in done.stderr, done
        listed.kill()
        expect_refusal(listed, "has no line for h:1", "--redis-announce", "h:1")
        fleet.publish([spare])
        expect_start(listed)
        # A store that has never had a map:
        for options, message in (["--store-mode", "cache"], "lose all its keys"), (["--store-mode", "store"], "is in store mode"):
            unmapped.line, line = [word for word in unmapped.line if word not in ("--redis-slots", fleet.path)], unmapped.line
            unmapped.start(*options)
            expect(unmapped.redis("SET", "a", 1), "OK")
            unmapped.process.stop()
            unmapped.line, unmapped.process = line, None
            expect_refusal(unmapped, message)
            if "cache" in options:  # a start that empties the cache has no keys to lose
                expect(goblin(*unmapped.line[1:], "--max-downtime", 0, "--check-config").returncode, 0)


def test_a_faulty_map_changes_nothing(site):
    with new_fleet(site.directory, 2) as fleet:
        cache, path = fleet.caches[0], pathlib.Path(fleet.path)
        fleet.publish(fleet.caches)
        fleet.publish([cache])
        cache.start()
        good, slots = path.read_text(), cache.redis.pipeline(["SET", "a", 1], ["CLUSTER", "SLOTS"])[1]
        for count, (text, message) in enumerate(FAULTS, 1):
            path.write_text(text)
            cache.process.send_signal(signal.SIGHUP)
            until(lambda: cache.log().count("slot_map_refused") == count, text)
            assert message in cache.log().splitlines()[-1], (message, cache.log())
            expect(cache.redis.pipeline(["GET", "a"], ["CLUSTER", "SLOTS"]), [b"1", slots])
        cache.kill()
        for text, message, *options in [*FAULTS[3:5], *FAULTS[-2:], (good, "lose all its keys", "--redis-announce", "h:1"),
                                        (good, "--store-mode store", "--store-mode", "store")]:
            path.write_text(text)
            expect_refusal(cache, message, *options)
        path.write_bytes(f"\ufeff# caches\r\n{cache.address}\t9-16383, 0-8 # all\r\n\r\nGeneration 2".encode())
        cache.start()
        expect(cache.redis("GET", "a"), b"1")
        path.write_text(FAULTS[4][0])
        expect((goblin("slots", path, "h:1").returncode, path.read_text()), (2, FAULTS[4][0]))


def test_a_new_list_moves_the_fewest_slots(site):
    rng, path = random.Random(SEED), site.directory + "/slots"
    generation, owners = 0, [None] * SLOTS
    for count in 1, 3, 3, 32, 33, 32, 7, 1000, 2:
        addresses = rng.sample([f"cache-{number}:6379" for number in range(count + rng.randint(0, 2))], count)
        expect(goblin("slots", path, *addresses).returncode, 0)
        held = collections.Counter(owners)
        most = sorted((held[address] for address in addresses), reverse=True)
        kept = sum(min(slots, SLOTS // count + (rank < SLOTS % count)) for rank, slots in enumerate(most))
        (before, old), (generation, owners) = (generation, owners), read_owners(path)
        shares = collections.Counter(owners)
        assert set(shares) == set(addresses) and max(shares.values()) - min(shares.values()) <= 1
        expect((sum(a == b for a, b in zip(old, owners)), generation), (kept, before + (kept < SLOTS)))
    for addresses in ["h:1", "H:1"], ["h"], ["::1:6379"], [f"h:{port}" for port in range(1, 1002)]:
        expect((goblin("slots", path, *addresses).returncode, read_owners(path)), (2, (generation, owners)))


fixture = new_site
