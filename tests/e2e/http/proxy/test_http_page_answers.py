"""Origins whose answers to page requests are not simply the page."""
import email.utils
import gzip
import itertools
import random
import select
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from test_http_pages import MIB, Paged, content


class Representations(Paged):
    def setUp(self):
        super().setUp()
        self.size = 3 * MIB

    def test_a_page_that_selects_by_more_than_its_record_is_not_joined_to_it(self):
        public = self.lines
        for number, line in enumerate(["Vary: Cookie", "Content-Encoding: br",
                                       "Last-Modified: Tue, 02 Jan 2024 00:00:00 GMT"]):
            self.lines = [*public, "Last-Modified: Mon, 01 Jan 2024 00:00:00 GMT"]
            self.read(0, MIB, str(number))
            self.lines = [*public, line]
            name, value = line.split(": ")
            response = self.read(MIB, MIB, str(number), Cookie="member", **{"Accept-Encoding": "br"})
            self.assertEqual(response.getheader(name), value)
            self.assertFalse(self.has_page(0, str(number)), line)

    def test_a_304_with_another_date_keeps_no_page(self):
        public, self.etag = self.lines, '"constant"'
        for self.version in 1, 2:
            self.lines = [*public, f"Last-Modified: Mon, 0{self.version} Jan 2024 00:00:00 GMT"]
            self.read(0, self.version * MIB, **{"Cache-Control": "no-cache"})

    def test_a_head_does_not_make_a_members_file_public(self):
        self.lines.append("Vary: Cookie")
        def check(o, _):
            if o.command == "HEAD":
                return not o.head(200, self.size, 'ETag: "1"', *self.lines[:2])
            return o.headers["Cookie"] != "member" and not o.head(403, 0)
        self.intercept = check
        self.ask(self.path, method="HEAD")
        self.read(0, self.size, Cookie="member")
        for fields in {}, {"Range": "bytes=0-9"}:
            self.assertEqual(self.ask(self.path, fields).status, 403)

    def test_ranges_that_are_compressed_one_by_one_are_never_joined(self):
        self.size = 5 * MIB  # above --origin-object, so that even a plain GET is paged
        whole = gzip.compress(content(1, 0, self.size), 0)
        def compress(o, _):
            lines = ['ETag: "1"', *self.lines, "Content-Encoding: gzip"]
            if o.command == "HEAD":
                return False
            if not o.headers["Range"]:
                o.head(200, len(whole), *lines)
                return o.wfile.write(whole)
            first, last = o.headers["Range"][6:].split("-")
            first, end = (int(first), int(last) + 1) if first else (self.size - int(last), self.size)
            body = gzip.compress(content(1, first, min(end, self.size)), 0)
            o.head(206, None, *lines, f"Content-Range: bytes {first}-{min(end, self.size) - 1}/{self.size}",
                   "Transfer-Encoding: chunked")
            return o.wfile.write(b"%x\r\n%s\r\n0\r\n\r\n" % (len(body), body))
        self.intercept = compress
        for number, before in enumerate([({}, "HEAD"), ({"Range": "bytes=0-99"},), ({"Range": "bytes=-99"},), ({},)]):
            self.ask(self.path + str(number), *before)
            self.assertTrue(self.ask(self.path + str(number)).body == whole, before)

    def test_no_range_is_cut_from_a_download_that_was_compressed_on_the_fly(self):
        plain = random.Random(1).randbytes(5 * MIB) + bytes(3 * MIB)
        whole, held, resume = gzip.compress(plain, 1), threading.Event(), threading.Event()
        def compress(o, _):
            body, lines = whole, ['ETag: "1"', *self.lines, "Content-Encoding: gzip"]
            if o.headers["Range"]:
                first, last = map(int, o.headers["Range"][6:].split("-"))
                body = gzip.compress(plain[first:last + 1], 1)
                lines.append(f"Content-Range: bytes {first}-{last}/{len(plain)}")
            o.head(206 if o.headers["Range"] else 200, len(body), *lines)
            o.wfile.write(body[:MIB])
            if not o.headers["Range"]:
                held.set()
                resume.wait(60)
            return o.wfile.write(body[MIB:]) >= 0
        self.intercept, accepts = compress, {"Accept-Encoding": "gzip"}
        for first in 0, 7 * MIB:  # within the first page; beyond the compressed length
            held.clear()
            resume.clear()
            with self.subTest(first), ThreadPoolExecutor() as pool:
                download = pool.submit(self.ask, self.path + str(first), accepts)
                self.until(lambda download=download: held.is_set() or download.done())
                part = self.ask(self.path + str(first), {"Range": f"bytes={first}-{first + 99}", **accepts})
                resume.set()
                self.assertEqual(part.getheader("Content-Range"), f"bytes {first}-{first + 99}/{len(plain)}")
                self.assertEqual(gzip.decompress(part.body), plain[first:first + 100])
                self.assertTrue(download.result().body == whole)

    def test_downloads_of_a_large_file_that_is_stored_compressed_end_up_as_hits(self):
        self.size = 5 * MIB
        self.lines.append("Content-Encoding: gzip")
        def is_hit():
            self.fetched()
            self.assertTrue(self.ask(self.path, {"Accept-Encoding": "gzip"}).body == content(1, 0, self.size))
            return not self.fetched()
        self.until(is_hit)

    def test_a_plain_record_serves_gzip_clients_of_an_origin_that_omits_vary(self):
        self.read(0, MIB)
        self.intercept = lambda o, _: "gzip" in (o.headers["Accept-Encoding"] or "") and not o.head(
            200, 0, 'ETag: W/"1"', "Content-Encoding: gzip")
        self.assertTrue(self.ask(self.path, {"Accept-Encoding": "gzip"}).body == content(1, 0, self.size))

    def test_a_file_that_is_stored_compressed_is_paged(self):
        self.lines.append("Content-Encoding: gzip")
        for expected in [(0, 2)], []:
            self.read(0, self.size, **{"Accept-Encoding": "gzip"})
            self.assertCountEqual(self.fetched(), expected)
        self.lines.pop()
        self.assertIsNone(self.read(0, 9).getheader("Content-Encoding"), "this client does not accept gzip")


