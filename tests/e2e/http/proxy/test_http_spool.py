"""Tests the spool, the temporary file with which Goblin's HTTP proxy shields its origin server from
slow clients.

The part of a response that a client has not read yet waits in the spool, so that the origin can
finish at once. An upload is collected there, and goes to the origin only when it is complete. If
the spool is off, at its bound or out of disk space, the transfer is paced instead: it moves only as
fast as the client does. The bytes must arrive intact in every case.

Each class starts an origin and a proxy with its own options (through Rig). Spooling.answer is the
origin's handler, and pause() makes a client that stops reading after the headers. turn_over()
fetches enough other objects to evict the cache's contents. A page is a part of a large object that
the proxy caches by itself.
"""
import concurrent.futures
import glob
import http.client
import os
import pathlib
import random
import re
import resource
import socket
import stat
import subprocess
import threading
import time
import unittest

from rig import Rig

MIB = 1 << 20
BODY = random.Random(1).randbytes(20 * MIB)
PATIENT = "--admin", "0", "--origin-timeout", "10m", "--stall-timeout", "10m", "--request-timeout", "10m"


def chunk(data):
    return b"%x\r\n%s\r\n" % (len(data), data)


class Spooling(Rig):
    more, size_option = PATIENT, "128M"

    def setUp(self):
        self.path = "/" + self.id()
        self.finished = threading.Event()  # the origin has sent a whole body
        self.script(self.answer)

    def answer(self, o):
        """The query is a list of words that shape the response."""
        words = o.target.partition("?")[2].split(",")
        if o.target.startswith("/other/"):
            return o.reply(bytes(4 * MIB))
        if o.command == "POST":
            return o.reply(b"same" if o.body() == BODY else b"different")
        if "once" in words and sum(target == o.target for _, target, _ in self.seen) > 1:
            return o.reply(b"", status=403, control="no-store")
        lines = ["Cache-Control: " + ("private" if "private" in words else "max-age=600"), "Content-Type: text/plain"]
        lines += ['ETag: "1"', "Accept-Ranges: bytes"] if "etag" in words else []
        if "chunked" in words:
            o.head(200, None, "Transfer-Encoding: chunked", *lines)
            o.wfile.write(chunk(BODY) + (b"" if "broken" in words else chunk(b"")))
        elif o.headers["Range"] == "bytes=0-":
            o.head(206, len(BODY), f"Content-Range: bytes 0-{len(BODY) - 1}/{len(BODY)}", *lines)
            o.wfile.write(BODY)
        else:
            o.head(200, len(BODY), *lines)
            o.wfile.write(BODY)
        o.close_connection = "broken" in words
        return self.finished.set()

    def connect(self):
        client = self.enterContext(socket.socket())
        client.settimeout(120)
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
        client.connect(("127.0.0.1", self.ports[0]))
        return client

    def pause(self, words, *lines, version="1.1"):
        """Returns a response of which only the headers have been read."""
        client = self.connect()
        client.sendall("\r\n".join([f"GET {self.path}?{words} HTTP/{version}", "Host: localhost", *lines, "", ""]).encode())
        response = http.client.HTTPResponse(client, method="GET")
        self.addCleanup(response.close)
        response.begin()
        return response

    def begin_upload(self, framing):
        client = self.connect()
        client.sendall(f"POST {self.path} HTTP/1.1\r\nHost: localhost\r\n{framing}\r\n\r\n".encode())
        return client

    def expect_reply(self, client, body):
        response = http.client.HTTPResponse(client)
        response.begin()
        self.assertEqual((response.status, response.read()), (200, body))

    def expect_body(self, response):
        self.assertTrue(response.read() == BODY, "the body differs")

    def spooled(self):
        return self.metric("server_origin_spooled_bytes_total")

    def spool_file(self):
        """Returns the status of the one open file in the store's directory that has no name."""
        def is_spool(path):
            try:
                return re.search(r"/store/#\d+ \(deleted\)$", os.readlink(path))
            except FileNotFoundError:
                return False
        (path,) = filter(is_spool, glob.glob(f"/proc/{self.server.pid}/fd/*"))
        return os.stat(path)

    def await_standstill(self):
        before = None
        while before != (before := self.metric("server_origin_bytes_total")):
            time.sleep(0.3)
        return before

    def turn_over(self, pace=lambda: None):
        for number in range(64):
            self.poll(f"/other/{self.id()}/{number}")
            pace()


