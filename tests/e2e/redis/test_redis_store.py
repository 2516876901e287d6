"""Redis clients share one store with the other protocols, and the server's logins, logs and draining."""
import http.server
import os
import pathlib
import random
import socket
import ssl
import subprocess
import threading
import time

from resp import ANY_PORT, FAR_MS, MIB, Client, Error, encode, expect, expect_error, in_parallel, new_site
from launch import metric_in, until

ODD_KEYS = [b"", b"k", b"\0", b"\xff", b"\xff\xff", b"\xffgb/clear-at", b"\xffrd\x01k", b"\xffrd", b"x" * 4092]


def goblin(*arguments):
    return subprocess.run([os.environ["GOBLIN"], *arguments], capture_output=True, text=True, timeout=120)


def tls_options(d):
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-subj", "/CN=localhost", "-keyout", d / "key", "-out", d / "pem"], check=True, capture_output=True)
    return "--redis-tls", ANY_PORT, "--certificate", f"{d}/pem:{d}/key"


def scan(redis, *options):
    cursor, found = 0, []
    while cursor != b"0":
        redis("SCAN", cursor, *options)  # as if its reply were lost
        cursor, keys = redis("SCAN", cursor, *options)
        assert int(cursor) < 2**53, cursor
        found += keys
    return sorted(found)


def test_values_are_shared_with_http_and_memcached(site):
    redis, value = site.start(), random.Random(1).randbytes(3 * MIB)
    memcached = site.memcached()
    expect(redis.pipeline(["SET", "large", value], ["SET", "n", 41], ["HSET", "h", "a", 1]), ["OK", "OK", 1])
    expect(site.http("large", headers={"Range": "bytes=2000000-2000009"}).read(), value[2000000:2000010])
    expect(memcached(b"incr n 1"), b"42")
    expect(memcached(b"append h 0 0 1\r\nx"), b"STORED")
    expect(redis.pipeline(["GET", "n"], ["TYPE", "h"], ["GET", "h"]), [b"42", "string", b"\1\1\1a1x"])
    site.http("page", method="PUT", data=b"text", headers={"Content-Type": "text/x-test"})
    expect(memcached(b"set flagged 7 0 1\r\n1"), b"STORED")
    expect(redis.multi(["EXPIRE", "page", 900], ["EXPIRE", "flagged", 900], ["GETRANGE", "page", 1, 2]), [1, 1, b"ex"])
    expect(site.http("page").headers["Content-Type"], "text/x-test")
    expect(memcached(b"get flagged", 3), b"VALUE flagged 7 1\r\n1\r\nEND")
    expect(memcached(b"flush_all 1000"), b"OK")
    expect((redis("DBSIZE"), len(redis("KEYS", "*"))), (5, 5))


def test_databases_are_separate_and_counted_with_either_index(site):
    many = sorted(b"user:%d" % i for i in range(3000))
    for index in "hashed", "packed":
        redis = site.start("--index", index, "--durability", "written", store=index)
        for database in 15, 1, 0:
            redis("SELECT", database)
            expect(redis("MSETNX", *(word for key in ODD_KEYS + many for word in (key, database))), 1)
            expect(scan(redis, "COUNT", 300), sorted(ODD_KEYS + many))
            expect(scan(redis, "MATCH", b"\xff*", "COUNT", 999), sorted(k for k in ODD_KEYS if k[:1] == b"\xff"))
            expect(sorted(redis("KEYS", "user:29?")), [b"user:29%d" % i for i in range(10)])
            redis.pipeline(["EXPIRE", "k", 900], ["SETEX", "user:1", 900, 1], ["EXPIRE", "", 900], ["PERSIST", ""])
        assert len(set(redis.pipeline(*[["RANDOMKEY"]] * 30))) > 10
        expect(redis.pipeline(["SELECT", 1], ["FLUSHDB"], ["RANDOMKEY"]), ["OK", "OK", None])
        wanted = b"# Keyspace\r\ndb0:keys=3009,expires=2,avg_ttl=0\r\ndb15:keys=3009,expires=2,avg_ttl=0\r\n"
        expect(redis("INFO", "keyspace"), wanted)
        for ending in "end", "stop":
            getattr(site.process, ending)()
            expect(site.start("--index", index, store=index)("INFO", "keyspace"), wanted)
        expect(site.redis.pipeline(["FLUSHALL"], ["INFO", "keyspace"]), ["OK", b"# Keyspace\r\n"])
        site.process.stop()


def test_a_quick_scan_does_not_end_a_slow_one(site):
    redis = site.start("--index", "packed")
    redis("MSET", *(word for i in range(4500) for word in (i, "")))
    slow, cursor = redis("SCAN", 0)[0], 0
    while cursor != b"0":
        cursor = redis("SCAN", cursor, "COUNT", 1)[0]
    expect(len(redis("SCAN", slow)[1]), 10)
    expect_error(redis("SCAN", 12345), "ERR invalid cursor")


