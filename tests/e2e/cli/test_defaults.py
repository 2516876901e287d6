"""Tests what happens to the data of a site that names no mode and no downtime.

A new store that serves Redis is volatile, and a cache that `goblin memcached` creates starts empty.
Neither default changes a store that exists. `site` is a temporary directory with a test's server.
"""
import os
import pathlib
import pwd
import shutil
import signal
import subprocess

from launch import Server
from resp import ANY_PORT, Client, Error, expect, new_site

GOBLIN = os.path.abspath(os.environ["GOBLIN"])
PAGE = bytes(8000)
POLICIES = {b"allkeys-lru": "cache", b"noeviction": "store", b"volatile-lru": "volatile"}


def goblin(*words):
    subprocess.run([GOBLIN, *words], check=True, stdout=subprocess.DEVNULL, timeout=60)


def start(site, *options, **how):
    return site.start(*options, mode=None, size="32M", **how)


def mode_after_start(site, *options, **how):
    mode = POLICIES[start(site, *options, **how)("CONFIG", "GET", "maxmemory-policy")[1]]
    site.process.stop()
    return mode


def test_pages_evict_no_setting(site):
    redis = start(site)
    redis.pipeline(["INCRBY", "invoice", 41], *(["SET", f"setting:{n}", "on"] for n in range(100)))
    for first in range(0, 10000, 500):
        expect(redis.pipeline(*(["SET", f"page:{first + n}", PAGE, "EX", 3600] for n in range(500))), ["OK"] * 500)
    expect(redis.pipeline(["EXISTS", "page:0"], ["GET", "invoice"], ["EXISTS", *(f"setting:{n}" for n in range(100))]),
           [0, b"41", 100])


def test_an_import_that_does_not_fit_gets_errors(site):
    redis, replies = start(site), []
    for first in range(0, 5000, 500):
        replies += redis.pipeline(*(["SET", f"key:{first + n}", PAGE] for n in range(500)))
    errors = [reply for reply in replies if isinstance(reply, Error)]
    assert errors and all(error.startswith("OOM ") and "--store-mode cache" in error for error in errors), errors[:3]
    expect(redis("DBSIZE"), len(replies) - len(errors))


def test_a_failed_set_of_a_memcached_client_leaves_no_stale_value(site):
    start(site, "--max-value", "1K")
    memcached = site.memcached()
    for key, ttl in (b"page", 60), (b"price", 0):
        expect(memcached(b"set %b 0 %d 3\r\nold" % (key, ttl)), b"STORED")
        assert memcached(b"set %b 0 %d 8000\r\n%b" % (key, ttl, PAGE)).startswith(b"SERVER_ERROR")
    expect(site.redis("MGET", "page", "price"), [None, None])


def test_an_option_for_a_cache_makes_a_cache(site):
    for number, options in enumerate(("--store-mode cache", "--max-downtime 30s", "--admit second", "--write-budget 1G")):
        expect(mode_after_start(site, *options.split(), store=f"store{number}"), "cache")
        expect(mode_after_start(site, store=f"store{number}"), "cache")


