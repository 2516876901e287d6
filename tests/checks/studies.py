"""Tests scripts/studies, which runs benchmarks and writes their tables into docs/benchmarks.

That script divides a page into parts. For each part it keeps the JSON results of several runs, and
generates one marked block of the page from them. Its actions are `measure`, `write` and `check`.

No real benchmark runs here. A PageTest copies a real page to a temporary directory, stores made-up
results with keep(), runs the script, and inspects the page. For `measure`, a shell script takes the
place of goblin-bench. The tests check the computed figures, and that a failed measurement or
damaged results change neither the page nor the kept results. The class Pages checks that the real
pages have all their tables.
"""
import json
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from typing import Any

HOUSE = Path(__file__).resolve().parents[2]


class PageTest(unittest.TestCase):
    name = ""

    def setUp(self) -> None:
        self.root = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.root)
        self.page = Path(shutil.copy(HOUSE / f"docs/benchmarks/{self.name}-benchmarks.md", self.root))

    def keep(self, part: str, run: int, files: dict[str, Any]) -> None:
        directory = self.root / part / f"run-{run:02}"
        directory.mkdir(parents=True)
        (directory / "commands.txt").write_text(f"goblin-bench for {part}\n")
        for name, content in files.items():
            (directory / name).write_text(json.dumps(content))

    def command(self, action: str, *arguments: str) -> list[str]:
        return [sys.executable, "-B", str(HOUSE / "scripts/studies"), action, self.name, *arguments,
                *(f"--{option}={self.root}" for option in ("docs", "results", "build"))]

    def studies(self, action: str, *arguments: str, error: str = "") -> str:
        """Runs the script, which must fail with `error` if that is given. Returns the page."""
        done = subprocess.run(self.command(action, *arguments), capture_output=True, text=True)
        self.assertEqual(done.returncode, 1 if error else 0, done.stderr)
        self.assertIn(error, done.stderr)
        self.assertNotIn("Traceback", done.stderr)
        return self.page.read_text()

    def fake_bench(self, script: str) -> None:
        (self.root / "goblin-bench").write_text(f"#!/bin/sh\n{script}\n")
        (self.root / "goblin-bench").chmod(0o755)


class Pages(unittest.TestCase):
    """The real pages. These expectations are independent of the lists in scripts/studies."""

    def check_tables(self, name: str, columns: list[str], rows: list[int]) -> None:
        """Requires as many tables with all of `columns` as `rows` gives their lengths."""
        text = (HOUSE / f"docs/benchmarks/{name}-benchmarks.md").read_text()
        tables = [piece.splitlines() for piece in text.split("\n\n") if piece.startswith("|")]
        self.assertEqual([len(lines) - 2 for lines in tables if all(f"| {each} |" in lines[0] for each in columns)],
                         rows)

    def test_ebay_has_three_tables_beside_etcd(self) -> None:
        self.check_tables("cluster", ["Goblin, QPS", "etcd, QPS", "eBay's, QPS"], [9, 6, 9])

    def test_the_study_has_four_engines_a_full_size_and_a_real_link(self) -> None:
        best = ["`goblin`", "`rocksdb-tuned`", "The study's cache", "The study's RocksDB"]
        self.check_tables("study", [*best, "`goblin-fixed`", "`rocksdb`"], [7, 6])
        self.check_tables("study", best, [7, 6, 7, 6])
        self.check_tables("study", ["Goblin", "Minimal server on RocksDB", "Minimal server, all in RAM"], [10])

    def test_rocksdb_has_three_workloads_and_its_releases(self) -> None:
        self.check_tables("kv", ["Goblin, ops/s", "RocksDB, ops/s"], [5, 5, 5])
        self.check_tables("kv", ["6.29.5, ops/s", "7.8.3 debian", "8.5.3", "9.11.2", "10.9.1", "11.8.1"], [15])

    def test_every_plot_draws_goblin_in_its_colour(self) -> None:
        plots = list((HOUSE / "docs/benchmarks/study").glob("*.svg"))
        self.assertGreaterEqual(len(plots), 10)
        self.assertEqual([plot.name for plot in plots if "rgb(  0, 158, 115)" not in plot.read_text()], [])


