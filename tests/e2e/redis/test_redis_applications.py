"""Stock applications work with their default settings, except that short timeouts are raised.

Those that are not installed are skipped and named. CLIENTS_ALL=yes (make clients) makes that a
failure, and adds the ones from npm and conda-forge.
"""
import contextlib
import csv
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import urllib.request

from resp import MIB, TIMEOUT_S, Client, encode, expect, new_site
from launch import metric_in, reserved_port, until
from testbed import need_tools, skip

PROGRAMS = pathlib.Path(__file__).resolve().with_name("applications")
CLIENTS_ALL = os.environ.get("CLIENTS_ALL") == "yes"
NPM_PACKAGES = ["@keyv/redis@6.3.0", "connect-redis@11.0.0", "express@5.3.0", "express-rate-limit@8.7.6",
                "express-session@1.19.0", "keyv@6.3.0", "rate-limit-redis@6.0.2", "redis@6.4.0"]
PHPREDIS = "php --ri redis"


def needs(*probes):
    """Runs a test only if each of these shell commands succeeds."""
    def decorate(test):
        def probed(site):
            for probe in probes:
                if subprocess.run(probe, shell=True, capture_output=True).returncode:
                    assert not CLIENTS_ALL, f"a package is missing: {probe}"
                    skip(f"a package is missing: {probe}")
            test(site)
        return probed
    return decorate


def php_libraries(*names):
    return [f"""php -r 'require "{name}/autoload.php";'""" for name in names]


def isolated(site, variables):
    """Options for a process that does not see the user's settings, which could name another server."""
    return {"cwd": site.directory,
            "env": {"PATH": os.environ["PATH"], "HOME": site.directory, "TMPDIR": site.directory, **variables}}


def run(site, *command, stdin=b"", **variables):
    done = subprocess.run(command, input=stdin, capture_output=True, timeout=TIMEOUT_S, **isolated(site, variables))
    output = (done.stdout + done.stderr).decode(errors="replace")
    assert done.returncode == 0, f"{command} ended with {done.returncode}: {output[-3000:]}"
    return output


@contextlib.contextmanager
def serving(site, own_port, *command, **variables):
    with subprocess.Popen(command, **isolated(site, variables)) as process:
        try:
            until(lambda: Client(own_port), command, ignore=[ConnectionRefusedError]).close()
            yield
        finally:
            process.kill()


def port(site):
    return str(site.process.ports["redis"])


def url(site):
    return "redis://" + site.process.addresses["redis"]


def expect_pass(site, interpreter, program, *arguments):
    """A program prints "passed" at its end. Any other output is a client's warning."""
    expect(run(site, interpreter, PROGRAMS / program, port(site), *arguments), "passed\n")


def compile_with(site, launcher, **variables):
    """Returns an object file that compression does not make small."""
    numbers = ",".join(str(pow(7, i, 2**31 - 1)) for i in range(50000))
    source, output = pathlib.Path(site.directory, "table.c"), pathlib.Path(site.directory, "table.o")
    source.write_text(f"int table[] = {{{numbers}}};\n")
    output.unlink(missing_ok=True)
    run(site, launcher, "cc", "-c", source.name, "-o", output.name, **variables)
    return output.read_bytes()


@needs(f"{sys.executable} -c 'import django_redis'")
def test_django(site):
    site.start(mode=None)
    expect_pass(site, sys.executable, "django_site.py")


@needs("ruby -ractive_support -rredis -e 1")
def test_rails(site):
    site.start(mode=None)
    expect_pass(site, "ruby", "rails.rb")


@needs(PHPREDIS, *php_libraries("Illuminate/Cache", "Illuminate/Redis"))
def test_laravel(site):
    site.start(mode=None)
    expect_pass(site, "php", "laravel.php")


@needs(PHPREDIS, *php_libraries("Symfony/Component/Cache", "Symfony/Component/Lock"))
def test_symfony(site):
    for mode in "cache", "store", "volatile":
        site.start("--store-mode", mode, store=mode)
        expect_pass(site, "php", "symfony.php", mode)
        site.process.stop()


@needs(PHPREDIS, *php_libraries("Symfony/Component/Cache"))
def test_symfony_through_turnovers_and_kills(site):
    """Each round writes 1.1 times the store's size."""
    for number in range(10):
        site.start("--store-mode", "volatile", size="32M")
        expect_pass(site, "php", "symfony_turnover.php", str(number), "1230")
        assert site.metric("left_disk_total") > 300
        site.process.end()


@needs(PHPREDIS)
def test_php_sessions(site):
    site.start(mode=None)
    expect_pass(site, "php", "session.php")


@needs("command -v ccache")
def test_ccache(site):
    site.start(mode=None)
    storage = url(site) + "|connect-timeout=60000|operation-timeout=60000"
    objects = set()
    for hits in 0, 1:
        host = {"CCACHE_REMOTE_STORAGE": storage, "CCACHE_DIR": f"{site.directory}/host{hits}"}
        objects.add(compile_with(site, "ccache", **host))
        stats = {name: int(n) for name, n in map(str.split, run(site, "ccache", "--print-stats", **host).splitlines())}
        expect([stats["remote_storage_hit"], stats["cache_miss"], stats["remote_storage_error"]], [hits, 1 - hits, 0])
    expect(len(objects), 1)


