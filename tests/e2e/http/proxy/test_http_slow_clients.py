"""Crowds of slow clients whose objects a proxy has not cached."""
import os
import re
import resource
import select
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import test_http_pages as pages
import rig
from test_http_pages import MIB, content

PATIENT = "--admin", "0", "--origin-timeout", "10m", "--stall-timeout", "10m", "--request-timeout", "10m"


def setUpModule():
    rig.Origin.request_queue_size = 2048  # or the kernel resets some connections of a crowd
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)


class Crowd(pages.Paged):
    addresses = 1  # from which a crowd connects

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
            client.bind((f"127.0.0.{1 + number % self.addresses}", 0))
            client.connect(("127.0.0.1", self.ports[0]))
            client.sendall(request(number).encode())
        return clients

    def admit(self, count, request):
        """Connects clients, and waits until each has a transfer, waits for one, or has been refused."""
        def taken():
            return self.metric("server_origin_requests_total") + self.metric("server_origin_waiting")
        before = taken()
        clients = self.crowd(count, request)
        self.until(lambda: taken() + len(self.refused(clients)) == before + count)
        return clients

    def refused(self, clients):
        """Returns the responses of the clients that have got a 503."""
        poll = select.poll()
        for client in clients:
            poll.register(client, select.POLLIN)
        ready = {fd for fd, _ in poll.poll(0)}
        responses = (client.recv(1000, socket.MSG_PEEK) for client in clients if client.fileno() in ready)
        return [response for response in responses if response.startswith(b"HTTP/1.1 503")]

    def downloads(self, count):
        """Begins downloads that cannot be stored."""
        self.size, self.lines = 64 * MIB, ["Cache-Control: no-store"]
        return self.admit(count, lambda number: f"GET {self.path}{number} HTTP/1.0\r\n\r\n")

    def store_downloads(self):
        """Leaves 200 clients with stored responses that they do not read."""
        self.path, self.size = "/files/", MIB // 2
        self.crowd(200, lambda number: f"GET {self.path}{number} HTTP/1.0\r\n\r\n")
        self.until(lambda: self.arrived() == 200)
        self.settle()

    def silence(self):
        """Makes the origin hold every request until the returned semaphore lets it pass."""
        turns = threading.Semaphore(0)
        self.addCleanup(turns.release, 10000)
        self.intercept = lambda *_: not turns.acquire(timeout=120)
        return turns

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

    def test_transfers_and_their_queue_count_against_the_memory(self):
        self.size = 10
        self.ask(self.path)
        self.stored(self.path)
        counted, resident = self.metric("server_network_bytes"), self.status("RssAnon")
        clients = self.downloads(900)
        self.wait_until_stalled()
        self.assertEqual(self.ask(self.path).body, content(1, 0, 10))
        self.assertGreater(self.metric("server_origin_waiting"), 100)
        self.assertTrue(all(b"memory" in response for response in self.refused(clients)))
        self.assertGreater(len(self.refused(clients)), 100)
        growth, taken = self.status("RssAnon") - resident, self.metric("server_network_bytes") - counted
        print("RSS grew by", growth >> 20, "MiB; counted:", taken >> 20)
        self.assertLess(taken, self.metric("server_network_budget_bytes") * (1 / 2 + 1 / 6), "prices, and buffers")
        if self.status("VmPeak") < 1 << 40:  # a sanitizer maps terabytes, and has memory of its own
            self.assertLess(growth, taken + 4 * MIB, "idle connections and the allocator")
        for client in clients:
            client.close()
        self.until(lambda: self.metric("server_origin_transfers") + self.metric("server_origin_waiting") == 0)
        self.assert_miss_is_served()
        self.until(lambda: self.metric("server_network_budget_bytes") < 10 * MIB, "the memory to be returned")


class HugePages(Crowd):
    more = *PATIENT, "--threads", "2"

    def ranges(self):
        """Returns the size, resident bytes and flags of each range of anonymous memory."""
        with open(f"/proc/{self.server.pid}/smaps", encoding="utf-8") as file:
            found = re.findall(r"rw-p 0+ 00:00 0 .*?Size: +(\d+).*?Rss: +(\d+).*?VmFlags:(.*?)\n", file.read(), re.S)
        return [(int(size) << 10, int(resident) << 10, set(flags.split())) for size, resident, flags in found]

    def test_the_kernel_may_not_refill_the_heap_after_a_burst(self):
        """Only advice keeps Linux before 6.18 from completing every huge page."""
        if not os.path.exists("/sys/kernel/mm/transparent_hugepage"):
            self.skipTest("the kernel has no huge pages")
        advised = sum(size for size, _, flags in self.ranges() if "hg" in flags)
        clients = self.downloads(500)
        for number, client in enumerate(clients):
            if number % 50 != 49:
                client.close()
        self.until(lambda: self.metric("server_network_budget_bytes") < 40 * MIB, "the pool to shrink")
        if max(size for size, _, _ in self.ranges()) < 1 << 40:  # a sanitizer has an allocator of its own
            self.until(lambda: sum(size - resident for size, resident, flags in self.ranges()
                                   if size >= 2 * MIB and not flags & {"hg", "nh"}) < MIB, "the heap to be advised")
        self.assertEqual(any("hg" in flags for _, _, flags in self.ranges()), advised > 0, "buffers keep theirs")


