"""Tests HTTP responses and uploads that Goblin cannot store, because they are too large or the
store is full.

Goblin runs as a cache in front of an origin server, usually with a store of 64 MiB. A chunked
response has no declared length, so it may prove too large only after a part of it has been stored.
Every client must still get the whole body, and a client that pauses must not delay another. The
failed attempt must also leave the cached objects and other uploads alone.

fall_behind() starts clients that read nothing, and waits until Goblin receives no more from the
origin. The spool is the temporary file in which bytes wait for slow clients. Each class starts an
origin and a server with its own options (through Rig).
"""
import contextlib
import pathlib
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from test_http_pages import MIB, content
from rig import Rig

BODY = content(1, 0, 80 * MIB)


def pieces(size):
    return (BODY[at:at + MIB] for at in range(0, size, MIB))


def unnamed_bytes(path):
    with contextlib.suppress(FileNotFoundError):
        status = path.stat()
        return 0 if status.st_nlink else status.st_blocks * 512
    return 0


class Base(Rig):
    mode, size_option = "--origin", "64M"
    more = ("--admin", "0", "--threads", "2", "--memcache", "127.0.0.1:0", "--redis", "127.0.0.1:0",
            "--store-mode", "cache")

    def setUp(self):
        self.ports = [self.server.ports[name] for name in ("http", "admin")]
        self.path = "/" + self.id()

    def await_standstill(self):
        """Returns the bytes that the proxy has received from the origin."""
        before = None
        while before != (before := self.metric("server_origin_bytes_total")):
            time.sleep(0.3)
        return before

    def fall_behind(self, size, *lines, count=1, is_chunked=True, before_end=lambda: None):
        """Returns responses of which nothing has been read, once the proxy receives no more."""
        joined = threading.Event()

        def answer(o):
            o.head(200, None if is_chunked else size, "Cache-Control: max-age=600", *lines,
                   *["Transfer-Encoding: chunked"] * is_chunked)
            joined.wait(60)
            for piece in pieces(size):
                o.wfile.write(b"100000\r\n%s\r\n" % piece if is_chunked else piece)
            before_end()
            o.wfile.write(b"0\r\n\r\n" * is_chunked)
        self.script(answer)
        responses = [self.begin(self.path) for _ in range(count)]
        joined.set()
        self.await_standstill()
        return responses

    def download(self, size, *lines, **how):
        responses = self.fall_behind(size, *lines, **how)
        starts = [response.read(2 * MIB * number) for number, response in enumerate(responses)]
        with ThreadPoolExecutor() as pool:
            for start, rest in zip(starts, pool.map(lambda response: response.read(), responses)):
                self.assertTrue(start + rest == BODY[:size])
        self.settle()


class Cache(Base):
    copies = 3  # of what two clients have yet to read: the shared one, and one in each client's queue

    def test_clients_at_different_positions(self):
        self.download(80 * MIB, count=3)

    def test_a_paused_client_does_not_delay_another(self):
        for response in self.fall_behind(60 * MIB, count=2):
            self.assertTrue(response.read() == BODY[:60 * MIB])
        self.settle()

    def test_clients_that_were_in_step_do_not_wait_for_each_other(self):
        responses = self.fall_behind(64 * MIB, count=2)
        for piece in pieces(46 * MIB):
            self.assertTrue(all(response.read(MIB) == piece for response in responses))
        files = pathlib.Path(f"/proc/{self.server.pid}/fd").iterdir()
        self.assertLess(sum(map(unnamed_bytes, files)), (6 + 18 * self.copies) * MIB,
                        "the spool keeps what both have read")
        for response in responses:
            self.assertTrue(response.read() == BODY[46 * MIB:64 * MIB])
        self.settle()

    def test_a_validator(self):
        self.download(48 * MIB, 'ETag: "1"')
        self.assertEqual(len(self.seen), 1)

    def test_a_declared_length(self):
        self.download(48 * MIB, is_chunked=False)

    def test_clients_of_a_declared_length_do_not_wait_for_each_other(self):
        collapsed = self.metric("server_origin_collapsed_total")

        def answer(o):
            self.until(lambda: self.metric("server_origin_collapsed_total") > collapsed)
            o.head(200, 48 * MIB, "Cache-Control: max-age=600")
            o.wfile.write(BODY[:48 * MIB])
        self.script(answer)
        with ThreadPoolExecutor() as pool:
            responses = list(pool.map(self.begin, [self.path] * 2))
        self.assertEqual(len(self.seen), 2)
        for response in responses:
            self.assertTrue(response.read() == BODY[:48 * MIB])

    def test_the_origin_is_read_while_the_client_catches_up(self):
        response, = self.fall_behind(80 * MIB)
        before = self.await_standstill()
        response.read(12 * MIB)
        self.until(lambda: self.metric("server_origin_bytes_total") > before)
        self.assertTrue(response.read() == BODY[12 * MIB:])


class Store(Cache):
    more = *Base.more, "--store-mode", "store"


class WithoutSpool(Cache):
    more, copies = (*Base.more, "--response-spool", "0"), 1


