"""--s3 with boto3, in front of a mock that checks signatures."""
import os
import pathlib
import random
import re
import signal
import socket
import subprocess
import threading
import time

from botocore.credentials import Credentials
from botocore.exceptions import ClientError

from rig import Rig
from s3_origin import KEYS, Bucket, Signer, client, digest, isolate
from testbed import WORK

OLD, NEW = (random.Random(seed).randbytes(150_000) for seed in (1, 2))
STREAMING = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"
CREDENTIALS = pathlib.Path(WORK, ".aws", "credentials")
PROFILES = (f"# a comment\r\n[role]\nrole_arn = arn:aws:iam::1:role/r\n\n[b]\nAWS_ACCESS_KEY_ID=bob\n"
            f" aws_secret_access_key = {KEYS['bob'].secret_key} \naws_session_token: {KEYS['bob'].token}\n")


def get(s3, key, **more):
    """The bytes, or the code of the error."""
    try:
        return s3.get_object(Bucket="bucket", Key=key, **more)["Body"].read()
    except ClientError as error:
        return error.response["Error"]["Code"]


def code(response):
    return response.status, re.search(rb"<Code>(\w+)<", response.body)[1].decode()


class S3(Rig):
    mode = "--s3"

    def setUp(self):
        self.bucket = Bucket()
        self.script(self.bucket.answer)
        self.ann, self.bob = (client(self.ports[0], KEYS[user]) for user in ("ann", "bob"))

    def sign(self, method, target, payload=digest(b""), skew_s=0):
        fields = {"host": f"127.0.0.1:{self.ports[0]}", "x-amz-content-sha256": payload,
                  "x-amz-date": time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(time.time() + skew_s))}
        signer = Signer("ann", method, target, fields)
        return signer, {**fields, "Authorization": signer.authorization}

    def link(self, s3, key, seconds=600, call="get_object", **more):
        url = s3.generate_presigned_url(call, {"Bucket": "bucket", "Key": key, **more}, seconds)
        return url[url.index("/bucket/"):]

    def cache(self, key, data=OLD):
        """Ann reads a range, which stores it in pages, and Bob the whole."""
        self.bucket.objects[key] = data
        def costs_nothing():
            self.bucket.sent = 0
            self.assertEqual((get(self.ann, key, Range="bytes=0-999999"), get(self.bob, key)), (data, data))
            return self.bucket.sent == 0
        self.until(costs_nothing)