class FewTransfers(Crowd):
    more = *PATIENT, "--threads", "2", "--network-memory", "8M"

    def test_stored_responses_keep_no_transfer_for_their_paused_clients(self):
        self.size, clients = MIB, []
        for number in range(80):
            clients += self.crowd(1, lambda _, number=number: f"GET {self.path}{number} HTTP/1.0\r\n\r\n")
            self.until(lambda: self.arrived() == len(clients) and self.metric("server_origin_transfers") == 0,
                       "the next download to be stored")
        for client in clients:
            with client.makefile("rb") as response:
                self.assertTrue(response.read().endswith(content(1, 0, MIB)))
        self.assertEqual(self.arrived(), len(clients))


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

    def test_a_slow_route_leaves_connections_for_a_miss(self):
        self.silence()
        self.downloads(400)
        self.until(lambda: self.arrived() == 400, "all requests to reach the origin")
        self.intercept = lambda *_: False
        self.assert_miss_is_served()


class PacedUploads(Crowd):
    more = *DefaultConnections.more, "--request-spool", "0"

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


class QueueBesideDownloads(Crowd):
    more = *PATIENT, "--threads", "2"

    def test_a_full_queue_drains(self):
        self.downloads(40)
        turns = self.silence()
        self.size = 10
        clients = self.admit(800, lambda number: f"GET {self.path}small{number} HTTP/1.0\r\n\r\n")
        refused = len(self.refused(clients))
        self.assertGreater(min(refused, self.metric("server_origin_waiting")), 100)
        turns.release(1000)
        self.until(lambda: self.arrived() == 840 - refused, "the queue to drain")

    def test_a_crowd_behind_one_silent_request_leaves_memory_for_hits(self):
        self.size = 10
        self.ask(self.path)
        self.stored(self.path)
        self.silence()
        collapsed = self.metric("server_origin_collapsed_total")
        clients = self.crowd(3000, lambda _: f"GET {self.path}cold HTTP/1.0\r\n\r\n")
        self.until(lambda: self.metric("server_origin_collapsed_total") - collapsed + len(self.refused(clients)) == 2999)
        self.assertGreater(len(self.refused(clients)), 0)
        self.assertEqual(self.ask(self.path).body, content(1, 0, 10))


class SlowRoute(Crowd):
    more = *PATIENT, "--threads", "2"

    def test_a_route_with_a_full_queue_leaves_transfers_to_others(self):
        self.path = "/slow/"
        self.silence()
        self.assertTrue(self.refused(self.downloads(800)))
        self.until(lambda: self.arrived() == self.metric("server_origin_transfers"))
        self.intercept, self.path = lambda *_: False, "/quick/"
        clients = self.admit(4, lambda number: f"GET {self.path}{number} HTTP/1.0\r\n\r\n")
        self.assertEqual(self.refused(clients), [])
        self.until(lambda: self.arrived() == 4, "the other route's requests to reach the origin")


def word(number):
    return "".join(chr(ord("a") + int(digit)) for digit in str(number))


