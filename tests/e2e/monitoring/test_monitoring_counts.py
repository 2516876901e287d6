"""The statistics of gets, after workloads whose result is known."""
import contextlib
import os
import pathlib
import random
import socket

from observed import MIB, Case, counting, request, tiers
from rig import Rig

LARGE = 20 * MIB  # too large to stay in RAM


def reads(grown):
    """The store's hits and misses."""
    return grown["hits_total"], grown["misses_total"]


class Store(Case):
    def setUp(self):
        super().setUp()
        self.serve("--access-log", "access", size="128M")
        self.tag = self.request("/small", None, "PUT", b"0123456789").getheader("ETag")

    def put_large(self):
        self.request("/large", {"Goblin-Durability": "written"}, "PUT", bytes(LARGE))

    def check(self, tier, wanted_reads, *args):
        with self.subTest(request=args):
            with counting(self.port, 1) as grown:
                self.request(*args)
            self.assertEqual((tiers(grown), reads(grown)), ({tier: 1}, wanted_reads))
            if "," not in str(args[1]):  # the store counts only the first of several ranges
                self.assertEqual(grown["hits_resident_total"], wanted_reads[0] * (tier == "ram"))

    def test_a_download_that_reads_the_disk_has_that_source(self):
        self.put_large()
        for ranges in None, "0-2000000", "0-9,2000000-2000009", "-9":
            self.check("disk", (1, 0), "/large", ranges and {"Range": "bytes=" + ranges})
        log = pathlib.Path(self.work, "access")
        self.until(lambda: log.read_text().count("key=large") == 5)
        self.assertEqual(log.read_text().count("tier=disk"), 4)
        self.check("ram", (0, 0), "/large", None, "HEAD")

    def test_a_download_of_damaged_data_is_no_hit(self):
        self.put_large()
        for path in pathlib.Path(self.work).rglob("*.seg"):
            with path.open("r+b") as segment:
                segment.seek(300_000)
                segment.write(b"z" * 200_000)
        with counting(self.port, 1) as grown, socket.socket() as client:
            client.connect(("127.0.0.1", self.server.ports["http"]))
            client.sendall(b"GET /large HTTP/1.0\r\n\r\n")
            with contextlib.suppress(ConnectionError):
                while client.recv(MIB):
                    pass
        self.assertEqual(tiers(grown), {"miss": 1})

    def test_every_kind_of_get_counts_once(self):
        for fields in ({}, {"Range": "bytes=1-2"}, {"Range": "bytes=0-0,8-9"}, {"Range": "bytes=99-"},
                       {"If-None-Match": self.tag}, {"If-None-Match": '"x"'}, {"If-Match": '"x"'}):
            self.check("ram", (1, 0), "/small", fields)
            self.check("miss", (0, 1), "/absent", fields)
        self.request("/empty", None, "PUT", b"")
        self.check("ram", (1, 0), "/empty", {"If-None-Match": '"x"'})
        self.check("miss", (0, 1), "/absent", None, "HEAD")

    def test_a_slow_client_counts_once(self):
        self.put_large()
        for protocol, text in (("http", b"GET /large HTTP/1.0\r\n\r\n"),
                               ("memcache", b"get large\r\nquit\r\n")):
            waits = self.metrics()["server_waits_socket_total"]
            with counting(self.port, 1) as grown, socket.socket() as slow:
                slow.connect(("127.0.0.1", self.server.ports[protocol]))
                slow.sendall(text)
                self.until(lambda n=waits: self.metrics()["server_waits_socket_total"] > n)
                while slow.recv(MIB):
                    pass
            self.assertEqual((tiers(grown), reads(grown)), ({"disk": 1}, (1, 0)))

    def test_memcached_counts_its_own_hits_by_source(self):
        self.put_large()
        self.get(["small"])
        self.client.text(b"stats reset\r\n")
        with counting(self.port, 5) as grown:
            self.request("/small")
            self.get(["small", "large", "absent"])
            self.client.text(b"mg small\r\nincr small 1\r\nincr absent 1\r\nappend small 0 0 1\r\nx\r\n")
        self.assertEqual(tiers(grown), {"ram": 3, "disk": 1, "miss": 1})
        self.assertEqual((*reads(grown), grown["hits_resident_total"]), (4, 1, 3))
        stats = self.client.stats()
        wanted = {"cmd_get": 4, "get_hits": 3, "get_misses": 1, "get_hits_ram": 2, "get_extstore": 1}
        self.assertEqual({name: int(stats[name]) for name in wanted}, wanted)

    def test_a_meta_get_that_creates_its_key_is_a_miss(self):
        with counting(self.port, 1) as grown:
            self.client.text(b"mg absent N30\r\n")
        self.assertEqual((tiers(grown), reads(grown)), ({"miss": 1}, (0, 1)))

    def test_memcached_omits_what_is_not_measured(self):
        unknown = "age", "evicted_time", "evicted_nonzero", "evicted_unfetched", "expired_unfetched"
        items = self.client.stats(b"items")
        self.assertEqual(items["items:1:number"], "1")
        self.assertEqual([name for name in unknown if "items:1:" + name in items], [])

    def test_requests_and_bytes_are_counted(self):
        with counting(self.port, 2) as grown:
            self.set(["a", "bb"], 100)
            self.get(["a", "a"])
            self.client.text(b"add a 0 0 1\r\nx\r\ntouch a 100\r\ndelete bb\r\ndelete c\r\nnonsense\r\n")
        wanted = {"puts": 2, "put_bytes": 200, "put_key_bytes": 3, "puts_refused": 1, "amends": 1,
                  "deletes": 1, "get_bytes": 200, "get_resident_bytes": 200, "hits_resident": 2,
                  "server_bad_requests": 1}
        self.assertEqual({name: grown[name + "_total"] for name in wanted}, wanted)


