"""Tests the server's status page, /status, in a headless Chromium.

The page draws itself with JavaScript from the server's metrics, so each test sends requests to a
server and then inspects the rendered document. The page must explain evictions, and show no figure
that it does not know. It may show the hot keys, those that are read most, only on request (#hot),
and must escape them. Its charts must include the time before the page was opened. A tier is the
source of a get's value, such as RAM, or a miss.
"""
import os
import re
import subprocess
import time
import urllib.request

from observed import Case
from testbed import need_tools

need_tools("chromium")


class Page(Case):
    def browse(self, target):
        dom = subprocess.run(
            ["chromium", "--headless", *["--no-sandbox"] * (os.geteuid() == 0), "--disable-gpu", "--no-first-run",
             "--disable-background-networking", "--disable-component-update", "--disable-sync",
             f"--user-data-dir={self.work}/profile", "--virtual-time-budget=3000", "--dump-dom",
             f"http://127.0.0.1:{self.port}{target}"],
            capture_output=True, text=True, timeout=120, check=True).stdout
        main = re.search(r"<main.*</main>", dom, re.S)[0]
        self.assertNotRegex(main, "undefined|NaN")
        return main

    def test_it_shows_only_known_figures_and_keys_on_request(self):
        self.serve(size="16M")
        self.get(1000 * ["<b>key"])
        page = self.browse("/status")
        self.assertIn("Nothing is being evicted", page)
        self.assertNotRegex(page, 'last use|<polyline|&gt;key')
        self.churn(1200, 30_000, 5000)
        self.get(1000 * ["<b>key"])
        page = self.browse("/status#hot")
        for text in ("raise --store-size (now 16 MiB)", "evicted for disk space", "after their last use",
                     "<polyline", "16 MiB (now)", "64 MiB", "<td>&lt;b&gt;key</td>"):
            self.assertIn(text, page)

    def test_it_opens_with_the_fall_of_the_hit_ratio_in_its_charts(self):
        self.serve(size="16M")
        self.set(["there"], 100)
        for key, tier in ("there", "ram"), ("absent", "miss"):
            self.get(1000 * [key])
            self.await_sample(f'goblin_request_seconds_count{{op="get",tier="{tier}"}}', 1000)
        page = self.browse("/status")
        tiers, times = (re.search(f'aria-label="{name}".*?</svg>', page)[0] for name in ("tiers", "times"))
        hits = re.search(r'<path d="([^"]*)" fill="var\(--c\)"', tiers)[1]
        heights = [float(y) for y in re.findall(r" ([0-9.]+)", hits)]
        self.assertEqual((heights[0], heights[-3]), (8, 142))  # from the top to the foot
        self.assertIn("50.0 % of 2k gets in the last", page)
        self.assertRegex(times, r'(?s)>10 µs<.*>100 µs<.*>1 ms<.*<path d="M')
        for tick in re.findall(r'text-anchor="end">([0-9][^<]*)<', re.search('aria-label="rate".*?</svg>', page)[0]):
            self.assertRegex(tick, r"^1?[0-9]0*$|^1\.[02468]k$|^1?[0-9]k$")

    def await_sample(self, name, value):
        deadline = time.monotonic() + 60
        while True:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.port}/metrics?history") as answer:
                series = {words[0]: words[1:] for words in map(str.split, answer.read().decode().splitlines())}
            if series[name][-1:] == [str(value)]:
                return
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.1)
