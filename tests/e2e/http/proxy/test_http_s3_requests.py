"""--s3: which object a request reaches, what a write purges, and credentials that change."""
import email.utils
import hashlib
import hmac
import http.client
import os
import pathlib
import threading
import time
from urllib.parse import quote, unquote

from rig import Rig, attempts
from testbed import WORK

CREDENTIALS = pathlib.Path(WORK, "credentials")
LOG = pathlib.Path(WORK, "log")
PAYLOAD = "UNSIGNED-PAYLOAD"
ONLY = {"cache-control": "only-if-cached"}


def profile(user, name=None):
    return f"[{name or user}]\naws_access_key_id = {user}\naws_secret_access_key = dummy-{user}\n"


def scope(user, date):
    return f"{user}/{date[:8]}/r/s3/aws4_request"


def signature(user, date, method, path, query, fields):
    text = "\n".join([method, path, query, *(f"{n}:{v}" for n, v in sorted(fields.items())), "",
                      ";".join(sorted(fields)), PAYLOAD])
    parts = scope(user, date).split("/")[1:]
    key = f"AWS4dummy-{user}".encode()
    for part in *parts, f"AWS4-HMAC-SHA256\n{date}\n{'/'.join(parts)}\n{hashlib.sha256(text.encode()).hexdigest()}":
        key = hmac.digest(key, part.encode(), "sha256")
    return key.hex()


def now():
    return time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())


def form(*parts):
    return "".join(f'--edge\r\nContent-Disposition: form-data; name="{name}"{more}\r\n\r\n{value}\r\n'
                   for name, more, value in parts).encode() + b"--edge--\r\n"


class S3(Rig):
    """The origin keeps objects by "/bucket/key", and checks the signatures of writes."""
    mode = "--s3"
    more = "--s3-ttl", "10m", "--admin", "0"

    def setUp(self):
        self.objects, self.plus, self.write = {}, "+", self.put
        self.script(self.answer)

    def answer(self, o):
        path, _, query = o.target.partition("?")
        name = unquote(path.replace("+", self.plus))
        if o.command in ("GET", "HEAD"):
            data = self.objects.get(name)
            o.reply(data or b"", f'ETag: "{hashlib.md5(data or b"").hexdigest()}"', "Accept-Ranges: bytes",
                    status=404 if data is None else 200, control=None)
            return
        body, claim = o.body(), o.headers["Authorization"]
        if claim:
            fields = {n: o.headers[n] for n in claim.split("SignedHeaders=")[1].split(",")[0].split(";")}
            if not claim.endswith(signature("ann", o.headers["x-amz-date"], o.command, quote(name), query, fields)):
                o.reply(b"from the origin", status=403)
                return
        self.write(o, name, body)

    def put(self, o, name, body):
        self.objects[name] = body
        o.reply(b"", f"Location: {self.there}{quote(name)}")

    def send(self, target, method="GET", body=None, fields=None, user="ann", signed_path=None):
        path, _, query = target.partition("?")
        fields = {"host": "127.0.0.1", "x-amz-content-sha256": PAYLOAD, **(fields or {})}
        date = fields.pop("signed-at", None) or fields.setdefault("x-amz-date", now())
        fields["authorization"] = (f"AWS4-HMAC-SHA256 Credential={scope(user, date)}, "
                                   f"SignedHeaders={';'.join(sorted(fields))}, "
                                   f"Signature={signature(user, date, method, signed_path or path, query, fields)}")
        return self.ask(target, fields, method, body)

    @staticmethod
    def link(method, host, path):
        date = now()
        query = (f"X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential={quote(scope('ann', date), '')}"
                 f"&X-Amz-Date={date}&X-Amz-Expires=600&X-Amz-SignedHeaders=host")
        return f"{path}?{query}&X-Amz-Signature={signature('ann', date, method, path, query, {'host': host})}"

    def is_cached(self, name):
        self.seen.clear()
        self.assertEqual(self.send(quote(name)).body, self.objects[name])
        return not self.seen

    def cache(self, *names):
        for name in names:
            self.objects[name] = b"old " + name.encode()
            self.until(lambda name=name: self.is_cached(name))
            self.until(lambda name=name: self.send(quote(name), fields=ONLY).status == 200)


