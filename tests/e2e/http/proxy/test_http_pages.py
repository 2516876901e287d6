"""Objects that a proxy caches in pages."""
import glob
import http.client
import re
import socket
import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from rig import Rig

MIB = 1 << 20
BLOCK = 8192


def content(version, first, end):
    blocks = (struct.pack("<4sIQ", b"page", version, n) * (BLOCK // 16)
              for n in range(first // BLOCK, -(-end // BLOCK)))
    return b"".join(blocks)[first % BLOCK:][:end - first]


class Paged(Rig):
    """Every path is one object, which a test shapes through the attributes of setUp."""
    more = "--admin", "0", "--network-memory", "32M", "--origin-object", "4M", "--origin-page", "1M"

    def setUp(self):
        self.await_idle()
        self.path = "/" + self.id()
        self.size, self.version, self.etag = 100 << 30, 1, None
        self.lines = ["Cache-Control: max-age=600", "Accept-Ranges: bytes"]
        self.obeys_conditions = True
        self.intercept = lambda o, page: False
        self.breaks = lambda o, at: False  # called before each MiB of a body
        self.script(self.answer)

    def await_idle(self):
        """Waits until earlier clients hold no memory or transfer, and have been counted."""
        self.until(lambda: self.metric("server_connections") == 1, "earlier clients to be gone")
        self.settle()

    def answer(self, o):
        first, end = 0, self.size
        wanted = re.fullmatch(r"bytes=(\d*)-(\d*)", o.headers["Range"] or "")
        if wanted and wanted[1]:
            first, end = int(wanted[1]), min(int(wanted[2] or end) + 1, end)
        elif wanted:
            first = end - int(wanted[2])
        if o.path.startswith(self.path) and self.intercept(o, first // MIB):
            return None
        version = self.version
        etag = self.etag or f'"{version}"'
        lines = [*self.lines, f"ETag: {etag}"]
        if self.obeys_conditions and o.headers["If-Match"] not in (None, etag):
            return o.head(412, 0)
        if self.obeys_conditions and o.headers["If-None-Match"] == etag:
            return o.head(304, None, *lines)
        if wanted and first >= end:
            return o.head(416, 0)
        lines += [f"Content-Range: bytes {first}-{end - 1}/{self.size}"] if wanted else []
        o.head(206 if wanted else 200, end - first, *lines)
        for at in range(first, end if o.command == "GET" else 0, MIB):
            if o.path.startswith(self.path) and self.breaks(o, at):
                o.close_connection = True
                return None
            o.wfile.write(content(version, at, min(at + MIB, end)))
        return None

    def read(self, first, length, suffix="", **fields):
        response = self.ask(self.path + suffix, {"Range": f"bytes={first}-{first + length - 1}", **fields})
        self.assertEqual((response.status, response.getheader("Content-Range")),
                         (206, f"bytes {first}-{first + length - 1}/{self.size}"))
        self.assertTrue(response.body == content(self.version, first, first + length), "wrong bytes")
        return response

    def requests(self, suffix=""):
        """The headers of the requests for one object. Those of an earlier test may arrive late."""
        return [fields for _, path, fields in list(self.seen) if path == self.path + suffix]

    def fetched(self, page=MIB):
        """What the origin was asked since the last call: a page's number, a run's first and last
        page, any other range, or the method."""
        def name(method, text):
            first, _, last = (text or "")[6:].partition("-")
            if not (first.isdigit() and last.isdigit() and int(first) % page == 0 and
                    ((int(last) + 1) % page == 0 or int(last) + 1 == self.size)):
                return text or method
            first, last = int(first) // page, int(last) // page
            return first if first == last else (first, last)
        self.settle()
        seen = [self.seen.pop(0) for _ in range(len(self.seen))]
        return [name(method, fields["Range"]) for method, path, fields in seen if path == self.path]

    def has_page(self, page, suffix=""):
        only = {"Range": f"bytes={page * MIB}-{page * MIB}", "Cache-Control": "only-if-cached"}
        return self.poll(self.path + suffix, only).status == 206


class Pages(Paged):
    def test_ranges_cost_their_pages_once(self):
        self.size += 5
        before = self.metric("server_served_bytes_total")
        for expected in ["bytes=3145727-3145728", (2, 3), 5120, 102400], []:
            for first, length in (3 * MIB - 1, 2), ((5 << 30) + 7, 70000), (self.size - 1, 1):
                self.read(first, length)
            self.assertCountEqual(self.fetched(), expected)
        self.until(lambda: self.metric("server_served_bytes_total") >= before + 2 * 70003)

    def test_a_page_for_one_client_is_not_stored(self):
        public, self.size = self.lines, 3 * MIB
        for number, (line, fields) in enumerate([("Cache-Control: private", {}), ("Set-Cookie: a=1", {}),
                                                 ("Cache-Control: no-store", {}),
                                                 ("X: 1", {"Authorization": "Bearer a"})]):
            self.lines = public
            self.read(0, MIB, str(number))
            self.lines = [*public, line]
            self.read(0, self.size, str(number), **fields)
            for page in 1, 2:
                only = {"Range": f"bytes={page * MIB}-{page * MIB}", "Cache-Control": "only-if-cached"}
                self.assertEqual(self.ask(self.path + str(number), only).status, 504, line)

    def test_a_client_behind_a_front_completes_the_pages_of_a_direct_one(self):
        self.size = 30 * MIB
        self.read(0, 9 * MIB)
        self.read(0, self.size, **{"X-Forwarded-Proto": "https"})
        self.read(0, self.size)

    def test_a_304_of_another_version_renews_nothing(self):
        self.intercept = lambda o, _: o.headers["If-None-Match"] and [o.head(304, None, f'ETag: "{self.version}"')]
        for self.size in 100, 100 * MIB:
            self.read(0, 50, str(self.size))
            self.stored(self.path + str(self.size), {"Range": "bytes=0-9"})
            self.version += 1
            self.read(0, 50, str(self.size), **{"Cache-Control": "no-cache"})

    def test_a_reused_connection_that_is_reset_costs_no_request(self):
        def reset(o, _):
            self.intercept = lambda *_: False
            o.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            o.rfile.close()
            o.connection.close()
            o.close_connection = True
            return True
        self.size = 100
        connection = http.client.HTTPConnection("127.0.0.1", self.ports[0], timeout=60)
        self.addCleanup(connection.close)
        for suffix, self.intercept in ("a", self.intercept), ("b", reset):
            connection.request("GET", self.path + suffix)
            self.assertEqual(connection.getresponse().read(), content(1, 0, 100))

    def test_a_crowd_shares_a_page(self):
        before = self.metric("server_origin_collapsed_total")
        def await_crowd(*_):
            self.until(lambda: self.metric("server_origin_collapsed_total") >= before + 15)
        self.intercept = await_crowd
        with ThreadPoolExecutor(16) as pool:
            list(pool.map(lambda i: self.read(MIB + 1000 * i, 999), range(16)))
        self.assertEqual(self.fetched()[1:], [1], "the first client's range, and then its page")

    def test_a_record_answers_what_needs_no_bytes(self):
        self.read(0, MIB)
        self.assertEqual(self.ask(self.path, {"If-None-Match": '"1"'}).status, 304)
        self.assertEqual(self.ask(self.path, {"If-Match": '"2"'}).status, 412)
        self.assertEqual(self.ask(self.path, {"Range": f"bytes={self.size}-"}).status, 416)
        self.assertEqual(self.ask(self.path, {"Cache-Control": "only-if-cached"}).status, 504)
        self.assertEqual(self.fetched(), [0])

    def test_a_suffix_leaves_a_record_and_a_head_does_not(self):
        for _ in range(2):
            self.assertEqual(self.ask(self.path, method="HEAD").getheader("Content-Length"), str(self.size))
        self.assertEqual(self.fetched(), ["HEAD", "HEAD"])
        self.path, self.size = self.path + "/suffix", 3 * MIB
        self.assertEqual(self.ask(self.path, {"Range": "bytes=-8"}).body, content(1, self.size - 8, self.size))
        self.assertEqual(self.ask(self.path, {"Cache-Control": "only-if-cached"}, "HEAD").status, 200)
        self.assertEqual(self.fetched(), ["bytes=-8", 2])

    def test_a_huge_response_goes_on_in_pages(self):
        self.size = 5 * MIB + 1
        for expected in ["GET"], []:
            self.assertTrue(self.ask(self.path).body == content(1, 0, self.size))
            self.assertCountEqual(self.fetched(), expected)

    def test_versions_never_mix(self):
        """A download that has begun keeps its version, and a later one gets the new version whole."""
        self.read(0, MIB)
        self.settle()
        begun = threading.Event()
        self.breaks = lambda o, at: at == 2 * MIB and not begun.wait(60)
        response = self.begin(self.path, {"Range": f"bytes=0-{3 * MIB - 1}"})
        self.version += 1
        begun.set()
        self.assertTrue(response.read() == content(1, 0, 3 * MIB))
        self.assertEqual(self.fetched(), [0, (1, 2)])
        self.read(0, 5 * MIB)
        self.assertEqual(self.fetched(), [(3, 4), (0, 4)])
        self.read(0, 2 * MIB)
        self.assertEqual(self.fetched(), [])

    def test_a_page_of_another_size_or_place_is_refused(self):
        for said in f"{MIB}-{2 * MIB - 1}/{self.size + 1}", f"0-{MIB - 1}/{self.size}":
            self.path += "/next"
            self.read(0, MIB)
            self.intercept = lambda o, page: o.headers["Range"].endswith(f"-{2 * MIB - 1}") and not o.head(
                206, MIB, 'ETag: "1"', f"Content-Range: bytes {said}") and o.wfile.write(bytes(MIB))
            self.read(MIB, 100)

    def test_revalidation_keeps_the_pages_of_an_unchanged_object(self):
        self.lines[0] = "Cache-Control: no-cache"
        self.read(0, MIB)
        self.assertEqual(self.fetched(), [0])
        for self.obeys_conditions in True, False:
            self.read(0, 9)
            self.assertEqual(self.fetched(), ["bytes=0-8"])
        self.version += 1
        self.read(0, 9)
        self.assertEqual(self.fetched(), ["bytes=0-8", 0])

    def test_an_origin_without_head_keeps_its_pages(self):
        self.lines[0] = "Cache-Control: no-cache"
        self.intercept = lambda o, page: o.command == "HEAD" and not o.head(405, 0)
        self.read(0, 2 * MIB)
        self.fetched()
        self.assertIn("fwd-status=304", self.read(0, 2 * MIB).getheader("Cache-Status"))
        self.assertEqual(self.fetched(), [(0, 1)])
        self.assertEqual(self.ask(self.path, method="HEAD").status, 405)
        self.assertIn("fwd-status=304", self.read(0, 2 * MIB).getheader("Cache-Status"))

    def test_purged_pages_stay_away_and_weak_tags_join_none(self):
        self.etag = '"same"'
        for how in "url", "prefix", "url":
            self.read(0, 2 * MIB)
            self.ask(f"/purge?{how}={self.path}", method="POST", port=1)
            self.version += 1
        self.etag = 'W/"same"'
        self.read(0, 9)
        self.version += 1
        self.read(0, 2 * MIB)

    def test_no_response_has_the_checksum_of_other_bytes(self):
        self.size = 2 * MIB
        self.lines.append("x-amz-checksum-crc32: AAAA")
        self.ask(self.path + "/whole")
        for response in self.read(0, 9), self.ask(self.path), self.read(0, 9, "/whole"):
            self.assertIsNone(response.getheader("x-amz-checksum-crc32"))

    def test_a_signed_range_is_never_changed_and_its_complete_pages_are_stored(self):
        self.lines[0] = "Cache-Control: public, max-age=600"
        signed = {"Authorization": "AWS4-HMAC-SHA256 Signature=1"}
        for first in 5, 4 * MIB + 5:  # without a record, and with one
            self.read(first, 2 * MIB, **signed)
            self.assertEqual(self.fetched(), [f"bytes={first}-{first + 2 * MIB - 1}"])
        for page in 1, 5:
            self.read(page * MIB + 1, 9, **signed)
        self.assertEqual(self.fetched(), [])

    def test_several_ranges_are_served_only_if_all_their_pages_are_stored(self):
        self.read(0, 2 * MIB)
        self.fetched()
        response = self.ask(self.path, {"Range": f"bytes={MIB + 9}-{MIB + 40},0-15,{MIB - 16}-{MIB - 1}"})
        self.assertIn("multipart/byteranges", response.getheader("Content-Type"))
        for first, end in (MIB + 9, MIB + 41), (0, 16), (MIB - 16, MIB):
            self.assertIn(content(1, first, end), response.body)
        self.assertEqual(self.fetched(), [])
        several = f"bytes=0-1,{5 * MIB}-{5 * MIB + 1}"
        self.intercept = lambda o, _: not o.reply(b"parts", 'ETag: "1"', status=206)
        self.assertEqual(self.ask(self.path, {"Range": several}).body, b"parts")
        self.assertEqual(self.fetched(), [several], "the object is too large to fetch whole")
        self.assertTrue(self.has_page(1))


class SmallPages(Paged):
    """Responses of many pages. Small pages and a large store allow one record for each page."""
    page = 256 << 10
    size_option, more = "2G", ("--admin", "0", "--network-memory", "16M", "--origin-page", "256K", "--memory", "96M",
                               "--origin-ahead", "1")

    def cold_cost(self, suffix, *names):
        self.read(0, self.page, suffix)
        before = [self.metric(name) for name in names]
        self.read(self.page, 6 * self.page, suffix)
        return [self.metric(name) - count for name, count in zip(names, before)]

    def test_fetched_pages_are_sent_from_the_window_and_stored_by_the_loop(self):
        # A pause of the machine may rightly cost the window or a write block, so the best try counts.
        tries = (self.cold_cost(str(i), "get_bytes_total", "server_to_workers_total") for i in range(20))
        self.assertTrue(any(read == 0 and workers < 3 for read, workers in tries))

    def test_one_run_covers_all_holes(self):
        stored = [0, 1, 2, 5, 7, 8, 20, 21, 22, 23, 39]
        for page in stored:
            self.read(page * self.page, self.page)
        self.assertEqual(self.fetched(self.page), stored)
        before = self.metric("puts_total")
        self.read(77, 40 * self.page - 78)
        self.assertEqual(self.fetched(self.page), [(3, 38)])
        self.assertEqual(self.metric("puts_total") - before, 40 - len(stored) + 1, "the missing pages and the record")
        for first, length in (self.page - 1, 2), (self.page, 30 * self.page + 1), (0, 40 * self.page):
            self.read(first, length)
        self.assertEqual(self.fetched(self.page), [])

    def test_a_client_that_pauses_gets_every_byte_and_holds_no_window(self):
        size = 160 * self.page
        for expected in [(0, 159)], []:
            response = self.begin(self.path, {"Range": f"bytes=0-{size - 1}"})
            body = b""
            for length in 1, 9 * MIB + 1, 11 * MIB:
                body += response.read(length)
                self.until(lambda: self.metric("server_network_bytes") < 2 * self.page)
                time.sleep(0.15)  # long enough for the server to find the client slow
            self.assertTrue(body + response.read() == content(1, 0, size))
            self.assertEqual(self.fetched(self.page), expected)


class Limited(Paged):
    more = "--admin", "0", "--origin-object", "2M"

    def test_an_explicit_limit_also_holds_for_pages(self):
        self.read(1, 2)
        self.read(1, 2)
        self.assertEqual(self.fetched(), ["bytes=1-2", "bytes=1-2"])


class SmallStore(Paged):
    size_option, more = "64M", ("--admin", "0", "--network-memory", "32M", "--stall-timeout", "10m")

    def test_a_hot_object_survives_churn(self):
        self.lines.append("Vary: Origin")
        self.read(0, 2 * MIB)
        self.fetched()
        for i in range(100):
            self.read(i * 2 * MIB, 2 * MIB, "/other")
            self.read(MIB - 50000, 100000)
        self.assertLessEqual(len(self.fetched()), 10)


class SmallStoreWithoutSpool(Paged):
    size_option, more = SmallStore.size_option, (*SmallStore.more, "--response-spool", "0")

    def test_pages_that_are_evicted_in_mid_response_are_fetched_again(self):
        self.read(0, 16 * MIB)
        paused = self.begin(self.path, {"Range": f"bytes=0-{16 * MIB - 1}"})
        for i in range(24):
            self.read(i * 8 * MIB, 8 * MIB, "/other")
        self.assertTrue(paused.read() == content(1, 0, 16 * MIB))
        self.assertGreater(len(self.fetched()), 1)


class Damage(Paged):
    def test_a_damaged_page_is_fetched_again(self):
        self.read(0, 9)
        self.until(lambda: self.metric("objects") == 2, "the record and the page to be stored")
        needle = content(1, MIB // 2, MIB // 2 + 64)
        def damage():
            for path in glob.glob(self.work + "/store/**/*[0-9]*", recursive=True):
                with open(path, "r+b") as file:
                    if (at := file.read().find(needle)) >= 0:
                        file.seek(at)
                        return file.write(b"damage")
            return False
        for page in range(1, 24):  # pushes it out of the write buffers
            self.read(page * MIB, 9)
        self.until(lambda: self.metric("objects") == 25, "all pages to be stored")
        self.until(damage)
        self.fetched()
        self.read(0, MIB)
        self.assertEqual(self.fetched(), [0])


class PagesLargerThanWindows(Paged):
    more = ("--admin", "0", "--network-memory", "4M", "--origin-object", "4M", "--origin-page", "4M",
            "--origin-timeout", "10m")

    def test_a_page_is_stored_through_a_stream_although_its_client_leaves(self):
        for number in range(16):
            response = self.begin(self.path + str(number))
            self.assertTrue(response.read(4 * MIB + 10) == content(1, 0, 4 * MIB + 10))
            response.close()
            only = {"Range": "bytes=0-9", "Cache-Control": "only-if-cached"}
            self.until(lambda: self.ask(self.path + str(number), only).status == 206, "page 0 to be stored")


class BesideRedis(Paged):
    """With Redis, a new store is volatile, and evicts only objects that have an expiry."""
    size_option = "32M"

    @classmethod
    def start(cls, *more):
        super().start(*more, "--redis", cls.work + "/redis")

    def test_pages_are_evicted(self):
        self.assertEqual(self.metric("volatile_mode"), 1)
        for page in range(64):
            self.until(lambda at=page: self.read(at * MIB, MIB) and self.has_page(at), f"page {page} to be stored")
        self.assertEqual(self.metric("lasting_objects"), 0)


class Crowd(Paged):
    more = "--admin", "0", "--origin-timeout", "10m", "--stall-timeout", "10m", "--threads", "2"

    def test_cold_readers_stay_within_the_memory(self):
        self.read(0, MIB)
        clients = [socket.create_connection(("127.0.0.1", self.ports[0]), 300) for _ in range(500)]
        self.until(lambda: self.metric("server_connections") > 500)
        firsts = [(i + 1) * MIB - 20000 for i in range(500)]
        for client, first in zip(clients, firsts):
            client.sendall(f"GET {self.path} HTTP/1.0\r\nRange: bytes={first}-{first + 39999}\r\n\r\n".encode())
        for client, first in zip(clients, firsts):
            with client, client.makefile("rb") as file:
                self.assertTrue(file.read().endswith(content(1, first, first + 40000)))
        with open(f"/proc/{self.server.pid}/status", encoding="ascii") as file:
            sizes = {name: int(kib) << 10 for name, kib in re.findall(r"(Vm\w+):\s+(\d+)", file.read())}
        print("peak RSS:", sizes["VmHWM"] >> 20, "MiB")
        if sizes["VmPeak"] < 1 << 40:  # a sanitizer maps terabytes, and has memory of its own
            self.assertLess(sizes["VmHWM"], (64 + 24) * MIB, "--memory, and the program itself")
