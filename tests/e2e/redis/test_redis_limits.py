"""Redis commands that exceed a buffer, a batch, the memory or the store."""
import pathlib
import random
import selectors

from resp import FAR_MS, MIB, Client, Error, encode, expect, expect_error, in_parallel, new_site
from launch import metric_in, until

NOISE = random.Random(1).randbytes(20 * MIB)


def test_long_values_obey_the_options_that_follow_them(site):
    redis, new = site.start("--memory", "16M", size="512M"), NOISE[5:MIB]
    expect(redis.pipeline(["SET", "k", NOISE, "PXAT", FAR_MS], ["SET", "k", new, "NX"], ["SET", "none", new, "XX"],
                          ["SET", "k", new, "KEEPTTL", "GET"], ["APPEND", "k", new], ["SETRANGE", "k", 3 * MIB, "end"],
                          ["RENAME", "k", "moved"], ["PEXPIRETIME", "moved"], ["GETDEL", "moved"], ["DBSIZE"]),
           ["OK", None, None, NOISE, 2 * len(new), 3 * MIB + 3, "OK", FAR_MS, (2 * new).ljust(3 * MIB, b"\0") + b"end", 0])
    expect_error(redis("SET", "k", new, "EX", "soon"), "ERR value is not an integer")
    request = encode(["SETNX", "k", new])
    redis.socket.sendall(request[:-9])
    expect(site.connect()("SETNX", "k", "first"), 1)
    redis.socket.sendall(request[-9:])
    expect((redis.read(), redis("GET", "k")), (0, b"first"))


def test_more_uploads_than_writers_all_succeed(site):
    site.start("--uploads", "2")
    clients = [site.connect() for _ in range(8)]
    for i, client in enumerate(clients):
        client.socket.sendall(encode(["SET", i, NOISE[i:MIB], "NX"])[:-2])
    for i, client in reversed(list(enumerate(clients))):
        client.socket.sendall(b"\r\n")
        expect((client.read(), client("GET", i)), ("OK", NOISE[i:MIB]))


def test_a_slow_reader_gets_the_values_of_its_moment(site):
    redis = site.start("--memory", "16M", size="512M")
    redis("MSET", "a", NOISE, "b", NOISE[:MIB], "c", "short")
    redis.send(["MGET", "a", "b", "c"])
    redis.input.peek(1)
    expect(site.connect().pipeline(["MSET", "a", 1, "c", 1], ["DEL", "b"]), ["OK", 1])
    expect(redis.read(), [NOISE, NOISE[:MIB], b"short"])


