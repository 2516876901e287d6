"""A download is one response of the origin, unless that breaks or the origin is slow."""
import http.client
import os
import select
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from test_http_pages import MIB, Paged, content
from rig import read_into


class Downloads(Paged):
    more = *Paged.more, "--origin-ahead", "1", "--stall-timeout", "10m"

    def setUp(self):
        super().setUp()
        self.size = 40 * MIB

    def allow(self, count):
        """Makes the origin refuse all requests after the next `count`."""
        left = iter(range(count))
        self.intercept = lambda o, _: next(left, None) is None and not o.head(410, 0)

    def test_a_link_that_works_once(self):
        for control in "private, no-store", "max-age=600":
            self.lines[0] = f"Cache-Control: {control}"
            for fields, first in ({}, 0), ({"Range": "bytes=0-"}, 0), ({"Range": "bytes=77-"}, 77):
                self.path += "/next"
                self.allow(1)
                self.assertTrue(self.ask(self.path, fields).body == content(1, first, self.size))
                self.settle()

    def test_a_slow_client_needs_no_second_request_either(self):
        self.read(10 * MIB, MIB)
        self.allow(1)
        response, body = self.begin(self.path, {"Range": f"bytes=5-{self.size - 6}"}), b""
        for _ in range(3):
            body += response.read(3 * MIB)
            time.sleep(0.3)
        self.assertTrue(body + response.read() == content(1, 5, self.size - 5))

    def test_an_origin_that_refuses_ranges(self):
        self.intercept = lambda o, _: o.headers["Range"] and not o.head(403, 0)
        with socket.create_connection(("127.0.0.1", self.ports[0]), 60) as client:
            client.sendall(f"GET {self.path} HTTP/1.0\r\n\r\n".encode())
            self.until(lambda: self.has_page(0))
        self.fetched()
        self.assertTrue(self.ask(self.path).body == content(1, 0, self.size))
        self.assertEqual(self.fetched()[1:], ["GET"])
        self.assertEqual(self.ask(self.path).getheader("Cache-Status"), "goblin; hit")

    def test_a_resumed_download_makes_a_record_if_it_has_all_headers(self):
        self.read(MIB, MIB, "/bare", **{"If-Range": '"1"'})
        self.lines.append("Content-Type: video/mp4")
        self.read(MIB, MIB, **{"If-Range": '"1"'})
        self.settle()
        self.assertEqual((self.has_page(1), self.has_page(1, "/bare")), (True, False))

    def test_an_origin_that_sends_less_than_the_range(self):
        def shorten(o, _):
            o.head(206, 2 * MIB, 'ETag: "1"', *self.lines, f"Content-Range: bytes 0-{2 * MIB - 1}/{self.size}")
            return o.wfile.write(content(1, 0, 2 * MIB))
        self.intercept = shorten
        response = self.ask(self.path, {"Range": "bytes=0-"})
        self.assertEqual(response.getheader("Content-Range"), f"bytes 0-{2 * MIB - 1}/{self.size}")
        self.assertTrue(response.body == content(1, 0, 2 * MIB))

    def test_a_run_proceeds_while_a_stored_prefix_is_sent(self):
        self.size = 100 * MIB
        self.read(0, 30 * MIB)
        response = self.begin(self.path)
        body = response.read(20 * MIB)
        self.until(lambda: self.has_page(50), "the run to keep the client's pace")
        self.assertTrue(body + response.read() == content(1, 0, self.size))

    def test_a_later_client_joins_the_run(self):
        go = threading.Event()
        self.addCleanup(go.set)
        self.breaks = lambda o, at: at == 3 * MIB and not go.wait(60)
        with socket.create_connection(("127.0.0.1", self.ports[0]), 60) as first:
            first.sendall(f"GET {self.path} HTTP/1.0\r\nRange: bytes=0-\r\n\r\n".encode())
            self.until(lambda: self.has_page(2))
            second = self.begin(self.path, {"Range": f"bytes={MIB + 1}-"})
        go.set()
        self.assertTrue(second.read() == content(1, MIB + 1, self.size))
        self.assertEqual(self.fetched(), ["bytes=0-"])

    def test_a_client_does_not_wait_for_a_slow_run_to_come_to_its_range(self):
        go = threading.Event()
        self.addCleanup(go.set)
        self.breaks = lambda o, at: o.headers["Range"] == "bytes=0-" and at == MIB and not go.wait(120)
        self.begin(self.path, {"Range": "bytes=0-"})
        self.read(6 * MIB + 1, 100)

    def test_a_purge_does_not_cut_the_slower_of_two_clients(self):
        self.allow(1)
        slow = self.begin(self.path, {"Range": "bytes=0-"})
        self.until(lambda: self.has_page(7))
        fast = self.begin(self.path)
        self.assertEqual(self.ask("/purge?prefix=/", method="POST", port=1).status, 200)
        for response in fast, slow:
            self.assertTrue(response.read() == content(1, 0, self.size))
        self.allow(1)
        self.read(0, MIB)
        self.assertFalse(self.has_page(30))

    def test_a_run_without_vary_does_not_give_a_variant_to_all(self):
        self.lines.append("Vary: Cookie")
        self.read(0, MIB, Cookie="ann")
        self.lines.pop()
        self.read(5 * MIB, MIB, Cookie="ann")
        self.settle()
        self.assertFalse(self.has_page(0))

    def test_another_version_in_the_background_deletes_the_record(self):
        self.intercept = lambda o, _: setattr(self, "version", len(self.requests()))
        self.assertTrue(self.ask(self.path, {"Range": f"bytes=5-{2 * MIB - 1}"}).body == content(1, 5, 2 * MIB))
        self.settle()
        self.assertFalse(self.has_page(1))

    def test_a_background_page_gives_up_the_origins_only_connection(self):
        held = []
        def limit(o, _):
            if o.path == self.path and o.headers["Range"] != "bytes=5-9":
                held.append(o.connection.dup())
                self.addCleanup(held[0].close)
                return not o.rfile.read(1)
            return held and not select.select(held, [], [], 0)[0] and not o.head(503, 0)
        self.intercept = limit
        self.read(5, 5)
        self.until(lambda: held)
        self.read(0, MIB, "/other")

    def test_ranges_get_the_version_of_a_head_that_overtook_a_whole_response(self):
        self.size = 3 * MIB
        for change in 0, 1:
            self.path += "/next"
            go = threading.Event()
            self.addCleanup(go.set)
            self.breaks = lambda _, at, go=go: at == MIB and not go.wait(60)
            download = self.begin(self.path)
            self.version += change
            self.assertEqual(self.ask(self.path, method="HEAD").getheader("ETag"), f'"{self.version}"')
            go.set()
            self.assertTrue(download.read() == content(1, 0, self.size))
            self.settle()
            self.read(0, MIB)
            self.assertEqual(len(self.fetched()), 2 + change)

    def test_the_record_responds_to_a_head_while_the_origin_is_down(self):
        self.read(0, MIB)
        self.intercept = lambda o, _: not setattr(o, "close_connection", True)
        response = self.ask(self.path, method="HEAD")
        self.assertEqual((response.status, response.getheader("Content-Length")), (200, str(self.size)))


