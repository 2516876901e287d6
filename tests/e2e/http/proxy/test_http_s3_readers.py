"""--s3 shares an object's bytes among readers, but neither permission nor headers."""
import email.utils
import functools
import hashlib
import os
import pathlib
import random
import re
import socket
import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from rig import Rig, read_into
from s3_origin import KEYS, Signer, digest, isolate
from testbed import WORK

MIB = 1 << 20


@functools.cache
def blob(seed, size=3 * MIB):
    return random.Random(seed).randbytes(size)


@functools.cache
def etag_of(data):
    return f'"{hashlib.md5(data).hexdigest()}"'


class Versioned:
    """A bucket with versions and policies, which counts the bytes of objects that it sends."""

    def __init__(self):
        self.versions, self.lines, self.sent, self.pause_s = [], [], 0, 0
        self.allows = lambda o, user: True
        self.counting, self.hurry = threading.Lock(), threading.Event()

    def count(self, piece):
        with self.counting:
            self.sent += len(piece)

    def answer(self, o):
        claim = re.search(r"Credential=(\w+)/", o.headers["Authorization"] or "")
        if o.command == "PUT":
            self.versions.append(o.body())
            return o.head(200, 0)
        if not self.allows(o, claim and claim[1]):
            return o.reply(b"<Error><Code>AccessDenied</Code></Error>", status=403)
        named = re.search(r"versionId=(\d+)", o.target)
        data = self.versions[int(named[1]) if named else -1]
        if data is None:
            return o.reply(b"<Error><Code>NoSuchKey</Code></Error>", status=404)
        etag = etag_of(data)
        if o.headers["If-Match"] not in (None, etag):
            return o.reply(b"<Error><Code>PreconditionFailed</Code></Error>", status=412)
        lines = [f"ETag: {etag}", "Accept-Ranges: bytes", "Vary: Origin, Accept-Encoding", *self.lines,
                 f"Date: {email.utils.formatdate(usegmt=True)}", f"x-amz-meta-reader: {claim and claim[1]}"]
        if o.headers["Range"]:
            first, last = o.headers["Range"][6:].split("-")
            first, end = (int(first), min(int(last or len(data)) + 1, len(data))) if first else (
                max(len(data) - int(last), 0), len(data))
            if first >= end:
                return o.reply(b"<Error><Code>InvalidRange</Code></Error>", status=416)
            lines.append(f"Content-Range: bytes {first}-{end - 1}/{len(data)}")
            data = data[first:end]
        elif o.headers["x-amz-checksum-mode"]:
            lines.append("x-amz-checksum-crc32: AAAA")
        if o.headers["x-amz-te"] and o.command == "GET":
            data += hashlib.md5(data).digest()
        body = data if o.command == "GET" else b""
        self.count(body[:MIB])  # first, because the cache may respond as soon as it has the headers
        o.head(206 if o.headers["Range"] else 200, len(data), *lines)
        for at in range(0, len(body), MIB):
            o.wfile.write(body[at:at + MIB])
            self.hurry.wait(self.pause_s)
            self.count(body[at + MIB:at + 2 * MIB])
        return None


class Readers(Rig):
    mode, more = "--s3", ("--admin", "0")

    def setUp(self):
        self.settle()  # or a late request of the previous test would count for this bucket
        self.key = "/bucket/" + self.id()
        self.bucket = Versioned()
        self.bucket.versions.append(blob(1))
        self.script(self.bucket.answer)

    def start_request(self, user, fields=None, method="GET", query="", body=None):
        """Returns as soon as the headers of the response have arrived."""
        signed = {"host": f"127.0.0.1:{self.ports[0]}", "x-amz-content-sha256": digest(body or b""),
                  "x-amz-date": time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()),
                  **{name.lower(): value for name, value in (fields or {}).items() if name != "User-Agent"}}
        unsigned = {name: value for name, value in (fields or {}).items() if name == "User-Agent"}
        if KEYS[user].token:
            signed["x-amz-security-token"] = KEYS[user].token
        authorization = Signer(user, method, self.key + query, signed).authorization
        return self.begin(self.key + query, {**unsigned, **signed, "Authorization": authorization}, method, body)

    def request(self, *args, **named):
        response = self.start_request(*args, **named)
        response.body = response.read()
        return response

    def hold_download(self):
        """Starts a download of Ann's, which the origin holds after 1 MiB until `hurry` is set."""
        self.bucket.pause_s = 600
        self.addCleanup(self.bucket.hurry.set)
        return self.start_request("ann")

    def part(self, user, first, length=MIB, **fields):
        return self.request(user, {"Range": f"bytes={first}-{first + length - 1}", **fields})

    def warm(self, user="ann", fields=None, query=""):
        """Reads until that costs no bytes, and returns the last response."""
        responses = []
        def is_free():
            self.settle()
            before = self.bucket.sent
            responses.append(self.request(user, fields, query=query))
            self.settle()
            return self.bucket.sent - before <= 1
        self.until(is_free)
        return responses[-1]

    def forwarded_bytes(self):
        return 0

    def methods(self):
        return [self.seen.pop(0)[0] for _ in range(len(self.seen))]