def test_a_backup_keeps_types_databases_and_expiry(site):
    site.start().pipeline(["SELECT", 3], ["HSET", "h", "a", 1], ["SADD", "s", "x"], ["ZADD", "z", 1.5, "m"],
                          ["PEXPIREAT", "z", FAR_MS])
    site.process.stop()
    d = site.directory
    for command in ["backup", d + "/store", d + "/backup"], ["restore", d + "/backup", d + "/copy", "--size", "256M"]:
        done = goblin(*command)
        assert done.returncode == 0, done.stderr
    expect(site.start(store="copy").pipeline(["DBSIZE"], ["SELECT", 3], ["HGETALL", "h"], ["SMEMBERS", "s"],
                                             ["ZSCORE", "z", "m"], ["PEXPIRETIME", "z"]),
           [0, "OK", [b"a", b"1"], [b"x"], b"1.5", FAR_MS])


def test_logins_over_tls_follow_the_file(site):
    d = pathlib.Path(site.directory)
    (d / "users").write_text("default:dummy-one\napp:dummy:two\n")
    anonymous = site.start("--auth-file", d / "users", "--open", "http", *tls_options(d), "--access-log", d / "access")
    redis = Client(site.process.ports["redis-tls"], ssl.create_default_context(cafile=d / "pem"))
    for command in "GET k", "MULTI", "HELLO 3", "EVAL return 0":
        expect_error(redis(*command.split()), "NOAUTH")
    for login in ["dummy:two"], ["app:dummy", "two"], ["", ""]:
        expect_error(redis("AUTH", *login), "WRONGPASS")
    expect(redis.pipeline(["AUTH", "app", "dummy:two"], ["ACL", "WHOAMI"]), ["OK", b"app"])
    value = bytes(100000)
    expect(redis.pipeline(*[["SET", "k", value], ["GET", "k"]] * 200), ["OK", value] * 200)
    (d / "users").write_text("default:dummy-new\n")
    expect([reply[:6] for reply in redis.pipeline(["RESET"], ["PING"], ["AUTH", "dummy-one"], ["AUTH", "dummy-new"])],
           ["RESET", "NOAUTH", "WRONGP", "OK"])
    anonymous.socket.sendall(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$900000\r\n")
    expect_error(anonymous.read(), "ERR Protocol error: unauthenticated bulk length")
    site.process.stop()
    assert "dummy" not in (d / "access").read_text()


def test_a_cut_upload_leaves_earlier_replies_whole(site):
    value = random.Random(1).randbytes(20 * MIB)
    redis = site.start()
    redis("SET", "long", value)
    other = site.connect()
    cut = encode(["GET", "long"]) + encode(["SET", "k", bytes(3 * MIB)])[:40000]
    other.socket.sendall(cut)
    other.socket.shutdown(socket.SHUT_WR)
    time.sleep(0.5)  # for the server to see the end of the input
    expect(other.read(), value)
    expect(other.input.read(), b"")
    expect(redis("GET", "k"), None)


def test_a_tls_client_that_ends_its_input_gets_all_replies(site):
    d, value = pathlib.Path(site.directory), bytes(20 * MIB)
    site.start(*tls_options(d))("SET", "long", value)
    redis = Client(site.process.ports["redis-tls"], ssl.create_default_context(cafile=d / "pem"))
    redis.send(["GET", "long"], *[["ECHO", b"x" * 1000]] * 9000)
    socket.socket.shutdown(redis.socket, socket.SHUT_WR)
    time.sleep(0.3)
    expect([redis.read() for _ in range(9001)], [value] + [b"x" * 1000] * 9000)
    expect(redis.input.read(), b"")


def test_a_large_mget_does_not_wait_for_the_loop_at_each_key(site):
    redis, keys = site.start("--memory", "256M", size="1G"), range(9000)
    values = [[None, b"%100d" % i, b"%600d" % i][i % 3] for i in keys]
    redis.pipeline(*(["SET", i, value] for i, value in enumerate(values) if value))

    def worker_waits():
        texts = (path.read_text() for path in pathlib.Path(f"/proc/{site.process.pid}/task").glob("*/status"))
        return sum(int(text.split("\nvoluntary_ctxt_switches:")[1].split()[0]) for text in texts
                   if "goblin-work" in text)

    def waits_of_mget():
        before = worker_waits()
        expect(redis("MGET", *keys), values)
        return worker_waits() - before

    assert any(0 < waits_of_mget() < len(keys) / 8 for _ in range(20))


def test_a_ttl_starts_when_its_command_runs(site):
    replies = site.start().pipeline(*[["TIME"], ["PSETEX", "k", 900000, 1], ["PEXPIRETIME", "k"]] * 5000)
    for (seconds, microseconds), expires_ms in zip(replies[::3], replies[2::3]):
        assert expires_ms - 900000 >= int(seconds) * 1000 + int(microseconds) // 1000


def test_a_delete_keeps_a_fetch_in_progress_out_of_the_store(site):
    bodies, steps = [], threading.Barrier(2, timeout=60)

    class Origin(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            body = bodies.pop()
            if body == b"old":
                steps.wait()
                steps.wait()
            self.wfile.write(b"HTTP/1.0 200 OK\r\nCache-Control: max-age=900\r\nContent-Length: 3\r\n\r\n" + body)

    origin = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Origin)
    threading.Thread(target=origin.serve_forever, daemon=True).start()
    redis = site.start("--origin", f"http://127.0.0.1:{origin.server_port}")
    memcached = site.memcached()
    deletes = {"del": lambda: redis("DEL", "del"), "multi": lambda: redis.multi(["SET", "k", 1], ["GETDEL", "multi"]),
               "script": lambda: redis("EVAL", "redis.call('unlink', 'script')", 0),
               "flushall": lambda: redis("FLUSHALL"), "flushdb": lambda: redis("FLUSHDB"),
               "delete": lambda: memcached(b"delete delete"), "md": lambda: memcached(b"md md"),
               "stale": lambda: memcached(b"md stale I"), "empty": lambda: memcached(b"md empty x"),
               "flush_all": lambda: memcached(b"flush_all"),
               "other": lambda: redis.pipeline(["SET", "k", 1], ["SELECT", 1], ["DEL", "other"], ["FLUSHDB"])}
    stale = []
    for key, delete in deletes.items():
        bodies[:] = b"new", b"old"
        in_parallel(lambda: site.http(key).read(), lambda: (steps.wait(), delete(), steps.wait()))
        stale += [key] * (site.http(key).read() == b"old")
    expect(stale, ["other"])


def test_a_full_store_with_an_origin_reports_an_absent_key_to_md(site):
    with socket.create_server(("127.0.0.1", 0)) as origin:
        redis = site.start("--store-mode", "store", "--origin", f"http://127.0.0.1:{origin.getsockname()[1]}", size="32M")
        count = 0
        for value in bytes(10000), b"x":
            while not all(isinstance(redis("SET", count + i, value), Error) for i in range(20)):
                count += 20
        memcached = site.memcached()
        expect(memcached(b"md absent x"), b"NF")
        expect(memcached(b"md absent I"), b"NF")
        expect(memcached(b"touch absent 100"), b"NOT_FOUND")
        expect(memcached(b"md 0 I C999999999"), b"EX")


def test_commands_are_counted_and_logged(site):
    redis = site.start("--access-log", site.directory + "/access")
    redis.pipeline(["SET", "a\nb", 1], ["GET", "a\nb"], ["SET", "long", bytes(9000)], ["GET", "long"])
    redis.pipeline(["GET", "none"], ["INCR", "long"])
    info = dict(line.split(":", 1) for line in redis("INFO", "all").decode().splitlines() if ":" in line)
    expect((info["keyspace_hits"], info["keyspace_misses"], info["total_commands_processed"]), ("2", "1", "6"))
    assert info["cmdstat_get"].startswith("calls=3,") and info["cmdstat_incr"].endswith("failed_calls=1"), info
    expect(metric_in(site.http("metrics").read().decode(), "goblin_server_bad_requests_total"), 1)
    site.process.stop()
    lines = [line for line in open(site.directory + "/access") if "protocol=redis" in line]
    expect([line.split("command=")[1].split()[0] for line in lines], ["set", "get", "set", "get", "get", "incr", "info"])
    assert "key=long" in lines[3] and "9000" in lines[3], lines[3]


def test_draining_completes_a_command_that_has_begun(site):
    redis, request = site.start(), encode(["SET", "k", bytes(2 * MIB), "EX", 900])
    idle = site.connect()
    idle("PING")
    redis.socket.sendall(request[:-5])
    until(lambda: metric_in(site.http("metrics").read().decode(), "goblin_server_uploads_total") == 1)
    site.process.terminate()
    expect(idle.input.read(), b"")
    redis.socket.sendall(request[-5:])
    expect((redis.read(), site.process.wait(60)), ("OK", 0))
    expect(site.start()("STRLEN", "k"), 2 * MIB)


def test_draining_completes_an_open_multi_and_a_reply_before_further_input(site):
    redis = site.start()
    idle, readers = site.connect(), [site.connect(), Client(site.process.ports["memcache"])]
    idle("SET", "long", bytes(3 * MIB))
    redis.pipeline(["MULTI"], ["SET", "k", 1])
    for reader in readers:
        reader.socket.sendall(b"get long\r\n")
        reader.input.readline()
    site.process.terminate()
    expect((idle.input.read(), redis("EXEC")), (b"", ["OK"]))
    for reader in readers:
        for step in range(96):
            expect(len(reader.input.read(MIB // 32)), MIB // 32)
            time.sleep(0.005)
            if step == 86:
                reader.socket.sendall(b"get none\r\n")
        reader.close()
    expect(site.process.wait(60), 0)


def test_bad_input_gets_an_error_and_changes_nothing(site):
    redis = site.start()
    for byte in b'\r\n*0\r\nSET k "a\\x00 b"\n' + encode(["MGET", *["k"] * 20]):
        redis.socket.sendall(bytes([byte]))
    expect((redis.read(), redis.read()), ("OK", [b"a\0 b"] * 20))
    for bad in b"*1\r\n$-5\r\n", b"*1\r\n:1\r\n", b"*" + b"9" * 30, b'DEL "k\r\n', b"*2\r\n$3\r\nDEL\r\n$1\r\nkey\r\n", \
            b"DEL k " + b"x" * 70000, b"*1\r\n$99999999999\r\n":
        client = site.connect()
        client.socket.sendall(bad)
        expect_error(client.read(), "ERR Protocol error")
        expect(client.input.read(), b"")
    for bad in b"*1\rx", b"*1\r\n$1\rx", b"*1\r\n$1\r\nk\rx":
        client = site.connect()
        client.socket.sendall(bad)
        expect(client.read(), "ERR Protocol error: invalid CRLF in request")
    for cut in b"POST / HTTP/1.1\r\nDEL k\r\n", encode(["SET", "k", bytes(MIB)])[:-1], encode(["DEL", *["k"] * 99])[:-1]:
        client = site.connect()
        client.socket.sendall(cut)
        client.socket.shutdown(socket.SHUT_WR)
        expect(client.input.read(), b"")
    for command in ["x\r\n+OK"], ["LPUSH", "k", bytes(MIB)], ["SUBSCRIBE", "c"], ["CONFIG", "SET", "a", "b"]:
        assert "does not support" in redis(*command)
    expect_error(redis("MSET", "k", 1, "x" * 4093, 1), "ERR key is too long")
    expect(redis.pipeline(["GET", "x" * 5000], ["DEL", "x" * 5000], ["GET", "k"]), [None, 0, b"a\0 b"])
    expect(redis.pipeline(["SET", "a" * 4000, 1], ["KEYS", "a*" * 2000 + "b"]), ["OK", []])


def test_flushdb_is_one_step_beside_writers_and_across_a_kill(site):
    for index, database in ("hashed", 0), ("packed", 1):
        redis, flushed = site.start("--index", index, store=index), threading.Event()
        redis.pipeline(["SELECT", 2], ["SET", "session", 1], ["SELECT", database])
        redis.pipeline(*(["MSET", *(word for i in range(500) for word in (f"old:{k}:{i}", 1))] for k in range(60)))
        started = threading.Barrier(3, timeout=60)

        def save_tagged(name):
            client = site.connect()
            client("SELECT", database)
            for i in range(5000):
                is_last = flushed.is_set()
                expect(client.multi(["SET", f"{name}:{i}", 1], ["SADD", "tag", f"{name}:{i}"]), ["OK", 1])
                if i == 20:
                    started.wait()
                if is_last:
                    break

        def flush():
            started.wait()
            expect(redis("FLUSHDB"), "OK")
            flushed.set()

        in_parallel(lambda: save_tagged("a"), lambda: save_tagged("b"), flush)
        keys = sorted(redis("KEYS", "*"))
        expect([key for key in keys if key != b"tag"], sorted(redis("SMEMBERS", "tag")))
        site.process.end()
        redis = site.start("--index", index, store=index)
        expect(redis.pipeline(["SELECT", 2], ["GET", "session"], ["SELECT", database]), ["OK", b"1", "OK"])
        expect((sorted(redis("KEYS", "*")), redis("DBSIZE")), (keys, len(keys)))
        site.process.stop()


def test_options_that_cannot_work_are_refused(site):
    for options, reason in ((["--redis-tls", ANY_PORT, "--store", site.directory], "needs a --certificate"),
                            (["--redis", ANY_PORT, "--cluster", site.directory], "cluster"),
                            (["--redis", ANY_PORT, "--store", site.directory, "--s3", "http://127.0.0.1:1"], "with --s3")):
        done = goblin("serve", "--check-config", *options)
        assert done.returncode != 0 and reason in done.stderr, done.stderr
    expect_error(site.start("--no-redis-scripts")("EVAL", "return 1", 0), "ERR scripts are disabled")


fixture = new_site
