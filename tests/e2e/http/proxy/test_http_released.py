"""Caches that a release filled. manual_record writes them into $OUTPUT, with GOBLIN as that release."""
import itertools
import json
import os
import pathlib
import random
import shutil
import subprocess

from rig import Rig
from s3_origin import KEYS, Bucket, client, isolate
from testbed import WORK

RELEASES = pathlib.Path(__file__).parents[3] / "releases"
FOREVER_S = 2_000_000_000
DATA = random.Random(3).randbytes(1000) * 40
RANGE = "bytes=0-39999"
NOWHERE = "http://127.0.0.1:1"
MODIFIED = "Last-Modified: Mon, 01 Jan 2001 00:00:00 GMT"


def answer(o):
    o.reply(DATA, 'ETag: "1"', "Accept-Ranges: bytes", control=f"max-age={FOREVER_S}")


def get(s3, key, **more):
    return s3.get_object(Bucket="bucket", Key=key, **more)["Body"].read()


class Cache(Rig):
    size_option = "32M"
    more = "--origin-page", "16K", "--admin", "0"

    def restart(self, between, *more):
        self.stop()
        between()
        self.start(*self.more, *more)

    def archives(self, name):
        found = sorted(RELEASES.glob(f"*/{name}"))
        self.assertGreaterEqual(len(found), 2)
        return found

    def unpack(self, archive, *more):
        def replace_store():
            shutil.rmtree(self.work + "/store")
            subprocess.run(["tar", "xf", archive], cwd=self.work, check=True)
        self.restart(replace_store, "--origin-moved-from", NOWHERE, *more)

    def postpone_expiry(self, prefix=""):
        """Keeps objects for years, which no option can do. That also makes their responses young."""
        goblin, store = os.environ["GOBLIN"], self.work + "/store"
        keys = [json.loads(line)["key"] for line in subprocess.check_output([goblin, "ls", store, "--json"]).splitlines()]
        keys = [key for key in keys if key.startswith(prefix)]
        subprocess.run([goblin, "touch", store, "--ttl", f"{FOREVER_S}s", *keys], check=True)

    def pack(self, name):
        """The origin's port differs in each run, so the store is first moved to a fixed one."""
        there, type(self).there = self.there, NOWHERE
        self.restart(lambda: None, "--origin-moved-from", there)
        self.restart(lambda: subprocess.run(["tar", "--create", "--sparse", "--owner=0", "--group=0", "--numeric-owner",
                                             "--xz", "--file", os.path.join(os.environ["OUTPUT"], name), "store"],
                                            cwd=self.work, check=True))


class Proxy(Cache):
    def manual_record(self):
        self.script(answer)
        self.ask("/whole")
        self.ask("/paged", {"Range": RANGE})
        self.stored("/whole")
        self.until(lambda: self.ask("/paged", {"Cache-Control": "only-if-cached"}).status == 200)
        self.script(lambda o: o.reply(DATA, MODIFIED, control=None))
        self.ask("/dated")
        self.settle()
        self.restart(lambda: self.postpone_expiry("/dated"))
        self.pack("proxy.txz")

    def test_a_lifetime_that_0_7_guessed_counts_as_stale(self):
        self.unpack(RELEASES / "0.7/proxy.txz")
        # It is not known whose file that is, so its date does not validate it.
        self.script(lambda o: o.reply(b"", status=304, control=None) if o.headers["If-Modified-Since"]
                    else o.reply(b"new", MODIFIED, control=None))
        for _ in range(2):
            self.assertEqual(self.ask("/dated").body, b"new")
            self.settle()
        self.assertEqual([fields["If-Modified-Since"] for _, _, fields in self.seen], [None, MODIFIED.split(": ")[1]])

    def test_all_is_served_from_the_store_but_the_pages_of_0_3(self):
        for archive in self.archives("proxy.txz"):
            self.unpack(archive)
            self.script(answer)
            self.assertEqual((self.ask("/whole").body, self.seen), (DATA, []))
            self.assertEqual(self.ask("/paged", {"Range": RANGE}).body, DATA)
            self.assertEqual(len(self.seen), 1 if archive.parent.name == "0.3" else 0)