def test_values_that_a_transaction_deletes_are_still_delivered(site):
    redis, keys = site.start("--store-mode", "store", "--memory", "64M", size="128M"), range(0, 500, 5)
    redis.pipeline(*(["SET", i, NOISE[i:i + 100000]] for i in range(500)))
    reader = site.connect()
    reader.pipeline(["MULTI"], *(["GETDEL", key] for key in keys))
    reader.send(["EXEC"])
    reader.input.peek(1)
    for i in range(2500):
        expect(redis("SET", i % 100 * 5 + 1 + i // 100 % 4, NOISE[:100000]), "OK")
    expect(reader.read(), [NOISE[i:i + 100000] for i in keys])


def test_a_transaction_copies_no_values_but_those_that_it_replaces(site):
    redis, value = site.start(), NOISE[:800000]
    redis.pipeline(*(["SET", i, value] for i in range(100)))
    expect(redis.multi(["MGET", *range(100)], ["DEL", 0], *(["INCR", f"n{i}"] for i in range(400))),
           [[value] * 100] + [1] * 401)


def test_values_in_ram_only_are_delivered_after_their_deletion(site):
    redis, keys = site.start("--memory", "64M", "--admit", "second"), range(1000)
    redis.pipeline(*(["SET", i, NOISE[:10000]] for i in keys))
    expect(redis.multi(["MGET", *keys], ["DEL", *keys]), [[NOISE[:10000]] * 1000, 1000])


def test_more_fast_downloads_than_read_buffers_take_turns(site):
    redis, buffer = site.start("--memory", "16M", "--threads", "1", size="512M"), bytearray(MIB)
    redis("SET", "k", NOISE * 8)
    for protocol, request in ("redis", b"GET k\r\n"), ("http", b"GET /k HTTP/1.1\r\nHost: localhost\r\n\r\n"):
        received = {Client(site.process.ports[protocol]): 0 for _ in range(40)}
        with selectors.DefaultSelector() as selector:
            for client in received:
                client.socket.sendall(request)
                selector.register(client.socket, selectors.EVENT_READ, client)
            while min(received.values()) < 2 * MIB:
                assert max(received.values()) < 8 * len(NOISE), (protocol, sorted(received.values()))
                for key, _ in selector.select():
                    received[key.data] += key.fileobj.recv_into(buffer)
        for client in received:
            client.close()


def test_a_key_whose_expiry_is_renewed_outlives_unused_ones(site):
    redis = site.start(size="64M")
    redis("SET", "lease", 1)
    for step in range(150):
        redis.pipeline(*(["SET", f"{step}.{i}", NOISE[:10000]] for i in range(100)))
        expect(redis("EXPIRE", "lease", 9000), 1)


def test_set_and_expire_are_admitted_and_kept_like_setex(site):
    value, kept = NOISE[:10000], []
    for commands in lambda k: [["SETEX", k, 9000, value]], lambda k: [["SET", k, value], ["EXPIRE", k, 9000]]:
        redis = site.start("--admit", "second", "--memory", "32M", store=f"store{len(kept)}")
        kept.append(0)
        for step in range(100):
            redis.pipeline(*(command for i in range(100) for command in commands(f"{step}.{i}")))
            kept[-1] += redis("EXISTS", *(f"{step - 12}.{i}" for i in range(100)))
        written = metric_in(site.http("metrics").read().decode(), "goblin_device_write_bytes_total")
        assert written < 20 * MIB, written
        site.process.stop()
    assert kept[1] > 0.8 * kept[0], kept


def fill_memory_with_keys(redis, memory_mib):
    for step in range(8 * memory_mib):
        redis("MSET", *(word for i in range(500) for word in (f"{step}:{i:0200}", 1)))


def test_uploads_of_one_key_all_succeed_when_keys_fill_the_memory(site):
    redis, value = site.start("--store-mode", "store", "--memory", "64M", size="2G"), NOISE[:900000]
    redis.pipeline(*(["SET", key, value] for key in ["page", "other", *range(8)]))
    fill_memory_with_keys(redis, 64)

    def over_redis(*commands):
        client = site.connect()
        for _ in range(10):
            expect([client(*command, value) for command in commands], ["OK"] * len(commands))

    def over_memcached():
        client = site.memcached()
        for _ in range(50):
            expect(client(b"set other 0 0 900000\r\n" + value), b"STORED")
    in_parallel(over_memcached, *[lambda: over_redis(["SET", "page"], ["MSET", "page"])] * 12)
    in_parallel(over_memcached, *(lambda i=i: over_redis(*[["MSET", i]] * 3) for i in range(8)))


def test_a_command_for_which_the_keys_leave_no_memory_must_be_split(site):
    redis = site.start("--memory", "32M", size="1G")
    fill_memory_with_keys(redis, 32)
    expect_error(redis("DEL", *(f"{i:0200}" for i in range(25600))), "OOM the command needs more memory")


def test_transactions_leave_the_reserves_of_other_listeners(site):
    site.start("--network-memory", "8M", "--threads", "1")
    clients = [site.connect(), site.connect()]

    def used_bytes():
        return metric_in(site.http("metrics").read().decode(), "goblin_server_network_bytes")
    for client, level in zip(clients, (4.5 * MIB, 7.4 * MIB)):
        client.send(["EVAL", "local t for i = 1, 42000 do t = {t} end while true do end", 0])
        until(lambda: used_bytes() > level)
    assert max(used_bytes() for _ in range(50)) < 7.6 * MIB
    site.process.end()


def test_a_pipeline_may_be_sent_whole_up_to_the_spool(site):
    redis = site.start("--memory", "16M", size="128M")
    values = [NOISE[i:i + 10000] for i in range(2500)]
    expect(redis.pipeline(*(command for value in values for command in (["SET", "k", value], ["GET", "k"]))),
           [reply for value in values for reply in ("OK", value)])
    try:
        for _ in range(400):
            redis.send(*[["ECHO", values[0]]] * 100)
        raise AssertionError("the server took 400 MB")
    except ConnectionError:
        until(lambda: "pipeline_closed" in pathlib.Path(site.directory, "log").read_text())
    expect(site.connect()("GET", "k"), values[-1])


def test_only_unprocessed_input_counts_against_the_spool(site):
    redis, commands = site.start(size="128M"), [["ECHO", NOISE[:8192]]] * 512
    redis.send(*commands * 5)
    for _ in range(16):
        expect(redis.pipeline(*commands), [NOISE[:8192]] * 512)
    redis.close()


def test_a_multi_can_be_ended_while_the_spool_is_full(site):
    redis = site.start(size="64M")
    start = [["MULTI"], *[["SET", "k", NOISE[:MIB]]] * 15, ["SET", "k", NOISE[:MIB - 9000]]]
    for end in "EXEC", "DISCARD":
        redis.pipeline(*start)
        fitting = next(i for i in range(99999) if redis("PING") != "QUEUED")
        expect(redis.pipeline([end], ["PING"])[-1], "PONG")
        expect(redis.pipeline(*start, *[["PING"]] * fitting, [end], ["PING"])[-1], "PONG")


def test_an_idle_client_does_not_keep_the_spool(site):
    redis = site.start("--request-timeout", "2s", size="64M")
    expect(redis.pipeline(*[["WATCH", "k" * 4000]] * 5000, ["MULTI"]), ["OK"] * 5001)
    queuing, watching = site.connect(), site.connect()
    queuing.pipeline(["MULTI"], ["SET", "k", NOISE[:MIB]])
    watching("WATCH", *range(20000))
    expect((queuing.input.read(), watching.input.read(), redis("EXEC")), (b"", b"", []))


def test_a_transaction_keeps_only_the_latest_value_of_a_key(site):
    redis = site.start(size="64M")
    expect(redis.multi(*(["APPEND", key, NOISE[i:i + 1000]] for i in range(0, 10**6, 1000) for key in "ab"),
                       ["COPY", "a", "c"], *[["SETRANGE", "b", 0, "x"]] * 40, ["APPEND", "a", "!"])[-1], 10**6 + 1)
    expect(redis("MGET", *"abc"), [NOISE[:10**6] + b"!", b"x" + NOISE[1:10**6], NOISE[:10**6]])


def test_a_pattern_that_takes_too_long_is_refused(site):
    redis, pattern = site.start(), "*" + "a" * 2000 + "b"
    redis.pipeline(["SADD", "set", "a" * 500000], *(["SET", "a" * 4000 + str(i), 1] for i in range(200)))
    for command in ["SSCAN", "set", 0, "MATCH", pattern], ["KEYS", pattern]:
        expect_error(redis(*command), "ERR the pattern takes too many steps")
    expect(redis("KEYS", "*aaaa[0-9]99"), [b"a" * 4000 + b"199"])


def test_transactions_may_exceed_a_batch_and_the_memory(site):
    redis, keys = site.start("--memory", "16M"), range(9000)
    expect(redis.multi(*(c for i in keys for c in (["SET", i, NOISE[i:i + 3000]], ["EXPIRE", i, 900]))), ["OK", 1] * 9000)
    expect(redis("MGET", *keys), [NOISE[i:i + 3000] for i in keys])
    expect(redis("WATCH", *keys), "OK")
    expect(redis.multi(*(["APPEND", i, "x"] for i in keys[:2000]), *(["PERSIST", i] for i in keys)), [3001] * 2000 + [1] * 9000)
    expect(redis("DEL", *keys, 0, "none"), 9000)


def test_input_beyond_a_limit_is_refused_whole(site):
    redis = site.start("--memory", "16M", "--max-value", "2M", size="64M")
    redis("SET", "k", "kept")
    expect_error(redis("SET", "k", NOISE[:3 * MIB]), "ERR value is too large")
    expect_error(redis("SETRANGE", "k", 2 * MIB, "x"), "ERR string exceeds")
    expect_error(redis("MSET", *["k", NOISE[:MIB]] * 20), "OOM")
    expect_error(redis("DEL", *["k"] * 300000), "OOM")
    expect_error(redis.multi(["DEL", "k"], *[["SET", "k", NOISE[:MIB]]] * 20), "EXECABORT")
    expect(redis.pipeline(*(["SADD", "set", *range(i, i + 25000)] for i in range(0, 250000, 25000))), [25000] * 10)
    expect_error(redis("SADD", "set", *range(-30000, 0)), "ERR the set would exceed")
    expect(redis("SADD", "from", NOISE[:500000]), 1)
    expect_error(redis("SMOVE", "from", "set", NOISE[:500000]), "ERR the set would exceed")
    expect(redis.pipeline(["SCARD", "set"], ["SCARD", "from"], ["GET", "k"]), [250000, 1, b"kept"])


def test_large_collections_take_turns_in_a_small_pool(site):
    site.start("--memory", "32M", "--network-memory", "5M")

    def work(key):
        client = site.connect()
        expect(client.pipeline(*(["HSET", key, i, NOISE[:200000]] for i in range(5))), [1] * 5)
        expect(client("HVALS", key), [NOISE[:200000]] * 5)
    in_parallel(*(lambda key=key: work(key) for key in range(12)))


def test_a_full_store_refuses_writes_and_still_deletes(site):
    redis = site.start("--store-mode", "store", size="64M")
    count = next(i for i in range(9999) if isinstance(redis("SET", i, NOISE[i:i + 50000]), Error))
    expect_error(redis("SET", 0, NOISE), "OOM")
    expect([reply[:3] for reply in redis.multi(*[["DEL", 1]] * 3000, ["SET", 0, NOISE[:8 * MIB]])], ["OOM"] * 3001)
    expect(redis("MGET", *range(count)), [NOISE[i:i + 50000] for i in range(count)])
    expect(redis("DEL", *range(count)), count)
    until(lambda: redis("SET", 0, NOISE[:MIB]) == "OK")


def test_a_damaged_value_is_never_served_or_retried_forever(site):
    for mode in "cache", "store":
        site.start("--store-mode", mode, size="64M", store=mode)("HSET", "h", "a", NOISE[:900000])
        site.process.stop()
        damaged = 0
        for path in pathlib.Path(site.directory, mode).rglob("*"):
            if path.is_file() and (at := path.read_bytes().find(NOISE[800000:800032])) >= 0:
                with path.open("r+b") as file:
                    file.seek(at)
                    damaged += file.write(b"damage")
        assert damaged
        reply = site.start(size="64M", store=mode)("HGET", "h", "a")
        assert (mode == "cache" and reply is None) or reply.startswith("ERR"), reply
        site.process.stop()


fixture = new_site