def cluster_rows(factor: float, etcd_scale: float = 0.1) -> list[dict[str, Any]]:
    """Goblin saturates at 64 clients. Its reads in a mixed case would do so at 16."""
    rows = []
    for system, leader_mode, scale in ("goblin", "lease", factor), ("etcd", "quorum", etcd_scale):
        kinds = {("write", None), ("delete", None), ("follower-read", "stale"), ("leader-read", "quorum"),
                 ("leader-read", leader_mode),
                 *((case, mode) for case in ("read-existing", "read-absent") for mode in (None, leader_mode))}
        for case, mode in kinds:
            for pressure, clients, qps in (("low", 4, 300), ("extreme", 16, 5000), ("extreme", 64, 29000),
                                           ("extreme", 256, 30000)):
                rows.append({"system": system, "pressure": pressure, "case": case, "read_mode": mode,
                             "operation": "read" if mode else "write", "clients": clients,
                             "qps": scale * (20000 if mode and case.startswith("read-") else qps),
                             "p50_ms": 30, "p99_ms": 40, "round_trip_ms": 10.5, "failed": 0})
    return rows


class Cluster(PageTest):
    name = "cluster"

    def setUp(self) -> None:
        super().setUp()
        for run, factor in enumerate((2, 0.5, 1)):
            self.keep("ebay", run, {"cross-dc.json": cluster_rows(factor), "same-dc.json": cluster_rows(factor),
                                    "cluster_cross-dc_writes.svg": factor, "cluster_cross-dc_reads.svg": factor})

    def test_tables_have_medians_at_saturation_and_bold_losses(self) -> None:
        page = self.studies("write")
        self.assertIn("Medians of 3 runs", page)
        self.assertIn("| leader write | 29.0k (14.5k to 58.0k) | **30.0** | 40.0 | 64 "
                      "| 2,900 (2,900 to 2,900) | 30.0 | 40.0 | 64 | 23k | 26 | 136 |", page)
        self.assertIn("| existing keys: reads | **20.0k** (10.0k to 40.0k) | **30.0** | **40.0** | 64 |", page)
        self.assertIn("| 64 |  |  |  |  | 26k | 1.38 | 10 |", page)
        self.assertEqual((self.root / "study/cluster_cross-dc_writes.svg").read_text(), "1")

    def test_a_plot_shows_the_run_with_the_median_ratio(self) -> None:
        (self.root / "ebay/run-02/cross-dc.json").write_text(json.dumps(cluster_rows(1, etcd_scale=0.01)))
        self.studies("write")
        self.assertEqual((self.root / "study/cluster_cross-dc_writes.svg").read_text(), "2")

    def test_only_the_block_is_rewritten(self) -> None:
        before = self.page.read_text()
        after = self.studies("write")
        self.assertEqual(after.split("<!-- studies")[0], before.split("<!-- studies")[0])
        self.assertEqual(after.split("<!-- end -->")[1], before.split("<!-- end -->")[1])
        self.assertEqual(self.studies("write"), after)
        self.page.write_text(after.replace("<!-- end -->", ""))
        self.studies("write", error="the page lacks `<!-- studies: ebay -->` or its")

    def test_check_refuses_a_lost_row_figure_or_plot(self) -> None:
        page = self.studies("write")
        self.studies("check")
        row = next(line for line in page.splitlines() if line.endswith("| 317 | 8 | 20.7 |"))
        for replacement in ("", row.replace("317", "318"), "| leader delete | | | 317 | 8 | 20.7 |",
                            "| leader delete | | | 4 | | | 4 | 317 | 8 | 20.7 |"):
            self.page.write_text(page.replace(row, replacement))
            self.studies("check", error="lacks:\n  leader delete | 317 | 8 | 20.7\n")
        self.page.write_text(page)
        (self.root / "study/cluster_cross-dc_reads.svg").unlink()
        self.studies("check", error="lacks:\n  cluster_cross-dc_reads.svg\n")

    def test_a_failed_measurement_changes_neither_results_nor_page(self) -> None:
        page = self.studies("write")
        self.fake_bench("exit 3")
        self.assertEqual(self.studies("measure", error="run 1: goblin-bench ended with 3"), page)
        self.assertEqual(self.studies("write"), page)

    def test_unusable_results_do_not_replace_the_kept_ones(self) -> None:
        page = self.studies("write")
        self.fake_bench('while [ "$1" != --json ]; do shift; done; echo [] >"$2"')
        self.assertEqual(self.studies("measure", error="run 1: the results lack"), page)
        self.assertEqual(self.studies("write"), page)

    def test_damaged_results_change_neither_page_nor_plots(self) -> None:
        page = self.page.read_text()
        for content, error in (("[{", "run-02/same-dc.json is damaged"), ("[{}]", "lack 'system'"),
                               (json.dumps(cluster_rows(1)[1:]), "run-02 and run-00 have different rows")):
            (self.root / "ebay/run-02/same-dc.json").write_text(content)
            self.assertEqual(self.studies("write", error=error), page)
        (self.root / "ebay/run-02/same-dc.json").write_text(json.dumps(cluster_rows(1)))
        (self.root / "ebay/run-02/cluster_cross-dc_reads.svg").unlink()
        self.assertEqual(self.studies("write", error="cluster_cross-dc_reads.svg"), page)
        self.assertEqual(list(self.root.glob("study/*")), [])

    def test_a_signal_lets_the_benchmark_clean_up(self) -> None:
        cleaned = self.root / "cleaned"
        self.fake_bench(f"trap 'sleep 0.5; touch {cleaned}; exit 1' TERM; echo started\n"
                        "for _ in $(seq 600); do sleep 0.1; done")
        for number in signal.SIGINT, signal.SIGTERM:
            with subprocess.Popen(self.command("measure"), stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                                  text=True) as script:
                assert script.stdout
                next(line for line in script.stdout if line == "started\n")
                script.send_signal(number)
                self.assertEqual(script.communicate()[1], "studies: interrupted\n")
            self.assertEqual(script.returncode, 130)
            cleaned.unlink()

    def test_paths_may_contain_the_names_of_placeholders(self) -> None:
        scratch = self.root / "RESULTS/LIBS"
        self.fake_bench('while [ "$1" != --dir ]; do shift; done; touch "$2/used"; exit 3')
        self.studies("measure", f"--scratch={scratch}", error="ended with 3")
        self.assertTrue((scratch / "used").exists())
        self.studies("measure", "--flags=it's", error="--flags: No closing quotation")

    def test_a_measurement_replaces_the_results_and_shows_no_path(self) -> None:
        shutil.copytree(self.root / "ebay/run-00", self.root / "made-up", ignore=shutil.ignore_patterns("*.txt"))
        self.fake_bench(f'while [ "$1" != --out ]; do shift; done; cp {self.root}/made-up/* "$2"')
        page = self.studies("measure", "--runs=1", "--flags=--nodes 7")
        self.assertIn("One run.", page)
        self.assertIn("| leader write | 58.0k |", page)
        self.assertIn("--dir SCRATCH --nodes 7", page)
        self.assertNotIn(str(self.root), page)


