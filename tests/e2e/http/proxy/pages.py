"""Objects that a proxy caches in pages."""
import collections
import glob
import http.client
import re
import socket
import struct
import threading
import time
import unittest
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
        self.path = "/" + self.id()
        self.size, self.version, self.etag = 100 << 30, 1, None
        self.lines = ["Cache-Control: max-age=600", "Accept-Ranges: bytes"]
        self.obeys_conditions = True
        self.intercept = lambda o, page: False
        self.script(self.answer)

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
            o.wfile.write(content(version, at, min(at + MIB, end)))
        return None

    def read(self, first, length, suffix="", **fields):
        response = self.ask(self.path + suffix, {"Range": f"bytes={first}-{first + length - 1}", **fields})
        self.assertEqual((response.status, response.getheader("Content-Range")),
                         (206, f"bytes {first}-{first + length - 1}/{self.size}"))
        self.assertTrue(response.body == content(self.version, first, first + length), "wrong bytes")
        return response

    def requests(self, suffix=""):
        """The headers of the requests for one object. Read-ahead of an earlier test may arrive late."""
        return [fields for _, path, fields in list(self.seen) if path == self.path + suffix]

    def fetched(self):
        """What the origin was asked since the last call: page numbers, other ranges and methods."""
        def name(method, text):
            first, _, last = (text or "")[6:].partition("-")
            is_page = first.isdigit() and last.isdigit() and int(first) % MIB == 0 and (
                int(last) + 1 in (int(first) + MIB, self.size))
            return int(first) // MIB if is_page else text or method
        seen = [self.seen.pop(0) for _ in range(len(self.seen))]
        return [name(method, fields["Range"]) for method, path, fields in seen if path == self.path]


class Pages(Paged):
    def test_ranges_cost_their_pages_once(self):
        self.size += 5
        before = self.metric("server_served_bytes_total")
        for expected in [2, 3, 5120, 102400], []:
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
            self.read(0, 10, str(number))
            self.lines = [*public, line]
            self.read(0, self.size, str(number), **fields)
            for page in 1, 2:
                only = {"Range": f"bytes={page * MIB}-{page * MIB}", "Cache-Control": "only-if-cached"}
                self.assertEqual(self.ask(self.path + str(number), only).status, 504, line)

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
        self.assertEqual(self.fetched(), [1])

    def test_a_record_answers_what_needs_no_bytes(self):
        self.read(0, 1)
        self.assertEqual(self.ask(self.path, method="HEAD").getheader("Content-Length"), str(self.size))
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
        self.until(lambda: self.ask(self.path, {"Cache-Control": "only-if-cached"}, "HEAD").status == 200)
        self.assertEqual(self.fetched(), ["bytes=-8"])

    def test_a_huge_response_goes_on_in_pages(self):
        self.size = 5 * MIB + 1
        for expected in ["GET", 1, 2, 3, 4, 5], []:
            self.assertTrue(self.ask(self.path).body == content(1, 0, self.size))
            self.assertCountEqual(self.fetched(), expected)

    def test_a_closed_range_fetches_eight_pages_at_once(self):
        self.read(99 * MIB, 1)
        together = threading.Barrier(8)
        self.intercept = lambda o, page: page < 8 and together.wait(60) < 0
        self.read(0, 10 * MIB)
        self.assertCountEqual(self.fetched(), [99, *range(10)])

    def test_an_open_range_reads_ahead_only_as_it_is_consumed(self):
        go = threading.Event()
        self.addCleanup(go.set)
        def withhold_body(o, page):
            if page == 1:
                o.head(206, MIB, 'ETag: "1"', *self.lines,
                       f"Content-Range: bytes {MIB}-{2 * MIB - 1}/{self.size}")
                go.wait(60)
                o.wfile.write(content(1, MIB, 2 * MIB))
            return page == 1
        self.intercept = withhold_body
        self.begin(self.path, {"Range": "bytes=0-"}).read(MIB)
        self.until(lambda: len(self.requests()) >= 3)
        time.sleep(0.3)
        self.assertCountEqual(self.fetched(), [0, 1, 2])

    def test_a_failing_page_is_tried_three_more_times(self):
        self.read(0, 1)
        tries = collections.Counter()
        def fail(o, page):
            tries[page] += 1
            if page == 1 and tries[page] == 1:
                o.head(206, MIB, 'ETag: "1"', f"Content-Range: bytes {MIB}-{2 * MIB - 1}/{self.size}")
                o.wfile.write(content(1, MIB, MIB + 50000))
                o.close_connection = True
            elif page == 2 or tries[page] <= 3:
                o.head(503, 0)
            return page == 2 or tries[page] <= 3
        self.intercept = fail
        self.read(MIB, MIB)
        self.assertEqual(self.ask(self.path, {"Range": f"bytes={2 * MIB}-{2 * MIB}"}).status, 503)
        self.assertEqual(tries, {1: 4, 2: 4})

    def test_versions_never_mix(self):
        for self.obeys_conditions in True, False:
            self.path += "/next"
            self.read(0, MIB)
            def change(_, page):
                if page == 2 and self.version == old:
                    begun.wait(60)  # the response begins once page 1 has its version
                    self.version += 1
            old, begun, self.intercept = self.version, threading.Event(), change
            response = self.begin(self.path, {"Range": f"bytes=0-{3 * MIB - 1}"})
            begun.set()
            with self.assertRaises(http.client.IncompleteRead) as cut:
                response.read()
            self.assertTrue(content(old, 0, 2 * MIB).startswith(cut.exception.partial))
            self.read(0, 2 * MIB)
            self.version += 1
            self.read(5 * MIB, 2 * MIB)  # has not begun, and starts again

    def test_a_page_of_another_size_or_place_is_refused(self):
        for said in f"{MIB}-{2 * MIB - 1}/{self.size + 1}", f"0-{MIB - 1}/{self.size}":
            self.path += "/next"
            self.read(0, 1)
            self.intercept = lambda o, page: o.headers["If-Match"] and not o.head(
                206, MIB, 'ETag: "1"', f"Content-Range: bytes {said}") and o.wfile.write(bytes(MIB))
            self.read(MIB, 100)

    def test_revalidation_keeps_the_pages_of_an_unchanged_object(self):
        self.lines[0] = "Cache-Control: no-cache"
        self.read(0, 9)
        for self.obeys_conditions in True, False:
            self.read(0, 9)
        self.version += 1
        self.read(0, 9)
        self.assertEqual(self.fetched(), [0, *["bytes=0-0"] * 3, 0])

    def test_an_origin_without_head_keeps_its_pages(self):
        self.lines[0] = "Cache-Control: no-cache"
        self.intercept = lambda o, page: o.command == "HEAD" and not o.head(405, 0)
        self.read(0, 2 * MIB)
        self.fetched()
        self.assertIn("fwd-status=304", self.read(0, 2 * MIB).getheader("Cache-Status"))
        self.assertEqual(self.fetched(), ["bytes=0-0"])

    def test_an_origin_whose_pages_never_match_is_passed_through(self):
        self.intercept = lambda o, page: o.headers["If-Match"] and not o.head(412, 0)
        for _ in range(4):
            self.read(0, 2 * MIB)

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

    def test_signed_and_multiple_ranges_go_on_as_they_came(self):
        self.size = 2 * MIB
        self.read(0, 9)
        self.read(1, 2, Authorization="AWS4-HMAC-SHA256 Signature=1")
        self.ask(self.path, {"Range": "bytes=0-1,500-501"})
        self.read(0, 9)
        self.assertEqual(self.fetched(), [0, "bytes=1-2", "bytes=0-1,500-501"])


