"""Tests that the capacity which a server logs at its start is right.

The log line has two estimates: the number of objects whose keys fit in the memory, and the value
size from which the disk fills before the memory does. The tests fill real servers until they evict
or refuse an object, and compare. They cover all modes (a full cache evicts, and a full store
refuses), both kinds of index, and several numbers of lanes, the parallel logs of a store. The
comparison for store mode is in test_capacity_store.py.

A server with too little memory for its existing keys advises a higher limit. With that limit it
must accept a new key. `site` is a temporary directory in which a test starts its servers.
"""
import itertools
import os
import pathlib
import random
import re
import shutil
import subprocess

from launch import Server, metric_in, until
from resp import expect, new_site

BATCH = 1000
INDEXES = "hashed", "packed"


def logged(site):
    """Returns the number of objects and the value size of each start."""
    lines = re.findall(r"info capacity objects=\d+ memory_indexes_about=(\d+) with_key_bytes=20 "
                       r"disk_fills_from_value_bytes=(\d+)\n", pathlib.Path(site.directory, "log").read_text())
    return [tuple(map(int, line)) for line in lines]


def fill(site, value_bytes, mode="store"):
    """Adds objects until one is evicted or refused. Returns their number.

    With `mode` "cache", it also ends at the limit on keys, which writers can pass before the first eviction."""
    memcached, rng = site.memcached(), random.Random(1)
    request = b"set user%%016d 0 9999 %d noreply\r\n%b\r\n" % (value_bytes, b"v" * value_bytes)
    for count in itertools.count(BATCH, BATCH):
        memcached(b"".join(request % rng.getrandbits(48) for _ in range(BATCH)) + b"version")
        metrics = site.http("metrics").read().decode()
        is_at_limit = mode == "cache" and metric_in(metrics, "goblin_memory_fill_permille") == 1000
        if is_at_limit or metric_in(metrics, "goblin_objects") < count:
            return count


def expect_estimates_within_5_percent(site, mode):
    errors = []
    layouts = ("16M", "1", "1"), ("32M", "2", "4"), ("48M", "16", "2"), ("80M", "4", "8")
    for (memory, lanes, threads), index in itertools.product(layouts, INDEXES):
        site.start("--memory", memory, "--lanes", lanes, "--threads", threads, "--store-mode", mode, "--index", index,
                   size="1G")
        estimate, count = logged(site)[-1][0], fill(site, 1, mode)
        errors.append(estimate / count - 1)
        print(f"  {memory}, {lanes} lanes, {mode}, {index}: {count} objects, estimated {estimate} ({errors[-1]:+.1%})")
        site.process.stop()
        shutil.rmtree(site.directory + "/store")
    assert max(map(abs, errors)) <= 0.05


def test_as_many_objects_fit_into_a_cache(site):
    expect_estimates_within_5_percent(site, "cache")


def test_as_many_objects_fit_into_a_volatile_store(site):
    for index in INDEXES:
        site.start("--memory", "32M", "--index", index, size="1G", store=index, mode=None)
        estimate, count = logged(site)[-1][0], fill(site, 1, "volatile")
        print(f"  {index}: {count} objects, estimated {estimate}")
        assert abs(estimate / count - 1) <= 0.05
        site.process.stop()


def test_the_advised_memory_takes_a_new_key(site):
    for index, threads in itertools.product(INDEXES, ("1", "16")):
        options = ["--store-mode", "store", "--index", index]
        site.start(*options, "--memory", "64M", "--threads", "1", size="1G")
        fill(site, 1)
        site.process.stop()
        options += ["--threads", threads]
        refusal = subprocess.run([os.environ["GOBLIN"], "serve", "--store", site.directory + "/store", *options,
                                  "--memcache", "127.0.0.1:0", "--memory", "16M"],
                                 capture_output=True, text=True, timeout=100, check=False).stderr
        advice = re.findall(r"increase the memory limit to (\d+M)", refusal)[0]
        print(f"  {index}, {threads} threads: {advice}")
        site.start(*options, "--memory", advice, size="1G")
        until(lambda: site.metric("warming") == 0, "the end of the warming")
        expect(site.memcached()(b"set new 0 0 1\r\nv"), b"STORED")
        site.process.stop()
        shutil.rmtree(site.directory + "/store")


def test_values_of_the_logged_size_would_fill_the_disk(site):
    site.start("--memory", "16M", "--threads", "2", size="64M")
    estimate, value_bytes = logged(site)[0]
    count = fill(site, 2 * value_bytes)
    print(f"  {count} values of {2 * value_bytes} bytes, estimated {estimate} of half the size")
    assert 0.5 < count / estimate < 0.75
    # One scrape can show the lower number of objects before it shows their eviction.
    until(lambda: metric_in(site.http("metrics").read().decode(), "goblin_left_disk_total") > 0, "an eviction")
    expect(metric_in(site.http("metrics").read().decode(), "goblin_left_ram_total"), 0)


def test_every_start_logs_it(site):
    for level in "warn", "error":
        site.start("--memory", "256M", "--log", level, size="32M")
        site.process.stop()
    first, second = logged(site)
    expect(second, first)
    expect(first[1], 0)  # even empty values fill this disk first


def test_memcached_logs_it(site):
    os.chmod(site.directory, 0o777)  # it gives up root
    ports = site.directory + "/ports"
    with open(site.directory + "/log", "w") as log:
        site.process = Server([os.environ["GOBLIN"], "memcached", "-u", "nobody", "-l", "127.0.0.1", "-p", "-1"],
                              ports, stderr=log, env=dict(os.environ, MEMCACHED_PORT_FILENAME=ports,
                                                          TMPDIR=site.directory))
    site.process.stop()
    expect(len(logged(site)), 1)


fixture = new_site
