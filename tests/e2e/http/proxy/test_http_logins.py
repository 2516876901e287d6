"""Tests Goblin as an HTTP cache in front of an origin server that authenticates connections, not
requests.

With NTLM and Negotiate, a client logs in by a handshake of two requests. The origin then treats
every request on that connection as the user's. A proxy that reused the connection for another
client, or cached its responses, would leak the user's pages. So Goblin must keep such a connection
for the one client, and close it when the client leaves.

The test's origin (Clients.answer) imitates the handshake with the tokens hello:USER and proof:USER,
and then responds with the user's name. A member is a client that has logged in. expect_no_leak
checks that an anonymous client still gets 401. The tests in Logins run in both modes of the cache,
--origin and --proxy. The base class Rig starts the origin and Goblin.
"""
import concurrent.futures
import http.client
import threading

from rig import Rig

SCHEMES = "NTLM ", "ntlm\t", "Negotiate ", "NEGOTIATE  ", "Kerberos ", "Nego2 ", "Basic eA==, NTLM "
LARGE = bytes(8 << 20)


class Clients(Rig):
    """The origin and its clients. With one event loop, all clients share its connections to the origin."""
    more = "--threads", "1", "--admin", "0"

    def setUp(self):
        self.path = "/" + self.id().rsplit(".", 1)[1]
        self.connections = {}
        self.script(self.answer)

    def answer(self, o):
        """A token is `hello:USER` or `proof:USER`. The handler `o` lasts as long as its connection."""
        o.body()
        token = (o.headers["Authorization"] or o.headers["Proxy-Authorization"] or "none").split()[-1]
        step, _, user = token.partition(":")
        if step == "hello":
            o.challenged, o.user = user, None
        elif step == "proof" and getattr(o, "challenged", None) == user:
            o.user = user
            self.connections[user] = o
        user = getattr(o, "user", None)
        if o.target.endswith("/moved"):
            o.reply(b"", f"Location: {self.path}", status=302, control="public, max-age=600")
        elif o.target.endswith("/public"):
            o.reply(b"for all", control="public, max-age=600")
        elif o.target.endswith("/stale"):
            o.reply(b"for all", 'ETag: "1"', f"X-User: {user}", status=304 if o.headers["If-None-Match"] else 200,
                    control="public, max-age=600" if user else "public, max-age=0, stale-while-revalidate=600")
        elif user and o.target.endswith("/large"):
            o.reply(LARGE)
        elif user and o.target.endswith("/unfinished"):
            o.head(200, 100)
            o.wfile.write(b"part")
        elif user:
            o.reply(user.encode(), 'ETag: "1"', control="public, max-age=600")
        else:
            o.reply(b"who?", "WWW-Authenticate: NTLM", status=401, control="no-store")

    def connect(self):
        """Returns a function that sends a request on one connection, and returns the status and the body."""
        connection = http.client.HTTPConnection("127.0.0.1", self.ports[0], timeout=60)
        self.addCleanup(connection.close)

        def send(target, fields=None, method="GET", body=None):
            connection.request(method, target, body, fields or {})
            response = connection.getresponse()
            return response.status, response.read()
        send.connection = connection
        return send

    def log_in(self, user, scheme="NTLM ", name="Authorization"):
        send = self.connect()
        self.assertEqual(send(self.path, {name: f"{scheme}hello:{user}"})[0], 401)
        self.assertEqual(send(self.path, {name: f"{scheme}proof:{user}"}), (200, user.encode()))
        return send

    def expect_no_leak(self):
        self.settle()
        for target in self.path, self.path + "/other":
            self.assertEqual(self.poll(target).status, 401)

    def is_disconnected(self, user):
        return self.connections[user].rfile.closed

    def overlap_handshakes(self, count):
        """Begins all handshakes before it finishes the first. Returns the final statuses."""
        clients = [self.connect() for _ in range(count)]
        for step in "hello", "proof":
            statuses = [send(self.path, {"Authorization": f"NTLM {step}:ann"})[0] for send in clients]
        return statuses


