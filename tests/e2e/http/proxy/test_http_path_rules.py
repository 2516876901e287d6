"""The rules by path of --proxy, and their safeguards."""
import os
import pathlib
import subprocess
import threading
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

from rig import Rig

ANN = {"Cookie": "session=ann"}
LONG_AGO = "Last-Modified: Mon, 01 Jan 2001 00:00:00 GMT"
BODY = bytes(range(256)) * 400


class Rules(Rig):
    more = ("--admin", "0", "--origin-page", "16K", "--bypass-cookie", "staff",
            "--bypass-path", "/admin/", "--bypass-path", "/assets/own/",
            "--drop-cookies", "/assets/",
            "--path-ttl", "/ttl/short/=1h", "--path-ttl", "/ttl/=1d", "--path-ttl", "/ttl/never/=0",
            "--path-ttl", "/assets/=1d", "--path-ttl", "/admin/static/=1d",
            "--drop-query", "utm_*", "--drop-query", "fbclid")

    def serve(self, *lines, control=None, status=200):
        """The body shows the target and the cookie that the origin has received."""
        def answer(o):
            o.body()
            if o.headers["If-None-Match"] == '"1"':
                o.reply(b"", *lines, status=304, control=control)
            else:
                o.reply(f"{o.target} {o.headers['Cookie']}".encode(), *lines, status=status, control=control)
        self.script(answer)

    def assert_cached(self, target, fields=None):
        self.ask(target, fields)
        self.stored(target, fields)
        self.assertIn("hit", self.ask(target, fields).getheader("Cache-Status"), target)

    def assert_fetched_twice(self, target, first=None, second=None):
        self.ask(target, first)
        self.settle()
        before = len(self.seen)
        response = self.ask(target, second)
        self.assertGreater(len(self.seen), before, target)
        return response

    def is_fresh_for(self, target, seconds):
        return self.ask(target, {"Cache-Control": f"only-if-cached, min-fresh={seconds}"}).status == 200

    def purge(self, name, url):
        return self.ask(f"/purge?{name}={urllib.parse.quote(url, safe='')}", method="POST", port=1).body


class Bypass(Rules):
    def test_no_spelling_of_the_prefix_is_cached(self):
        self.serve(control="public, max-age=600")
        for target in ("/admin/", "/admin", "/admin?a", "/ADMIN/a", "/%61dmin/a", "/admin%2fa", "//admin/a", "/./admin/a",
                       "/x/../admin/a", "/admin;v=1/a", "/admin\\a", "/%2561dmin/a", "/admin/static/a"):
            response = self.assert_fetched_twice(target)
            self.assertIn("fwd=bypass", response.getheader("Cache-Status"))
            self.assertEqual(self.seen[-1][1], target)
        for target in "/administrator", "/x/admin/", "/x?/admin/":
            self.assert_cached(target)

    def test_it_beats_the_other_rules(self):
        self.serve("Set-Cookie: a=b")
        response = self.ask("/assets/own/a?utm_source=x", ANN)
        self.assertEqual((response.body, response.getheader("Set-Cookie")), (b"/assets/own/a?utm_source=x session=ann", "a=b"))