class Cached:
    """The tests for both kinds of proxy."""
    common = ("--admin", "0", "--threads", "1", "--origin-page", "64K")

    def answer(self, size, control="max-age=600"):
        self.script(lambda o: o.reply(b"", 'ETag: "1"', status=304, control=control)
                    if o.headers["If-None-Match"] else
                    o.reply(bytes(size), 'ETag: "1"', "Accept-Ranges: bytes", control=control))

    def check(self, source, target, *args):
        """`source` is a tier, or "hit" for either of the store's."""
        with counting(self.ports[1], 1) as grown:
            self.poll(target, *args)
        self.assertIn(tiers(grown), [{"ram": 1}, {"disk": 1}] if source == "hit" else [{source: 1}])
        return grown

    def await_stored(self, target, fields=None):
        def is_stored():
            with counting(self.ports[1], 2):
                self.poll(target, fields)  # a stall can make a fill give up storing
                return self.poll(target, {**(fields or {}), "Cache-Control": "only-if-cached"}).status < 300
        self.until(is_stored)

    def test_a_miss_and_then_a_hit_from_the_disk(self):
        self.answer(LARGE)
        self.check("miss", "/bucket/whole", {"Cache-Control": "only-if-cached"})
        self.check("miss", "/bucket/head", None, "HEAD")
        self.assertEqual(reads(self.check("miss", "/bucket/whole")), (0, 1))
        self.await_stored("/bucket/whole")
        self.assertEqual(reads(self.check("disk", "/bucket/whole")), (1, 0))
        self.assertEqual(reads(self.check("hit", "/bucket/whole", {"Range": "bytes=0-9"})), (1, 0))

    def test_a_range_is_a_miss_if_any_page_is_fetched(self):
        self.answer(MIB)
        first, four = {"Range": "bytes=0-9"}, {"Range": "bytes=0-262143"}
        self.check("miss", "/bucket/paged", first)
        self.await_stored("/bucket/paged", first)
        self.check("miss", "/bucket/paged", {**four, "Cache-Control": "only-if-cached"})
        self.assertEqual(reads(self.check("miss", "/bucket/paged", four)), (1, 3))
        self.await_stored("/bucket/paged", four)
        self.assertEqual(reads(self.check("hit", "/bucket/paged", four)), (4, 0))
        grown = self.check("hit", "/bucket/paged", {**four, "Cache-Control": "max-age=0, no-cache"})
        self.assertEqual(grown["server_origin_revalidated_total"], 1)

    def test_errors_of_the_origin_are_misses_and_no_bad_requests(self):
        for status, failures in (403, 0), (503, 1):
            self.script(lambda o, s=status: o.reply(b"no", status=s, control=None))
            grown = self.check("miss", f"/bucket/{status}")
            self.assertEqual([grown[f"server_{name}_total"] for name in
                              ("bad_requests", "origin_requests", "origin_failures", "origin_unstored")],
                             [0, 1, failures, 1])
        self.script(lambda o: o.wfile.write(b"nonsense\r\n\r\n"))
        self.assertEqual(self.check("miss", "/bucket/broken")["server_origin_failures_total"], 1)


class Proxy(Cached, Rig):
    more = Cached.common

    def test_a_variant_counts_once(self):
        self.script(lambda o: o.reply(b"x", "Vary: Tone", control="max-age=600"))
        self.await_stored("/varied", {"Tone": "a"})
        self.assertEqual(reads(self.check("hit", "/varied", {"Tone": "a"})), (1, 0))
        self.assertEqual(reads(self.check("miss", "/varied", {"Tone": "b"})), (0, 1))

    def test_a_stale_response_that_is_fetched_again_has_expired(self):
        self.script(lambda o: o.reply(b"x", 'ETag: "1"', control="max-age=0"))
        self.until(lambda: self.check("miss", "/stale")['cache_misses_total{cause="expired"}'] == 1)


class Origin(Rig):
    mode, more = "--origin", ("--admin", "0")

    def test_clients_do_not_see_each_others_private_paths(self):
        self.script(lambda o: o.reply(b"x", control="private"))
        for _ in range(9):
            self.poll("/secret")
        self.assertIn(b"secret", request(self.ports[1], "/?hot").body)
        self.assertEqual(request(self.ports[0], "/?hot").body.strip(), b'{"hot":[]}')


class S3(Cached, Rig):
    mode, more = "--s3", (*Cached.common, "--s3-ttl", "10m")


class FullS3(Rig):
    mode, more, size_option = "--s3", Cached.common, "16M"

    def test_an_evicted_copy_is_a_miss_although_its_marker_remains(self):
        self.script(lambda o: o.reply(bytes(200_000), 'ETag: "1"'))
        with counting(self.ports[1], 600) as grown:
            for key in random.Random(1).choices(range(200), k=600):
                self.poll(f"/bucket/{key}")
        # A request that races with a fill or an eviction may count differently.
        self.assertAlmostEqual(grown["misses_total"], tiers(grown)["miss"], delta=20)


def setUpModule():
    os.environ.update(AWS_ACCESS_KEY_ID="ann", AWS_SECRET_ACCESS_KEY="a-secret", AWS_SHARED_CREDENTIALS_FILE=os.devnull)