class Hosts(S3):
    more = *S3.more, "--s3-domain", "Cache.example", "--s3-domain", "s3.cache.example."

    def test_both_styles_share_one_object(self):
        self.cache("/my.b/other/k", "/other/k")
        for host in "my.b.localhost", "MY.B.LocalHost.:9000", "my.b.cache.example:1", "my.b.s3.cache.example":
            self.assertEqual(self.send("/other/k", fields={"host": host}).body, b"old /my.b/other/k")
            self.assertEqual(self.ask(self.link("GET", host, "/other/k"), {"Host": host}).body, b"old /my.b/other/k")
        for host in "localhost:9000", "cache.example.", "s3.cache.example", "10.0.0.1:80", "[::1]:80":
            self.assertEqual(self.send("/other/k", fields={"host": host}).body, b"old /other/k")
        self.assertEqual(self.seen, [])
        response = self.send("/other/k", "PUT", b"new", {"host": "my.b.localhost"})
        self.assertEqual(response.headers["Location"], "/other/k")
        self.assertEqual([self.send(path).body for path in ("/my.b/other/k", "/other/k")], [b"new", b"old /other/k"])

    def test_requests_for_the_bucket_itself(self):
        host = {"host": "b.localhost"}
        self.cache("/b/gone", "/b/stays")
        self.send("/?list-type=2", fields=host)
        self.assertEqual(self.send("/?delete=", "POST", b"<Delete><Object><Key>gone</Key></Object></Delete>", host).status, 200)
        self.assertEqual([target for _, target, _ in self.seen], ["/b?list-type=2", "/b?delete="])
        self.assertEqual([self.is_cached("/b/gone"), self.is_cached("/b/stays")], [False, True])

    def test_other_names_are_refused(self):
        for host, text in (("b.other.example", b"--s3-domain"), ("xcache.example", b"--s3-domain"),
                           ("a/b.localhost", b"InvalidBucketName"), ("...localhost", b"InvalidBucketName")):
            response = self.send("/b/k", "PUT", b"x", {"host": host})
            self.assertEqual((response.status, text in response.body, self.seen), (400, True, []))

    def test_an_absolute_target_cannot_move_a_signature_to_another_bucket(self):
        self.cache("/one/k", "/two/k")
        link, host = self.link("GET", "one.localhost", "/k"), {"Host": "one.localhost"}
        self.assertEqual(self.ask("http://one.localhost:80" + link, host).body, b"old /one/k")
        self.assertEqual(self.ask("http://two.localhost" + link, host).status, 403)
        self.assertEqual(self.ask("http://two.localhost/k", host).body, b"old /two/k")

    def test_a_purge_takes_the_bucket_from_the_host(self):
        for query in "url=http://p.cache.example/k", "prefix=http://p.localhost:9000":
            self.cache("/p/k", "/p2/k")
            self.assertEqual(self.ask("/purge?" + query, method="POST", port=1).status, 200)
            self.assertEqual([self.is_cached("/p/k"), self.is_cached("/p2/k")], [False, True])
        self.assertEqual(self.ask("/purge?url=http://p.other.example/k", method="POST", port=1).status, 400)