class Common:
    """What holds with and without --s3-ttl."""

    def test_all_readers_and_headers_share_one_copy(self):
        for suffix, first in ("/whole", {}), ("/paged", {"Range": "bytes=0-"}), ("/suffix", {"Range": "bytes=-9"}):
            self.key += suffix
            self.bucket.sent = 0
            self.warm(fields=first)
            forwarded = self.forwarded_bytes()
            for user, fields, query in [("bob", {}, ""), ("cy", {"x-amz-checksum-mode": "ENABLED"}, ""),
                                        ("ann", {"Accept-Encoding": "gzip", "x-amz-te": "append-md5"}, ""),
                                        ("bob", {}, "?versionId=0"),
                                        ("ann", {"Referer": "https://audit"}, "")]:
                response = self.request(user, fields, query=query)
                self.assertTrue(response.body == blob(1))
                self.assertEqual(response.getheader("x-amz-meta-reader"), user)
            for n in range(70):  # more than a key has variants
                self.assertEqual(self.part("ann", 0, 9, Referer=f"https://audit/{n}").body, blob(1)[:9])
            self.assertTrue(self.ask(self.key).body == blob(1))
            self.assertEqual(self.bucket.sent, 3 * MIB + forwarded, suffix)

    def test_each_version_has_one_copy(self):
        self.bucket.versions += [blob(2), blob(3)]
        for query in "?versionId=2", "?versionId=0", "":
            self.warm(query=query)
        for user, query, seed in ("bob", "?versionId=0", 1), ("bob", "", 3), ("ann", "", 3), ("cy", "?versionId=2", 3):
            self.assertTrue(self.request(user, query=query).body == blob(seed))
        self.assertEqual(self.bucket.sent, 6 * MIB)

    def test_concurrent_readers_of_a_cold_or_changed_object_share_one_fetch(self):
        self.bucket.pause_s = 0.03
        for seed, fields in enumerate([{}, {}, {"Range": "bytes=0-"}, {"Range": "bytes=0-"}]):
            self.bucket.versions.append(blob(seed, 24 * MIB))
            self.bucket.sent = 0
            fields = {**fields, "Cache-Control": "no-cache"}
            with ThreadPoolExecutor(6) as pool:
                responses = list(pool.map(lambda user, fields=fields: self.request(user, fields), [*KEYS, *KEYS]))
            self.assertTrue([response.body for response in responses] == [self.bucket.versions[-1]] * 6)
            self.assertEqual([response.getheader("x-amz-meta-reader") for response in responses], [*KEYS, *KEYS])
            self.assertLess(self.bucket.sent, 36 * MIB, seed)

    def test_a_refused_reader_gets_nothing_of_a_copy_or_a_running_fetch(self):
        def check_refusals():
            for user, fields in ("bob", {}), ("ann", {"Referer": "x"}), ("ann", {"User-Agent": "x"}):
                for more in {}, {"Range": "bytes=0-9"}, {"If-None-Match": "*"}, {"Range": "bytes=99999999-"}:
                    self.assertIn(b"AccessDenied", self.request(user, {**fields, **more}).body)
                self.assertEqual(self.request(user, fields, "HEAD").status, 403)
        self.bucket.allows = lambda o, user: user == "ann" and not o.headers["Referer"] and not o.headers["User-Agent"]
        running = self.hold_download()
        check_refusals()
        self.bucket.hurry.set()
        self.assertTrue(running.read() == blob(1))
        self.warm()
        check_refusals()

    def test_a_head_does_not_prove_that_an_encrypted_or_archived_object_can_be_read(self):
        for line in "x-amz-server-side-encryption: aws:kms", "x-amz-storage-class: GLACIER":
            self.key += "/next"
            self.bucket.lines = [line]
            self.bucket.allows = lambda o, user: user != "bob" or o.command == "HEAD"
            self.warm()
            self.assertEqual(self.request("bob", method="HEAD").status, 200)
            self.assertEqual([self.request("bob").status, self.part("bob", 0).status], [403, 403])
            self.bucket.sent = 0
            self.assertTrue(self.request("cy").body == blob(1))
            self.assertEqual(self.bucket.sent, 1)

    def test_a_whole_read_has_its_checksum_whatever_came_first(self):
        mode = {"x-amz-checksum-mode": "ENABLED"}
        self.assertIsNone(self.part("ann", 0, **mode).getheader("x-amz-checksum-crc32"))
        self.assertEqual(self.request("ann", mode).getheader("x-amz-checksum-crc32"), "AAAA")
        self.assertIsNone(self.part("ann", 0, **mode).getheader("x-amz-checksum-crc32"))

    def test_conditions_without_quotes_are_served_from_the_copy(self):
        self.warm()
        self.bucket.sent, tag = 0, etag_of(blob(1)).strip('"')
        self.assertEqual([self.part("ann", 0, **{name: value}).status for name, value in
                          (("If-Match", tag), ("If-Match", "other"), ("If-None-Match", tag))], [206, 412, 304])
        self.assertEqual(self.bucket.sent, 0)

    def test_a_named_version_and_the_current_one_share_a_running_fetch(self):
        running = self.hold_download()
        self.assertTrue(running.read(MIB) == blob(1)[:MIB])
        named = self.start_request("bob", {"Range": "bytes=0-"}, query="?versionId=0")
        self.bucket.hurry.set()
        self.assertTrue(named.read() == blob(1))
        self.assertTrue(running.read() == blob(1)[MIB:])
        self.assertEqual(self.bucket.sent, 3 * MIB)

    def test_a_footer_does_not_wait_for_a_running_fetch(self):
        self.bucket.versions.append(blob(2, 8 * MIB))
        running = self.hold_download()
        footer = self.request("bob", {"Range": "bytes=-8"})
        self.bucket.hurry.set()
        running.read()
        self.assertEqual(footer.body, blob(2, 8 * MIB)[-8:])
        self.assertIn("bytes=-8", [fields["Range"] for _, _, fields in self.seen])

    def test_a_delete_marker_leaves_the_copies_of_older_versions(self):
        self.bucket.versions.append(None)
        self.warm(query="?versionId=0")
        self.assertEqual(self.request("ann", method="HEAD").status, 404)
        self.assertTrue(self.request("ann", query="?versionId=0").body == blob(1))
        self.assertEqual(self.bucket.sent, 3 * MIB)

    def test_a_balancers_cookie_reaches_only_its_reader(self):
        self.bucket.lines = ["Set-Cookie: server=1"]
        self.assertEqual(self.request("ann").getheader("Set-Cookie"), "server=1")
        self.warm()
        self.bucket.lines = []
        self.assertIsNone(self.request("bob").getheader("Set-Cookie"))
        self.assertEqual(self.bucket.sent, 3 * MIB)

    def test_small_and_empty_objects(self):
        for data in b"", b"x", b"hello":
            self.key += "/next"
            self.bucket.versions.append(data)
            for user in "ann", "bob", "ann":
                self.assertEqual(self.request(user, {"Range": "bytes=-2"}).body[:2], data[-2:] or b"<E")
                self.assertEqual(self.part(user, 0, 2).status, 206 if data else 416)
                self.assertEqual(self.request(user).body, data)