@needs("command -v redis-cli")
def test_redis_cli(site):
    site.start(mode=None)
    cli, keys = ["redis-cli", "-p", port(site)], sorted(f"user:{i}" for i in range(2000))
    commands = [["SET", key, 1] for key in keys]
    commands += [["SET", "large", bytes(MIB)], ["HSET", "h", *range(4)], ["SADD", "s", *range(3)], ["ZADD", "z", *range(8)]]
    expect(run(site, *cli, "--pipe", stdin=b"".join(map(encode, commands))).splitlines()[-1], "errors: 0, replies: 2004")
    expect(sorted(run(site, *cli, "--scan", "--pattern", "user:*").split()), keys)
    expect(site.redis.pipeline(["READONLY"], ["READWRITE"]), ["OK", "OK"])  # valkey-cli starts with the first
    assert "Sampled 2004 keys" in run(site, *cli, "--memkeys")
    report = run(site, *cli, "--bigkeys")
    assert "Sampled 2004 keys" in report, report
    expect(sorted(re.findall(r"Biggest +(\w+) found \W+(\w+)\W+ has (\d+)", report)),
           [("hash", "h", "2"), ("set", "s", "3"), ("string", "large", str(MIB)), ("zset", "z", "4")])


@needs("command -v redis-benchmark")
def test_redis_benchmark(site):
    redis, tests = site.start(mode=None), "PING_INLINE,PING_MBULK,SET,GET,INCR,SADD,HSET,SPOP,ZADD,MSET"
    report = run(site, "redis-benchmark", "-p", port(site), "-n", "1000", "-t", tests, "--csv")
    expect([row["test"].split()[0] for row in csv.DictReader(report.splitlines())], tests.split(","))
    expect(redis.pipeline(["GET", "counter:__rand_int__"], ["HLEN", "myhash"], ["EXISTS", "myset"]), [b"1000", 1, 0])


@needs("command -v prometheus-redis-exporter")
def test_prometheus_exporter(site):
    site.start(mode=None).pipeline(["MSET", "a", 1, "b", 2], ["SETEX", "c", 900, 3], ["GET", "a"], ["SELECT", 3], ["SET", "d", 4])
    site.redis.pipeline(["EVAL", "return 1", 0], ["NOSUCH"])
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with reserved_port() as own_port:
        address = f"127.0.0.1:{own_port}"
        with serving(site, own_port, "prometheus-redis-exporter", "-redis.addr", url(site), "-web.listen-address", address):
            metrics = opener.open(f"http://{address}/metrics", timeout=TIMEOUT_S).read().decode()
    for name, wanted in {"up": 1, 'exporter_last_scrape_error{err=""}': 0, 'db_keys{db="db0"}': 3, 'db_keys{db="db3"}': 1,
                         'db_keys_expiring{db="db0"}': 1, 'commands_total{cmd="get"}': 1}.items():
        expect((name, metric_in(metrics, re.escape("redis_" + name))), (name, wanted))
    for name in ("memory_used_bytes memory_max_bytes memory_used_rss_bytes memory_used_lua_bytes mem_fragmentation_ratio "
                 "mem_clients_normal connected_clients config_maxclients commands_processed_total keyspace_hits_total "
                 "net_input_bytes_total net_output_bytes_total connections_received_total total_error_replies").split():
        assert metric_in(metrics, "redis_" + name) > 0, name
    for name in ("blocked_clients tracking_clients connected_slaves master_repl_offset pubsub_channels pubsub_patterns "
                 "evicted_keys_total expired_keys_total rejected_connections_total slowlog_length latest_fork_seconds "
                 "aof_rewrite_in_progress cpu_sys_children_seconds_total cpu_user_children_seconds_total").split():
        expect((name, metric_in(metrics, "redis_" + name)), (name, 0))


if CLIENTS_ALL:
    def test_sccache(site):
        """Debian 12 builds sccache without Redis. It has no micromamba either, so that is optional."""
        need_tools("micromamba")
        subprocess.run(["micromamba", "create", "-qy", "-p", site.directory + "/conda", "--override-channels",
                        "-c", "conda-forge", "sccache"], check=True, timeout=TIMEOUT_S)
        sccache = site.directory + "/conda/bin/sccache"
        print(run(site, sccache, "--version"), end="")
        redis, objects = site.start(mode=None), set()
        for hits in 0, 1:
            with reserved_port() as own_port:
                host = {"SCCACHE_REDIS_ENDPOINT": url(site), "SCCACHE_SERVER_PORT": str(own_port)}
                with serving(site, own_port, sccache, SCCACHE_START_SERVER="1", SCCACHE_NO_DAEMON="1", **host):
                    objects.add(compile_with(site, sccache, **host))
                    until(lambda: redis("KEYS", "*" + "[0-9a-f]" * 64), "sccache's write in the background")
                    stats = json.loads(run(site, sccache, "--show-stats", "--stats-format=json", **host))["stats"]
            expect([sum(stats[name]["counts"].values()) for name in ("cache_hits", "cache_misses", "cache_errors")],
                   [hits, 1 - hits, 0])
        expect(len(objects), 1)

    def test_node(site):
        subprocess.run(["npm", "install", "--prefix", site.directory, "--ignore-scripts", "--no-audit", "--no-fund",
                        *NPM_PACKAGES], check=True, timeout=TIMEOUT_S)
        site.start(mode=None)
        expect_pass(site, "node", shutil.copy(PROGRAMS / "node.mjs", site.directory))  # beside node_modules


fixture = new_site
