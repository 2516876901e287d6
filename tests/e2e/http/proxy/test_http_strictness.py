"""Only the origin or the operator can permit the reuse of a response.

The origin here checks a key that the cache cannot recognize as a credential. Whatever a client
without that key sends, the origin must get to refuse it.
"""
import random

from rig import Rig

BODY = random.Random(1).randbytes(64 << 10)
DATE = "Sun, 13 Sep 2020 12:26:40 GMT"
EARLIER = "Sat, 12 Sep 2020 12:26:40 GMT"
ETAG, MODIFIED = 'ETag: "1"', f"Last-Modified: {DATE}"
MEMBER = {"User-Agent": "member"}  # both modes send this header to the origin
NEVER_FRESH = ([MODIFIED], [MODIFIED, ETAG], [MODIFIED, "Cache-Control: public, must-revalidate"],
               [ETAG, "Cache-Control: public, max-age=0"], [ETAG, "Cache-Control: max-age=5", "Age: 9999"])
DIRECTIVES = ("max-stale", "max-stale=99999", "stale-if-error=99999", "stale-while-revalidate=99999",
              "max-age=99999", "min-fresh=0", "immutable")
REQUESTS = ({}, {"Range": "bytes=0-99"}, {"Range": "bytes=0-99", "If-Range": '"1"'}, {"If-None-Match": '"1"'},
            {"If-Modified-Since": DATE}, *({"Cache-Control": directive} for directive in DIRECTIVES))


class Strictness:
    def serve(self, lines, status=200, refusal=403):
        def answer(o):
            if o.headers["User-Agent"] != "member":
                return o.reply(b"refused", status=refusal, control=None)
            if o.headers["If-None-Match"] == '"1"' or o.headers["If-Modified-Since"] == DATE:
                return o.reply(b"", *lines, status=304, control=None)
            return o.reply(BODY, *lines, "Accept-Ranges: bytes", status=status, control=None)
        self.script(answer)

    def fill(self, target, fields=None):
        self.assertEqual(self.poll(target, {**MEMBER, **(fields or {})}).body, BODY)
        self.settle()

    def test_no_request_gets_a_response_that_needs_validation(self):
        for kind, lines in enumerate(NEVER_FRESH):
            for refusal, method in (403, "GET"), (403, "HEAD"), (503, "GET"):
                self.serve(lines, refusal=refusal)
                for number, fields in enumerate(REQUESTS):
                    target = f"/refused/{kind}/{refusal}/{method}/{number}"
                    self.fill(target)
                    self.assertEqual(self.poll(target, fields, method).status, refusal, (lines, method, fields))

    def test_only_if_cached_gets_none_either(self):
        for kind, lines in enumerate(NEVER_FRESH):
            self.serve(lines)
            self.fill(f"/only/{kind}")
            self.assertEqual(self.poll(f"/only/{kind}", {"Cache-Control": "only-if-cached, max-stale"}).status, 504)

    def test_nor_does_a_request_at_which_the_origin_disconnects(self):
        for kind, lines in enumerate(NEVER_FRESH):
            self.serve(lines)
            self.fill(f"/down/{kind}")
            self.script(lambda o: setattr(o, "close_connection", True))
            self.assertEqual(self.poll(f"/down/{kind}", {"Cache-Control": "stale-if-error=99999"}).status, 502)

    def test_no_status_gets_a_guessed_lifetime(self):
        for status in 200, 203, 300, 301, 308, 404, 405, 410, 414, 501:
            self.serve([MODIFIED], status)
            self.fill(f"/status/{status}")
            self.assertEqual(self.poll(f"/status/{status}").status, 403, status)

    def test_without_a_lifetime_each_client_revalidates_with_its_own_request(self):
        self.serve([MODIFIED])
        self.fill("/each")
        for language in "de", "fr":
            self.fill("/each", {"Accept-Language": language})
        self.assertEqual([(fields["Accept-Language"], fields["If-Modified-Since"]) for _, _, fields in self.seen],
                         [(None, None), ("de", DATE), ("fr", DATE)])

    def test_a_304_for_an_older_file_does_not_confirm_the_stored_one(self):
        self.serve([MODIFIED])
        self.fill("/own")
        self.script(lambda o: o.reply(b"" if o.headers["If-Modified-Since"] else b"older", f"Last-Modified: {EARLIER}",
                                      status=304 if o.headers["If-Modified-Since"] else 200, control=None))
        self.assertEqual(self.poll("/own").body, b"older")


class Origin(Strictness, Rig):
    mode, more = "--origin", ("--admin", "0")


class Proxy(Strictness, Rig):
    more = "--admin", "0", "--origin-page", "16K"

    def test_a_date_validates_no_other_users_file(self):
        """One URL gives each user a file of the same date, and the origin compares only dates."""
        def answer(o):
            if o.headers["If-Modified-Since"] == DATE:
                return o.reply(b"", *confirmation, status=304, control=None)
            return o.reply(f"file of {o.headers[name]}".encode(), MODIFIED, *lines, control=None)
        for number, (name, lines, confirmation) in enumerate((
                ("X-Api-Key", [], []), ("User-Agent", [], []), ("X-Api-Key", [], [MODIFIED]), ("X-Api-Key", [ETAG], []),
                ("Cookie", ["Cache-Control: no-cache"], []),
                ("Authorization", ["Cache-Control: max-age=0, must-revalidate"], []))):
            self.script(answer)
            for user in "Bearer alice", "Bearer alice", "Bearer bob", None, None, "Bearer alice":
                fields = {name: user} if user else {}
                self.assertEqual(self.poll(f"/mine/{number}", fields).body.decode(), f"file of {user}", (name, lines))
                self.settle()
            self.assertEqual([fields["If-Modified-Since"] for _, _, fields in self.seen],
                             [None, DATE, None, None, DATE, None], (name, lines))

    def test_pages_need_validation_too(self):
        self.serve([MODIFIED, ETAG])
        for stored in "0-65535", "0-32767", "32768-49151":
            for number, fields in enumerate(REQUESTS):
                target = f"/pages/{stored}/{number}"
                self.assertEqual(self.poll(target, {**MEMBER, "Range": "bytes=" + stored}).status, 206)
                self.settle()
                self.assertEqual(self.poll(target, {"Range": "bytes=0-99", **fields}).status, 403, (stored, fields))
