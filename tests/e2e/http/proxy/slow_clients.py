"""Crowds of slow clients whose objects a proxy has not cached."""
import re
import resource
import socket
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

import pages
import rig
from pages import MIB, content

PATIENT = "--admin", "0", "--origin-timeout", "10m", "--stall-timeout", "10m", "--request-timeout", "10m"


def setUpModule():
    rig.Origin.request_queue_size = 2048  # or the kernel resets some connections of a crowd
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)


class Crowd(pages.Paged):
    def arrived(self):
        """Returns how many requests of this test the origin has seen."""
        return sum(target.startswith(self.path) for _, target, _ in list(self.seen))

    def crowd(self, count, request):
        """Connects clients that send request(number) and read nothing."""
        clients = [socket.socket() for _ in range(count)]
        for number, client in enumerate(clients):
            self.addCleanup(client.close)
            client.settimeout(300)
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)  # for small send buffers
            client.connect(("127.0.0.1", self.ports[0]))
            client.sendall(request(number).encode())
        return clients

    def downloads(self, count):
        """Begins downloads that cannot be stored, and waits until the proxy has taken all of them."""
        self.size, self.lines = 64 * MIB, ["Cache-Control: no-store"]
        before = self.metric("server_origin_requests_total")
        clients = self.crowd(count, lambda number: f"GET {self.path}{number} HTTP/1.0\r\n\r\n")
        self.until(lambda: self.metric("server_origin_requests_total") == before + count)
        return clients

    def wait_until_stalled(self):
        def is_stalled():
            before = self.metric("server_origin_bytes_total")
            time.sleep(0.5)
            return self.metric("server_origin_bytes_total") == before
        self.until(is_stalled)

    def assert_miss_is_served(self):
        self.size = 10
        self.assertEqual(self.ask(self.path + "miss").body, content(1, 0, 10))


class LittleMemory(Crowd):
    more = *PATIENT, "--threads", "2"

    def status(self, name):
        with open(f"/proc/{self.server.pid}/status", encoding="ascii") as file:
            return int(re.search(name + r":\s+(\d+) kB", file.read())[1]) << 10

    def counted(self):
        """The network's own eighth of the memory as far as it is used, and all loans."""
        return min(self.metric("server_network_bytes"), 8 * MIB) + self.metric("memory_other_bytes")

    def test_transfers_and_their_queue_count_against_the_memory(self):
        self.size = 10
        self.ask(self.path)
        self.stored(self.path)
        counted, resident = self.counted(), self.status("RssAnon")
        clients = self.downloads(900)
        self.wait_until_stalled()
        self.assertEqual(self.ask(self.path).body, content(1, 0, 10))
        growth = self.status("RssAnon") - resident
        print("RSS grew by", growth >> 20, "MiB; counted:", (self.counted() - counted) >> 20)
        if self.status("VmPeak") < 1 << 40:  # a sanitizer maps terabytes, and has memory of its own
            self.assertLess(growth, self.counted() - counted + 20 * MIB, "uncharged transfers and the allocator")
        for client in clients:
            client.close()
        self.assert_miss_is_served()
        self.until(lambda: self.counted() < counted + MIB, "the memory to be returned")


class DefaultConnections(Crowd):
    more = *PATIENT, "--threads", "2", "--memory", "256M"

    def test_slow_downloads_leave_connections_for_a_miss(self):
        self.downloads(400)
        self.until(lambda: self.arrived() == 400, "all downloads to reach the origin")
        self.assert_miss_is_served()
        connections = set()
        together = threading.Barrier(8, timeout=60)
        def note(o, _):
            if "batch" in o.path:
                connections.add(o)
                together.wait()
        self.intercept = note
        with ThreadPoolExecutor(8) as pool:
            for _ in range(10):
                self.assertEqual(set(pool.map(lambda n: self.ask(f"{self.path}batch{n}").status, range(8))), {200})
        self.assertLess(len(connections), 24, "connections are still reused")

    def test_slow_uploads_leave_connections_for_a_miss(self):
        self.intercept = lambda o, _: o.command == "POST" and [o.reply(o.body())]
        head = f"POST {self.path} HTTP/1.0\r\nContent-Length: 2\r\n\r\n"
        clients = self.crowd(400, lambda _: head + "a")
        self.until(lambda: self.arrived() == 400, "all uploads to reach the origin")
        self.assert_miss_is_served()
        for client in clients:
            client.sendall(b"b")
            with client.makefile("rb") as file:
                self.assertTrue(file.read().endswith(b"\r\n\r\nab"))

    def test_event_streams_leave_connections_for_a_miss(self):
        go = threading.Event()
        self.addCleanup(go.set)
        self.intercept = lambda o, _: o.path != self.path + "miss" and [
            o.head(200, None, "Content-Type: text/event-stream"), go.wait(120)]
        self.downloads(300)
        self.until(lambda: self.arrived() == 300, "all streams to reach the origin")
        self.assert_miss_is_served()

    def test_large_uploads_leave_connections_for_a_miss(self):
        go = threading.Event()
        self.addCleanup(go.set)
        self.intercept = lambda o, _: o.command == "PUT" and [o.body(), go.wait(120), o.reply(b"")]
        upload = f"PUT {self.path} HTTP/1.0\r\nContent-Length: 300000\r\n\r\n" + 300000 * "a"
        for count in range(1, 271):
            self.crowd(1, lambda _: upload)
            self.until(lambda: self.arrived() == count, "the upload to reach the origin", pause_s=0.001)
        self.assert_miss_is_served()

    def test_requests_that_await_the_origin_stay_limited(self):
        go = threading.Event()
        self.addCleanup(go.set)
        self.intercept = lambda *_: not go.wait(60)
        self.downloads(600)
        self.until(lambda: self.arrived() >= 256)
        time.sleep(0.5)
        self.assertEqual(self.arrived(), 256)