class Repairs(Paged):
    def setUp(self):
        super().setUp()
        self.size = 6 * MIB

    def break_once(self, offset, then=lambda: None):
        def breaks(_, at):
            if at == offset:
                self.breaks = lambda *_: False
                then()
            return at == offset
        self.breaks = breaks

    def test_a_broken_response_is_finished_by_a_range(self):
        for self.size in 6 * MIB, 3 * MIB:  # in pages, and whole
            self.path += "/next"
            self.break_once(2 * MIB)
            self.assertTrue(self.ask(self.path).body == content(1, 0, self.size))
            self.assertEqual(len(self.fetched()), 2)

    def test_a_repair_outlasts_errors(self):
        for self.size in 6 * MIB, 3 * MIB:
            self.path += "/next"
            errors = [500, 403, 503]
            def refuse(errors=errors):
                self.intercept = lambda o, _: errors and not o.head(errors.pop(), 0)
            self.break_once(2 * MIB, refuse)
            self.assertTrue(self.ask(self.path).body == content(1, 0, self.size))
            self.assertEqual(len(self.fetched()), 5)

    def test_an_origin_that_breaks_every_connection_within_a_page(self):
        def answer(o, _):
            first = int(o.headers["Range"][6:].split("-")[0])
            o.head(206, self.size - first, 'ETag: "1"', *self.lines,
                   f"Content-Range: bytes {first}-{self.size - 1}/{self.size}")
            o.close_connection = True
            return o.wfile.write(content(1, first, min(first + 700000, self.size)))
        self.intercept = answer
        self.read(0, self.size)

    def test_a_change_before_the_repair_cuts_the_response(self):
        for self.size in 6 * MIB, 3 * MIB:
            self.path += "/next"
            old = self.version
            self.break_once(2 * MIB, lambda: setattr(self, "version", self.version + 1))
            with self.assertRaises(http.client.IncompleteRead) as cut:
                self.ask(self.path)
            self.assertTrue(content(old, 0, 2 * MIB).startswith(cut.exception.partial))
            self.assertEqual(len(self.fetched()), 7)
            self.read(0, MIB)

    def test_a_replica_with_another_etag_is_passed_over(self):
        tags = [None, '"other"', '"other"']
        def choose(*_):
            self.etag = tags.pop() if tags else None
        self.break_once(2 * MIB, lambda: setattr(self, "intercept", choose))
        self.read(0, self.size)

    def test_an_origin_that_refuses_ranges(self):
        self.intercept = lambda o, _: o.headers["Range"] and not o.head(403, 0)
        for self.size in 6 * MIB, 3 * MIB:
            self.path += "/next"
            self.break_once(2 * MIB)
            self.assertTrue(self.ask(self.path).body == content(1, 0, self.size))


