"""What the server and `goblin top` report about misses, after workloads whose result is known."""
import json
import pathlib
import re
import urllib.parse

from observed import MIB, Case
from rig import Rig


def labelled(values, name):
    """The nonzero series of a metric, by their first label."""
    return {series.split('"')[1]: value for series, value in values.items()
            if series.startswith(name + "{") and value}


def names(prefix, count):
    return [f"{prefix}{n}" for n in range(count)]


class Misses(Case):
    def top(self):
        return self.goblin("top", f"127.0.0.1:{self.port}", "--once")

    def check_causes(self, values, **shares):
        causes = labelled(values, "cache_misses_total")
        self.assertEqual(sum(causes.values()), values["misses_total"])
        for cause in {*causes, *shares}:
            self.assertAlmostEqual(causes.get(cause, 0) / values["misses_total"], shares.get(cause, 0),
                                   delta=0.1, msg=causes)

    def test_a_cache_with_free_space_has_causes_but_no_age_and_no_curve(self):
        self.serve("--test-clock")
        self.set(names("brief", 300), 10, ttl_s=1000)
        self.set(names("gone", 100), 10)
        self.client.text(b"".join(b"delete gone%d\r\n" % n for n in range(100)) + b"debugtime 2000\r\n")
        self.get(names("brief", 300) + names("gone", 100) + names("new", 600))
        values = self.metrics()
        self.check_causes(values, expired=0.3, deleted=0.1, unknown=0.6)
        self.assertEqual(labelled(values, "cache_limit"), {"none": 1})
        self.assertNotRegex(" ".join(values), "eviction_age|expected_hit_ratio|cache_limit_bytes")
        self.assertRegex(self.top(), r"\nmisses: +\d+ % not seen lately, \d+ % expired, \d+ % deleted\n"
                                     r"limit: +Nothing is being evicted")

    def test_a_small_disk_predicts_a_larger_one(self):
        self.serve(size="16M")
        self.churn(1200, 30_000, 5000)
        before = self.metrics()
        measured = self.churn(1200, 30_000, 3000)
        values = self.metrics()
        self.check_causes(values - before, disk=1)
        self.assertEqual((labelled(values, "cache_limit"), values["cache_limit_bytes"]), ({"disk": 1}, 16 * MIB))
        curve = labelled(values, "cache_expected_hit_ratio")
        # All keys are equally popular, so the hit ratio is proportional to the size. With space for
        # all, only each key's first get misses: 15 % of all gets.
        for factor in "0.5", "1", "2":
            self.assertAlmostEqual(curve[factor], measured * float(factor), delta=0.15, msg=curve)
        self.assertGreater(curve["4"], 0.8)
        for text in self.top(), self.goblin("stats", "--server", f"127.0.0.1:{self.port}"):
            self.assertRegex(text, r"hit curve: +\d+ % at 8 MiB, \d+ % at 16 MiB, \d+ % at 32 MiB, \d+ % at 64 MiB\n")
            self.assertIn("For more hits, raise --store-size (now 16 MiB).", text)

    def test_keys_that_never_return_need_no_larger_cache(self):
        self.serve(size="16M")
        self.churn(10 ** 12, 30_000, 4000)
        self.check_causes(self.metrics(), unknown=1)
        self.assertIn("Even four times --store-size (now 16 MiB) would add few hits.", self.top())

    def test_the_age_is_the_time_without_a_use(self):
        self.serve("--test-clock", size="16M")
        self.set(names("old", 200), 50_000)
        self.client.text(b"debugtime 7200\r\n")
        for key in names("new", 200):
            if "cache_eviction_age_seconds" not in self.metrics():
                self.set([key], 50_000)
        self.assertAlmostEqual(self.metrics()["cache_eviction_age_seconds"], 7500, delta=310)
        self.assertAlmostEqual(int(self.client.stats(b"items")["items:1:evicted_time"]), 7500, delta=310)
        self.assertRegex(self.top(), r"evicted: +2h.* after the last use")

    def test_keys_that_fill_the_memory_name_that_flag(self):
        self.serve(size="256M")
        self.churn(80_000, 1, 80_000, "{:0250}")
        values = self.metrics()
        self.assertEqual(set(labelled(values, "cache_misses_total")), {"unknown", "memory"})
        self.assertEqual((labelled(values, "cache_limit"), values["cache_limit_bytes"]), ({"memory": 1}, 16 * MIB))
        self.assertIn("raise --memory (now 16 MiB)", self.top())

    def test_values_that_are_not_admitted_name_that_flag(self):
        for *options, advice in ("--admit", "second", "--admit all"), ("--write-budget", "1M", "--write-budget"):
            self.serve(*options, store=options[1])
            self.set(names("key", 3000), 8000)
            self.get(names("key", 1000))
            self.check_causes(self.metrics(), admission=1)
            self.assertIn(advice, self.top())