class SlowRoutes(Crowd):
    more = *PATIENT, "--threads", "2"

    def setUp(self):
        self.stop()  # the admission queue remembers routes
        self.start(*self.more)
        super().setUp()
        self.path, self.size, self.lines = "/", 10, ["Cache-Control: no-store"]

    def hang(self, count, target):
        self.silence()
        hold = self.intercept
        self.intercept = lambda o, page: o.headers["Slow"] and hold(o, page)
        return self.admit(count, lambda number: f"POST {target(number)} HTTP/1.0\r\nSlow: 1\r\n\r\n")

    def check(self, slow, quick):
        self.hang(300, slow)
        self.assertGreater(self.metric("server_origin_waiting"), 0)
        with ThreadPoolExecutor(8) as pool:
            self.assertEqual(set(pool.map(lambda _: self.poll(quick).status, range(8))), {200})

    def test_three_routes_one_after_another(self):
        self.check(lambda n: f"/{word(max(n // 50, 3))}/{n}", "/static/logo")

    def test_twenty_routes(self):
        self.check(lambda n: f"/{word(n % 20)}/{word(n)}", "/static/logo")

    def test_numbered_routes(self):
        self.check(lambda n: f"/shop{n}/cart", "/static/logo")

    def test_deep_paths(self):
        self.check(lambda n: f"/api/v1/users/{n}/{word(n % 3)}/all", "/api/v1/users/7/picture")

    def test_versions(self):
        self.check(lambda n: f"/v1/items/{n}", "/v2/items/1")

    def test_queries(self):
        self.check(lambda n: f"/index.php?do=search&q={word(n)}", "/index.php?do=logo")

    def check_word(self, form, slow, quick):
        for number in range(5):
            self.poll(form.format(word(number), quick))
        self.check(lambda n: form.format(word(n), slow), form.format("logo", quick))

    def test_extensions(self):
        self.check_word("/{}.{}", "pdf", "css")

    def test_a_value_after_the_name_of_an_object(self):
        self.check_word("/index.php?title={}&action={}", "history", "view")

    def test_more_routes_than_transfers_and_a_full_queue(self):
        self.poll("/static/icon")
        self.assertTrue(self.refused(self.hang(800, lambda n: f"/{word(n % 500)}/all")))
        self.assertEqual(self.poll("/static/logo").status, 200)

    def test_routes_that_were_quick_before(self):
        for number in range(400):
            self.poll(f"/{word(number)}/all")
        self.hang(100, lambda n: f"/{word(300 + n)}/all")
        self.poll("/static/icon")
        self.check(lambda n: f"/{word(n)}/all", "/static/logo")


class DownloadDuringSlowRoute(Crowd):
    more = *PATIENT, "--threads", "1", "--origin-ahead", "1"

    def test_a_slow_route_closes_no_run_of_another(self):
        self.path, self.size = "/slow/", 40 * MIB
        download = self.begin("/files/a", {"Range": "bytes=0-"})
        self.silence()
        self.admit(300, lambda number: f"GET {self.path}{number} HTTP/1.0\r\n\r\n")
        self.assertGreater(self.metric("server_origin_waiting"), 0)
        time.sleep(2)
        self.assertTrue(download.read() == content(1, 0, self.size))
        self.assertEqual([target for _, target, _ in list(self.seen)].count("/files/a"), 1)


class SlowRouteOfManyClients(SlowRoute):
    addresses = 200


class SlowRouteAfterStoredDownloads(SlowRoute):
    def setUp(self):
        super().setUp()
        self.store_downloads()


class FullQueue(Crowd):
    more = *PATIENT, "--threads", "2"

    def test_the_pool_keeps_the_memory_that_is_left_for_other_routes(self):
        """Memory on its way back to the store cannot be borrowed, so another route would be refused meanwhile."""
        self.store_downloads()
        self.silence()
        self.path = "/slow/"
        self.assertTrue(self.refused(self.downloads(800)))
        for first in 1000, 2000, 3000:
            clients = self.admit(100, lambda number, first=first: f"GET {self.path}{first + number} HTTP/1.0\r\n\r\n")
            self.assertTrue(self.refused(clients))
            budget = self.metric("server_network_budget_bytes")
            time.sleep(0.6)  # the pool shrinks after a quarter of a second
            self.assertGreaterEqual(self.metric("server_network_budget_bytes"), budget)


class ManyKeys(Crowd):
    more = *PATIENT, "--threads", "2", "--memcache", "127.0.0.1:0"

    def setUp(self):
        self.ports = [self.server.ports[name] for name in ("http", "admin", "memcache")]
        super().setUp()

    def test_transfers_leave_the_network_enough_memory_for_hits(self):
        """The keys leave the engine little to lend."""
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


class FewSlots(Crowd):
    more = *PATIENT, "--threads", "2", "--memory", "256M", "--connections", "96"

    def test_misses_leave_slots_for_hits_beside_the_reserves(self):
        self.size = 10
        self.ask(self.path)
        self.stored(self.path)
        self.silence()
        clients = self.admit(120, lambda number: f"GET {self.path}{number} HTTP/1.1\r\nHost: a\r\n\r\n")
        self.assertEqual(self.ask(self.path).status, 200)
        self.assertTrue(all(b"Connection: close" in response for response in self.refused(clients)))


