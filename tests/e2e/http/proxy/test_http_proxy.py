"""What a shared cache keeps, passes on and forgets."""
import hashlib
import os
import socket
import threading

from rig import Rig

MIB = 1 << 20
DATE = "Sun, 13 Sep 2020 12:26:40 GMT"
LARGE = os.urandom(24 * MIB)


class Shared:
    """What --proxy and --origin both do."""

    def test_every_field_is_kept_however_long(self):
        for size in 10, 9000:
            lines = ["Content-Security-Policy: sandbox", "X-Empty:", "Link: <a>", "Link: <b>",
                     "X-Long: " + "x" * size, "X-Longer: " + "y" * size, "Via: 1.1 before",
                     "X-Folded: a\r\n b", "Expires: 0", "Connection: X-Hop", "X-Hop: 1"]
            self.script(lambda o: o.reply(b"body", *lines))
            for response in self.ask(f"/fields{size}"), self.stored(f"/fields{size}"):
                self.assertEqual(response.body, b"body")
                for name, value in ("X-Long", "x" * size), ("X-Longer", "y" * size), ("X-Empty", ""), \
                        ("Link", "<a>, <b>"), ("Expires", "0"), ("X-Folded", "a b"), ("X-Hop", None), \
                        ("Content-Security-Policy", "sandbox"), ("Content-Type", None):
                    self.assertEqual(response.getheader(name), value)
                self.assertRegex(response.getheader("Via"), "^1.1 before, 1.1 goblin-")
            self.assertEqual(response.getheader("Cache-Status"), "goblin; hit")
            self.assertEqual(len(self.seen), 1)

    def test_a_head_that_is_too_large_is_an_error(self):
        for size in range(16000, 40000, 1500):
            self.script(lambda o: o.reply(b"", *["X-Long: " + "x" * (size // 20)] * 20))
            for fields in {}, {}, {"Cookie": "y" * 4000}:
                status = self.ask(f"/huge{size}", fields).status
                self.assertIn(status, (200,) if size <= 20000 else (200, 502))
        self.assertEqual(status, 502)

    def test_date_stays_and_age_counts_from_it(self):
        self.script(lambda o: o.reply(b"", "Date: " + DATE, control="max-age=2000000000"))
        self.ask("/date")
        response = self.stored("/date")
        self.assertEqual(response.getheader("Date"), DATE)
        self.assertGreater(int(response.getheader("Age")), 86400 * 365)

    def test_statuses_are_cached_without_ranges_or_conditions(self):
        self.script(lambda o: o.reply(b"" if "204" in o.target else b"text", 'ETag: "a"',
                                      status=int(o.target[-3:])))
        for status in 203, 204, 301, 404, 405, 410, 503:
            self.assertEqual(self.ask(f"/{status}").status, status)
            self.assertEqual(self.stored(f"/{status}", {"Range": "bytes=1-2"}).status, status)
        response = self.ask("/405", {"If-None-Match": '"a"'})
        self.assertEqual((response.status, response.body, response.getheader("Allow")),
                         (405, b"text", None))
        self.assertEqual(len(self.seen), 7)

    def test_a_304_updates_fields_and_its_cookie_goes_to_one_client(self):
        def answer(o):
            if o.headers["If-None-Match"] == '"a"':
                o.reply(b"", "X-A: new", "X-Big: " + "z" * 5000, "Set-Cookie: s=1", status=304)
            else:
                o.reply(b"body", 'ETag: "a"', "X-A: old", "X-B: old", control="max-age=0")
        self.script(answer)
        self.ask("/update")
        self.await_stale("/update")
        first, second = self.ask("/update"), self.ask("/update", {"Range": "bytes=1-2"})
        for response, cookie, body in (first, "s=1", b"body"), (second, None, b"od"):
            self.assertEqual([response.getheader(name) for name in ("X-A", "X-B", "Set-Cookie")],
                             ["new", "old", cookie])
            self.assertEqual((response.body, len(response.getheader("X-Big"))), (body, 5000))
        self.assertEqual(first.getheader("Cache-Status"), "goblin; fwd=stale; fwd-status=304")
        self.assertEqual(len(self.seen), 2)

    def test_any_answer_but_a_server_error_replaces_what_is_stored(self):
        for status, control, stays in (404, None, False), (200, "no-store", False), \
                (304, "private", False), (500, "max-age=600", True):
            target = f"/replace{status}"
            self.script(lambda o: o.reply(b"old", 'ETag: "a"'))
            self.ask(target)
            self.stored(target)
            self.script(lambda o: o.reply(b"", status=status if o.headers["If-None-Match"] else 200,
                                          control=control))
            self.ask(target, {"Cache-Control": "no-cache"})
            response = self.ask(target, {"Cache-Control": "only-if-cached"})
            self.assertEqual(response.body == b"old", stays, target)

    def test_variants_are_told_apart_and_go_together(self):
        version = ["old"]
        def answer(o):
            text = f"{version[0]} {o.headers['Accept']} {o.headers['Authorization']}"
            o.reply(text.encode(), "Vary: Accept", "Vary: Authorization", control="public,max-age=600")
        self.script(answer)
        asks = [{"Accept": "a" * n, "Authorization": who} for n in (1, 3000) for who in "xy"]
        for _ in range(2):
            for fields in asks + asks:
                self.assertEqual(self.ask("/vary", fields).body.decode(),
                                 f"{version[0]} {fields['Accept']} {fields['Authorization']}")
                self.stored("/vary", fields)
            version[0] = "new"
            self.ask("/vary", method="DELETE")
        self.assertEqual(sum(method == "GET" for method, *_ in self.seen), 8)

    def test_clients_of_a_fill_read_what_has_come_at_their_own_pace(self):
        for target, ends in ("/paced", None), ("/paced-and-purged", "DELETE"):
            rest = threading.Event()
            def answer(o):
                if o.command != "GET":
                    return o.reply(b"", status=204)
                o.head(200, len(LARGE), "Cache-Control: max-age=600")
                o.wfile.write(LARGE[:-1])
                rest.wait(60)
                o.wfile.write(LARGE[-1:])
            self.script(answer)
            paused, eager = self.begin(target), self.begin(target)
            self.assertEqual(eager.read(len(LARGE) - 1), LARGE[:-1])
            late = self.begin(target)
            self.assertEqual(late.read(len(LARGE) - 1), LARGE[:-1])
            self.assertEqual(paused.read(MIB), LARGE[:MIB])
            self.assertEqual(len(self.seen), 1)
            if ends:
                self.ask(target, method=ends)
            rest.set()
            self.assertEqual((eager.read(), late.read()), (LARGE[-1:],) * 2)
            if not ends:
                self.stored(target)
                self.ask(target, method="DELETE")
            self.assertEqual(paused.read(), LARGE[MIB:])
            self.assertEqual(self.ask(target, {"Cache-Control": "only-if-cached"}).status, 504)

    def test_a_range_does_not_wait_for_the_whole(self):
        rest = threading.Event()
        def answer(o):
            if o.headers["Range"]:
                return o.reply(LARGE)
            o.head(200, len(LARGE), "Cache-Control: max-age=600")
            rest.wait(60)
            o.wfile.write(LARGE)
        self.script(answer)
        for first in 20 * MIB, 10 * MIB:
            response = self.ask("/range", {"Range": f"bytes={first}-{first + 9}"})
            self.assertEqual((response.status, response.body), (206, LARGE[first:first + 10]))
        rest.set()
        self.assertEqual(self.stored("/range").body, LARGE)
        self.assertEqual(sum(m == "GET" and not f["Range"] for m, _, f in self.seen), 1)

    def test_a_range_of_what_is_not_stored_fetches_no_more(self):
        self.script(lambda o: o.reply(LARGE, control="no-store"))
        self.assertEqual(self.ask("/unstored", {"Range": "bytes=5-9"}).body, LARGE[5:10])
        self.ask("/unstored", {"Range": "bytes=6-9"})
        self.assertEqual([fields["Range"] for *_, fields in self.seen], ["bytes=5-9", "bytes=6-9"])

    def test_redirects_to_the_origin_lead_to_the_cache(self):
        cases = {f"{self.there}{self.base}/a?b": "/a?b", f"{self.base}/a": "/a",
                 f"{self.there}{self.base}//other/": "/.//other/",
                 f"{self.there}{self.base}/\t/other/": "/./\t/other/", f"{self.there}{self.base}": "/",
                 "http://example.invalid/a": "http://example.invalid/a", "a": "a"}
        for number, (given, expected) in enumerate(cases.items()):
            self.script(lambda o: o.reply(b"", "Location: " + given, status=301))
            for response in self.ask(f"/moved{number}"), self.stored(f"/moved{number}"):
                self.assertEqual(response.getheader("Location"), expected)

    def test_no_path_leaves_the_base(self):
        self.script(lambda o: o.reply(b""))
        for path in "/../x", "/%2e%2e/x", "/a/..%2f..%2fx", "/..;/x", "/..%5cx":
            self.assertIn(self.ask(path).status, (400, 404))
        self.assertEqual(self.ask("/repo/./Packages").status, 200)
        self.assertEqual([target for _, target, _ in self.seen], [self.base + "/repo/./Packages"])


class OriginMode(Shared, Rig):
    mode, base = "--origin", "/base"

    def test_delete_leaves_no_key_behind(self):
        self.script(lambda o: o.reply(b"", "Vary: Accept", "X-Big: " + "z" * 5000))
        for kind in "abc":
            self.ask("/gone", {"Accept": kind})
            self.stored("/gone", {"Accept": kind})
        self.assertEqual(self.ask("/?prefix=gone").body.count(b'"key"'), 7)
        self.assertEqual(self.ask("/gone", method="DELETE").status, 204)
        self.until(lambda: b'"key"' not in self.ask("/?prefix=gone").body)


class Proxy(Shared, Rig):
    base = "/base"

    def script(self, answer):
        super().script(lambda o: o.reply(b"", status=204, control=None)
                       if o.command == "DELETE" else answer(o))

    def test_every_target_is_the_origins_as_it_came(self):
        self.script(lambda o: o.reply(o.target.encode()))
        for target in "/", "/metrics", "/healthz", "/?backup", "/a%2Fb", "/a/b", "/%zz?%", "//a/../b", \
                "/q?", "/" + "l" * 6000:
            self.assertEqual(self.ask(target).body.decode(), "/base" + target)

    def test_request_fields_pass(self):
        self.script(lambda o: o.reply(b"", status=304, control="private"))
        response = self.ask("/asks", {
            "Cookie": "a=b", "X-Empty": "", "If-None-Match": '"x"', "X-Forwarded-For": "192.0.2.1",
            "Connection": "X-Hop", "X-Hop": "1", "Proxy-Authorization": "secret"})
        self.assertEqual((response.status, response.body), (304, b""))
        fields = self.seen[0][2]
        self.assertEqual(
            [fields[name] for name in ("Cookie", "X-Empty", "If-None-Match", "X-Forwarded-For",
                                       "X-Hop", "Proxy-Authorization", "Accept")],
            ["a=b", "", '"x"', "192.0.2.1, 127.0.0.1", None, None, None])
        self.assertEqual(self.ask("/loop", {"Via": fields["Via"]}, "POST").status, 508)

    def test_bodies_stream_through(self):
        self.script(lambda o: o.reply(o.command.encode() + hashlib.sha1(o.body()).digest()))
        for method, body in ("POST", LARGE), ("PUT", b"x"), ("PUT", b""), ("PROPFIND", b"<a/>"), \
                ("GET", b"query"), ("OPTIONS", None):
            expected = method.encode() + hashlib.sha1(body or b"").digest()
            self.assertEqual(self.ask("/pass", method=method, body=body).body, expected)
            if body:
                self.assertEqual(self.ask("/pass", method=method, body=iter([body])).body, expected)

    def test_a_refusal_before_the_body_arrives(self):
        def answer(o):
            o.reply(b"too large", status=413)
            o.rfile.read()
        self.script(answer)
        response = self.ask("/refused", method="POST", body=LARGE)
        self.assertEqual((response.status, response.body), (413, b"too large"))

    def test_unsafe_methods_invalidate_unless_they_fail(self):
        targets = ["/inv/target", "/inv/location", "/inv/content", "/inv/other"]
        for status, kept in (500, targets), (201, targets[3:]):
            self.script(lambda o: o.reply(b"x") if o.command == "GET" else o.reply(
                b"", f"Location: {self.there}/base/inv/location", "Content-Location: content",
                status=status))
            for target in targets:
                self.ask(target)
                self.stored(target)
            self.assertEqual(self.ask(targets[0], method="POST").status, status)
            only = {"Cache-Control": "only-if-cached"}
            self.assertEqual([t for t in targets if self.ask(t, only).status == 200], kept)

    def test_a_location_with_dot_segments_invalidates_what_it_resolves_to(self):
        for location in "./item?a/../b", "../dots/item?a/../b", f"{self.there}/base/x/../dots/item?a/../b":
            self.script(lambda o: o.reply(b"", f"Location: {location}"))
            self.ask("/dots/item?a/../b")
            self.stored("/dots/item?a/../b")
            self.ask("/dots/edit", method="POST")
            self.assertEqual(self.ask("/dots/item?a/../b", {"Cache-Control": "only-if-cached"}).status, 504)

    def test_a_restriction_counts_although_it_is_malformed(self):
        for number, line in enumerate(["Cache-Control : private", "Set-Cookie\t: a=1",
                                       "Cache-Control: private; max-age=0",
                                       "Cache-Control: max-age=600;no-store"]):
            self.script(lambda o: o.reply(o.headers["X-User"].encode(), line))
            self.assertEqual([self.ask(f"/malformed{number}", {"X-User": who}).body for who in "abc"],
                             [b"a", b"b", b"c"], line)

    def test_a_205_never_has_a_body(self):
        self.script(lambda o: o.reply(b"abc", status=205))
        self.assertEqual([self.ask("/reset").body for _ in range(3)], [b""] * 3)

    def test_what_is_for_one_client_reaches_no_other(self):
        for number, (line, status, control) in enumerate(
                [("Set-Cookie: s=1", 200, "max-age=600"), ("X: 1", 403, None)]):
            go = threading.Event()
            def answer(o):
                go.wait(60)
                o.reply(o.headers["Cookie"].encode(), line, status=status, control=control)
            self.script(answer)
            bodies = {}
            clients = [threading.Thread(target=lambda who=who: bodies.update(
                {who: self.ask(f"/mine{number}", {"Cookie": who}).body.decode()})) for who in "abcd"]
            for client in clients:
                client.start()
            self.until(lambda: self.seen)
            go.set()
            for client in clients:
                client.join()
            self.assertEqual(bodies, {who: who for who in "abcd"})

    def test_stale_stands_in_for_an_origin_that_is_gone_unless_forbidden(self):
        for control, status in ("max-age=50", 200), ("max-age=50, must-revalidate", 502):
            target = f"/offline{status}"
            self.script(lambda o: o.reply(b"x", "Age: 100", control=control))
            self.ask(target)
            self.await_stale(target)
            self.script(lambda o: setattr(o, "close_connection", True))
            self.assertEqual(self.ask(target).status, status)

    def test_cdn_cache_control_comes_first(self):
        self.script(lambda o: o.reply(b"x", "CDN-Cache-Control: max-age=600", control="no-store"))
        self.ask("/cdn")
        self.assertEqual(self.stored("/cdn").getheader("Cache-Control"), "no-store")


class PacedUploads(Rig):
    more = "--request-spool", "0"

    def test_an_upload_that_breaks_off_does_so_at_the_origin(self):
        got = []
        self.script(lambda o: got.append(o.body()))
        with socket.create_connection(("127.0.0.1", self.ports[0])) as client:
            client.sendall(b"PUT /half HTTP/1.1\r\nHost: h\r\nContent-Length: 9\r\n\r\nhalf")
            self.until(lambda: self.seen)
        self.until(lambda: got)
        self.assertIn(got[0], (b"", b"half"))