class Streams(Paged):
    size_option, more = "1G", ("--admin", "0", "--memory", "128M", "--origin-ahead", "4")

    def setUp(self):
        super().setUp()
        self.size = 72 * MIB

    def download_in_parts(self, refusals, pause_s, last=""):
        """Checks a download whose three parallel parts get these statuses; None accepts a part.

        A refusal cancels the other parts, so none is answered before all have arrived. The first run
        waits for those answers, because they decide how far it goes.
        """
        body, received = content(1, 0, self.size), bytearray()
        pages, arrived, answered = [], threading.Barrier(3), threading.Barrier(4)
        def answer(o, page):
            first, end = page * MIB, int(o.headers["Range"].split("-")[1] or self.size - 1) + 1
            if page > 0:
                pages.append(page)
                arrived.wait(60)
            if page > 0 and (status := refusals[sorted(pages).index(page)]):
                o.head(status, 0)
                end = first
            else:
                o.head(206, end - first, 'ETag: "1"', *self.lines,
                       f"Content-Range: bytes {first}-{end - 1}/{self.size}")
            if page == 0:
                first = self.send_until_divided(o, body[:8 * MIB], received)
            answered.wait(60)
            for at in range(first, end, MIB):
                time.sleep(pause_s)
                o.wfile.write(body[at:min(at + MIB, end)])
            return True
        self.intercept = answer
        response = self.begin(self.path, {"Range": f"bytes=0-{last}"})
        self.assertEqual((response.status, response.getheader("Content-Range")),
                         (206, f"bytes 0-{self.size - 1}/{self.size}"))
        read_into(received, response)
        self.assertTrue(received == body)

    def test_a_slow_origin_is_read_in_parts_at_once(self):
        before = self.metric("server_origin_bytes_total")
        self.download_in_parts((None, None, None), 0.05)
        self.assertEqual(len(self.fetched()), 4)
        self.assertLess(self.metric("server_origin_bytes_total") - before, self.size + 12 * MIB)
        self.read(0, self.size)
        self.assertEqual(self.fetched(), [])

    def test_refused_parts_change_nothing(self):
        for refusals in (None, 429, 429), (429, 429, 429):
            self.path += "/next"
            self.download_in_parts(refusals, 0.02)
            self.assertEqual(len(self.fetched()), 4)

    def test_a_client_does_not_wait_for_stored_pages_to_arrive_again(self):
        self.size = 30 * MIB
        self.read(MIB, 28 * MIB)
        self.settle()
        go = threading.Event()
        self.addCleanup(go.set)
        self.breaks = lambda o, at: at == 2 * MIB and not go.wait(60)
        failures = self.metric("server_origin_failures_total")
        self.read(0, self.size)
        self.assertEqual(self.metric("server_origin_failures_total"), failures)

    def test_a_refused_part_frees_the_connections_of_the_others(self):
        before = self.metric("server_origin_bytes_total")
        self.download_in_parts((None, None, 503), 0.05, self.size - 1)
        self.assertEqual(len(self.fetched()), 4)
        self.assertLess(self.metric("server_origin_bytes_total") - before, self.size + 16 * MIB)


class EndingRuns(Paged):
    """A loop takes 200 ms to end a transfer. About half of the clients reach the other loop."""
    more = *Downloads.more, "--threads", "2"

    @classmethod
    def start(cls, *more):
        with mock.patch.dict(os.environ, LD_PRELOAD=os.environ["GOBLIN_SLOW_CLOSE"]):
            super().start(*more)

    def test_a_client_keeps_its_run_if_an_earlier_one_is_ending(self):
        self.size = 20 * MIB
        for _ in range(8):
            self.path += "/next"
            go = threading.Event()  # the second client may also be in time to keep the first run
            self.addCleanup(go.set)
            self.breaks = lambda _, at, go=go: at == 3 * MIB and not go.wait(60)
            with socket.create_connection(("127.0.0.1", self.ports[0]), 60) as first:
                first.sendall(f"GET {self.path} HTTP/1.0\r\nRange: bytes=0-\r\n\r\n".encode())
                self.until(lambda: self.has_page(2))
            time.sleep(0.05)
            second = self.begin(self.path, {"Range": "bytes=0-", "Cache-Control": "no-cache"})
            go.set()
            self.assertTrue(second.read() == content(1, 0, self.size))
            self.assertEqual(len(self.fetched()), 2)