class Runs(Paged):
    """Responses of many pages. Small pages and a large store allow one record for each page."""
    page = 256 << 10
    size_option, more = "2G", ("--admin", "0", "--network-memory", "16M", "--origin-page", "256K", "--memory", "96M")

    def pages_fetched(self):
        return sorted(int(text[6:].partition("-")[0]) // self.page if isinstance(text, str) else text * 4
                      for text in self.fetched())

    def cold_cost(self, suffix, *names):
        self.read(0, 1, suffix)
        before = [self.metric(name) for name in names]
        self.read(self.page, 6 * self.page, suffix)
        return [self.metric(name) - count for name, count in zip(names, before)]

    def test_pages_fetched_ahead_are_sent_from_their_windows_and_stored_by_the_loop(self):
        def delay_the_first(o, _):
            if o.headers["Range"].startswith(f"bytes={self.page}-"):
                time.sleep(0.05)
        self.intercept = delay_the_first
        # A pause of the machine may rightly cost a window or a write block, so the best try counts.
        tries = (self.cold_cost(str(i), "get_bytes_total", "server_to_workers_total") for i in range(20))
        self.assertTrue(any(read == 0 and workers < 3 for read, workers in tries))

    def test_stored_runs_and_holes_alternate(self):
        stored = [0, 1, 2, 5, 7, 8, 20, 21, 22, 23, 39]
        for page in stored:
            self.read(page * self.page + 9, 1)
        self.assertEqual(self.pages_fetched(), stored)
        self.read(77, 40 * self.page - 78)
        self.assertEqual(self.pages_fetched(), [page for page in range(40) if page not in stored])
        for first, length in (self.page - 1, 2), (self.page, 30 * self.page + 1), (0, 40 * self.page):
            self.read(first, length)
        self.assertEqual(self.pages_fetched(), [])

    def test_a_client_that_pauses_gets_every_byte_and_holds_no_window(self):
        size = 160 * self.page
        for expected in list(range(160)), []:
            response = self.begin(self.path, {"Range": f"bytes=0-{size - 1}"})
            body = b""
            for length in 1, 9 * MIB + 1, 11 * MIB:
                body += response.read(length)
                self.until(lambda: self.metric("server_network_bytes") < 2 * self.page)
                time.sleep(0.15)  # long enough for the server to find the client slow
            self.assertTrue(body + response.read() == content(1, 0, size))
            self.assertEqual(self.pages_fetched(), expected)

    def test_a_page_that_stalls_holds_no_later_windows(self):
        release = threading.Event()
        self.addCleanup(release.set)
        self.intercept = lambda o, _: o.headers["Range"].startswith(f"bytes={2 * self.page}-") and not release.wait(60)
        response = self.begin(self.path, {"Range": f"bytes=0-{10 * self.page - 1}"})
        body = response.read(2 * self.page)
        self.until(lambda: len(self.requests()) == 10 and self.metric("server_network_bytes") < 3 * self.page)
        release.set()
        self.assertTrue(body + response.read() == content(1, 0, 10 * self.page))