class DropCookies(Rules):
    def test_neither_side_sees_a_cookie_and_all_share_the_response(self):
        self.serve("Set-Cookie: a=b", "set-cookie: c=d", "Vary: Cookie", LONG_AGO)
        first = self.ask("/assets/a", ANN)
        for response in first, self.stored("/assets/a"), self.ask("/assets/a", {"Cookie": "staff=1"}):
            self.assertEqual((response.body, response.getheader("Set-Cookie")), (b"/assets/a None", None))
        self.assertEqual(len(self.seen), 1)

    def test_it_covers_writes_and_revalidations(self):
        self.serve("Set-Cookie: a=b", 'ETag: "1"', "Age: 86400")
        self.ask("/assets/b")
        self.await_stale("/assets/b")
        for response in self.ask("/assets/b", ANN), self.ask("/assets/b", ANN, "POST", b"x"):
            self.assertEqual((response.body, response.getheader("Set-Cookie")), (b"/assets/b None", None))
        self.assertEqual([fields["Cookie"] for _, _, fields in self.seen], [None] * 3)

    def test_a_path_that_may_lead_elsewhere_keeps_its_cookies(self):
        self.serve("Set-Cookie: a=b", control="max-age=600")
        for target in ("/assets/../account", "/assets/%2e%2e/account", "/assets/..;/account", "/assets/a;b", "/assets/a\\b",
                       "/assets/a%2Fb", "/assets/a%5cb", "/assets/%252e", "/Assets/a", "/%61ssets/a", "/assets"):
            response = self.assert_fetched_twice(target, ANN, ANN)
            self.assertEqual((response.body.decode(), response.getheader("Set-Cookie")), (target + " session=ann", "a=b"))

    def test_a_signed_request_keeps_both_headers(self):
        self.serve("Set-Cookie: a=b", control="max-age=600")
        response = self.assert_fetched_twice("/assets/c", *[{**ANN, "Signature": "made-up"}] * 2)
        self.assertEqual((response.body, response.getheader("Set-Cookie")), (b"/assets/c session=ann", "a=b"))


class Ttl(Rules):
    def test_it_replaces_the_lifetime_and_no_cache(self):
        for number, lines in enumerate(([], ["Cache-Control: no-cache"], ["Cache-Control: max-age=0"], ["Expires: 0"],
                                        ["Cache-Control: s-maxage=999999"], ["CDN-Cache-Control: no-cache"], [LONG_AGO])):
            self.serve(*lines)
            target = f"/ttl/{number}"
            self.assert_cached(target)
            self.assertEqual((self.is_fresh_for(target, 80000), self.is_fresh_for(target, 90000)), (True, False), lines)

    def test_it_wins_over_the_directives_of_clients_below_its_prefix_only(self):
        self.serve('ETag: "1"', "Age: 1", control="public, max-age=600")
        for number, control in enumerate(("no-cache, no-store", "no-cache", "max-age=0", "min-fresh=999999")):
            fields = {"Cache-Control": control, "Pragma": "no-cache"}
            self.ask(f"/ttl/client/{number}", fields)
            self.stored(f"/ttl/client/{number}")
            self.assertIn("hit", self.ask(f"/ttl/client/{number}", fields).getheader("Cache-Status"), control)
            self.assert_fetched_twice(f"/indexes/{number}", None, fields)
            self.assert_fetched_twice(f"/ttl/client/{number}", None, {**fields, "Authorization": "Basic YTpi"})

    def test_the_longest_prefix_wins(self):
        self.serve(control="max-age=600")
        self.assert_cached("/ttl/short/a")
        self.assertEqual((self.is_fresh_for("/ttl/short/a", 3000), self.is_fresh_for("/ttl/short/a", 4000)), (True, False))
        self.assert_fetched_twice("/ttl/never/a")

    def test_a_304_renews_it_and_clients_get_the_origins_header(self):
        self.serve('ETag: "1"', "Age: 86400", control="no-cache")
        self.ask("/ttl/renewed")
        self.await_stale("/ttl/renewed")
        self.serve('ETag: "1"', "Age: 0", control="no-cache")
        self.assertIn("fwd-status=304", self.ask("/ttl/renewed").getheader("Cache-Status"))
        self.assertTrue(self.is_fresh_for("/ttl/renewed", 80000))
        self.assertEqual(self.ask("/ttl/renewed").getheader("Cache-Control"), "no-cache")

    def test_it_covers_pages(self):
        self.script(lambda o: o.reply(BODY, 'ETag: "1"', "Accept-Ranges: bytes", control="no-cache"))
        for fields in {"Range": "bytes=16384-49151"}, {"Range": "bytes=65536-81919"}:
            self.ask("/ttl/paged", fields)
            self.until(lambda fields=fields: self.poll("/ttl/paged", {**fields, "Cache-Control": "only-if-cached"}).status == 206)
        self.seen.clear()
        self.assertEqual(self.ask("/ttl/paged", {"Range": "bytes=20000-20009"}).body, BODY[20000:20010])
        self.assertEqual(self.seen, [])

    def test_it_never_overrides_what_protects_a_client(self):
        member = {"Authorization": "Bearer member"}
        for number, (lines, first, second) in enumerate((
                (["Cache-Control: private"], {}, {}), (["Cache-Control: no-store"], {}, {}), (["Set-Cookie: a=b"], {}, {}),
                (["Vary: *"], {}, {}), ([], member, {}), (["Cache-Control: public, no-cache", 'ETag: "2"'], member, {}),
                (["Cache-Control: max-age=0, must-revalidate", 'ETag: "2"'], member, {}),
                ([LONG_AGO], ANN, {}), ([LONG_AGO], {}, ANN), ([], {}, ANN),
                (["Cache-Control: no-cache", 'ETag: "2"'], ANN, {}), (["Cache-Control: max-age=0", 'ETag: "2"'], ANN, {}),
                (["Cache-Control: max-age=600"], {}, {"Cookie": "staff=1"}), ([], {"Signature": "made-up"}, {}))):
            self.serve(*lines)
            self.assert_fetched_twice(f"/ttl/own/{number}", first, second)

    def test_a_waiting_client_with_a_cookie_gets_its_own_page(self):
        release = threading.Event()
        self.script(lambda o: release.wait(60) and o.reply(str(o.headers["Cookie"]).encode(), control=None))
        coalesced = self.metric("server_origin_collapsed_total")
        with ThreadPoolExecutor() as pool:
            first = pool.submit(self.ask, "/ttl/waiting")
            self.until(lambda: self.seen)
            second = pool.submit(self.ask, "/ttl/waiting", ANN)
            self.until(lambda: self.metric("server_origin_collapsed_total") > coalesced or len(self.seen) > 1)
            release.set()
            self.assertEqual((first.result().body, second.result().body), (b"None", b"session=ann"))

    def test_other_statuses_signed_links_and_doubtful_paths_keep_their_lifetime(self):
        for status in 404, 302, 500:
            self.serve(status=status)
            self.assert_fetched_twice(f"/ttl/status/{status}")
        self.serve()
        for target in "/ttl/a?Signature=made-up", "/ttl/../account", "/ttl/a;b", "/ttl/a%2fb", "/ttl/a\\b", "/TTL/a":
            self.assert_fetched_twice(target)

    def test_a_member_does_not_get_the_page_that_it_keeps_for_visitors(self):
        for number, member in enumerate((ANN, {"Authorization": "Bearer member"}, {"Signature": "made-up"})):
            for control in "no-cache", "max-age=0", None:
                self.serve(control=control)
                target = f"/ttl/member/{number}/{control}"
                self.assert_cached(target)
                self.assertIn("fwd-status=200", self.ask(target, member).getheader("Cache-Status"), target)
                self.assertEqual(self.ask(target).getheader("Cache-Status"), "goblin; hit", target)

    def test_an_escape_whose_digits_are_encoded_too(self):
        for target, control in ("/ttl/%25%32%65%25%32%65/account", None), ("/%25%36%31dmin/a", "max-age=600"):
            self.serve(control=control)
            self.assert_fetched_twice(target)