class Reads(S3):
    more = "--s3-ttl", "10m", "--origin-page", "64K", "--admin", "0", "--access-log", WORK + "/log"

    def test_each_key_has_one_spelling(self):
        for key in "a b", "a+b", "a%20b", "a//b", "a/../b", "é=&?#~*", "a\n#h":
            self.cache(key, key.encode())
        self.assertEqual(self.ask("/bucket/a%2Bb", self.sign("GET", "/bucket/a%2Bb")[1]).body, b"a+b")
        self.seen.clear()
        self.assertEqual(self.ask("/bucket/%61%2bb", self.sign("GET", "/bucket/a%2Bb")[1]).body, b"a+b")
        self.assertEqual(self.seen, [])
        self.assertEqual(self.ask("/purge?url=/bucket/a+b", method="POST", port=1).body, b'{"removed":1}\n')

    def test_queries_that_sdks_add_are_hits(self):
        self.cache("sdk")
        self.bucket.sent = 0
        for query in "x-id=GetObject", "x-amz-checksum-mode=ENABLED&x-id=GetObject", "versionId=1&x-id=GetObject":
            target = "/bucket/sdk?" + query
            for methods in ["HEAD"], []:
                self.seen.clear()
                self.assertEqual(self.ask(target, self.sign("GET", target)[1]).body, OLD)
                self.assertEqual([method for method, _, _ in self.seen], methods)
        self.assertEqual(self.bucket.sent, 0)

    def test_a_hit_reaches_only_its_key(self):
        self.bucket.objects.update(private=OLD, sealed=OLD, public=NEW)
        self.bucket.owners["private"] = "ann"
        self.assertEqual(get(self.ann, "private"), OLD)
        self.assertEqual(get(self.bob, "private"), "AccessDenied")
        for fields in {}, {"Goblin-Access-Key": "ann"}:
            self.assertEqual(code(self.ask("/bucket/private", fields)), (403, "AccessDenied"))
        self.assertEqual(self.ask("/bucket/public").body, NEW)
        self.assertFalse({"Authorization", "Goblin-Access-Key"} & set(self.seen[-1][2]))
        self.assertEqual(get(self.ann, "sealed", SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32), OLD)
        self.assertEqual(get(self.ann, "sealed"), "InvalidRequest")

    def test_bad_requests_get_the_errors_of_s3_and_reach_nobody(self):
        self.cache("k")
        for s3 in self.ann, self.bob:
            self.assertEqual(get(s3, "k", Range="bytes=999999-"), "InvalidRange")
            self.assertEqual(get(s3, "k", IfMatch='"other"'), "PreconditionFailed")
        self.assertEqual(self.ask(self.link(self.bob, "k")).body, OLD)
        self.seen.clear()
        for key, expected in ((Credentials("nobody", "x"), "InvalidAccessKeyId"),
                              (Credentials("ann", "wrong"), "SignatureDoesNotMatch"),
                              (Credentials("bob", KEYS["bob"].secret_key), "InvalidToken")):
            self.assertEqual(get(client(self.ports[0], key), "k"), expected)
        link, expired = self.link(self.bob, "k"), self.link(self.bob, "k", 1)
        time.sleep(1.1)
        self.assertEqual(self.ask(link).body, OLD)
        for target, fields, *expected in (
                ("/bucket/k", self.sign("GET", "/bucket/k", skew_s=-1000)[1], 403, "RequestTimeTooSkewed"),
                ("/bucket/k", self.sign("GET", "/bucket/k", skew_s=1200)[1], 403, "RequestTimeTooSkewed"),
                (expired, {}, 403, "AccessDenied"),
                (self.link(self.bob, "k", 604801), {}, 400, "AuthorizationQueryParametersError"),
                (link + "&acl", {}, 403, "SignatureDoesNotMatch"),
                (link + "&X-Amz-Expires=9", {}, 400, "InvalidURI"),
                (link, {"x-amz-acl": "private"}, 403, "AccessDenied"),
                (link, self.sign("GET", "/bucket/k")[1], 400, "InvalidArgument"),
                (self.link(self.bob, "k", Range="bytes=0-1"), {"Range": "bytes=0-1", "Connection": "Range"},
                 403, "AccessDenied"),
                (self.link(client(self.ports[0], KEYS["ann"], "s3"), "k"), {}, 400, "InvalidRequest")):
            self.assertEqual(code(self.ask(target, fields)), tuple(expected), target)
        self.assertEqual(self.seen, [])

    def test_errors_are_not_stored_and_cache_control_shortens(self):
        self.assertEqual(get(self.ann, "late"), "NoSuchKey")
        self.bucket.lines.append("Cache-Control: max-age=0, stale-while-revalidate=600")
        for self.bucket.objects["late"] in OLD, NEW:
            self.assertEqual(get(self.ann, "late"), self.bucket.objects["late"])

    def test_logs_and_listings_hold_no_secret(self):
        self.bucket.objects["logged"] = b"x"
        link, log = self.link(self.bob, "logged"), pathlib.Path(WORK, "log")
        self.assertEqual([self.ask(target).status for target in (link, link + "&a=%", link + "0")], [200, 400, 403])
        self.until(lambda: log.read_bytes().count(b"target=/bucket/logged") == 3)
        for text in log.read_bytes(), self.ask("/", port=1).body, self.ask("/metrics", port=1).body:
            self.assertNotRegex(text, b"dummy|" + link[-64:].encode())

    def test_sighup_reloads_the_keys(self):
        self.addCleanup(CREDENTIALS.write_text, PROFILES)
        self.assertEqual(get(client(self.ports[0], KEYS["cy"]), "none"), "InvalidAccessKeyId")
        CREDENTIALS.write_text(f"{PROFILES}[c]\naws_access_key_id=cy\naws_secret_access_key={KEYS['cy'].secret_key}")
        self.server.send_signal(signal.SIGHUP)
        self.until(lambda: get(client(self.ports[0], KEYS["cy"]), "none") == "NoSuchKey")

    def test_mistakes_in_the_configuration_are_refused(self):
        self.addCleanup(CREDENTIALS.write_text, PROFILES)
        for profiles, words, message in (
                (PROFILES, [self.there, "--memcache", "127.0.0.1:0"], "cannot be used with --s3"),
                (PROFILES, [self.there, "--preserve-host"], "cannot be used with --s3"),
                (PROFILES, [self.there + "/bucket"], "without a user or a bucket"),
                (PROFILES, [self.there, "--s3-domain", "cache.example:9000"], "without a port"),
                ("[a]\ndummy\n", [self.there], "credentials:2: expected")):
            CREDENTIALS.write_text(profiles)
            result = subprocess.run([os.environ["GOBLIN"], "serve", "--check-config", "--store", self.work + "/other",
                                     "--s3", *words], capture_output=True, text=True, check=False)
            self.assertEqual(result.returncode, 2)
            self.assertIn(message, result.stderr)
            self.assertNotIn("dummy", result.stderr)