class Answers(Paged):
    more = *Paged.more, "--origin-timeout", "10m"

    def setUp(self):
        super().setUp()
        self.size = 6 * MIB
        self.read(0, MIB)
        self.fetched()

    def assert_first_page_is_kept(self):
        self.assertEqual(self.read(0, 9).getheader("Cache-Status"), "goblin; hit")

    def send_whole(self, o):
        o.head(200, self.size, 'ETag: "1"', *self.lines)
        return o.wfile.write(content(1, 0, self.size))

    def test_a_page_is_taken_out_of_a_200(self):
        self.intercept = lambda o, _: self.send_whole(o)
        self.read(3 * MIB + 5, 100)
        self.until(lambda: self.has_page(3))
        self.read(3 * MIB, MIB)
        self.assertEqual(self.fetched(), [3])
        self.assert_first_page_is_kept()

    def test_an_origin_that_stops_serving_ranges_does_not_send_the_object_for_each_page(self):
        self.size = 24 * MIB
        self.read(0, MIB, "/long")
        self.seen.clear()
        self.intercept = lambda o, _: self.send_whole(o)
        self.assertTrue(self.ask(self.path + "/long").body == content(1, 0, self.size))
        self.assertEqual(len(self.requests("/long")), 1)

    def test_refusals_and_errors_reach_the_client_as_they_are_and_discard_nothing(self):
        for status in 302, 401, 403, 429, 503:
            self.intercept = lambda o, _, status=status: not o.reply(
                b"the reason", "Retry-After: 7", status=status, control="no-store")
            response = self.ask(self.path, {"Range": f"bytes={MIB}-{MIB + 9}"})
            self.assertEqual((response.status, response.getheader("Retry-After"), response.body),
                             (status, "7", b"the reason"))
            self.assertEqual(len(self.fetched()), 1 if status in (429, 503) else 2)
            self.assertEqual(self.ask(self.path).status, status)
            self.fetched()
            self.assert_first_page_is_kept()

    def test_a_refused_client_gets_its_refusal_and_no_cut_download(self):
        self.intercept = lambda o, _: not o.head(403, 0)
        self.assertEqual(self.ask(self.path).status, 403)
        self.assert_first_page_is_kept()

    def test_a_refused_revalidation_deletes_the_record(self):
        for suffix, fields in ("/stored", {"Range": "bytes=0-9"}), ("/missing", {}):
            self.intercept = lambda *_: False
            self.read(0, MIB, suffix)
            self.intercept = lambda o, _: not o.head(403, 0)
            self.assertEqual(self.ask(self.path + suffix, {"Cache-Control": "no-cache", **fields}).status, 403)
            self.assertFalse(self.has_page(0, suffix))

    def test_a_head_of_an_incomplete_object_shows_the_version_that_ranges_will_get(self):
        self.assertEqual(self.ask(self.path, method="HEAD").getheader("ETag"), '"1"')
        self.assert_first_page_is_kept()
        self.version += 1
        self.assertEqual(self.ask(self.path, method="HEAD").getheader("ETag"), '"2"')
        self.assertEqual(self.fetched(), ["HEAD", "HEAD"])
        for page in range(6):
            self.read(page * MIB, MIB)
        self.fetched()
        self.assertEqual(self.ask(self.path, method="HEAD").getheader("Content-Length"), str(self.size))
        self.assertEqual(self.fetched(), [])

    def test_a_deleted_object_is_not_found(self):
        self.intercept = lambda o, _: not o.head(404, 0)
        self.assertEqual(self.ask(self.path).status, 404)
        self.assertEqual(self.ask(self.path, {"Range": "bytes=0-9"}).status, 404)

    def test_a_change_before_the_download_does_not_cut_it(self):
        self.version += 1
        self.assertTrue(self.ask(self.path).body == content(2, 0, self.size))

    def test_a_long_range_of_a_presigned_url_is_one_request(self):
        self.size, query = 20 * MIB, "?X-Amz-SignedHeaders=host&X-Amz-Signature=0"
        self.read(1, self.size - 1, query)
        self.assertEqual(self.requests(query)[0]["Range"], f"bytes=1-{self.size - 1}")

    def test_an_origin_that_refuses_a_second_connection(self):
        only = threading.Lock()
        def limit(o, _):
            if not only.acquire(blocking=False):
                return not o.head(403, 0)
            time.sleep(0.2)
            return only.release()
        self.intercept = limit
        self.assertTrue(self.ask(self.path + "/limited", {"Range": "bytes=0-"}).body == content(1, 0, self.size))

    def test_a_seek_is_not_refused_because_of_the_download_that_it_abandons(self):
        def is_open(connection, at_least_until):
            return time.monotonic() < at_least_until or not select.select([connection], [], [], 0)[0]
        def limit(o, _):
            if any(is_open(*download) for download in downloads):
                return not o.head(status, 0)
            if o.headers["Range"] not in (None, "bytes=0-"):
                return False
            pause_s = 0 if o.headers["Range"] else 0.3  # either side notices a close late
            downloads.append((self.enterContext(o.connection.dup()), time.monotonic() + pause_s))
            lines = ['ETag: "1"', *self.lines]
            if o.headers["Range"]:
                o.head(206, self.size, *lines, f"Content-Range: bytes 0-{self.size - 1}/{self.size}")
            else:
                o.head(200, self.size, *lines)
            time.sleep(pause_s)
            for at in range(0, MIB, 1024):  # too slow to wait for
                o.wfile.write(content(1, at, at + 1024))
                time.sleep(0.01)
            return True
        self.intercept = limit
        ranged = {"Range": "bytes=0-"}
        for number, (status, fields) in enumerate([(503, ranged), (403, ranged), (429, {})]):
            self.size = (20 if fields else 4) * MIB  # too far to join the run; small enough to be whole
            self.doCleanups()  # closes the earlier clients
            self.await_idle()
            downloads, served = [], self.metric("server_served_bytes_total")
            with socket.create_connection(("127.0.0.1", self.ports[0]), 60) as client:
                lines = "".join(f"{name}: {value}\r\n" for name, value in fields.items())
                client.sendall(f"GET {self.path}{number} HTTP/1.0\r\n{lines}\r\n".encode())
                client.recv(1)
                if status == 403:  # the counter below needs a byte of the body
                    self.until(lambda: client.recv(4096, socket.MSG_PEEK).partition(b"\r\n\r\n")[2])
            if status == 403:  # this status ends only a download whose client is known to have left
                self.until(lambda: self.metric("server_served_bytes_total") > served)
            self.read(self.size - MIB, 100, str(number))

    def test_a_date_that_moves_with_the_clock_cuts_no_download(self):
        public, dates = self.lines, itertools.count(1_700_000_000)
        def set_date(*_):
            self.lines = [*public, f"Last-Modified: {email.utils.formatdate(next(dates), usegmt=True)}"]
        self.intercept = set_date
        for length in MIB, self.size:
            self.read(0, length, "/clock")

    def test_a_stale_record_is_revalidated_in_the_background_without_head(self):
        self.lines[0] = "Cache-Control: max-age=1, stale-while-revalidate=86400"
        self.intercept = lambda o, _: o.command == "HEAD" and not o.head(405, 0)
        self.read(0, 9, "/stale")
        self.version += 1
        self.until(lambda: self.ask(self.path + "/stale", {"Range": "bytes=0-15"}).body == content(2, 0, 16))


