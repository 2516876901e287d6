"""Memory that clients and origins hold for as long as they like, and the requests that lack it."""
import select
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import test_http_slow_clients as slow_clients
from test_http_pages import MIB
from test_http_slow_clients import PATIENT, Crowd

setUpModule = slow_clients.setUpModule


class UnfinishedHeaders(Crowd):
    more = *PATIENT, "--threads", "2", "--network-memory", "8M"

    def test_an_unfinished_line_is_counted(self):
        line, count = 80000 * b"x", 10
        for start in b"HTTP/1.1 200 ", b"HTTP/1.1 200 OK\r\nA: ", b"HTTP/1.1 103 X\r\n\r\nHTTP/1.1 200 OK\r\nA: ":
            self.path += "/next"
            begin, end = threading.Event(), threading.Event()
            self.addCleanup(begin.set)
            self.addCleanup(end.set)
            self.intercept = lambda o, _, start=start, begin=begin, end=end: [
                begin.wait(120), o.wfile.write(start + line), end.wait(120), setattr(o, "close_connection", True)]
            clients = self.downloads(count)
            self.until(lambda: self.arrived() == count)
            before = self.metric("server_network_bytes")
            begin.set()
            self.until(lambda before=before: self.metric("server_network_bytes") >= before + count * len(line),
                       "the lines to be counted", 60)
            end.set()
            for client in clients:
                client.close()
            self.await_idle()
            self.until(lambda before=before: self.metric("server_network_bytes") < before, "their memory to be returned")


class SmallPool(Crowd):
    """Its crowds connect to the memcached listener."""
    more = *PATIENT, "--threads", "1", "--network-memory", "1M", "--memcache", "127.0.0.1:0"

    def setUp(self):
        self.ports = [self.server.ports[name] for name in ("memcache", "admin")]
        super().setUp()

    def connect(self, count):
        """Returns admitted clients. Each has stored its number as a key."""
        clients = self.crowd(count, lambda _: "")
        for number, client in enumerate(clients):
            client.settimeout(60)
            client.sendall(b"set %d 0 0 1\r\nx\r\n" % number)
            self.assertEqual(client.recv(100), b"STORED\r\n")
        return clients


class Commands(SmallPool):
    more = *SmallPool.more, "--request-timeout", "5s"

    def test_a_wait_for_memory_ends_at_the_request_timeout(self):
        with socket.create_connection(("127.0.0.1", self.ports[0]), 60) as writer:
            writer.sendall(b"set large 0 0 %d\r\n%s\r\n" % (MIB, bytes(MIB)))
            self.assertEqual(writer.recv(100), b"STORED\r\n")
        idle, *clients = self.connect(300)
        poll = select.poll()
        for client in clients:
            client.sendall(b"get large\r\n" * 40)
            poll.register(client, select.POLLIN)
        self.until(lambda: len(poll.poll(0)) == len(clients), "a response to every command", 60)
        value, error = b"VALUE large 0 %d\r\n" % MIB, b"SERVER_ERROR out of memory reading request\r\n"
        files = [self.enterContext(client.makefile("rb")) for client in clients]
        lines = [file.readline() for file in files]
        self.assertEqual(set(lines), {value, error})
        for file in (file for file, line in zip(files, lines) if line == value):
            self.assertTrue(file.read(MIB + 7) == bytes(MIB) + b"\r\nEND\r\n", "an admitted command finishes")
        self.assertEqual(self.metric('server_closed_total{why="memory"}'), lines.count(error))
        for held in *files, *clients:
            held.close()
        self.until(lambda: self.metric("server_connections") == 2)
        idle.sendall(b"mn\r\n")
        self.assertEqual(idle.recv(100), b"MN\r\n")

    def test_the_request_timeout_covers_the_terminator_of_a_streamed_value(self):
        with socket.create_connection(("127.0.0.1", self.server.ports["memcache"]), 60) as client:
            client.sendall(b"set open 0 0 %d\r\n%s" % (MIB, bytes(MIB)))
            self.assertEqual(client.recv(100), b"")


class UnfinishedCommands(SmallPool):
    more = *SmallPool.more, "--threads", "2"

    def check(self, count, pieces, reply):
        """All clients send a piece before any sends the next. The pieces get the client's number."""
        self.await_idle()
        clients = self.connect(count)
        for piece in pieces[:-1]:
            for number, client in enumerate(clients):
                client.sendall(piece.format(number).encode())
            time.sleep(0.2)
            self.assertEqual(self.poll("/healthz", port=1).status, 200)

        def finish(client):
            with client:
                client.sendall(pieces[-1].encode())
                return client.recv(100)
        with ThreadPoolExecutor(count) as pool:
            self.assertEqual(set(pool.map(finish, clients)), {reply})

    def test_short_values_leave_memory_for_their_replies(self):
        for verb in "set", "append":
            for size in 1400, 1900, 8000:
                self.check(250, [verb + " {} 0 0 ", f"{size}\r\nx", "x" * (size - 1) + "\r\n"], b"STORED\r\n")

    def test_an_upload_keeps_its_price_for_its_terminator(self):
        upload, *clients = self.connect(300)
        upload.sendall(b"set upload 0 0 %d\r\n%s" % (MIB, bytes(MIB)))
        self.until(lambda: self.metric("server_streams") == 1)
        waits = self.metric("server_waits_bytes_total")
        time.sleep(0.2)
        for client in clients:
            client.sendall(b"append a 0 0 1400\r\nx")
        self.until(lambda: self.metric("server_waits_bytes_total") > waits, "the pool to fill")
        upload.sendall(b"\r\n")
        self.assertEqual(upload.recv(100), b"STORED\r\n")

    def test_lines_leave_memory_for_their_replies(self):
        self.check(250, ["get", 100 * " none", 100 * " none", 180 * " none", "\r\n"], b"END\r\n")


class SyncedCommands(UnfinishedCommands):
    """An edit holds its buffer during a sync, so others have to wait for theirs."""
    more = *SmallPool.more, "--durability", "synced"

    def test_appends_that_have_their_value_pass_those_that_wait_for_a_buffer(self):
        self.check(60, ["append {} 0 0 60000\r\nx", "x" * 59999 + "\r\n"], b"STORED\r\n")


class Listings(SmallPool):
    def test_a_listing_without_memory_is_refused(self):
        # The values leave enough for the request's reservation, but not for its page.
        while self.metric("server_network_bytes") < MIB * 13 // 16:
            client = self.crowd(1, lambda _: "mn\r\nappend a 0 0 7000\r\nx")[0]
            self.assertEqual(client.recv(100), b"MN\r\n")
        response = self.ask("/", port=1)
        self.assertEqual((response.status, response.getheader("Retry-After")), (503, "1"))
        self.assertIn(b"memory", response.body)