class StoreThatRefuses(Paged):
    size_option, more = "64M", ("--admin", "0", "--store-mode", "store", "--origin-object", "4M", "--origin-page", "1M",
                                "--origin-ahead", "1")

    def test_the_bytes_pass_through(self):
        self.size = 96 * MIB
        response, body = self.begin(self.path), b""
        while piece := response.read(8 * MIB):
            body += piece
            time.sleep(0.1)
        self.assertTrue(body == content(1, 0, self.size))
        self.assertEqual(self.fetched(), ["GET"])
        self.assertGreater(self.metric("server_origin_unstored_total"), 0)


class SmallWindows(Downloads):
    """No window can hold a page, so each goes through a stream."""
    more = *Downloads.more, "--network-memory", "2M"


class Paced(Paged):
    more = *Downloads.more, "--response-spool", "0"

    def test_a_run_stays_near_its_client_and_ends_with_it(self):
        self.size = 100 << 30
        before = self.metric("server_origin_bytes_total")
        with socket.socket() as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)
            client.connect(("127.0.0.1", self.ports[0]))
            client.sendall(f"GET {self.path} HTTP/1.0\r\nRange: bytes=0-\r\n\r\n".encode())
            self.until(lambda: self.has_page(7), "the run to get ahead")
            time.sleep(0.5)
            self.assertEqual(self.metric("server_origin_transfers"), 1)
        self.settle()
        self.assertLessEqual(self.metric("server_origin_bytes_total") - before, 13 * MIB)


class PacedInSmallWindows(Paced):
    more = *Paced.more, "--network-memory", "2M"


class SmallPacedStore(Paged):
    """Downloads at one pace must not evict each other's pages. Their total is thrice the spool's limit."""
    size_option, allow = "64M", Downloads.allow
    more = *Downloads.more, "--response-spool", "0"

    def test_many_slow_clients(self):
        self.size = 16 * MIB
        self.allow(12)
        responses = []
        for number in range(12):
            client = self.enterContext(socket.create_connection(("127.0.0.1", self.ports[0]), 60))
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 131072)  # so that all keep one pace
            client.sendall(f"GET {self.path}/{number} HTTP/1.0\r\n\r\n".encode())
            responses.append(self.enterContext(http.client.HTTPResponse(client)))
            responses[-1].begin()
        for at in range(0, self.size, MIB):
            time.sleep(0.2)
            for response in responses:
                self.assertTrue(response.read(MIB) == content(1, at, at + MIB))


class SmallStore(Paged):
    """Downloads must not evict the pages that they have yet to send."""
    size_option, allow = "64M", Downloads.allow
    more = Downloads.more

    def test_a_partly_stored_file_that_is_larger_than_the_store(self):
        self.size = 120 * MIB
        for first in 0, 85 * MIB:
            self.path += "/next"
            self.allow(2)
            self.read(first, 35 * MIB)
            self.settle()
            self.read(0, self.size)


class OneConnection(Paged):
    more = *Paged.more, "--origin-page", "16M", "--origin-connections", "1", "--threads", "1", "--origin-timeout", "10m"

    def test_a_client_that_pauses_within_an_incomplete_page_delays_no_other(self):
        self.size = 40 * MIB
        paused = self.begin(self.path, {"Range": "bytes=999-"})
        self.read(0, 5, "/other")
        self.assertTrue(paused.read() == content(1, 999, self.size))

    def read_steadily_while_another_waits(self):
        """Returns the number of requests that the steady reader has cost the origin."""
        self.path += "/next"
        response, pieces = self.begin(self.path, {"Range": "bytes=0-"}), []
        with ThreadPoolExecutor(1) as pool:
            other = pool.submit(self.ask, self.path + "/other", {"Range": "bytes=0-4", "Cache-Control": "no-store"})
            while piece := response.read(MIB // 8):
                pieces.append(piece)
                time.sleep(0.025 * (len(pieces) < 128))
            self.assertEqual(other.result().status, 206)
        self.assertTrue(b"".join(pieces) == content(1, 0, self.size))
        return len(self.fetched())

    def test_a_client_that_keeps_reading_keeps_its_run(self):
        self.size = 40 * MIB
        # A stall of this process is a pause, so it gets further tries.
        self.assertIn(1, (self.read_steadily_while_another_waits() for _ in range(3)))
