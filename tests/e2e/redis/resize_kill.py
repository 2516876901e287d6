"""Tests that shrinking a store continues correctly after `goblin resize` was killed halfway.

A resize copies the objects into a new store. The file system here is too small for both stores, so
the resize consumes the old one: it deletes each segment file once that is copied. The test kills it
when half of the segments are gone, and the server's next start must finish the work.

The store is in volatile mode, so it may drop keys with a TTL, but no others. A large hash consists
of a root, the object under its key, and a table, a further object with its fields. Each hash must
be kept or dropped whole.

The test mounts a tmpfs, so cli/resize_space.sh runs it in a mount namespace.
"""
import glob
import os
import random
import subprocess
import time

from test_redis_eviction import VOLATILE, count, fill, fill_hashes, hash_lengths
from resp import expect, new_site

HASHES = 250


def shrink_until_half_is_consumed(store):
    def count_segments():
        return len(glob.glob(f"{store}/[0-9]*.seg"))

    half = count_segments() // 2
    with subprocess.Popen([os.environ["GOBLIN"], "resize", store, "--size", "64M"]) as resize:
        while resize.poll() is None and count_segments() > half:
            time.sleep(0.001)
        resize.kill()


def test_large_collections_stay_whole_and_fit(site):
    drive = f"{site.directory}/drive"
    os.mkdir(drive)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=400m", "none", drive], check=True)
    try:
        site.start(*VOLATILE, size="256M", store="drive/store")
        fill(site, "setting", 100, ttl=())
        fill_hashes(site, HASHES)
        fill(site, "page", 500)
        # The copy meets all tables before their roots, which are in another order.
        order = random.Random(1).sample(range(HASHES), HASHES)
        site.redis.pipeline(*(["HSET", f"hash{n}", "last", "new"] for n in order))
        site.process.stop()
        space = os.statvfs(drive)
        used = (space.f_blocks - space.f_bfree) * space.f_frsize
        subprocess.run(["mount", "-o", f"remount,size={used + (40 << 20)}", drive], check=True)
        shrink_until_half_is_consumed(f"{drive}/store")

        site.start(*VOLATILE, size="64M", store="drive/store")
        expect(count(site, "setting", range(100)), 100)
        kept = count(site, "hash", range(HASHES))
        assert kept >= 80, kept
        expect(site.metric("objects") - site.redis("DBSIZE"), kept)  # one table for each root
        expect(hash_lengths(site, HASHES).count(200), kept)
        site.process.stop()
    finally:
        subprocess.run(["umount", "--lazy", drive], check=True)


fixture = new_site