class GivenConnections(Crowd):
    more = *PATIENT, "--threads", "1", "--origin-connections", "5", "--response-spool", "1M"

    def test_the_limit_includes_slow_downloads(self):
        clients = self.downloads(8)
        self.until(lambda: self.arrived() >= 5)
        self.wait_until_stalled()
        self.assertEqual(self.arrived(), 5)
        clients[0].close()
        self.until(lambda: self.arrived() == 6)


class OneTransfer(Crowd):
    more = *PATIENT, "--threads", "1", "--origin-connections", "1"

    def test_routes_take_turns_and_each_keeps_its_order(self):
        self.size, self.path = 10, "/"
        turns = self.silence()
        for target in [f"/slow/{number}" for number in range(6)] + ["/quick/0", "/quick/1"]:
            self.admit(1, lambda _, target=target: f"GET {target} HTTP/1.0\r\n\r\n")
        turns.release(8)
        self.until(lambda: self.arrived() == 8)
        order = [target for _, target, _ in self.seen]
        self.assertEqual([target for target in order if "slow" in target], [f"/slow/{number}" for number in range(6)])
        self.assertLess(order.index("/quick/1"), 5, order)

    def test_a_transfer_without_clients_yields_its_connection(self):
        go = threading.Event()
        self.addCleanup(go.set)
        self.intercept = lambda o, _: o.path == self.path and [
            o.head(200, 1000, "Cache-Control: max-age=60"), o.wfile.write(b"x"), go.wait(120)]
        with self.crowd(1, lambda _: f"GET {self.path} HTTP/1.0\r\n\r\n")[0] as client:
            client.recv(1)
        self.assert_miss_is_served()

    def test_an_upload_waits_with_its_body(self):
        self.size = 10
        turns = self.silence()
        self.admit(1, lambda _: f"GET {self.path} HTTP/1.0\r\n\r\n")
        self.until(lambda: self.arrived() == 1)
        hold = self.intercept
        self.intercept = lambda o, page: [o.reply(o.body())] if o.command == "POST" else hold(o, page)
        with ThreadPoolExecutor() as pool:
            upload = pool.submit(self.ask, self.path, {}, "POST", content(1, 0, MIB))
            self.until(lambda: self.metric("server_origin_waiting") == 1)
            turns.release()
            self.assertTrue(upload.result().body == content(1, 0, MIB))


class OnePacedTransfer(Crowd):
    more = *OneTransfer.more, "--response-spool", "0"

    def test_a_paused_run_yields_its_connection_and_is_repaired(self):
        self.size = 30 * MIB
        paused = self.begin(self.path, {"Range": "bytes=0-"})
        self.read(0, MIB, "other")
        self.assertTrue(paused.read() == content(1, 0, self.size))
        self.assertEqual(len(self.fetched()), 2)


class Deadline(Crowd):
    more = "--admin", "0", "--threads", "1", "--origin-connections", "1", "--origin-timeout", "1s", "--request-spool", "0"

    def test_a_request_that_gets_no_turn_is_told_what_it_lacks(self):
        # While an upload waits for its client, the origin's timeout does not run.
        self.intercept = lambda o, _: [o.body()]
        self.crowd(1, lambda _: f"POST {self.path} HTTP/1.0\r\nContent-Length: 2\r\n\r\na")
        self.until(self.arrived, "the upload to reach the origin")
        for fields in {}, {"Range": "bytes=0-9"}:
            response = self.ask(self.path + "miss", fields)
            self.assertEqual((response.status, response.getheader("Retry-After")), (503, "1"))
            self.assertIn(b"--origin-connections", response.body)
        self.assertEqual(self.arrived(), 1)


class FewDescriptors(Crowd):
    more = *PATIENT, "--threads", "2"

    @classmethod
    def start(cls, *more):
        wrapper = cls.work + "/goblin"
        with open(wrapper, "w", encoding="utf-8") as file:
            file.write(f'#!/bin/sh\nulimit -n 512\nexec "{os.environ["GOBLIN"]}" "$@"\n')
        os.chmod(wrapper, 0o755)
        with mock.patch.dict(os.environ, GOBLIN=wrapper):
            super().start(*more)

    def test_misses_wait_for_descriptors_and_do_not_blame_the_origin(self):
        self.size = 10
        turns = self.silence()
        clients = self.admit(90, lambda number: f"GET {self.path}{number} HTTP/1.0\r\n\r\n")
        self.assertGreater(self.metric("server_origin_waiting"), 0)
        turns.release(90)
        self.assertEqual({client.recv(12) for client in clients}, {b"HTTP/1.1 200"})
        self.assertEqual(self.metric("server_origin_failures_total"), 0)