class LongQueue(Crowd):
    more = *PATIENT, "--threads", "1", "--memory", "32M", "--network-memory", "16M"

    def test_the_default_number_of_transfers_runs_without_a_loan(self):
        go = threading.Event()
        self.addCleanup(go.set)
        self.intercept = lambda *_: not go.wait(60)
        self.downloads(600)
        self.until(lambda: self.arrived() == 256, "the transfers to start")


class QueueBesideDownloads(Crowd):
    more = *PATIENT, "--threads", "1"

    def test_a_queue_that_takes_the_rest_of_the_loan_still_drains(self):
        self.downloads(270)
        self.until(lambda: self.arrived() == 270, "all downloads to reach the origin")
        go = threading.Event()
        self.addCleanup(go.set)
        self.intercept = lambda o, _: "small" in o.path and go.wait(60) and [o.reply(b"x")]
        before = self.metric("server_origin_requests_total")
        self.crowd(600, lambda number: f"GET {self.path}small{number} HTTP/1.0\r\n\r\n")
        self.until(lambda: self.metric("server_origin_requests_total") == before + 600)
        go.set()
        self.until(lambda: self.arrived() == 870, "the queue to drain")


class ManyKeys(Crowd):
    more = *PATIENT, "--threads", "2", "--memcache", "127.0.0.1:0"

    def test_transfers_leave_the_network_enough_memory_for_hits(self):
        """The keys leave the engine little to lend."""
        self.ports = [self.server.ports[name] for name in ("http", "admin", "memcache")]
        with socket.create_connection(("127.0.0.1", self.ports[2]), 300) as client:
            client.sendall(b"".join(b"set %0200d 0 3600 1 noreply\r\nx\r\n" % n for n in range(50000)))
            client.sendall(b"version\r\n")
            self.assertRegex(client.recv(100), b"^VERSION")
        self.size = 10
        self.ask(self.path)
        self.stored(self.path)
        self.downloads(340)
        self.wait_until_stalled()
        self.assertEqual(self.ask(self.path).body, content(1, 0, 10))


class GivenConnections(Crowd):
    more = *PATIENT, "--threads", "1", "--origin-connections", "5"

    def test_the_limit_includes_long_transfers(self):
        clients = self.downloads(8)
        self.until(lambda: self.arrived() >= 5)
        self.wait_until_stalled()
        self.assertEqual(self.arrived(), 5)
        clients[0].close()
        self.until(lambda: self.arrived() == 6)


class QueuedPages(Crowd):
    size_option, more = "1G", (*PATIENT, "--threads", "1")

    def test_a_short_range_does_not_wait_for_a_page_of_every_download(self):
        count, go = 80, threading.Event()
        self.addCleanup(go.set)
        self.read(0, 1)
        self.fetched()
        self.intercept = lambda *_: not go.wait(60)
        self.crowd(count, lambda n: f"GET {self.path} HTTP/1.0\r\nRange: bytes={(n + 1) << 30}-\r\n\r\n")
        short, = self.crowd(1, lambda _: f"GET {self.path} HTTP/1.0\r\nRange: bytes={MIB}-{MIB + 9}\r\n\r\n")
        self.until(lambda: self.metric("server_connections") > count + 1)
        go.set()
        with short.makefile("rb") as file:
            self.assertTrue(file.read().endswith(content(1, MIB, MIB + 10)))
        self.assertLess(self.fetched().index(1), count / 2)


if __name__ == "__main__":
    unittest.main()
