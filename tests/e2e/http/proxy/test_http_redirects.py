"""With --origin-redirects, the strictest caching rule along a chain of redirects applies."""
import threading
from concurrent.futures import ThreadPoolExecutor

from rig import Rig

MEMBER = {"Authorization": "Bearer member"}
PUBLIC = "Cache-Control: public, max-age=31536000, immutable"


def directives(response):
    return {part.strip() for part in response.getheader("Cache-Control", "").split(",")}


class Redirects(Rig):
    mode, more = "--origin", ("--origin-redirects", "3", "--admin", "0")

    def setUp(self):
        self.path = "/" + self.id()
        self.hops, self.file_lines, self.status = [[]], [PUBLIC], 200
        self.gate = lambda o: None
        self.script(self.answer)

    def answer(self, o):
        """Each of `hops` holds the headers of one redirect. The file's body is the request's language."""
        path, _, hop = o.target.partition("?hop=")
        hop = int(hop or 0)
        if hop == 0 and self.gate(o):
            return
        if hop < len(self.hops):
            o.head(302, 0, f"Location: {path}?hop={hop + 1}", *self.hops[hop])
        elif o.headers["If-None-Match"] == '"1"':
            o.head(304, None, 'ETag: "1"', *self.file_lines)
        else:
            o.reply((o.headers["Accept-Language"] or "file").encode(), 'ETag: "1"', *self.file_lines,
                    status=self.status, control=None)

    def fetches(self):
        return sum("?" not in target for _, target, _ in self.seen)

    def is_reused(self, fields=None):
        """Whether a second request is served without the origin."""
        self.path += "x"
        self.first = self.ask(self.path, fields)
        self.settle()
        before = self.fetches()
        self.assertEqual(self.ask(self.path).status, self.status)
        return self.fetches() == before

    def test_a_redirect_without_caching_headers_adds_no_rule(self):
        self.hops = [[], ["Last-Modified: Mon, 01 Jan 2001 00:00:00 GMT"]]
        self.ask(self.path)
        self.assertEqual(self.stored(self.path).getheader("Cache-Control"), PUBLIC.split(": ")[1])
        self.assertEqual(self.fetches(), 1)

    def test_any_redirect_can_forbid_reuse_here_and_downstream(self):
        self.file_lines += ["CDN-Cache-Control: max-age=600"]
        for line, directive in (("Cache-Control: private", "private"), ("Cache-Control: no-store", "no-store"),
                           ("Cache-Control: no-cache", "no-cache"), ("Set-Cookie: a=b", "private"),
                           ("Cache-Control: max-age=0", "max-age=0"), ("Expires: 0", "max-age=0")):
            for self.hops in [[line]], [[line], []], [["Cache-Control: public, max-age=600"], [line]]:
                self.assertFalse(self.is_reused(), self.hops)
                self.assertIn(directive, directives(self.first))
                self.assertIsNone(self.first.getheader("CDN-Cache-Control"))
                self.assertIsNone(self.first.getheader("Set-Cookie"))

    def test_a_members_file_needs_permission_from_every_response(self):
        for hop, file in (([], "Cache-Control: max-age=600"), (["Cache-Control: max-age=600"], PUBLIC),
                          (["Cache-Control: s-maxage=60, must-revalidate"], "Cache-Control: max-age=600")):
            self.hops, self.file_lines = [hop], [file]
            self.assertFalse(self.is_reused(MEMBER), hop)
            self.assertEqual("private" in directives(self.first), bool(hop))
        for name, hop in ("/shared", ["Cache-Control: public"]), ("/bare", []):
            self.hops, self.file_lines = [hop], [PUBLIC]
            self.ask(self.path + name, MEMBER)
            self.assertIn("hit", self.stored(self.path + name).getheader("Cache-Status"))

    def test_the_shortest_lifetime_applies(self):
        self.hops = [["Cache-Control: max-age=5000"], ["Cache-Control: max-age=1000", "Age: 400"]]
        self.assertIn("max-age=600", directives(self.ask(self.path)))
        self.assertIn("max-age=600", directives(self.stored(self.path)))
        self.assertEqual(self.ask(self.path, {"Cache-Control": "min-fresh=700, only-if-cached"}).status, 504)

    def test_a_redirect_makes_no_error_cacheable(self):
        self.hops, self.file_lines, self.status = [["Cache-Control: public, max-age=600"]], [], 403
        self.assertFalse(self.is_reused())

    def test_a_redirects_vary_selects_the_variant_also_after_a_304(self):
        self.hops, self.file_lines = [["Vary: Accept-Language"]], [PUBLIC, "Vary: Accept"]
        for language in "en", "de":
            fields = {"Accept-Language": language}
            self.assertEqual(self.ask(self.path, fields).getheader("Vary"), "Accept, Accept-Language")
            self.assertEqual(self.stored(self.path, fields).body, language.encode())
        response = self.ask(self.path, {"Accept-Language": "en", "Cache-Control": "no-cache"})
        self.assertEqual((response.body, self.fetches()), (b"en", 3))
        self.assertIn("fwd-status=304", response.getheader("Cache-Status"))
        self.hops = [["Vary: *"]]
        self.assertFalse(self.is_reused())

    def test_a_304_keeps_the_redirects_rule(self):
        self.hops = [["Cache-Control: no-cache"]]
        self.ask(self.path)
        self.await_stale(self.path)
        for count in 2, 3:
            response = self.ask(self.path)
            self.assertIn("fwd-status=304", response.getheader("Cache-Status"))
            self.assertIn("no-cache", directives(response))
            self.assertEqual(self.fetches(), count)

    def test_a_304_behind_a_redirect_that_has_become_private_ends_the_storing(self):
        self.ask(self.path)
        self.stored(self.path)
        self.hops, self.file_lines = [["Cache-Control: private"]], []
        self.assertIn("private", directives(self.ask(self.path, {"Cache-Control": "no-cache"})))
        self.assertEqual(self.ask(self.path, {"Cache-Control": "only-if-cached"}).status, 504)

    def test_a_waiting_client_does_not_get_a_private_redirects_file(self):
        self.hops, release = [["Cache-Control: private"]], threading.Event()
        self.gate = lambda o: not release.wait(60)
        coalesced = self.metric("server_origin_collapsed_total")
        with ThreadPoolExecutor() as pool:
            first = pool.submit(self.ask, self.path, {"Accept-Language": "en"})
            self.until(lambda: self.seen)
            second = pool.submit(self.ask, self.path, {"Accept-Language": "de"})
            self.until(lambda: self.metric("server_origin_collapsed_total") > coalesced)
            release.set()
            self.assertEqual((first.result().body, second.result().body), (b"en", b"de"))

    def test_headers_without_space_for_the_rule_are_not_passed_on(self):
        self.hops = [["Vary: " + "a" * 1000]]
        self.file_lines += [f"X-{n}: " + "x" * 3990 for n in range(8)]
        self.assertEqual(self.ask(self.path).status, 502)