class Responses(Spooling):
    def test_the_origin_finishes_before_a_paused_client_reads(self):
        for words, lines, version in (("private", [], "1.1"), ("private,chunked", [], "1.1"), ("private,chunked", [], "1.0"),
                                      ("etag", ["Range: bytes=0-"], "1.1"), ("private,etag", ["Range: bytes=0-"], "1.1")):
            with self.subTest(words=words, version=version):
                self.finished.clear()
                response = self.pause(words, *lines, version=version)
                self.until(self.finished.is_set, "the origin to finish")
                self.settle()
                self.expect_body(response)

    def test_a_private_response_is_the_servers_alone_and_goes_with_its_client(self):
        for finish in self.expect_body, lambda response: (response.fp.raw._sock.shutdown(socket.SHUT_RDWR), response.close()):
            self.finished.clear()
            response = self.pause("private")
            self.until(self.finished.is_set, "the origin to finish")
            self.until(lambda: self.spool_file().st_blocks * 512 > 4 * MIB, "the body to be spooled")
            status = self.spool_file()
            self.assertEqual((stat.S_IMODE(status.st_mode), status.st_nlink), (0o600, 0))
            finish(response)
            self.doCleanups()
            self.until(lambda: self.spool_file().st_blocks * 512 < 65536, "the spool to be empty")

    def test_short_responses_and_hits_in_a_quiet_store_touch_no_spool(self):
        self.ask(self.path + "?")
        self.stored(self.path + "?")
        self.settle()
        before = self.spooled()
        response = self.pause("")
        self.script(lambda o: o.reply(bytes(100_000), control="private"))
        short = self.pause("short")
        time.sleep(0.5)
        self.expect_body(response)
        self.assertEqual((len(short.read()), self.spooled()), (100_000, before))

    def test_a_client_gets_what_came_before_the_origin_broke(self):
        response = self.pause("private,chunked,broken")
        self.until(self.finished.is_set, "the origin to finish")
        self.settle()
        received = bytearray()
        with self.assertRaises(http.client.IncompleteRead):
            while piece := response.read1(MIB):
                received += piece
        self.assertTrue(BODY.startswith(received) and len(received) > 19 * MIB, len(received))

    def test_an_event_passes_at_once_after_the_client_has_caught_up(self):
        turns = threading.Semaphore(0)

        def answer(o):
            o.head(200, None, "Content-Type: text/event-stream", "Transfer-Encoding: chunked")
            o.wfile.write(chunk(BODY))
            self.finished.set()
            for _ in range(3):
                turns.acquire(timeout=120)
                o.wfile.write(chunk(b"data: 1\n\n"))
            o.close_connection = True
        self.script(answer)
        response = self.pause("events")
        self.until(self.finished.is_set, "the origin to send the backlog")
        self.assertTrue(response.read(len(BODY)) == BODY)
        for _ in range(3):
            turns.release()
            self.assertEqual(response.read(9), b"data: 1\n\n")

    def test_a_connection_serves_the_next_request_after_the_spool(self):
        client = self.connect()
        client.sendall(f"GET {self.path}?private,chunked HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
        first = http.client.HTTPResponse(client)
        first.begin()
        self.until(self.finished.is_set, "the origin to finish")
        self.expect_body(first)
        client.sendall(f"GET {self.path}?private HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
        self.expect_reply(client, BODY)


class Turnover(Spooling):
    def test_a_link_that_works_once_outlasts_its_pages(self):
        response = self.pause("etag,once", "Range: bytes=0-")
        self.until(self.finished.is_set, "the origin to finish")
        self.turn_over()
        self.expect_body(response)

    def test_a_slow_hit_outlasts_pages_that_are_next_to_be_evicted(self):
        for number in range(8):  # more than the store holds
            self.poll(f"{self.path}?etag,once,{number}", {"Range": "bytes=0-"})
        time.sleep(1)
        attempts = (self.pause(f"etag,once,{number}", "Range: bytes=0-") for number in range(8))
        response = next(attempt for attempt in attempts if attempt.status == 206)
        time.sleep(0.5)
        self.turn_over(lambda: time.sleep(0.03))
        self.expect_body(response)

    def test_slow_hits_outlast_their_objects(self):
        kinds = "once", "once,chunked", "once,again"
        for words in kinds:
            self.ask(f"{self.path}?{words}")
            self.stored(f"{self.path}?{words}")
        responses = [self.pause(words) for words in kinds]
        parts = self.pause("once", "Range: bytes=5-9999999,11000000-")
        time.sleep(0.2)
        before = self.spooled()
        for number in range(4):  # an eighth of the store
            self.poll(f"/other/first/{number}")
        self.until(lambda: self.spooled() - before > 60 * MIB, "the hits to move to the spool")
        self.turn_over()
        for response in responses:
            self.expect_body(response)
        sections = parts.read().split(b"\r\n--" + parts.getheader("Content-Type").split("=")[1].encode())
        self.assertTrue([part.partition(b"\r\n\r\n")[2] for part in sections[1:3]] == [BODY[5:10_000_000], BODY[11_000_000:]])
        self.assertEqual(sections[3:], [b"--\r\n"])


class Uploads(Spooling):
    def test_the_origin_is_asked_once_the_body_is_complete(self):
        for framing, body, end in ((f"Content-Length: {len(BODY)}", BODY[:-1], BODY[-1:]),
                                   ("Transfer-Encoding: chunked", chunk(BODY), chunk(b""))):
            self.script(self.answer)
            before = self.spooled()
            client = self.begin_upload(framing)
            client.sendall(body)
            self.until(lambda before=before: self.spooled() - before > 19 * MIB, "the body to be spooled")
            self.assertEqual(self.seen, [])
            client.sendall(end)
            self.expect_reply(client, b"same")
            self.until(lambda: self.spool_file().st_blocks * 512 < 65536, "the spool to be empty")

    def test_an_unfinished_body_never_reaches_the_origin(self):
        client = self.begin_upload(f"Content-Length: {len(BODY)}")
        client.sendall(BODY[:5 * MIB])
        self.until(lambda: self.spool_file().st_blocks * 512 > 4 * MIB, "the body to be spooled")
        client.close()
        self.until(lambda: self.spool_file().st_blocks * 512 < 65536, "the spool to be empty")
        self.assertEqual(self.seen, [])

    def test_a_short_body_touches_no_spool(self):
        self.script(lambda o: o.reply(o.body()))
        before = self.spooled()
        self.assertEqual(self.ask(self.path, None, "POST", BODY[:30_000]).body, BODY[:30_000])
        self.assertEqual(self.spooled(), before)

    def test_a_chunked_body_arrives_with_its_length(self):
        self.script(lambda o: o.reply(b"%s %d" % (o.headers["Content-Length"].encode(), len(o.body()))))
        for size in 1000, 3 * MIB:
            client = self.begin_upload("Transfer-Encoding: chunked")
            client.sendall(chunk(BODY[:size]) + chunk(b""))
            self.expect_reply(client, b"%d %d" % (size, size))

    def test_a_complete_body_arrives_although_its_client_has_left(self):
        bodies = []
        self.script(lambda o: (time.sleep(0.5), bodies.append(o.body()), o.reply(b"")))
        for count, size in enumerate((100, 100_000, 5 * MIB), 1):
            client = self.begin_upload(f"Content-Length: {size}")
            client.sendall(BODY[:size])
            client.close()
            self.until(lambda count=count: len(bodies) == count, "the origin to read the body")
            self.assertTrue(bodies[-1] == BODY[:size], "the body differs")

    def test_an_early_refusal_reaches_the_client(self):
        def refuse(o):
            o.reply(b"too long", status=413)
            while o.rfile.read1(MIB):
                pass
        self.script(refuse)
        self.assertEqual(self.ask(self.path, None, "POST", BODY).status, 413)


class LittleMemory(Spooling):
    more = *PATIENT, "--memory", "16M"

    def test_no_slow_upload_reaches_the_origin_early(self):
        self.script(lambda o: o.reply(b"same" if o.body() == BODY[:100_000] else b"different"))
        clients = []
        for _ in range(120):
            clients.append(self.begin_upload("Content-Length: 100000"))
            clients[-1].sendall(BODY[:1000])
            time.sleep(0.002)
        time.sleep(0.5)
        self.assertEqual(self.seen, [])
        for client in clients:
            client.sendall(BODY[1000:100_000])
            self.expect_reply(client, b"same")

    def test_uploads_return_the_memory_that_they_reserve(self):
        """Their reservations add up to more than --memory."""
        self.script(lambda o: o.reply(b"%d" % len(o.body())))
        for _ in range(1500):
            response = self.poll(self.path, method="POST", body=BODY[:20_000])
            self.assertEqual((response.status, response.body), (200, b"20000"))


class Bounded(Spooling):
    more = *PATIENT, "--response-spool", "2M", "--request-spool", "2M"

    def test_a_response_is_paced_beyond_its_bound(self):
        before = self.spooled()
        response = self.pause("private")
        self.until(lambda: self.spooled() - before >= 2 * MIB, "the bound")
        time.sleep(0.5)
        self.assertLess(self.spooled() - before, 6 * MIB)  # the sockets have taken some meanwhile
        self.assertFalse(self.finished.is_set())
        self.expect_body(response)

    def test_pages_that_would_not_fit_are_not_spooled(self):
        before = self.spooled()
        response = self.pause("etag", "Range: bytes=0-")
        time.sleep(0.5)
        self.assertEqual(self.spooled(), before)
        self.expect_body(response)

    def test_a_body_is_paced_beyond_its_bound(self):
        client = self.begin_upload("Transfer-Encoding: chunked")
        client.sendall(chunk(BODY[:3 * MIB]))
        self.until(lambda: self.seen, "the request")
        client.sendall(chunk(BODY[3 * MIB:]) + chunk(b""))
        self.expect_reply(client, b"same")

    def test_a_body_that_is_known_to_be_longer_is_not_collected(self):
        client = self.begin_upload(f"Content-Length: {len(BODY)}")
        client.sendall(BODY[:1])
        self.until(lambda: self.seen, "the request")
        client.sendall(BODY[1:])
        self.expect_reply(client, b"same")


class Shared(Spooling):
    more = *PATIENT, "--response-spool", "2M", "--origin-object", "2M"

    def test_a_paused_client_does_not_stop_one_that_shares_its_response(self):
        def answer(o):
            time.sleep(0.5)
            self.answer(o)
        self.script(answer)
        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            responses = list(pool.map(self.pause, ["chunked"] * 2))
        for response in responses:
            self.expect_body(response)


class Limited(Spooling):
    size_option = "32M"

    def test_all_responses_together_take_at_most_the_size_of_the_store(self):
        before = self.spooled()
        responses = [self.pause(f"private,{number}") for number in range(4)]
        self.until(lambda: self.spooled() - before >= 31 * MIB, "the limit")
        time.sleep(0.5)
        self.assertLess(self.spooled() - before, 33 * MIB)
        self.assertEqual(self.ask(self.path, None, "POST", BODY).body, b"same")
        for response in responses:
            self.expect_body(response)


class FullFileSystem(Spooling):
    """A limit on the size of files makes the spool's writes fail beyond 4 MiB."""

    @classmethod
    def start(cls, *more):
        super().start(*more)
        resource.prlimit(cls.server.pid, resource.RLIMIT_FSIZE, (4 * MIB, 4 * MIB))

    def expect_steady_pace(self, response, step, copies):
        """Each step that the client reads lets the origin send more."""
        received = bytearray()
        for _ in range(2):
            before = self.await_standstill()
            received += response.read(step)
            self.until(lambda before=before: self.metric("server_origin_bytes_total") > before, "the origin to go on")
        self.assertTrue(received + response.read() == BODY * copies)

    def test_a_response_is_paced_steadily(self):
        self.expect_steady_pace(self.pause("private"), 3 * MIB, 1)

    def test_a_response_that_proves_too_long_to_store_is_paced_steadily(self):
        def answer(o):
            o.head(200, None, "Cache-Control: max-age=600", "Transfer-Encoding: chunked")
            for data in *[BODY] * 5, b"":
                o.wfile.write(chunk(data))
        self.script(answer)
        self.expect_steady_pace(self.pause("long"), 8 * MIB, 5)

    def test_an_upload_arrives_whole(self):
        self.assertEqual(self.ask(self.path, None, "POST", BODY).body, b"same")


@unittest.skipIf(subprocess.run(["unshare", "-rm", "true"], check=False).returncode, "no namespaces")
class SmallFileSystem(Spooling):
    """The store fills all but 16 MiB of its file system, once it has allocated its files."""
    size_option, memory_option = "64M", "512M"  # so that the spool may have more memory than space

    @classmethod
    def start(cls, *more):
        os.mkdir(cls.work + "/store")
        cls.wrapper = "unshare", "-rm", "sh", "-c", 'mount -t tmpfs -o size=80m none "$0" && exec "$@"', cls.work + "/store"
        super().start(*more)

    def test_the_spool_leaves_the_store_its_space(self):
        responses = [self.pause("private") for _ in range(4)]
        self.until(lambda: self.spooled() > 4 * MIB, "the spool to be used")
        time.sleep(1)
        for number in range(8):
            self.poll(f"/other/{number}")
            self.stored(f"/other/{number}")
        self.assertEqual(self.metric("objects"), 8)
        for response in responses:
            self.expect_body(response)


@unittest.skipIf(subprocess.run(["unshare", "-rm", "true"], check=False).returncode, "no namespaces")
class InMemory(Spooling):
    """On tmpfs the spool is memory. It borrows that from the store, and at most a quarter of the 64 MiB."""
    more, size_option = (*PATIENT, "--redis", "127.0.0.1:0", "--store-mode", "cache"), "256M"

    @classmethod
    def start(cls, *more):
        os.mkdir(cls.work + "/store")
        cls.wrapper = "unshare", "-rm", "sh", "-c", 'mount -t tmpfs none "$0" && exec "$@"', cls.work + "/store"
        super().start(*more)
        cls.ports = [port for port in cls.ports if port != cls.server.ports["redis"]]

    def spool_bytes(self):
        return self.spool_file().st_blocks * 512

    def expect_within_budget(self):
        self.assertGreater(self.spool_bytes(), 8 * MIB)
        self.assertLessEqual(self.spool_bytes(), 16 * MIB)
        self.assertGreaterEqual(self.metric("memory_other_bytes"), self.spool_bytes())

    def tearDown(self):
        self.until(lambda: self.spool_bytes() == 0, "the spool to be empty")
        self.until(lambda: self.metric("memory_other_bytes") < 8 * MIB, "the memory to be returned")

    def test_paused_downloads(self):
        responses = [self.pause("private") for _ in range(3)]
        self.until(lambda: self.spool_bytes() > 8 * MIB, "the spool to be used")
        self.await_standstill()
        self.expect_within_budget()
        for response in responses:
            self.expect_body(response)

    def test_a_paused_upload(self):
        client = self.begin_upload(f"Content-Length: {len(BODY)}")
        client.sendall(BODY[:-1])
        self.until(lambda: self.seen, "the upload to go on at the client's pace")
        client.sendall(BODY[-1:])
        self.expect_reply(client, b"same")

    def test_a_long_redis_transaction(self):
        def queue(count):
            with socket.create_connection(("127.0.0.1", self.server.ports["redis"]), 120) as client:
                replies = client.makefile("rb")
                client.sendall(b"MULTI\r\n")
                replies.readline()
                for _ in range(count):
                    client.sendall(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$65536\r\n%s\r\n" % BODY[:65536])
                    reply = replies.readline()
                    if reply != b"+QUEUED\r\n":
                        return reply[:4]
                return self.expect_within_budget()
        self.assertIsNone(queue(176))
        self.assertEqual(queue(400), b"-OOM")


class Off(Spooling):
    more = *PATIENT, "--response-spool", "0", "--request-spool", "0"

    def test_nothing_is_spooled(self):
        response = self.pause("private")
        self.assertEqual(self.ask(self.path, None, "POST", BODY).body, b"same")
        self.expect_body(response)
        self.assertEqual(self.spooled(), 0)

    def test_an_evicted_hit_is_repaired_from_a_chunked_origin(self):
        kinds = [f"etag,chunked,{number}" for number in range(4)]
        for words in kinds:
            self.ask(f"{self.path}?{words}")
            self.stored(f"{self.path}?{words}")
        responses = [self.pause(words) for words in kinds]
        self.turn_over()
        for response in responses:
            self.expect_body(response)
        self.assertGreater(sum(target.startswith(self.path) for _, target, _ in self.seen), len(kinds))


class EventStreams(Spooling):
    more = *PATIENT, "--threads", "1"

    def answer(self, o):
        if not o.target.endswith("/events"):
            return o.reply(b"page", control="private")
        o.head(200, None, "Content-Type: text/event-stream", "Connection: close")
        return o.rfile.read(1)

    def test_idle_streams_leave_room_for_pages(self):
        rng, statuses = random.Random(1), []
        while statuses.count(503) < 20:
            self.assertLess(len(statuses), 400)
            client = self.connect()
            name = "".join(rng.choices("abcdefghijklmnopqrstuvwxyz", k=7))
            client.sendall(f"GET /{name}/events HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
            statuses.append(int(client.recv(12)[9:]))
        self.assertGreaterEqual(statuses.count(200), 6)
        for target in "/login", "/cart/items", "/a/b/c?d=e":
            self.assertEqual(self.poll(target).body, b"page")


class EventStreamsOnFewConnections(EventStreams):
    more = *EventStreams.more, "--origin-connections", "8"


class Reports(Spooling):
    @classmethod
    def start(cls, *more):
        cls.log = pathlib.Path(cls.work, "access.log")
        super().start(*more, "--access-log", str(cls.log))

    def line_of(self, words):
        def find():
            return next((line for line in self.log.read_text().splitlines() if line.rstrip('"').endswith("?" + words)), None)
        self.until(find, "the line")
        return find()

    def test_a_cut_response_is_logged_as_cut(self):
        self.ask(self.path + "?private")
        self.assertNotIn(" cut=", self.line_of("private"))
        with self.assertRaises(http.client.IncompleteRead):
            self.ask(self.path + "?private,chunked,broken")
        self.assertIn(" cut=broken ", self.line_of("private,chunked,broken"))
        client = self.connect()
        client.sendall(f"GET {self.path}?private,left HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
        client.recv(100)
        client.close()
        self.assertIn(" cut=client ", self.line_of("private,left"))

    def check(self, *options):
        return subprocess.run([os.environ["GOBLIN"], "serve", "--store", self.work + "/unused", "--http", "127.0.0.1:0",
                               "--check-config", *options], capture_output=True, text=True, check=False, timeout=120)

    def test_an_item_that_is_read_as_a_comment_gets_a_warning(self):
        for comment, is_doubtful in (" ; token", True), (" ; for members", False), (" # token", False):
            path = pathlib.Path(self.work, "ini")
            path.write_text(f"bypass-cookie = sessionid{comment}\n")
            said = self.check("--proxy", "http://a.invalid", "--config", str(path)).stderr
            self.assertEqual("'; token' is a comment" in said, is_doubtful, said)

    def test_a_second_origin_gets_a_warning(self):
        self.assertIn("--proxy is given more than once", self.check("--proxy", self.there, "--proxy", self.there + "/a").stderr)
        self.assertNotIn("more than once", self.check("--proxy", self.there, "--proxy", self.there).stderr)

    def test_a_bound_that_would_have_no_effect_is_refused(self):
        self.assertIn("--response-spool needs", self.check("--response-spool", "1M").stderr)
        self.assertIn("--request-spool needs --proxy", self.check("--origin", self.there, "--request-spool", "1M").stderr)