class Logins:
    """The tests of both modes."""

    def test_a_login_serves_only_its_client(self):
        for scheme in SCHEMES:
            with self.subTest(scheme):
                ann = self.log_in("ann", scheme, "authorizatioN")
                self.expect_no_leak()
                self.assertEqual(ann(self.path + "/other"), (200, b"ann"))
                self.assertEqual(ann(self.path, {"Range": "bytes=0-1"}), (206, b"an"))
                self.expect_no_leak()

    def test_interleaved_logins_stay_apart(self):
        clients = {f"user{i}": self.connect() for i in range(8)}
        for step in "hello", "proof":
            for user, send in clients.items():
                send(self.path, {"Authorization": f"Negotiate {step}:{user}"})
                self.expect_no_leak()
        for user, send in clients.items():
            self.assertEqual(send(self.path), (200, user.encode()))

    def test_another_client_cannot_finish_a_handshake(self):
        self.connect()(self.path, {"Authorization": "NTLM hello:ann"})
        self.assertEqual(self.connect()(self.path, {"Authorization": "NTLM proof:ann"})[0], 401)

    def test_the_connection_ends_with_its_client(self):
        self.log_in("ann").connection.close()
        self.until(lambda: self.is_disconnected("ann"), "the origin's connection to close")
        self.expect_no_leak()

    def test_a_login_outlasts_large_responses(self):
        ann = self.log_in("ann")
        for _ in range(10):
            self.assertEqual(ann(self.path + "/large"), (200, LARGE))
        self.assertEqual(self.poll(self.path + "/large").status, 401)

    def test_a_client_may_leave_within_a_response(self):
        connection = self.log_in("ann").connection
        connection.request("GET", self.path + "/unfinished")
        self.assertEqual(connection.getresponse().read(4), b"part")
        connection.close()
        self.until(lambda: self.is_disconnected("ann"), "the origin's connection to close")
        self.expect_no_leak()

    def test_a_client_logs_in_again_after_the_origin_has_closed(self):
        ann = self.log_in("ann")
        self.connections["ann"].connection.shutdown(2)
        self.until(lambda: self.is_disconnected("ann"), "the origin's connection to close")
        self.assertEqual(ann(self.path, {"Authorization": "NTLM hello:ann"})[0], 401)
        self.assertEqual(ann(self.path, {"Authorization": "NTLM proof:ann"}), (200, b"ann"))
        self.expect_no_leak()

    def test_the_longest_idle_logins_are_closed(self):
        first = self.log_in("first")
        for count in range(400):
            last = self.log_in(f"user{count}")
        self.until(lambda: self.is_disconnected("first"), "the oldest connection to close")
        self.assertEqual((first(self.path)[0], last(self.path)[0]), (401, 200))

    def test_a_member_gets_hits_but_revalidates_nothing(self):
        self.ask(self.path + "/public")
        self.stored(self.path + "/public")
        self.ask(self.path + "/stale")
        self.settle()
        ann = self.log_in("ann")
        self.script(self.answer)
        self.assertEqual((ann(self.path + "/public"), self.seen), ((200, b"for all"), []))
        for fields in {}, {"Cache-Control": "no-cache"}:
            self.assertEqual(ann(self.path + "/stale", fields), (200, b"for all"))
            self.settle()
        self.assertEqual(self.ask(self.path + "/stale").headers["X-User"], "None")

    def test_credentials_for_a_proxy_are_not_forwarded(self):
        self.ask(self.path, {"Proxy-Authorization": "NTLM hello:ann"})
        self.assertIsNone(self.seen[0][2]["Proxy-Authorization"])

    def test_a_second_authorization_is_refused(self):
        fields = {"Authorization": "Basic eA==", "authorization": "NTLM hello:ann"}
        self.assertEqual((self.ask(self.path, fields).status, self.seen), (400, []))

    def test_the_server_stops_while_a_client_is_logged_in(self):
        self.log_in("ann")
        self.stop()
        self.start(*self.more)