class Origin(Cache):
    mode, more = "--origin", ("--admin", "0")

    def manual_record(self):
        self.restart(lambda: None, "--origin-redirects", "1")
        self.script(lambda o: o.reply(b"", "Location: /file", status=302, control=f"max-age={FOREVER_S}")
                    if o.target == "/moved" else answer(o))
        for target in "/whole", "/moved":
            self.ask(target)
            self.stored(target)
        self.script(lambda o: o.reply(b"", "Location: /file", status=302, control=f"max-age={FOREVER_S}")
                    if o.target == "/dated" else o.reply(DATA, MODIFIED, control=None))
        self.ask("/dated")
        self.settle()
        self.restart(lambda: self.postpone_expiry("dated"))
        self.pack("origin.txz")

    def test_a_guess_that_0_7_wrote_into_the_headers_is_fetched_again(self):
        self.unpack(RELEASES / "0.7/origin.txz", "--origin-redirects", "1")
        self.script(lambda o: o.reply(b"members only", status=401, control=None))
        self.assertEqual((self.ask("/moved").body, self.ask("/dated").status), (DATA, 401))
        self.assertEqual([fields["If-Modified-Since"] for _, _, fields in self.seen], [None])

    def test_all_is_served_from_the_store_if_no_redirects_are_followed(self):
        for archive in RELEASES.glob("*/origin.txz"):
            self.unpack(archive)
            self.script(answer)
            self.assertEqual((self.ask("/whole").body, self.seen), (DATA, []))

    def test_what_a_redirect_may_have_led_0_4_to_is_fetched_again(self):
        self.unpack(RELEASES / "0.4/origin.txz", "--origin-redirects", "1")
        self.script(lambda o: o.reply(b"members only", status=401) if o.target == "/moved" else answer(o))
        self.assertEqual((self.ask("/moved").status, self.ask("/whole").body), (401, DATA))
        self.assertEqual(self.stored("/whole").body, DATA)
        self.assertEqual([fields["If-None-Match"] for _, _, fields in self.seen], [None, None])


class S3(Cache):
    mode = "--s3"

    def fill_bucket(self):
        bucket = Bucket()
        bucket.objects.update(whole=DATA, paged=DATA, changed=DATA)
        self.script(bucket.answer)
        return bucket

    def manual_record(self):
        self.restart(lambda: None, "--s3-ttl", "1h")
        bucket, ann = self.fill_bucket(), client(self.ports[0], KEYS["ann"])
        def is_cached():
            bucket.sent = 0
            return get(ann, "whole") and get(ann, "changed") and get(ann, "paged", Range=RANGE) and bucket.sent == 0
        self.until(is_cached)
        self.restart(self.postpone_expiry, "--s3-ttl", "1h")
        self.pack("s3.txz")

    def test_its_objects_cost_no_bytes_for_any_reader(self):
        for archive, more in itertools.product(self.archives("s3.txz"), ((), ("--s3-ttl", "10m"))):
            self.unpack(archive, *more)
            bucket = self.fill_bucket()
            ann, cy = (client(self.ports[0], KEYS[user]) for user in ("ann", "cy"))
            for s3 in ann, cy, ann:
                self.assertEqual([get(s3, "whole"), get(s3, "paged"), get(s3, "paged", Range=RANGE)], [DATA] * 3)
            self.assertEqual(bucket.sent, 0)
            bucket.objects["changed"] = DATA[::-1]
            self.assertEqual(get(ann, "changed"), DATA[::-1])
            self.ask("/purge?url=/bucket/whole", method="POST", port=1)
            self.assertEqual((get(ann, "whole"), bucket.sent), (DATA, 2))


def setUpModule():
    isolate(WORK)
    pathlib.Path(WORK, ".aws").mkdir()
    pathlib.Path(WORK, ".aws", "credentials").write_text(
        f"[cy]\naws_access_key_id = cy\naws_secret_access_key = {KEYS['cy'].secret_key}\n")