def test_such_an_option_names_the_remedy_for_a_volatile_store(site):
    expect(mode_after_start(site), "volatile")
    store, slots = site.directory + "/store", site.directory + "/slots"
    goblin("slots", slots, "cache:6379")
    for options in "--max-downtime 30s", "--admit second", f"--redis-slots {slots} --redis-announce cache:6379":
        done = subprocess.run([GOBLIN, "serve", "--store", store, "--redis", ANY_PORT, *options.split()],
                              capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode == 2 and f"goblin resize --mode cache '{store}'" in done.stderr, done


def test_an_existing_store_keeps_its_mode(site):
    for mode in POLICIES.values():
        goblin("init", f"{site.directory}/made-{mode}", "--size", "32M", "--mode", mode)
        expect(mode_after_start(site, store="made-" + mode), mode)
    start(site, redis=False)
    expect(site.memcached()(b"set key 0 0 1\r\nv"), b"STORED")
    site.process.stop()
    expect(start(site).pipeline(["GET", "key"], ["FLUSHALL"]), [b"v", "OK"])
    site.process.stop()
    expect(mode_after_start(site), "cache")


def test_the_unused_cache_of_a_service_counts_as_new(site):
    start(site, redis=False)
    site.process.stop()
    expect(mode_after_start(site), "volatile")
    start(site, redis=False, store="named")
    site.process.stop()
    for store in "store", "named":
        goblin("resize", f"{site.directory}/{store}", "--mode", "cache")
        expect(mode_after_start(site, store=store), "cache")


def test_the_banner_names_the_mode_and_the_durability(site):
    d = site.directory
    for number, (options, lines) in enumerate((
            (f"--redis {ANY_PORT}", ["mode volatile", "durability none"]),
            (f"--http {ANY_PORT} --durability written", ["mode cache", "durability written"]),
            (f"--redis {ANY_PORT} --store-mode store --durability synced", ["mode store", "durability synced"]))):
        command = [GOBLIN, "serve", "--store", f"{d}/{number}", "--store-size", "32M", "--port-file", d + "/ports"]
        site.process = Server(command + options.split(), d + "/ports", log=f"{d}/out{number}")
        site.process.stop()
        assert all(f"\n  {line}: " in site.process.log() for line in lines), site.process.log()


def memcached(site, request, options="", end=signal.SIGTERM):
    """Runs `goblin memcached` for one request, and returns the first line of its reply."""
    ports = site.directory + "/ports"
    site.process = Server([GOBLIN, "memcached", "-u", pwd.getpwuid(os.getuid()).pw_name, "-l", "127.0.0.1", "-p", "-1",
                           "-o", f"ext_path={site.directory}/store:32M", *options.split()], ports,
                          env=dict(os.environ, MEMCACHED_PORT_FILENAME=ports))
    client = Client(site.process.all_ports[0])
    client.socket.sendall(request + b"\r\n")
    reply = client.input.readline().strip()
    site.process.stop(end)
    return reply


def survives(site, options="", end=signal.SIGTERM):
    expect(memcached(site, b"set role 0 0 5\r\nadmin", options, end), b"STORED")
    return memcached(site, b"get role", options) != b"END"


def test_memcached_starts_empty(site):
    expect([survives(site), survives(site, end=signal.SIGKILL)], [False, False])
    goblin("check", site.directory + "/store")
    for options in "-o max_downtime=1h", f"-e {site.directory}/file":
        assert survives(site, options), options
        expect(memcached(site, b"get role"), b"END")
    assert survives(site, "-M")
    assert survives(site), "a store keeps its mode, and so its objects"


def test_memcached_starts_empty_after_its_drives_were_replaced(site):
    second = f"-o ext_path={site.directory}/second:32M"
    assert not survives(site, second)
    for drive in "store", "second":
        shutil.rmtree(f"{site.directory}/{drive}")
        assert not survives(site, second), drive


def test_memcached_starts_empty_after_a_kill_in_its_first_start(site):
    """The record of the creator is written first, so such a kill leaves it alone or beside an unused store."""
    store = pathlib.Path(site.directory, "store")
    store.mkdir()
    for name in "CREATOR", "CREATOR.new":
        (store / name).write_text("m")
    goblin("init", str(store), "--size", "32M")
    assert not survives(site)


def test_memcached_starts_empty_on_another_drive(site):
    d = site.directory
    assert not survives(site)
    goblin("resize", d + "/store", "--add", d + "/moved", "--remove", d + "/store")
    os.rmdir(d + "/store")
    os.rename(d + "/moved", d + "/store")
    assert not survives(site)


def test_memcached_keeps_what_was_restored_for_it(site):
    expect(memcached(site, b"set role 0 0 5\r\nadmin"), b"STORED")
    goblin("backup", site.directory + "/store", site.directory + "/saved")
    goblin("restore", site.directory + "/saved", site.directory + "/store", "--overwrite")
    expect(memcached(site, b"get role"), b"VALUE role 0 5")


def test_a_directory_with_other_files_becomes_no_store(site):
    pathlib.Path(site.directory, "CREATORS.md").touch()
    done = subprocess.run([GOBLIN, "init", site.directory, "--size", "32M"], capture_output=True, timeout=60, check=False)
    expect((done.returncode, os.listdir(site.directory)), (3, ["CREATORS.md"]))


def test_memcached_keeps_a_cache_that_it_did_not_create(site):
    goblin("init", site.directory + "/store", "--size", "32M")
    assert survives(site) and not pathlib.Path(site.directory, "store/CREATOR").exists()


fixture = new_site