class Limited(Paged):
    more = "--origin-object", "2M"

    def test_an_explicit_limit_also_holds_for_pages(self):
        self.read(1, 2)
        self.read(1, 2)
        self.assertEqual(self.fetched(), [0, "bytes=1-2", "bytes=1-2"])


class SmallStore(Paged):
    size_option, more = "64M", ("--admin", "0", "--network-memory", "32M")

    def test_pages_that_are_evicted_in_mid_response_are_fetched_again(self):
        self.read(0, 16 * MIB)
        paused = self.begin(self.path, {"Range": f"bytes=0-{16 * MIB - 1}"})
        for i in range(24):
            self.read(i * 8 * MIB, 8 * MIB, "/other")
        self.assertTrue(paused.read() == content(1, 0, 16 * MIB))
        self.assertGreater(len(self.fetched()), 16)

    def test_a_hot_object_survives_churn(self):
        self.lines.append("Vary: Origin")
        self.read(0, 2 * MIB)
        self.fetched()
        for i in range(100):
            self.read(i * 2 * MIB, 2 * MIB, "/other")
            self.read(MIB - 50000, 100000)
        self.assertLessEqual(len(self.fetched()), 10)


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
    more = "--network-memory", "4M", "--origin-object", "4M", "--origin-page", "4M", "--origin-timeout", "10m"

    def test_a_page_cut_from_a_whole_response_is_stored_even_if_its_transfer_was_paused(self):
        """The transfer is ended while it resumes in about every second fetch."""
        for number in range(16):
            response = self.begin(self.path + str(number))
            self.assertTrue(response.read(4 * MIB + 10) == content(1, 0, 4 * MIB + 10))
            response.close()
            only = {"Range": "bytes=0-9", "Cache-Control": "only-if-cached"}
            self.until(lambda: self.ask(self.path + str(number), only).status == 206, "page 0 to be stored")


class Crowd(Paged):
    more = "--admin", "0", "--origin-timeout", "10m", "--stall-timeout", "10m", "--threads", "2"

    def test_cold_readers_stay_within_the_memory(self):
        self.read(0, 1)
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


class StalledCrowd(Paged):
    size_option, more = "1G", ("--admin", "0", "--threads", "1", "--memory", "64M")

    def test_clients_that_do_not_read_cost_few_pages(self):
        """The kernel would accept several pages for each, and their fetches would delay all other misses."""
        count, arrived = 80, threading.Event()
        self.addCleanup(arrived.set)
        self.read(0, 1)
        self.intercept = lambda *_: not arrived.wait(60)
        clients = [socket.socket() for _ in range(count)]
        for i, client in enumerate(clients):
            self.addCleanup(client.close)
            client.settimeout(300)
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)
            client.connect(("127.0.0.1", self.ports[0]))
            client.sendall(f"GET {self.path} HTTP/1.0\r\nRange: bytes={(i + 1) << 30}-\r\n\r\n".encode())
        self.until(lambda: self.metric("server_connections") > count)
        arrived.set()
        for client in clients:
            client.recv(1, socket.MSG_PEEK)
        for page in range(1, 6):  # each waits behind the crowd's next pages
            self.read(page * MIB, MIB + 1)
        self.assertLess(len(self.fetched()), 2 * count)
        with clients[count // 2].makefile("rb") as file:
            while file.readline() != b"\r\n":
                pass
            first = (count // 2 + 1) << 30
            self.assertTrue(file.read(6 * MIB) == content(1, first, first + 6 * MIB))


if __name__ == "__main__":
    unittest.main()