class SlowRelay(Base):
    more = WithoutSpool.more

    def test_the_origin_is_read_until_the_client_has_caught_up(self):
        response, = self.fall_behind(80 * MIB)
        for _ in range(5):
            before = self.await_standstill()
            response.read(7 * MIB)
            self.until(lambda: self.metric("server_origin_bytes_total") > before)
        self.assertTrue(response.read() == BODY[35 * MIB:])

    def test_other_values_are_stored_meanwhile(self):
        response, = self.fall_behind(48 * MIB)
        self.assertEqual(self.ask("/fits", {}, "PUT", pieces(12 * MIB)).status, 201)
        self.path += "other"
        self.assertTrue(self.fall_behind(12 * MIB)[0].read() == BODY[:12 * MIB])
        self.assertTrue(self.stored(self.path).body == BODY[:12 * MIB])
        self.assertTrue(response.read() == BODY[:48 * MIB])


class Refused(Base):
    def test_a_failed_upload_does_not_delay_others(self):
        with socket.create_connection(("127.0.0.1", self.ports[0]), 60) as client:
            client.sendall(b"PUT /a HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s" %
                           (len(BODY), BODY[:72 * MIB]))
            waits = self.metric("server_waits_stream_total")
            self.assertEqual(self.ask("/fits", {}, "PUT", pieces(20 * MIB)).status, 201)
            self.assertEqual(self.metric("server_waits_stream_total"), waits)

    def test_a_refused_commit_leaves_the_store_to_others(self):
        replaced = threading.Event()
        response, = self.fall_behind(28 * MIB, before_end=lambda: replaced.wait(60))
        with socket.create_connection(("127.0.0.1", self.server.ports["memcache"]), 60) as client:
            client.sendall(b"set %s 0 0 1\r\nx\r\n" % self.path[1:].encode())
            self.assertEqual(client.recv(100), b"STORED\r\n")
        replaced.set()
        self.await_standstill()
        self.assertEqual(self.ask("/long", {}, "PUT", pieces(28 * MIB)).status, 201)
        self.assertTrue(response.read() == BODY[:28 * MIB])
        self.assertEqual(self.ask(self.path).body, b"x")


class FullDisk(Base):
    more = Store.more

    def test_the_store_fills_up_during_the_response(self):
        for number in range(30):
            self.assertEqual(self.ask(f"/{number}", {}, "PUT", BODY[:MIB]).status, 201)
        self.download(30 * MIB, is_chunked=False)
        self.assertEqual(self.metric("server_origin_unstored_total"), 1)


class FullOfKeys(Base):
    more, size_option = (*Store.more, "--memory", "16M"), "256M"

    def test_the_commit_is_refused(self):
        with socket.create_connection(("127.0.0.1", self.server.ports["memcache"]), 300) as client:
            client.sendall(b"".join(b"set %0200d 0 0 1 noreply\r\nx\r\n" % n for n in range(60000)) + b"quit\r\n")
            while client.recv(MIB):
                pass
        self.path += "x" * 400
        self.download(24 * MIB)
        self.assertEqual(self.metric("server_origin_unstored_total"), 1)


class FullCache(Base):
    @contextlib.contextmanager
    def keeping(self, part):
        for number in range(280):
            self.ask(f"{self.path}{number}", {"Connection": "close"}, "PUT", BODY[:MIB // 4])
        before = self.metric("objects")
        yield
        self.settle()
        self.assertGreater(self.metric("objects"), before * part)

    def send(self, protocol, request):
        with socket.create_connection(("127.0.0.1", self.server.ports[protocol]), 60) as client:
            with contextlib.suppress(ConnectionError):
                client.sendall(request)
                self.assertRegex(client.recv(100), b"^(HTTP/1.1 (413|507)|SERVER_ERROR|-)")

    def test_declared_lengths(self):
        with self.keeping(0.9):
            for protocol, head in (("http", b"PUT /a HTTP/1.0\r\nContent-Length: %d\r\n\r\n"),
                                   ("memcache", b"set a 0 0 %d\r\n"), ("redis", b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$%d\r\n")):
                for size in 40 * MIB, 80 * MIB:
                    self.send(protocol, head % size + BODY[:size] + b"\r\n")
            self.download(40 * MIB, is_chunked=False)

    def test_a_chunked_upload(self):
        with self.keeping(0.75):
            self.send("http", b"PUT /a HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n" %
                      (len(BODY), BODY))

    def upload_together(self, count, size):
        """Returns the statuses of chunked uploads that advance in step, as far as the server lets them."""
        step = threading.Barrier(count)

        def upload(number):
            with socket.create_connection(("127.0.0.1", self.ports[0]), 120) as client:
                with contextlib.suppress(ConnectionError):
                    client.sendall(b"PUT /together%d HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n" % number)
                    for piece in pieces(size):
                        client.sendall(b"100000\r\n%s\r\n" % piece)
                        with contextlib.suppress(threading.BrokenBarrierError):
                            step.wait(1)
                    client.sendall(b"0\r\n\r\n")
                return int(client.recv(100).split()[1])
        with ThreadPoolExecutor(count) as pool:
            return set(pool.map(upload, range(count)))

    def test_chunked_uploads_at_once(self):
        with self.keeping(0.75):
            self.assertLessEqual(self.upload_together(8, 36 * MIB), {413, 507})

    def test_chunked_uploads_that_fit_only_one_by_one(self):
        self.assertEqual(self.upload_together(4, 20 * MIB), {201})

    def test_a_chunked_response(self):
        with self.keeping(0.75):
            self.download(48 * MIB)

    def test_chunked_values_that_fit_are_stored(self):
        self.assertEqual(self.ask("/fits", {}, "PUT", pieces(28 * MIB)).status, 201)
        self.assertTrue(self.ask("/fits").body == BODY[:28 * MIB])
        self.download(20 * MIB)
        self.assertTrue(self.stored(self.path).body == BODY[:20 * MIB])