def hottest(response):
    return {entry["path"]: entry["share"] for entry in json.loads(response.body)["hot"]}


class HottestKeys(Case):
    def test_they_have_their_shares_and_stay_text(self):
        self.serve()
        self.assertEqual(hottest(self.request("/?hot")), {})
        odd = "\x1b[2J<b>\"é"
        self.set([odd], 1)
        self.get(self.random.choices([odd, "second", *names("cold", 100)], [500, 300] + 100 * [2], k=20_000))
        shares = hottest(self.request("/?hot&limit=2"))
        self.assertEqual(list(shares), [urllib.parse.quote(odd), "second"])
        for share, wanted in zip(shares.values(), (0.5, 0.3)):
            self.assertAlmostEqual(share, wanted, delta=0.09)
        self.assertEqual(list(hottest(self.request("/?hot&prefix=s"))), ["second"])
        self.assertRegex(self.goblin("top", f"127.0.0.1:{self.port}", "--keys", "--once"),
                         r"^of gets  key\n \d\d\.\d %  " + re.escape('\\x1b[2J<b>"é\n'))
        self.assertNotIn(b"<b>", self.request("/metrics").body)

    def test_a_long_key_is_marked_as_truncated(self):
        self.serve()
        self.until(lambda: self.request("/%00" + 300 * "k") and hottest(self.request("/?hot")), pause_s=0)
        self.assertIn("\\x00" + 255 * "k" + "...\n", self.goblin("top", f"127.0.0.1:{self.port}", "--keys", "--once"))

    def test_they_need_the_permission_to_list(self):
        pathlib.Path(self.work, "tokens").write_text("read a-token-that-may-read\nadmin a-token-that-may-do-all\n")
        reader, admin = ({"Authorization": "Bearer a-token-that-may-" + verb} for verb in ("read", "do-all"))
        self.serve("--http-tokens", "tokens", "--http-map", "/files/=public:", "--admin", "0", "--open", "memcache")
        self.get(self.random.choices(["public:a", "secret"], k=5000))
        self.assertEqual(self.request("/files/?hot").status, 401)
        self.assertEqual(list(hottest(self.request("/files/?hot", reader))), ["a"])
        self.port = self.server.ports["admin"]
        self.assertEqual(self.request("/?hot", reader).status, 403)
        self.assertEqual(set(hottest(self.request("/?hot", admin))), {"public%3Aa", "secret"})


class Origin(Rig):
    mode, more = "--origin", ("--admin", "0")

    def test_variants_count_for_their_url_and_queries_are_hidden(self):
        self.script(lambda o: o.reply(b"x", "Vary: Accept-Language"))
        self.until(lambda: all(self.poll(path) for path in 50 * ["/page", "/file?signature"]) and
                   len(hottest(self.poll("/?hot", port=1))) >= 2)
        self.assertEqual(set(hottest(self.poll("/?hot", port=1))), {"page", "file%3Fsignature"})
        self.assertEqual(set(hottest(self.poll("/?hot"))), {"page"})


class Proxy(Rig):
    def test_clients_of_a_proxy_get_no_keys(self):
        self.script(lambda o: o.reply(b"from the origin"))
        self.assertEqual(self.poll("/?hot").body, b"from the origin")