def study_report(speeds: dict[str, int], scale: float, misses: int = 0) -> dict[str, Any]:
    summary = [{"name": name, "objects": 1000, "bytes": 1 << 30, "requests": 4000, "replay_bytes": 4 << 30,
                "populate_mib_s": 200, "replay_mib_s": speed, "ttlb_us": {"p99": 9}, "disk_ttlb_us": {"mean": 8},
                "rss_peak_bytes": 7 << 20, "memory_budget_bytes": 6 << 20,
                "link": {"storage_s": 1000 / speed, "wire_s": 40, "overlap_s": 1, "total_s": 39 + 1000 / speed,
                         "mib_s": 90}} for name, speed in speeds.items()]
    extras = [{"name": name, "misses": misses, "disk_requests": 1000, "disk_ttfb_us": {"mean": 2}} for name in speeds]
    return {"summary.json": {"engines": summary}, "metadata.json": {"engines": extras, "run": {"scale": scale}},
            "latency_cdf.svg": "", "throughput.svg": speeds["goblin"], "link.svg": ""}


def link_report(left_out: str) -> dict[str, Any]:
    rows = [{"work": work, "peer": peer, "mib_s": sum(rounds) / 2 if work == "get" else 1, "turns": 2,
             "runs": [{"mib_s": each} for each in rounds], "requests": 500, "seconds": 2, "throttled": True,
             "server_cpu_s": 0.5, "server_cpu_us_per_op": 1000, "first_byte_us": {"mean": 50, "p99": 70},
             "get_us": {"mean": 400, "p99": 900}} for work in ("warm", "get")
            for peer, rounds in (("goblin", (90, 110)), ("rocksdb", (95, 65)), ("null", (111, 111)))]
    return {"net.json": {"left_out": left_out, "rows": rows}}


