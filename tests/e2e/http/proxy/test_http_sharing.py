"""Which clients share a response or a fetch, and that each gets all of it."""
import os
import random
import selectors
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from rig import Rig

MIB = 1 << 20
MODIFIED = "Last-Modified: Sun, 13 Sep 2020 12:26:40 GMT"
LARGE = os.urandom(16 * MIB)
ONLY = {"Cache-Control": "only-if-cached"}


class Shared:
    """What --proxy and --origin both do. Both send User-Agent, so that names the user."""

    def collapsed(self):
        return self.metric(r"\w*origin_collapsed\w*")

    def herd(self, target, answer, first, others):
        """The origin answers once all the others wait for the first. Returns their responses."""
        go = threading.Event()
        self.addCleanup(go.set)
        self.script(lambda o: go.wait(60) and answer(o))
        before = self.collapsed()
        with ThreadPoolExecutor(1 + len(others)) as pool:
            asks = [pool.submit(self.ask, target, first)]
            self.until(lambda: self.seen)
            asks += [pool.submit(self.ask, target, fields) for fields in others]
            self.until(lambda: self.collapsed() >= before + len(others))
            go.set()
            return [ask.result() for ask in asks]

    def test_waiters_get_nothing_that_needs_validation(self):
        users = [{"User-Agent": who} for who in "abcd"]
        for number, control in enumerate([None, "no-cache", "max-age=0", "no-cache, max-age=600"]):
            def answer(o):
                who = o.headers["User-Agent"]
                o.reply(who.encode(), f'ETag: "{who}"', control=control)
            responses = self.herd(f"/own{number}", answer, users[0], users[1:])
            self.assertEqual(b"".join(r.body for r in responses), b"abcd")

    def test_waiters_do_not_share_a_304_that_leaves_it_stale(self):
        def answer(o):
            who = o.headers["User-Agent"]
            same = o.headers["If-None-Match"] == f'"{who}"'
            o.reply(b"" if same else who.encode(), f'ETag: "{who}"', status=304 if same else 200,
                    control="no-cache")
        self.script(lambda o: o.reply(b"a", 'ETag: "a"', "Age: 100"))
        self.ask("/renewed")
        self.stored("/renewed")
        users = [{"User-Agent": who, "Cache-Control": "max-age=50"} for who in "abcd"]
        responses = self.herd("/renewed", answer, users[0], users[1:])
        self.assertEqual(b"".join(r.body for r in responses), b"abcd")

    def test_only_the_stale_response_stands_in_for_an_error(self):
        go = threading.Event()
        def answer(o):
            if o.headers["User-Agent"] == "b":
                return o.reply(b"b's page", 'ETag: "b"', control="no-cache, public")
            go.wait(60)
            o.reply(b"error", status=500, control=None)
        self.script(lambda o: o.reply(b"old", control="max-age=0, stale-if-error=600"))
        self.ask("/stand-in")
        self.await_stale("/stand-in")
        self.script(answer)
        with ThreadPoolExecutor(1) as pool:
            failing = pool.submit(self.ask, "/stand-in")
            self.until(lambda: self.seen)
            self.ask("/stand-in", {"User-Agent": "b", "Authorization": "Bearer b"})
            go.set()
            self.assertIn(failing.result().body, (b"old", b"error"))

    def test_concurrent_fills_of_one_key_cut_nobody(self):
        for number, differ in enumerate([False, True]):
            count = 12
            together = threading.Barrier(count)
            def answer(o):
                together.wait(60)
                o.reply(LARGE[:6 * MIB], *[f'ETag: W/"{id(o)}"'] * differ,
                        control="public, max-age=600")
            self.script(answer)
            with ThreadPoolExecutor(count) as pool:
                responses = list(pool.map(
                    lambda who: self.begin(f"/fills{number}", {"Authorization": f"Bearer {who}"}),
                    range(count)))
            first = [response.read() for response in responses[:count // 2]]
            with ThreadPoolExecutor(count) as pool:
                rest = list(pool.map(lambda response: response.read(), responses[count // 2:]))
            self.assertTrue(all(body == LARGE[:6 * MIB] for body in first + rest))

    def test_purges_cut_nobody(self):
        self.script(lambda o: o.reply(LARGE[:MIB]))
        for how in "url", "prefix":
            with ThreadPoolExecutor(4) as pool:
                asks = [pool.submit(lambda: self.ask("/purged").body == LARGE[:MIB])
                        for _ in range(60)]
                while not asks[-1].done():
                    self.ask(f"/purge?{how}=/purged", method="POST", port=1)
                self.assertTrue(all(ask.result() for ask in asks))

    def test_a_response_that_outgrows_the_limit_cuts_nobody(self):
        def answer(o):
            o.head(200, None, "Cache-Control: max-age=600", "Transfer-Encoding: chunked")
            for piece in LARGE, LARGE, b"":
                o.wfile.write(b"%x\r\n%s\r\n" % (len(piece), piece))
        self.script(answer)
        before = self.collapsed()
        paused = self.begin("/outgrown")
        self.until(lambda: self.fetched() >= 20 * MIB + self.start)
        self.assertTrue(paused.read() == LARGE * 2)
        self.assertEqual((len(self.seen), self.collapsed()), (1, before))

    def test_a_client_that_stalls_holds_up_no_other_once_nothing_is_stored(self):
        go = threading.Event()
        def answer(o):
            o.head(200, None, "Cache-Control: max-age=600", 'ETag: "a"', "Transfer-Encoding: chunked")
            go.wait(60)
            for piece in LARGE, LARGE, LARGE, b"":
                o.wfile.write(b"%x\r\n%s\r\n" % (len(piece), piece))
        self.script(answer)
        stalled, eager = self.begin("/stalled"), self.begin("/stalled")
        go.set()
        self.assertIn("collapsed", eager.getheader("Cache-Status"))
        self.assertTrue(eager.read() == LARGE * 3)
        self.assertTrue(stalled.read() == LARGE * 3)

    def test_a_client_that_stalls_keeps_a_compressed_response_that_cannot_be_resumed(self):
        go = threading.Event()
        def answer(o):
            o.head(200, None, "Cache-Control: max-age=600", 'ETag: "a"', "Content-Encoding: gzip",
                   "Transfer-Encoding: chunked")
            go.wait(60)
            for piece in LARGE, LARGE, LARGE, b"":
                o.wfile.write(b"%x\r\n%s\r\n" % (len(piece), piece))
        self.script(answer)
        stalled, eager = self.begin("/stalled-gzip"), self.begin("/stalled-gzip")
        go.set()
        with ThreadPoolExecutor() as pool:
            body = pool.submit(eager.read)
            self.until(lambda: self.fetched() >= 20 * MIB + self.start)
            time.sleep(2.5)  # longer than a client may hold up another if it can resume
            self.assertTrue(stalled.read() == LARGE * 3)
            self.assertTrue(body.result() == LARGE * 3)

    def fetched(self):
        return self.metric(r"\w*origin_\w*bytes\w*")

    def setUp(self):
        self.start = self.fetched()

    def test_a_range_in_front_of_a_herd(self):
        responses = self.herd("/herd-range", lambda o: o.reply(b"0123456789"),
                              {"Range": "bytes=0-1"}, [{}, {"Range": "bytes=2-3"}] * 4)
        self.assertEqual([r.body for r in responses], [b"01"] + [b"0123456789", b"23"] * 4)
        self.assertLessEqual(len(self.seen), 3)

    def test_a_part_with_status_200_is_not_the_whole(self):
        def answer(o):
            if not o.headers["Range"]:
                return o.reply(b"0123456789")
            o.head(200, 3, "Cache-Control: max-age=600", "Content-Range: bytes 2-4/10")
            o.wfile.write(b"234")
        self.script(answer)
        part = self.ask("/part", {"Range": "bytes=2-4"})
        self.assertEqual((part.body, part.getheader("Content-Range")), (b"234", "bytes 2-4/10"))
        self.assertEqual(self.stored("/part").body, b"0123456789")

    def test_a_cut_range_has_no_checksum_of_the_whole(self):
        names = "Content-Digest", "Content-MD5", "X-Amz-Checksum-CRC32"
        def answer(o):
            o.head(200, 4, "Cache-Control: max-age=600", *[name + ": x" for name in names])
            o.wfile.write(b"0123")
        self.script(answer)
        part = {"Range": "bytes=1-2"}
        for response, expected in (self.ask("/sums", part), None), (self.stored("/sums"), "x"), \
                (self.ask("/sums", part), None):
            self.assertEqual([response.getheader(name) for name in names], [expected] * 3)

    def test_nothing_follows_a_response_without_a_body(self):
        def answer(o):
            if o.headers["If-None-Match"]:
                return o.head(304, None, "Cache-Control: no-store")
            o.head(200, None, 'ETag: "a"', "Cache-Control: no-store", "Transfer-Encoding: chunked")
            o.wfile.write(b"0\r\n\r\n" * (o.command == "GET"))
        self.script(answer)
        for request in b'GET /bare HTTP/1.1\r\nIf-None-Match: "a"', b"HEAD /bare HTTP/1.1":
            with socket.create_connection(("127.0.0.1", self.ports[0]), 60) as client:
                client.sendall(request + b"\r\nHost: localhost\r\n\r\n"
                               b"GET /bare HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
                head, _, rest = client.makefile("rb").read().partition(b"\r\n\r\n")
            self.assertNotIn(b"Content-Length", head)
            self.assertEqual(rest[:5], b"" if b"Connection: close" in head else b"HTTP/")


OPTIONS = "--admin", "127.0.0.1:0", "--origin-object", "20M", "--store-size", "512M", \
    "--threads", "2"


class OriginMode(Shared, Rig):
    mode, more = "--origin", OPTIONS

    def test_errors_are_shared(self):
        responses = self.herd("/error", lambda o: o.reply(b"", status=503, control=None), {}, [{}] * 3)
        self.assertEqual(([r.status for r in responses], len(self.seen)), ([503] * 4, 1))


class Proxy(Shared, Rig):
    more = OPTIONS

    @staticmethod
    def conditional(o):
        same = o.headers["If-None-Match"] == '"a"'
        o.reply(b"" if same else b"body", 'ETag: "a"', status=304 if same else 200)

    def test_a_condition_in_front_of_a_herd(self):
        known = {"If-None-Match": '"a"'}
        responses = self.herd("/herd-condition", self.conditional, known, [{}, known] * 4)
        self.assertEqual([r.status for r in responses], [304] + [200, 304] * 4)
        self.assertLessEqual(len(self.seen), 3)

    def test_a_condition_fills_a_cold_cache(self):
        self.script(self.conditional)
        self.assertEqual(self.ask("/cold", {"If-None-Match": '"a"'}).status, 304)
        self.assertEqual(self.stored("/cold").body, b"body")

    def test_a_range_that_is_the_whole_is_fetched_once(self):
        self.script(lambda o: o.reply(b"0123"))
        response = self.ask("/all", {"Range": "bytes=0-3"})
        self.assertEqual((response.status, response.body), (206, b"0123"))
        response = self.stored("/all")
        self.assertEqual((response.status, response.getheader("Content-Range")), (200, None))
        self.assertEqual(len(self.seen), 1)

    @staticmethod
    def page(o):
        if o.headers["If-Modified-Since"]:
            return o.reply(b"", status=304, control=None)
        o.reply((o.headers["Cookie"] or "public").encode(), MODIFIED, control=None)

    def test_cookies_and_responses_without_a_lifetime_do_not_mix(self):
        self.script(self.page)
        self.assertEqual(self.ask("/guess", {"Cookie": "a"}).body, b"a")
        self.assertEqual(self.ask("/guess").body, b"public")
        self.await_stale("/guess")
        self.assertEqual(self.ask("/guess", {"Cookie": "b"}).body, b"b")
        response = self.ask("/guess")
        self.assertEqual(response.body, b"public")
        self.assertIn("fwd-status=304", response.getheader("Cache-Status"))

    def test_nor_do_they_among_waiters(self):
        responses = self.herd("/guess-a", self.page, {}, [{"Cookie": "a"}, {}])
        self.assertEqual([r.body for r in responses], [b"public", b"a", b"public"])
        responses = self.herd("/guess-b", self.page, {"Cookie": "a"}, [{"Cookie": "b"}] + [{}] * 6)
        self.assertEqual([r.body for r in responses], [b"a", b"b"] + [b"public"] * 6)
        self.assertEqual(len(self.seen), 8)


class BusyDrive(Rig):
    more = "--admin", "127.0.0.1:0", "--threads", "1"

    def keep_the_reader_full(self, target):
        """Twice as many connections as the reader has requests pipeline reads from the drive."""
        done, selector = threading.Event(), selectors.DefaultSelector()
        def send(client, left):
            starts = [random.randrange(len(LARGE) - 1) for _ in range(200)]
            client.sendall("".join(f"GET {target} HTTP/1.1\r\nHost: 127.0.0.1:{self.ports[0]}\r\n"
                                   f"Range: bytes={at}-{at}\r\n\r\n" for at in starts).encode())
            left[0] = len(starts)
        def run():
            while not done.is_set():
                for key, _ in selector.select(0.1):
                    key.data[0] -= key.fileobj.recv(MIB).count(b"HTTP/1.1 ")
                    if key.data[0] <= 20:
                        send(key.fileobj, key.data)
        for _ in range(128):
            client = self.enterContext(socket.create_connection(("127.0.0.1", self.ports[0]), 60))
            send(client, selector.register(client, selectors.EVENT_READ, [0]).data)
        thread = threading.Thread(target=run)
        thread.start()
        self.addCleanup(thread.join)
        self.addCleanup(done.set)

    def test_a_purge_cuts_no_slow_client_while_the_reader_is_full(self):
        self.script(lambda o: o.reply(LARGE))
        self.ask("/load")
        self.stored("/load")
        self.keep_the_reader_full("/load")
        for number in range(6):
            waits = self.metric(r"\w*waits_request\w*")
            self.until(lambda waits=waits: self.metric(r"\w*waits_request\w*") > waits)
            slow = self.begin(f"/slow{number}")
            self.until(lambda number=number: self.poll(f"/slow{number}", ONLY, "HEAD").status == 200)
            start = slow.read(6 * MIB * (number % 2))
            self.assertEqual(self.ask(f"/purge?url=/slow{number}", method="POST", port=1).status, 200)
            self.assertTrue(start + slow.read() == LARGE)


class Bypass(Rig):
    more = "--bypass-cookie", "session", "--bypass-cookie", "user_*", "--bypass-cookie", "SESS.*"

    def test_named_cookies_bypass_the_cache(self):
        self.script(lambda o: o.reply((o.headers["Cookie"] or "public").encode()))
        self.ask("/page", {"Cookie": "session=0"})
        self.assertEqual(self.ask("/page").body, b"public")
        self.stored("/page")
        for cookie in "session=1", "a=b; session=", "a=b;user_12=x", "SESS12=x", "SESS.a=x":
            self.assertEqual(self.ask("/page", {"Cookie": cookie}).body.decode(), cookie)
        for cookie in "sessions=1", "a=session", "my_user_1=x":
            self.assertEqual(self.ask("/page", {"Cookie": cookie}).body, b"public")