class WithoutTtl(S3):
    more = "--origin-page", "64K"

    def test_a_head_fetches_no_body(self):
        self.cache("head")
        self.bucket.objects["head"] = NEW * 2
        self.assertEqual(self.bob.head_object(Bucket="bucket", Key="head")["ContentLength"], 2 * len(NEW))
        self.assertEqual(self.bob.head_object(Bucket="bucket", Key="head", Range="bytes=0-1")["ContentLength"], 2)
        self.assertEqual(self.bucket.sent, 0)

    def test_changes_and_permissions_count_at_once(self):
        self.cache("k")
        self.cache("k", NEW)
        self.bucket.lines = ["Last-Modified: Tue, 02 Jan 2024 00:00:00 GMT"]
        self.assertEqual(self.bob.get_object(Bucket="bucket", Key="k")["LastModified"].day, 2)
        self.assertEqual(self.bucket.sent, 0)
        self.bucket.owners["k"] = "cy"
        self.assertEqual([get(self.ann, "k"), get(self.bob, "k")], ["AccessDenied"] * 2)


class Restarted(S3):
    more = "--s3-ttl", "24h", "--origin-page", "64K"

    def test_a_lowered_ttl_applies_to_what_is_stored(self):
        self.cache("k")
        self.stop()
        self.start("--origin-page", "64K")
        self.setUp()
        self.assertEqual([get(self.ann, "k"), get(self.bob, "k")], ["NoSuchKey"] * 2)