class DropQuery(Rules):
    site = ""

    def test_the_key_and_the_origins_request_lose_the_same_parameters(self):
        self.serve(control="max-age=600")
        for given, kept in (("/a?utm_source=x&id=1&fbclid&b=%20", "/a?id=1&b=%20"), ("/b?utm_a=1&utm_b=2", "/b"),
                            ("/c?fbclid2=1&x=utm_a&&UTM_a", "/c?fbclid2=1&x=utm_a&&UTM_a"), ("/d?", "/d?")):
            self.seen.clear()
            self.assertEqual(self.ask(given).body.decode(), kept + " None")
            self.assertEqual(self.stored(kept).body.decode(), kept + " None")
            self.assertIn("hit", self.ask(given.replace("=x", "=y")).getheader("Cache-Status"))
            self.assertEqual(len(self.seen), 1)

    def test_signed_requests_reach_the_origin_unchanged(self):
        self.serve(control="public, max-age=600")
        for target, fields in (("/e?utm_a=1&sig=made-up", {}), ("/f?utm_a=1", {"Authorization": "AWS4-HMAC-SHA256 made-up"})):
            self.assertEqual(self.ask(target, fields).body.decode(), target + " None")
        self.assertEqual(self.ask("/f?utm_a=1").body, b"/f None")
        self.stored("/e?utm_a=1&sig=made-up")
        self.assertEqual(self.purge("url", self.site + "/e?utm_a=1&sig=made-up"), b'{"removed":1}\n')

    def test_a_purge_finds_the_key(self):
        self.serve(control="max-age=600")
        self.assert_cached("/gg")
        for target, name, url in (("/g?id=1", "url", "/g?utm_a=1&id=1"), ("/g", "url", "/g?fbclid=2"),
                                  ("/g?id=12", "prefix", "/g?utm_a=1&id=1"), ("/g", "prefix", "/g?utm_a=")):
            self.assert_cached(target)
            self.assertEqual(self.purge(name, self.site + url), b'{"removed":1}\n', url)
        self.assertTrue(self.is_fresh_for("/gg", 1))

    def test_a_write_invalidates_the_key_and_the_locations_that_it_names(self):
        for fields in {}, {"Signature": "made-up"}:
            self.serve(control="max-age=600")
            for target in "/h", "/i?id=1", "/j":
                self.assert_cached(target)
            self.serve("Location: /i?utm_a=1&id=1", "Content-Location: j?fbclid=1")
            self.assertEqual(self.ask("/h?utm_a=1", fields, "POST", b"x").body, b"/h?utm_a=1 None" if fields else b"/h None")
            self.assertEqual([self.is_fresh_for(target, 1) for target in ("/h", "/i?id=1", "/j")], [False] * 3)


