"""Runs scripts/studies on made-up results, and on copies of the real pages."""
import json
import shutil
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

    def studies(self, action: str, *arguments: str, error: str = "") -> str:
        """Runs the script, which must fail with `error` if that is given. Returns the page."""
        done = subprocess.run([sys.executable, "-B", HOUSE / "scripts/studies", action, self.name, *arguments,
                               *(f"--{option}={self.root}" for option in ("docs", "results", "build"))],
                              capture_output=True, text=True)
        self.assertEqual(done.returncode, 1 if error else 0, done.stderr)
        self.assertIn(error, done.stderr)
        self.assertNotIn("Traceback", done.stderr)
        return self.page.read_text()

    def fake_bench(self, script: str) -> None:
        (self.root / "goblin-bench").write_text(f"#!/bin/sh\n{script}\n")
        (self.root / "goblin-bench").chmod(0o755)


def cluster_rows(factor: float) -> list[dict[str, Any]]:
    """Goblin saturates at 64 clients. Its reads in a mixed case would do so at 16."""
    rows = []
    for system, leader_mode, scale in ("goblin", "lease", factor), ("etcd", "quorum", 0.1):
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
        self.assertIn("| leader write | 29.0k (14.5k to 58.0k) | **30.0** / 40.0 | 64 "
                      "| 2,900 (2,900 to 2,900) | 30.0 / 40.0 | 64 | 23k | 26 / 136 |", page)
        self.assertIn("| existing keys: reads | **20.0k** (10.0k to 40.0k) | **30.0** / **40.0** | 64 |", page)
        self.assertIn("| 64 |  |  |  | 26k | 1.38 / 10 |", page)
        self.assertEqual((self.root / "study/cluster_cross-dc_writes.svg").read_text(), "1")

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
        row = next(line for line in page.splitlines() if line.endswith("| 317 | 8 / 20.7 |"))
        for replacement in "", row.replace("317", "318"), "| leader delete | | | 317 | 8 / 20.7 |":
            self.page.write_text(page.replace(row, replacement))
            self.studies("check", error="lacks:\n  leader delete | 317 | 8 / 20.7\n")
        self.page.write_text(page)
        (self.root / "study/cluster_cross-dc_reads.svg").unlink()
        self.studies("check", error="lacks:\n  cluster_cross-dc_reads.svg\n")

    def test_a_failed_measurement_changes_neither_results_nor_page(self) -> None:
        page = self.studies("write")
        self.fake_bench("exit 3")
        self.assertEqual(self.studies("measure", error="run 1: goblin-bench ended with 3"), page)
        self.assertEqual(self.studies("write"), page)

    def test_a_measurement_replaces_the_results_and_shows_no_path(self) -> None:
        shutil.copytree(self.root / "ebay/run-00", self.root / "made-up", ignore=shutil.ignore_patterns("*.txt"))
        self.fake_bench(f'while [ "$1" != --out ]; do shift; done; cp {self.root}/made-up/* "$2"')
        page = self.studies("measure", "--runs=1", "--flags=--nodes 7")
        self.assertIn("One run.", page)
        self.assertIn("| leader write | 58.0k |", page)
        self.assertIn("--dir SCRATCH --nodes 7", page)
        self.assertNotIn(str(self.root), page)


if __name__ == "__main__":
    unittest.main()