class Requests(S3):
    def test_without_domains_only_a_name_that_cannot_hold_a_bucket_is_served(self):
        self.cache("/b/plain")
        self.assertEqual(self.send("/b/plain", fields={"host": "cache:9000"}).body, b"old /b/plain")
        refused = self.send("/b/plain", fields={"host": "logs.cache.example"})
        self.assertEqual(refused.status, 400)
        self.assertIn(b"--s3-domain", refused.body)

    def test_a_raw_plus_means_what_it_means_at_the_origin(self):
        for self.plus, other in ("+", " "), (" ", "+"):
            meant, unmeant = f"/b/a{self.plus}b", f"/b/a{other}b"
            self.cache(meant, unmeant)
            self.assertEqual(self.ask("/b/a+b").body, self.objects[meant])
            self.assertEqual(self.send("/b/a+b", signed_path=quote(meant)).body, self.objects[meant])
            self.assertEqual(self.send("/b/a+b", "PUT", b"x", signed_path=quote(unmeant)).body, b"from the origin")
            self.assertEqual(self.send("/b/a+b", "PUT", b"new", signed_path=quote(meant)).status, 200)
            self.assertEqual(self.send(quote(meant)).body, b"new")
            self.send(quote(meant), "PUT", b"old " + meant.encode())

    def test_a_write_purges_the_spellings_with_leading_slashes(self):
        for target in "/b/slash", "/b//slash", "/b///slash":
            self.cache("/b/slash", "/b//slash")
            self.send(target, "PUT", b"old " + target.encode())
            self.assertEqual([self.is_cached("/b/slash"), self.is_cached("/b//slash")], [False, False])
        self.assertEqual([self.is_cached("/b///slash") for _ in range(3)], [False] * 3)

    def test_a_preflight_reaches_the_origin_unsigned(self):
        fields = {"Host": "b.localhost", "Origin": "https://app.example", "Access-Control-Request-Method": "PUT"}
        self.assertEqual(self.ask(self.link("PUT", "b.localhost", "/k"), fields, "OPTIONS").status, 200)
        self.assertEqual([(target, seen["Authorization"]) for _, target, seen in self.seen], [("/b/k", None)])

    def test_a_signature_over_date(self):
        for skew_s, status in (0, 200), (-1000, 403):
            at = int(time.time()) + skew_s
            basic = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(at))
            for date in basic, email.utils.formatdate(at), email.utils.formatdate(at, usegmt=True):
                self.assertEqual(self.send("/b/dated", "PUT", b"x", {"date": date, "signed-at": basic}).status, status)

    def test_a_form_purges_its_key_or_else_the_bucket(self):
        key, named, file = ("key", "", "up/é 1"), ("Key", "", "up/${filename}"), ("file", '; filename="é 1"', "x" * 99_999)
        for parts, is_sure in (((key, ("policy", "", "e30="), file), True), ((named, file), True),
                               ((named, ("file", '; filename="C:\\é 1"', "x")), False), ((named, ("file", "", "x")), False),
                               ((key, key, file), False), ((file, key), False), ((("a", "", "x" * 70_000), key, file), False)):
            self.cache("/f/up/é 1", "/f/other")
            fields = {"Host": "f.localhost", "Content-Type": 'multipart/form-data; boundary="edge"'}
            self.assertEqual(self.ask("/", fields, "POST", form(*parts)).status, 200)
            self.assertEqual([self.is_cached("/f/up/é 1"), self.is_cached("/f/other")], [False, is_sure])

    def test_a_failed_condition_purges_and_other_refusals_do_not(self):
        for status, fields, *kept in ((412, {"if-match": '"a"'}, False, True), (409, {"if-none-match": "*"}, False, True),
                                      (404, {"if-match": '"a"'}, False, True), (403, {"if-match": '"a"'}, True, True),
                                      (412, {"x-amz-copy-source": "c/a%20b?versionId=1"}, False, False),
                                      (412, {"x-amz-copy-source": "/c/a+b"}, False, False)):
            self.cache("/b/guarded", "/c/a b")
            self.write = lambda o, *_, status=status: o.reply(b"<Error/>", status=status)
            self.assertEqual(self.send("/b/guarded", "PUT", b"", fields).status, status)
            self.assertEqual([self.is_cached("/b/guarded"), self.is_cached("/c/a b")], kept)

    def test_throttling_reaches_the_client(self):
        for status in 503, 429:
            self.script(lambda o, status=status: (o.body(), o.reply(b"SlowDown", "Retry-After: 7", status=status)))
            for response in self.send("/b/busy", "PUT", bytes(300_000)), self.send("/b?list-type=2"):
                self.assertEqual((response.status, response.headers["Retry-After"], response.body), (status, "7", b"SlowDown"))
            self.assertEqual(len(self.seen), 2)

    def test_a_form_that_is_throttled_before_its_body_purges_nothing(self):
        self.cache("/t/k")
        self.script(lambda o: o.reply(b"SlowDown", "Connection: close", status=503))
        before = self.metric("server_origin_bytes_total")

        def late_body():
            self.until(lambda: self.metric("server_origin_bytes_total") >= before + len(b"SlowDown"))
            yield b"-"
        self.assertEqual(self.ask("/t", {"Content-Length": "1"}, "POST", late_body()).status, 503)
        self.assertTrue(self.is_cached("/t/k"))