class WithHosts(DropQuery, Bypass, DropCookies):
    more = (*Rules.more, "--preserve-host")

    def setUp(self):
        self.site = f"http://127.0.0.1:{self.ports[0]}"


class Options(Rules):
    more = ("--admin", "0")

    def check(self, *options):
        return subprocess.run([os.environ["GOBLIN"], "serve", "--check-config", "--store", self.work + "/other", *options],
                              capture_output=True, text=True, check=False)

    def test_bad_rules_are_refused_by_name(self):
        for option, values in (("--bypass-path", ("admin", "/admin/*", "/a?b", "/a,/b", "/a /b", "/a/../b", "https://a/")),
                               ("--drop-cookies", ("*.css", "/a;b", "/a%2Fb")),
                               ("--path-ttl", ("/a/", "1d", "=1d", "/a/=", "/a/=soon", "/a/=-1", "/a/=500ms", "/a/=99999d")),
                               ("--drop-query", ("a=b", "a&b", "?a", "*_id", "a,b"))):
            for value in values:
                result = self.check("--proxy", self.there, option, value)
                self.assertEqual(result.returncode, 2, value)
                self.assertIn(f"{option} {value}: ", result.stderr)

    def test_they_need_a_proxy(self):
        for option, value in ("--bypass-path", "/a"), ("--drop-cookies", "/a"), ("--path-ttl", "/a=1d"), ("--drop-query", "a"):
            for mode, error in (((), "needs --proxy"), (("--origin", self.there), "needs --proxy"),
                                (("--s3", self.there), "cannot be used with --s3")):
                result = self.check(*mode, option, value)
                self.assertEqual(result.returncode, 2, mode)
                self.assertIn(f"{option} {error}", result.stderr)

    def test_a_configuration_file_takes_lists_of_them(self):
        config = pathlib.Path(self.work, "serve.ini")
        config.write_text('bypass-path = /admin/, /login\ndrop-cookies = /assets/\npath-ttl = /a=b/=1d\n'
                          'path-ttl = /b/=1h, /assets/ = 7 days\ndrop-query = utm_* fbclid\n', encoding="ascii")
        self.stop()
        self.start(*self.more, "--config", str(config))
        self.serve()
        self.assert_cached("/a=b/c")
        self.assert_cached("/assets/a?fbclid=1&utm_a=2", ANN)
        self.assertTrue(self.is_fresh_for("/assets/a", 600000))
        self.assertIn("bypass", self.ask("/login").getheader("Cache-Status"))