class Replicas(Paged):
    """The same bytes under different ETags."""

    def serve_as(self, choose):
        def answer(o, _):
            etag = f'"replica-{choose(o)}"'
            if o.headers["If-Match"] not in (None, etag):
                return not o.head(412, 0)
            first, end, lines = 0, self.size, [f"ETag: {etag}", *self.lines]
            if o.headers["Range"]:
                first, last = o.headers["Range"][6:].split("-")
                first, end = int(first), min(int(last or end) + 1, end)
                lines.append(f"Content-Range: bytes {first}-{end - 1}/{self.size}")
            o.head(206 if o.headers["Range"] else 200, end - first, *lines)
            return o.command == "HEAD" or o.wfile.write(content(1, first, end))
        self.size, self.intercept = 6 * MIB, answer

    def download(self):
        for number, (before, fields) in enumerate([(({"Range": "bytes=0-1"},), {"Range": "bytes=0-"}),
                                                   (({}, "HEAD"), {}), (({},), {})]):
            for _ in range(3):
                self.ask(self.path + str(number), *before)
                self.assertTrue(self.ask(self.path + str(number), fields).body == content(1, 0, self.size))

    def test_a_balancer_that_takes_turns_by_request(self):
        turns = itertools.count()
        self.serve_as(lambda _: next(turns) % 2)
        self.download()

    def test_a_balancer_that_takes_turns_by_connection(self):
        turns = itertools.count()
        self.serve_as(lambda o: o.__dict__.setdefault(self.id(), next(turns) % 2))
        self.download()

    def test_a_replica_that_appears_in_mid_download(self):
        self.serve_as(lambda o: int((o.headers["Range"] or "bytes=0-")[6:].split("-")[0]) >= 4 * MIB)
        self.download()

    def test_a_new_etag_for_every_response(self):
        turns = itertools.count()
        self.serve_as(lambda _: next(turns))
        self.download()