class WithoutTtl(Common, Readers):
    def test_headers_are_those_of_the_latest_answer(self):
        self.bucket.lines = ["x-amz-object-lock-legal-hold: ON", "x-amz-meta-old: 1"]
        self.warm()
        self.bucket.lines = ["x-amz-object-lock-legal-hold: OFF"]
        for response in self.request("ann", method="HEAD"), self.request("ann"), self.part("ann", 0):
            self.assertEqual((response.getheader("x-amz-object-lock-legal-hold"), response.getheader("x-amz-meta-old")),
                             ("OFF", None))


class WithoutPages(Common, Readers):
    more = *Readers.more, "--origin-page", "0"

    def forwarded_bytes(self):
        """The last 9 bytes are far ahead of the fetch of the whole, so they are forwarded until it gets near."""
        return sum(9 for method, target, headers in self.seen
                   if (method, target, headers["Range"]) == ("GET", self.key, "bytes=-9"))


class WithTtl(Common, Readers):
    more = *Readers.more, "--s3-ttl", "10m"

    def test_an_answer_is_remembered_for_its_reader_with_the_present_date(self):
        self.warm()
        self.methods()
        time.sleep(2.1)
        asked = time.time()
        for response in self.request("ann"), self.request("ann", method="HEAD"), self.part("ann", 5):
            date = email.utils.parsedate_to_datetime(response.getheader("Date"))
            self.assertLess(asked - date.timestamp(), 2)
        self.assertEqual(self.methods(), [])
        for expected in ["HEAD"], []:
            self.request("bob")
            self.assertEqual(self.methods(), expected)

    def test_a_change_that_one_reader_sees_ends_the_time_of_all(self):
        for seed, status in (2, 200), (None, 404):
            self.warm()
            self.bucket.versions.append(seed and blob(seed))
            self.assertEqual(self.request("bob", {"Referer": str(seed)}, "HEAD").status, status)
            response = self.request("ann")
            self.assertTrue(response.body == blob(seed) if seed else response.status == 404)

    def test_a_named_version_does_not_become_the_current_one(self):
        self.bucket.versions.append(blob(2))
        for query, seed in ("", 2), ("?versionId=0", 1), ("", 2), ("?versionId=0", 1):
            self.assertTrue(self.warm(query=query).body == blob(seed))

    def test_a_reader_that_knows_of_a_newer_version_gets_it(self):
        self.warm()
        self.bucket.versions.append(blob(2))
        response = self.request("ann", {"If-Match": etag_of(blob(2))})
        self.assertTrue(response.body == blob(2))

    def test_a_download_that_begins_with_head_gets_one_version(self):
        self.bucket.versions.append(blob(2, 8 * MIB))
        self.part("ann", 0)
        self.bucket.versions.append(blob(3, 8 * MIB))
        self.request("ann", method="HEAD")
        self.assertTrue(b"".join(self.part("ann", at * MIB).body for at in range(8)) == blob(3, 8 * MIB))

    def test_a_download_without_head_fails_rather_than_mix_versions(self):
        def throttle():
            self.script(lambda o: self.script(self.bucket.answer) or o.head(503, 0))
            self.assertEqual(self.part("ann", MIB).status, 503)
        def delete_others():
            key, self.key = self.key, "/bucket"
            body = "".join(f"<Object><Key>other-{n}</Key></Object>" for n in range(1000))
            self.script(lambda o: o.reply(o.body()[:0]))
            for batch in "abc":
                self.request("ann", {}, "POST", "?delete=", f"<Delete>{body}</Delete>".replace("-", batch).encode())
            self.key = key
            self.script(self.bucket.answer)
        for meanwhile in (lambda: None, throttle, delete_others,
                          lambda: self.request("ann", {"User-Agent": "other"}, "HEAD")):
            self.key += "/next"
            self.bucket.versions.append(blob(1))
            self.part("ann", 0)
            self.until(lambda: self.part("ann", 0, **{"Cache-Control": "only-if-cached"}).status == 206)
            self.bucket.versions.append(blob(2))
            self.assertTrue(self.part("ann", 0).body == blob(1)[:MIB])
            meanwhile()
            self.assertEqual(self.part("ann", MIB).status, 412)
            tag = {"If-Match": etag_of(blob(2))}
            parts = [self.part("ann", at * MIB, **tag).body for at in range(3)]
            self.assertTrue(b"".join(parts) == blob(2))

    def test_downloads_by_one_program_do_not_end_each_others_protection(self):
        self.warm()
        for _ in "first", "second":
            self.assertTrue(self.part("ann", 0).body == blob(1)[:MIB])
        self.bucket.versions.append(blob(2))
        self.request("bob", method="HEAD")
        self.assertEqual([self.part("ann", MIB).status for _ in ("first", "second")], [412, 412])
        for _ in "asks the origin", "is remembered":  # a third one begins
            self.assertEqual(self.request("ann", method="HEAD").getheader("ETag"), etag_of(blob(2)))
            self.assertEqual(self.part("ann", MIB).status, 412)
        self.assertTrue(self.request("ann").body == blob(2))
        self.assertTrue(self.part("bob", MIB).body == blob(2)[MIB:2 * MIB])

    def test_only_an_unfinished_download_refuses_the_next_version(self):
        for heads, status in (1, 206), (2, 412):
            self.key += "/next"
            self.bucket.versions.append(blob(1))
            self.warm()
            for _ in range(heads):
                self.request("ann", method="HEAD")
            parts = [self.part("ann", at) for at in range(0, len(blob(1)), MIB)]
            self.assertTrue(b"".join(part.body for part in parts) == blob(1))
            self.bucket.versions.append(blob(2))
            self.request("bob", method="HEAD")
            self.assertEqual([self.part("ann", at).status for at in (0, MIB)], [status] * 2)

    def test_only_a_reader_of_one_range_may_read_it_again_after_a_change(self):
        for starts, status in ((0, 0), 206), ((MIB, 0), 412):
            self.key += "/next"
            self.bucket.versions.append(blob(1))
            self.warm()
            for first in starts:
                self.part("ann", first)
            self.part("ann", 2 * MIB, **{"If-Match": etag_of(blob(1))})
            self.bucket.versions.append(blob(2))
            self.request("bob", method="HEAD")
            self.assertEqual([self.part("ann", 0).status for _ in range(3)], [status] * 3)
            self.assertEqual(self.part("ann", MIB).status, 412)

    def test_a_read_that_passes_through_also_ends_the_time(self):
        for seed, fields in (2, {"If-Match": '"other"'}), (3, {}):
            self.warm()
            self.bucket.versions.append(blob(seed))
            self.request("ann", fields, query="?response-content-type=x")
            self.assertEqual(self.request("ann", method="HEAD").getheader("ETag"), etag_of(blob(seed)))

    def test_the_read_after_one_that_passed_through_does_not_get_the_old_version(self):
        """After a restart, ending an object's confirmations must wait for the drive."""
        keys, data = [f"{self.key}/{n}" for n in range(5)], b"old"
        self.script(lambda o: o.reply(data, f"ETag: {etag_of(data)}"))
        for key in keys:
            self.ask(key)
        data = b"new"
        for key in keys:
            self.stop()
            self.start(*self.more)
            with socket.create_connection(("127.0.0.1", self.ports[0]), 60) as client, client.makefile("rb") as stream:
                client.sendall("".join(f"GET {key}{query} HTTP/1.1\r\nHost: localhost\r\n\r\n"
                                       for query in ("?response-content-type=x", "")).encode())
                for _ in range(2):
                    while stream.readline().strip():
                        pass
                    self.assertEqual(stream.read(3), b"new")

    def test_a_client_may_leave_while_confirmations_are_ended(self):
        self.script(lambda o: o.reply(b"", status=404) if "?" in o.target else o.reply(b"old", 'ETag: "1"'))
        keys = [f"{self.key}/{n}" for n in range(50)]
        for key in keys:
            self.ask(key)
        self.stop()
        self.start(*self.more)
        for key in keys:
            with socket.create_connection(("127.0.0.1", self.ports[0]), 60) as client:
                client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                count = len(self.seen)
                client.sendall(f"GET {key}?partNumber=1 HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
                self.until(lambda count=count: len(self.seen) > count, pause_s=0)
        self.assertEqual(self.ask(keys[0]).body, b"old")

    def test_an_answer_that_a_passed_read_has_overtaken_is_not_remembered(self):
        def overtake(o):
            self.script(self.bucket.answer)
            self.bucket.versions.append(blob(2))
            self.request("bob", query="?response-content-type=x")
            o.head(200, 3 * MIB, f"ETag: {etag_of(blob(1))}")
        self.script(overtake)
        self.request("ann", method="HEAD")
        self.assertEqual(self.request("ann", method="HEAD").getheader("ETag"), etag_of(blob(2)))

    def test_a_write_through_the_cache_is_read_back_in_any_range(self):
        self.part("ann", 0)
        self.part("ann", 0)
        self.request("bob", method="PUT", body=blob(2))
        self.assertTrue(self.part("ann", MIB).body == blob(2)[MIB:2 * MIB])

    def test_a_minio_write_to_many_keys_ends_the_time_of_the_bucket(self):
        for seed, header in (2, "x-minio-force-delete"), (3, "x-amz-meta-snowball-auto-extract"):
            self.warm()
            key, self.key = self.key, "/bucket/other"
            self.request("ann", {header: "true"}, "PUT", body=blob(seed))
            self.key = key
            self.assertTrue(self.request("ann").body == blob(seed))

    def test_subresources_and_overridden_encodings_say_nothing_about_the_version(self):
        self.warm()
        self.part("ann", 0)
        self.bucket.lines = ["Content-Encoding: gzip"]
        self.assertEqual(self.request("ann", {"Range": "bytes=5-9"}, query="?response-content-encoding=gzip").status, 206)
        self.script(lambda o: o.head(404, 0))
        self.request("ann", query="?retention=")
        self.assertTrue(self.request("ann").body == blob(1))

    def test_a_late_answer_does_not_bring_the_old_version_back(self):
        def overtake(o):
            self.script(self.bucket.answer)
            self.bucket.versions.append(blob(2))
            self.request("ann")
            o.head(200, 3 * MIB, f"ETag: {etag_of(blob(1))}")
        self.script(overtake)
        self.request("ann", method="HEAD")
        self.assertEqual(self.request("ann", method="HEAD").getheader("ETag"), etag_of(blob(2)))

    def test_an_answer_that_a_write_has_overtaken_is_not_remembered(self):
        self.warm()
        def overtake(o):
            if o.command == "HEAD" and len(self.bucket.versions) == 1:
                self.request("ann", method="PUT", body=blob(2))
                return o.head(200, 3 * MIB, f"ETag: {etag_of(blob(1))}")
            return self.bucket.answer(o)
        self.script(overtake)
        self.request("bob", method="HEAD")
        self.assertEqual(etag_of(blob(2)), self.request("bob", method="HEAD").getheader("ETag"))

    def test_another_version_in_a_parallel_run_ends_the_confirmations(self):
        old, new, received = blob(3, 48 * MIB), blob(4, 48 * MIB), bytearray()
        def change_in_first_run(o):
            if o.command != "GET":
                return self.bucket.answer(o)
            self.script(self.bucket.answer)
            self.bucket.versions.append(new)
            o.head(206, len(old), f"ETag: {etag_of(old)}", f"Content-Range: bytes 0-{len(old) - 1}/{len(old)}")
            sent = self.send_until_divided(o, old[:16 * MIB], received)
            self.until(lambda: self.metric("server_origin_transfers") == 1, "the parallel runs to end")
            return o.wfile.write(old[sent:])
        self.bucket.versions.append(old)
        self.script(change_in_first_run)
        read_into(received, self.start_request("ann", {"Range": "bytes=0-"}))
        self.assertTrue(received == old)
        self.settle()
        self.assertNotEqual(self.part("ann", 0).getheader("ETag"), etag_of(old))


def setUpModule():
    isolate(WORK)
    os.environ["AWS_SHARED_CREDENTIALS_FILE"] = WORK + "/credentials"
    pathlib.Path(WORK, "credentials").write_text("".join(
        f"[{name}]\naws_access_key_id = {name}\naws_secret_access_key = {key.secret_key}\n"
        + (f"aws_session_token = {key.token}\n" if key.token else "") for name, key in KEYS.items()))