class Study(PageTest):
    name = "study"

    def test_ratios_pair_the_engines_of_a_run_in_any_order(self) -> None:
        for run, speeds in enumerate(({"goblin": 500, "goblin-fixed": 50, "rocksdb": 100, "rocksdb-tuned": 250},
                                      {"rocksdb-tuned": 100, "goblin": 100, "goblin-fixed": 50, "rocksdb": 100},
                                      {"rocksdb": 100, "rocksdb-tuned": 50, "goblin": 200, "goblin-fixed": 50})):
            self.keep("sixteenth", run, study_report(speeds, 0.0625))
        page = self.studies("write", "sixteenth")
        self.assertIn("| replay | 2.00 (1.00 to 4.00) | 2.00 (1.00 to 5.00) | **0.50** (0.50 to 0.50) | 1.720 |", page)
        self.assertIn("| storage, s | 5.0 | 20.0 | 10.0 | 10.0 | 946.484 | 1,628.405 |", page)
        self.assertIn("| = total, s | 44.0 | 59.0 | 49.0 | 49.0 | 2,772.919 | 4,068.172 |", page)
        self.assertEqual((self.root / "study/throughput.svg").read_text(), "500")
        self.page.write_text(page.replace("| − overlap, s |", "| other |"))
        self.studies("check", "sixteenth", error="− overlap, s | 613.333 | 0")

    def test_full_size_names_its_scale_and_refuses_misses(self) -> None:
        self.keep("full", 1, study_report({"goblin": 300, "rocksdb-tuned": 100}, 0.9))
        page = self.studies("write", "full")
        self.assertIn("One run, at 0.9 of the study's size", page)
        self.assertIn("| replay | 3.00 | 1.720 |", page)
        self.keep("full", 2, study_report({"goblin": 300, "rocksdb-tuned": 100}, 0.9, misses=4))
        self.studies("write", "full", error="goblin missed 4 requests")

    def test_link_counts_rounds_and_refuses_a_missing_peer(self) -> None:
        self.keep("link", 1, link_report(""))
        page = self.studies("write", "link")
        self.assertIn("| Goblin's rate over this |  | 1.25 | **0.90** |", page)
        self.assertIn("| rounds that Goblin won |  | 1 of 2 | 0 of 2 |", page)
        self.assertIn("| server CPU, % of a core | 25.0 |", page)
        self.keep("link", 2, link_report("rocksdb (no library)"))
        self.studies("write", "link", error="left out rocksdb")


def kv_rows(builds: dict[tuple[str, str], float], page_cache_bytes: int = 1) -> dict[str, Any]:
    return {"kv.json": [
        {"engine": engine, "version": version, "workload": workload, "step": step, "qps": qps, "p99_us": qps / 10,
         "longest_gap_ms": 1, "write_amp": 2, "space_amp": 3, "cpu_us_per_op": 4, "puts": 10, "memory_bytes": 1 << 20,
         "page_cache_bytes": page_cache_bytes, "handicaps": ["assertions"] if "debian" in version else []}
        for (engine, version), qps in builds.items() for workload in ("byrx", "iobuf", "iodir")
        for step in ("fillseq", "overwritesome", "revrangeww", "fwdrangeww", "readww", "overwrite")]}


class Kv(PageTest):
    name = "kv"

    def test_a_workload_has_all_steps_and_needs_its_cgroup(self) -> None:
        builds = {("goblin-packed", "0.6.0"): 300.0, ("rocksdb-tuned", "11.8.1"): 400.0}
        self.keep("iobuf", 1, kv_rows(builds))
        page = self.studies("write", "iobuf")
        self.assertIn("| point reads (`readww`) | **0.75** | 300 | 400 |", page)
        self.assertIn("| point reads | Goblin | 30.0 | 1.0 | 2.0 | 3.0 | 4.0 |\n| point reads | RocksDB | 40.0 |", page)
        self.page.write_text(page.replace("| point reads (`readww`) | **0.75** |", "| other | **0.75** |"))
        self.studies("check", "iobuf", error="lacks:\n  point reads (`readww`)\n")
        self.keep("iobuf", 2, kv_rows(builds, page_cache_bytes=0))
        self.studies("write", "iobuf", error="without a cgroup")

    def test_every_run_needs_every_step(self) -> None:
        rows = kv_rows({("goblin", "0.6.0"): 500.0, ("rocksdb-tuned", "11.8.1"): 400.0})
        self.keep("byrx", 1, rows)
        self.keep("byrx", 2, {"kv.json": [row for row in rows["kv.json"] if row["step"] != "readww"]})
        self.studies("write", "byrx", error="different rows")

    def test_a_higher_cost_is_bold(self) -> None:
        self.keep("byrx", 1, kv_rows({("goblin", "0.6.0"): 500.0, ("rocksdb-tuned", "11.8.1"): 400.0}))
        self.assertIn("| point reads | Goblin | **50.0** | 1.0 |", self.studies("write", "byrx"))

    def test_releases_are_relative_to_the_oldest(self) -> None:
        self.keep("releases", 1, kv_rows({("rocksdb", "10.9.1"): 900, ("rocksdb", "6.29.5"): 1000,
                                          ("rocksdb", "7.8.3 debian"): 500}))
        page = self.studies("write", "releases")
        self.assertIn("| Step | 6.29.5, ops/s | 7.8.3 debian | 10.9.1 | Callaghan's 10.8 |", page)
        self.assertIn("| direct I/O: overwrites | 1,000 | 0.50 | 0.90 | 0.93 |", page)
