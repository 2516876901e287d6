"""Tests the recipes in docs/guide/moving-in.md, which copy data into Goblin from Redis, from
another Goblin and from memcached.

Each test fills a real source server and starts an empty Goblin. It extracts the shell commands of
one section from the page, replaces the hosts `old` and `new` with the two local servers, and runs
them. The values and expiries must then have arrived. `site` is a temporary directory in which a
test starts its Goblin.
"""
import contextlib
import os
import pathlib
import re
import subprocess

from differ import start_peer
from resp import MIB, Client, expect, new_site
from launch import Server, until
from testbed import need_tools

need_tools("redis-server", "redis-cli", "memcached", "nc.openbsd")

PAGE = pathlib.Path(__file__).resolve().parents[3] / "docs/guide/moving-in.md"
READS = {"string": ["GET"], "hash": ["HGETALL"], "set": ["SMEMBERS"], "zset": ["ZRANGE", 0, -1, "WITHSCORES"]}


def run_recipe(heading, site, ports):
    """`ports` replaces the page's host names and ports."""
    section = PAGE.read_text().split(f"## {heading}\n")[1].split("\n## ")[0]
    script = "\n".join(line[4:] for line in section.splitlines() if line.startswith("    "))
    for host, port in ports.items():
        script = re.sub(rf"\b{host}:\d+", f"127.0.0.1:{port}", script)
        script = re.sub(rf"\b{host} \d+", f"127.0.0.1 {port}", script)
        script = re.sub(rf"-h {host}\b", f"-h 127.0.0.1 -p {port}", script)
    assert script and not re.search(r"\b(old|new)\b[: ]", script), script
    path = f"{os.path.dirname(os.environ['GOBLIN'])}:{os.environ['PATH']}"
    subprocess.run(["bash", "-ec", "set -o pipefail\n" + script.replace("/var/lib/redis", site.directory)],
                   cwd=site.directory, env={"PATH": path}, check=True, timeout=120)


def fill(redis):
    for database in 3, 0:
        redis.pipeline(["SELECT", database], ["SET", "long", os.urandom(3 * MIB)], ["SADD", "tag", *range(30000)],
                       ["SET", b"\xff\r\n", ""])
        for number in range(250):
            redis.pipeline(["SET", f"s{number}", number], ["HSET", f"h{number}", "f", number, "g", ""],
                           ["SADD", f"u{number}", number, "x"], ["ZADD", f"z{number}", number / 3, "a", "inf", "b"],
                           ["EXPIRE", "shuz"[number % 4] + str(number), 5000 + number])


def contents(redis):
    found = {}
    for database in 3, 0:
        for key in redis.pipeline(["SELECT", database], ["KEYS", "*"])[1]:
            kind, end_ms = redis.pipeline(["TYPE", key], ["PEXPIRETIME", key])
            value = redis(READS[kind][0], key, *READS[kind][1:])
            if kind == "zset":
                value = [(name, float(score)) for name, score in zip(value[::2], value[1::2])]
            elif kind != "string":
                value = dict(zip(value[::2], value[1::2])) if kind == "hash" else set(value)
            found[database, key] = end_ms, value
    return found


def test_from_redis(site):
    with start_peer("redis-server", site.directory) as port:
        fill(old := Client(port))
        new = site.start(mode=None)
        run_recipe("From Redis", site, {"old": port, "new": site.process.ports["redis"]})
        expect(len(contents(new)), 2006)
        assert contents(new) == contents(old)


def test_from_goblin(site):
    with new_site() as source:
        fill(old := source.start())
        new = site.start(mode=None)
        run_recipe("From another Goblin", site, {"old": source.process.ports["http"], "new": site.process.ports["http"]})
        expect(len(contents(new)), 2006)
        assert contents(new) == contents(old)


def test_from_memcached(site):
    port_file = site.directory + "/memcached"
    line = ["memcached", "-l", "127.0.0.1", "-p", "-1", "-U", "0", *["-u", "root"] * (os.getuid() == 0)]
    with contextlib.ExitStack() as stack:
        process = Server(line, port_file, env={**os.environ, "MEMCACHED_PORT_FILENAME": port_file})
        stack.callback(process.end)
        old, values = Client(process.all_ports[0]), {b"k%d" % n: os.urandom(n) for n in range(2000)}
        for number, (key, value) in enumerate(values.items()):
            old.socket.sendall(b"set %b %d %d %d\r\n%b\r\n" % (key, number, number % 2 * 5000, len(value), value))
            expect(old.input.readline(), b"STORED\r\n")
        new = site.start(mode=None)

        def copied():  # the crawler may be busy, or miss an item that moves
            run_recipe("From memcached", site, {"old": process.all_ports[0], "new": site.process.ports["memcache"]})
            return new("DBSIZE") == len(values)
        until(copied, pause_s=0.5)
        expect(new("MGET", *values), list(values.values()))
        assert (new("TTL", "k2"), site.memcached()(b"mg k7 f")) == (-1, b"HD f7") and 4000 < new("TTL", "k1") < 5010


fixture = new_site