class Origin(Logins, Clients):
    mode, more = "--origin", (*Clients.more, "--origin-redirects", "2")

    def test_a_handshake_follows_redirects(self):
        send = self.connect()
        send(self.path + "/moved", {"Authorization": "NTLM hello:ann"})
        self.assertEqual(send(self.path + "/moved", {"Authorization": "NTLM proof:ann"}), (200, b"ann"))
        self.assertEqual(send(self.path + "/moved"), (200, b"ann"))
        self.expect_no_leak()
        self.assertEqual(self.poll(self.path + "/moved").status, 401)


class Proxy(Logins, Clients):
    def test_other_methods_use_the_login(self):
        ann = self.connect()
        ann(self.path, {"Authorization": "NTLM hello:ann"}, "POST", b"")
        self.assertEqual(ann(self.path, {"Authorization": "NTLM proof:ann"}, "POST", b"form"), (200, b"ann"))
        self.assertEqual([ann(self.path, method="HEAD"), ann(self.path, None, "PUT", b"file")], [(200, b""), (200, b"ann")])
        self.expect_no_leak()

    def test_a_post_is_not_repeated_when_the_connection_closes(self):
        def hang_up(o):
            o.body()
            o.close_connection = True
        ann = self.log_in("ann")
        self.script(hang_up)
        self.assertEqual((ann(self.path, None, "POST", b"")[0], len(self.seen)), (502, 1))

    def test_some_of_a_crowd_log_in(self):
        self.until(lambda: set(self.overlap_handshakes(300)) == {200, 503}, "logins and refusals, but no 401")


class FewConnections(Clients):
    more = *Clients.more, "--origin-connections", "4"

    def setUp(self):
        self.handlers = set()
        self.gather = None
        super().setUp()

    def answer(self, o):
        self.handlers.add(o)
        if o.target.endswith("/together"):
            self.gather.wait(60)
        super().answer(o)

    def expect_the_limit(self):
        self.until(lambda: sum(not o.rfile.closed for o in list(self.handlers)) <= 4, "at most 4 connections")

    def ask_together(self, count):
        """Sends ordinary requests that the origin answers only once it has all of them."""
        self.gather = threading.Barrier(count)
        with concurrent.futures.ThreadPoolExecutor(count) as pool:
            statuses = pool.map(lambda i: self.ask(f"{self.path}/{i}/together").status, range(count))
            self.assertEqual(list(statuses), [401] * count)

    def test_logins_and_other_requests_share_the_limit(self):
        for _ in range(2):
            self.ask_together(4)
            self.expect_the_limit()
            for count in range(6):
                self.log_in(f"user{count}")
                self.expect_the_limit()

    def test_finished_logins_make_way_for_a_handshake(self):
        def is_undisturbed():
            ann = self.connect()
            ann(self.path, {"Authorization": "NTLM hello:ann"})
            for count in range(6):
                self.log_in(f"user{count}")
            return ann(self.path, {"Authorization": "NTLM proof:ann"}) == (200, b"ann")
        self.until(is_undisturbed, "a handshake to outlast other logins")

    def test_some_of_a_crowd_log_in(self):
        self.until(lambda: set(self.overlap_handshakes(20)) == {200, 503}, "logins and refusals, but no 401")
        self.expect_the_limit()

    def test_a_handshake_outlasts_a_queue(self):
        def is_undisturbed():
            ann = self.connect()
            ann(self.path, {"Authorization": "NTLM hello:ann"})
            with concurrent.futures.ThreadPoolExecutor(16) as pool:
                list(pool.map(lambda i: self.ask(f"{self.path}/{i}"), range(64)))
            return ann(self.path, {"Authorization": "NTLM proof:ann"}) == (200, b"ann")
        self.until(is_undisturbed, "a handshake to outlast other requests")

    def test_unfinished_handshakes_starve_no_other_client(self):
        for _ in range(20):
            self.connect()(self.path, {"Authorization": "NTLM hello:ann"})
        self.assertEqual(self.ask(self.path + "/public").status, 200)
        self.stored(self.path + "/public")
        self.ask_together(2)
        self.ask_together(4)  # once the handshakes have stalled
        self.log_in("bob")
        self.expect_the_limit()