class Impatient(S3):
    more = *S3.more, "--origin-timeout", "2s"

    def ask(self, target, fields, method, body):
        """Repeats a read that has reached the timeout, which is meant for the writes."""
        for _ in attempts():
            start = time.monotonic()
            def timed_out():
                return method == "GET" and time.monotonic() - start > 1.9
            try:
                response = super().ask(target, fields, method, body)
            except (http.client.IncompleteRead, ConnectionResetError):
                if not timed_out():
                    raise
            else:
                if response.status != 504 or not timed_out():
                    return response

    def test_a_write_without_a_response_may_take_effect_later(self):
        over = threading.Event()
        self.addCleanup(over.set)
        for name, target, self.write in (
                ("/b/silent", "/b/silent", lambda *_: over.wait(60)),
                ("/b/closed", "/b/closed", lambda o, *_: setattr(o, "close_connection", True)),
                ("/b/gateway", "/b/gateway", lambda o, *_: o.reply(b"", status=504)),
                ("/whole/k", "/whole?policy=", lambda *_: over.wait(60))):
            self.cache(name)
            self.assertIn(self.send(target, "PUT", b"x").status, (502, 504))
            for self.objects[name] in b"still old", b"still old", b"new":
                self.assertEqual(self.send(name).body, self.objects[name])


class Credentials(S3):
    more = "--threads", "2", "--log-file", str(LOG)

    def accepts(self, user):
        return self.send("/b/none", user=user).status == 404

    def test_profiles_are_read_as_the_aws_cli_reads_them(self):
        CREDENTIALS.write_text(
            "[DEFAULT]\naws_secret_access_key = dummy-heir\n[heir]\nAWS_ACCESS_KEY_ID:\u00a0heir\n"
            "[blank]\naws_access_key_id = <dummy id>\n[process]\ncredential_process = fetch\n  --all\n\n  [dummy]\n"
            "[quoted]\naws_access_key_id = q\naws_session_token = \"dummy\"\n" + profile("nested") +
            "s3 =\n  aws_access_key_id = other\n" + "".join(profile(f"user{n}") for n in range(1100)) + profile("ann"),
            encoding="utf-8")
        self.stop()
        self.start(*self.more)
        self.assertEqual([self.accepts(user) for user in ("heir", "nested", "ann", "other")], [True, True, True, False])
        self.until(lambda: LOG.read_text().count("profile_skipped") >= 2)
        self.assertNotIn("dummy", LOG.read_text())

    def test_a_rotated_key_works_at_once_and_the_former_one_ends(self):
        def swap(text, link):
            fresh, real = CREDENTIALS.with_name("fresh"), CREDENTIALS.with_name("real")
            (real if link else fresh).write_text(text)
            if link:
                fresh.symlink_to(real)
            fresh.replace(CREDENTIALS)
        for number, change in enumerate((CREDENTIALS.write_text, CREDENTIALS.write_text,
                                         lambda text: swap(text, False), lambda text: swap(text, True))):
            change(profile(f"key{number}", "default"))
            self.assertEqual([self.accepts(f"key{number}") for _ in range(4)], [True] * 4)
        self.until(lambda: not any(self.accepts("key0") or self.accepts("ann") for _ in range(4)))

    def test_a_half_written_file_drops_no_key(self):
        text = profile("first") + profile("last")
        for _ in attempts():
            CREDENTIALS.write_text(text)
            self.until(lambda: all(self.accepts("last") for _ in range(8)))
            start = time.monotonic()
            for length in None, *range(0, len(text), 7):
                CREDENTIALS.unlink(missing_ok=True)
                if length is not None:
                    CREDENTIALS.write_text(text[:length])
                self.assertFalse(self.accepts("nobody"))
                if not self.accepts("last"):
                    self.assertGreater(time.monotonic() - start, 1.9, "former keys stay valid for 2 s")
                    break
            else:
                return

    def tearDown(self):
        CREDENTIALS.write_text(profile("ann"))
        self.stop()
        self.start(*self.more)


def setUpModule():
    for variable in [name for name in os.environ if name.startswith("AWS_")]:
        del os.environ[variable]
    os.environ["AWS_SHARED_CREDENTIALS_FILE"] = str(CREDENTIALS)
    CREDENTIALS.write_text(profile("ann"))