class Sharing(Paged):
    more = "--admin", "0", "--network-memory", "32M", "--origin-object", "40M", "--origin-page", "1M"

    def count_bytes(self):
        """Makes the origin slow, and returns a list of the sizes that it has sent."""
        sent = []
        class Paced:
            def __init__(self, file):
                self.file = file
            def __getattr__(self, name):
                return getattr(self.file, name)
            def write(self, data):
                self.file.write(data)
                sent.append(len(data))
                time.sleep(0.05 * len(data) / MIB)
        def pace(o, _):
            # Bytes in the socket's buffer count as sent, even if the cache never reads them.
            o.connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 128 << 10)
            o.wfile = Paced(getattr(o.wfile, "file", o.wfile))
        self.intercept = pace
        return sent

    def test_readers_of_a_cold_or_changed_object_share_one_fetch_even_if_each_must_validate(self):
        sent = self.count_bytes()
        for control, self.size in itertools.product(["no-cache", "max-age=2"], [32 * MIB, 48 * MIB]):
            self.lines[0] = f"Cache-Control: {control}"
            target = f"{self.path}/{control}/{self.size}"
            for state in "cold", "changed":
                self.version += 1
                time.sleep(2 * (state == "changed" and control != "no-cache"))
                sent.clear()
                with ThreadPoolExecutor(6) as pool:
                    bodies = list(pool.map(lambda _, target=target: self.ask(target).body, range(6)))
                self.assertTrue(bodies == [content(self.version, 0, self.size)] * 6)
                self.assertLess(sum(sent), 2 * self.size, (target, state))

    def test_readers_that_validate_at_once_all_change_to_the_first_run(self):
        sent = self.count_bytes()
        self.size, self.lines[0] = 30 * MIB, "Cache-Control: no-cache"
        for number in range(6):
            sent.clear()
            with ThreadPoolExecutor(8) as pool:
                for response in pool.map(self.ask, [f"{self.path}/{number}"] * 8, [{"Range": "bytes=0-"}] * 8):
                    self.assertEqual(len(response.body), self.size)
            self.assertLess(sum(sent), 2 * self.size)

    def test_a_client_that_the_origin_refuses_does_not_read_along(self):
        self.size, self.lines[0] = 32 * MIB, "Cache-Control: no-cache"
        self.count_bytes()
        pace = self.intercept
        self.intercept = lambda o, page: pace(o, page) if o.headers["X-Member"] else not o.head(403, 0)
        member = self.begin(self.path, {"X-Member": "1"})
        self.assertEqual(self.ask(self.path).status, 403)
        self.assertTrue(member.read() == content(1, 0, self.size))


class Tight(Paged):
    size_option, more = "64M", ("--admin", "0", "--network-memory", "2M", "--stall-timeout", "10m")

    def test_a_change_is_found_in_time_when_memory_is_short(self):
        self.size = 4 * MIB
        self.read(0, 9)
        self.until(lambda: self.ask(self.path, {"Range": "bytes=0-0", "Cache-Control": "only-if-cached"}).status == 206)
        self.version += 1
        self.assertTrue(self.ask(self.path).body == content(2, 0, self.size))

    def test_paused_downloads_of_whole_objects_outlast_their_eviction(self):
        self.size = 16 * MIB
        self.ask(self.path)
        self.stored(self.path)
        paused = [self.begin(self.path + suffix) for suffix in ("", "/cold", "/colder")]
        for number in range(10):
            self.ask(f"{self.path}/{number}")
        for response in paused:
            self.assertTrue(response.read() == content(1, 0, self.size))