class Writes(S3):
    log = pathlib.Path(WORK, "writes")
    more = "--s3-ttl", "10m", "--origin-page", "64K", "--access-log", str(log)

    def expect(self, key, data):
        self.assertEqual(self.bucket.objects.get(key, "NoSuchKey"), data)
        self.assertEqual([get(self.ann, key), get(self.bob, key)], [data] * 2)

    def test_every_write_invalidates_for_all_keys(self):
        self.cache("source", NEW)
        for number, (write, expected) in enumerate((
                (lambda **at: self.bob.put_object(**at, Body=NEW, Metadata={"a": "b  c", "a-b": ""}), NEW),
                (lambda **at: self.ann.put_object(**at, Body=b""), b""),
                (lambda **at: self.ask(self.link(self.bob, at["Key"], call="put_object"), {}, "PUT", NEW), NEW),
                (lambda **at: self.ann.copy_object(**at, CopySource="bucket/source"), NEW),
                (self.ann.delete_object, "NoSuchKey"),
                (lambda **at: self.ann.delete_objects(Bucket="bucket", Delete={"Objects": [{"Key": at["Key"]}]}),
                 "NoSuchKey"))):
            key = f"<é & {number}>"
            self.cache(key)
            write(Bucket="bucket", Key=key)
            self.expect(key, expected)
        self.seen.clear()
        self.assertEqual((get(self.ann, "source"), self.seen), (NEW, []))

    def test_a_batch_that_cannot_be_parsed_purges_the_bucket(self):
        self.cache("hidden")
        body = b'<!DOCTYPE d [<!ENTITY k "hidden">]><Delete><Object><Key>&k;</Key></Object></Delete>'
        self.ask("/bucket?delete", self.sign("POST", "/bucket?delete=", digest(body))[1], "POST", body)
        self.expect("hidden", "NoSuchKey")

    def test_a_multipart_upload_invalidates_when_it_ends(self):
        self.ann.upload_part(Bucket="bucket", Key="stays", UploadId="1", PartNumber=1, Body=NEW)
        for key in "stays", "leaves":
            go, target = threading.Event(), f"/bucket/{key}?uploadId=1"
            self.bucket.before_completion = lambda go=go: go.wait(60)
            response = self.begin(target, self.sign("POST", target)[1], "POST")
            if key == "leaves":
                with socket.fromfd(response.fileno(), socket.AF_INET, socket.SOCK_STREAM) as connection:
                    connection.shutdown(socket.SHUT_RDWR)
                self.until(lambda: b"target=/bucket/leaves" in self.log.read_bytes(),
                           "the cache to give the client up")
            self.cache(key)
            go.set()
            if key == "stays":
                response.read()
            else:
                self.until(lambda: get(self.bob, "leaves") == NEW)
            self.expect(key, NEW)

    def upload(self, key, trailer, change=lambda body: body, pieces=(NEW[:100_000], NEW[100_000:])):
        signer, fields = self.sign("PUT", f"/bucket/{key}", STREAMING + "-TRAILER" * bool(trailer))
        return self.ask(f"/bucket/{key}", fields, "PUT", change(signer.encode(pieces, trailer)))

    def test_chunked_uploads_arrive_intact(self):
        for key, trailer in ("signed", b""), ("trailer", b"x-amz-checksum-crc32:AAAA"):
            self.cache(key)
            self.assertEqual(self.upload(key, trailer).status, 200)
            self.expect(key, NEW)
        fields = self.sign("PUT", "/bucket/signed", "STREAMING-UNSIGNED-PAYLOAD-TRAILER")[1]
        self.ask("/bucket/signed", fields, "PUT", iter([b"2\r\nab\r\n0\r\na:b\r\n\r\n"]))
        self.expect("signed", b"ab")

    def test_a_bad_chunk_changes_nothing(self):
        self.cache("bad")
        for change, *expected in (
                (lambda body: body.replace(NEW[-9:], bytes(9)), 403, "SignatureDoesNotMatch"),
                (lambda body: body.replace(b"sum:1", b"sum:2"), 403, "SignatureDoesNotMatch"),
                (lambda body: body[:body.rindex(b"0;chunk")], 400, "IncompleteBody"),
                (lambda body: body[:body.rindex(b"x-amz-trailer")], 400, "IncompleteBody"),
                (lambda body: body + b"more", 400, "IncompleteBody"),
                (lambda body: b"1" + body, 400, "InvalidChunkSizeError")):
            self.assertEqual(code(self.upload("bad", b"sum:1", change)), tuple(expected))
        self.expect("bad", OLD)


def setUpModule():
    isolate(WORK)
    CREDENTIALS.parent.mkdir()
    CREDENTIALS.write_text(PROFILES)
