"""Repeats the benchmark that eBay published for its replicated key-value store, also named Goblin.

measure() runs goblin-bench on a cluster of this Goblin, and on etcd for comparison. write() turns
the JSON results into three tables and two plots for docs/benchmarks/cluster-benchmarks.md. The
tables show both systems next to eBay's figures, which are in TABLES. __main__.py calls both
functions through PARTS.

A table has a topology and a pressure. The topology places the nodes in one data centre (same-dc) or
in several (cross-dc). Low pressure means few clients. Extreme pressure is measured with several
numbers of clients, and the table shows the smallest number that saturates the system, that is,
reaches 95 % of its best rate. A case is one workload; a mixed case writes and reads at once, and
has a row for each.
"""
import statistics
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from markdown import Error, bold_if, count_runs, median, number, paragraph, rate, spread, table
from parts import Part, Published, Results, Run

SATURATED = 0.95  # as in the tables of goblin-bench
LATENCIES = ("p50, ms", "p99, ms")
PLOTS = {"cluster_cross-dc_writes.svg": "Writes by the number of clients",
         "cluster_cross-dc_reads.svg": "Reads by the number of clients"}

Row = dict[str, Any]


@dataclass(frozen=True)
class Line:
    """A row of the tables. A read mode is None for writes, and "" if the system has no such read."""
    label: str
    case: str
    goblin_mode: str | None = None
    etcd_mode: str | None = None


WRITE = Line("leader write", "write")
LEASE_READ = Line("leader read, lease", "leader-read", "lease", "")
QUORUM_READ = Line("leader read, quorum", "leader-read", "quorum", "quorum")
FOLLOWER_READ = Line("follower read", "follower-read", "stale", "stale")
EXISTING_WRITES = Line("existing keys: writes", "read-existing")
EXISTING_READS = Line("existing keys: reads", "read-existing", "lease", "quorum")
ABSENT_WRITES = Line("absent keys: writes", "read-absent")
ABSENT_READS = Line("absent keys: reads", "read-absent", "lease", "quorum")
DELETE = Line("leader delete", "delete")


@dataclass(frozen=True)
class Figures:
    qps: float
    p50_ms: float
    p99_ms: float

    def cells(self) -> list[str]:
        return [f"{self.qps / 1000:g}k" if self.qps > 3000 and self.qps % 100 == 0 else rate(self.qps),
                f"{self.p50_ms:g}", f"{self.p99_ms:g}"]


# eBay's tables, by topology and pressure. It gives "20s" as the p50 of ABSENT_WRITES in the first,
# which exceeds the p99 and is read as 20 ms.
TABLES: dict[tuple[str, str], dict[Line, Figures | None]] = {
    ("cross-dc", "extreme"): {
        WRITE: Figures(23000, 26, 136),
        LEASE_READ: Figures(26000, 1.38, 10),
        QUORUM_READ: None,
        FOLLOWER_READ: Figures(103000, 0.24, 1.07),
        EXISTING_WRITES: Figures(3800, 20.3, 38),
        EXISTING_READS: Figures(24400, 1, 13.4),
        ABSENT_WRITES: Figures(3300, 20, 38.5),
        ABSENT_READS: Figures(24000, 3.6, 25.6),
        DELETE: Figures(25000, 25.3, 39),
    },
    ("same-dc", "low"): {
        WRITE: Figures(319, 8, 21),
        EXISTING_WRITES: Figures(335, 8.4, 21.6),
        EXISTING_READS: Figures(1846, 0.06, 0.35),
        ABSENT_WRITES: Figures(336, 8.4, 21.6),
        ABSENT_READS: Figures(1881, 0.07, 0.36),
        DELETE: Figures(317, 8, 20.7),
    },
    ("cross-dc", "low"): {
        WRITE: Figures(215, 16.2, 26.4),
        LEASE_READ: Figures(1906, 0.25, 0.45),
        QUORUM_READ: None,
        FOLLOWER_READ: Figures(5105, 0.26, 0.53),
        EXISTING_WRITES: Figures(228, 18.2, 25.6),
        EXISTING_READS: Figures(1904, 0.24, 0.41),
        ABSENT_WRITES: Figures(227, 18.2, 26),
        ABSENT_READS: Figures(1911, 0.24, 0.4),
        DELETE: Figures(225, 16, 26),
    },
}


def measure(run: Run) -> None:
    common = "--duration 2 --keys 20000 --out RESULTS"
    run.bench(f"cluster --topology cross-dc --clients 16,64,256,1024 {common} --json RESULTS/cross-dc.json")
    run.bench("cluster --topology same-dc --pressure low --cases write,read-existing,read-absent,delete "
              f"{common} --json RESULTS/same-dc.json")


def select(runs: Sequence[list[Row]], system: str, pressure: str, line: Line) -> list[Row]:
    """Returns a row of each run: that with the fewest clients which saturates the system.

    Both rows of a mixed case have as many clients, and are chosen by their total rate.
    """
    mode = line.goblin_mode if system == "goblin" else line.etcd_mode
    if mode == "":
        return []
    case = [row for run in runs for row in run
            if (row["system"], row["pressure"], row["case"]) == (system, pressure, line.case)]
    own = [row for row in case if row["read_mode"] == mode]
    if not own:
        raise Error(f"the results lack {system}'s {line.label} at {pressure} pressure")
    counted = own if line.case == "leader-read" else case

    def total(clients: int) -> float:
        return sum(statistics.median(rates) for operation in ("read", "write", "delete")
                   if (rates := [row["qps"] for row in counted
                                 if (row["clients"], row["operation"]) == (clients, operation)]))

    totals = {row["clients"]: total(row["clients"]) for row in own}
    chosen = min(clients for clients in totals if totals[clients] >= SATURATED * max(totals.values()))
    return [row for row in own if row["clients"] == chosen]


def highest_rate(run: Sequence[Row], system: str, line: Line) -> float:
    """For a line that both systems run in the same mode."""
    return max(float(row["qps"]) for row in run
               if (row["system"], row["case"], row["read_mode"]) == (system, line.case, line.goblin_mode))


def medians(rows: Sequence[Row]) -> Figures:
    return Figures(*(statistics.median(row[key] for row in rows) for key in ("qps", "p50_ms", "p99_ms")))


def cells(rows: Sequence[Row], peers: Sequence[Figures]) -> list[str]:
    """Returns a system's cells, in bold where one of `peers` did better."""
    if not rows:
        return ["", "", "", ""]
    own = medians(rows)
    p50 = bold_if(any(peer.p50_ms < own.p50_ms for peer in peers), number(own.p50_ms))
    p99 = bold_if(any(peer.p99_ms < own.p99_ms for peer in peers), number(own.p99_ms))
    return [spread([row["qps"] for row in rows], rate, max((peer.qps for peer in peers), default=0)),
            p50, p99, f"{rows[0]['clients']:,}"]


def write_table(runs: Sequence[list[Row]], topology: str, pressure: str) -> list[str]:
    rows = []
    for line, ebay in TABLES[topology, pressure].items():
        goblin, etcd = (select(runs, system, pressure, line) for system in ("goblin", "etcd"))
        peers = ([medians(etcd)] if etcd else []) + ([ebay] if ebay else [])
        rows.append([line.label, *cells(goblin, peers), *cells(etcd, []), *(ebay.cells() if ebay else ["", "", ""])])
    place = "Across data centres" if topology == "cross-dc" else "In one data centre"
    round_trip = median(row["round_trip_ms"] for run in runs for row in run if row["pressure"] == pressure)
    return [f"### {place}, {pressure} pressure",
            f"The round trip to the farthest node was {round_trip} ms.",
            table(["Case", "Goblin, QPS", *LATENCIES, "Clients", "etcd, QPS", *LATENCIES, "Clients",
                   "eBay's, QPS", *LATENCIES], rows)]


def write(results: Results) -> list[str]:
    runs = {topology: results.load(f"{topology}.json") for topology in ("cross-dc", "same-dc")}
    for each in runs.values():
        results.require_same_rows(each, "system", "pressure", "case", "read_mode", "operation", "clients")
    failed = {system: sum(row["failed"] for each in runs.values() for run in each for row in run
                          if row["system"] == system) for system in ("goblin", "etcd")}
    pieces = [results.commands(), paragraph(
        f"{count_runs(len(results.runs))}. Goblin's figures are **bold** where etcd's or eBay's are better. "
        "The rows for existing and absent keys read during writes; there Goblin reads under a lease, and etcd, "
        f"which has none, asks a majority. Failed requests: {failed['goblin']:,} with Goblin, "
        f"{failed['etcd']:,} with etcd.")]
    for topology, pressure in TABLES:
        pieces += write_table(runs[topology], topology, pressure)
    pieces += ["### By the number of clients",
               "Each plot shows the run with the median ratio. Its title compares the highest rates measured."]
    for (name, description), line in zip(PLOTS.items(), (WRITE, QUORUM_READ)):
        leads = [highest_rate(run, "goblin", line) / highest_rate(run, "etcd", line) for run in runs["cross-dc"]]
        pieces.append(results.plot(name, description, leads))
    return pieces


PARTS = [Part("ebay", 3, measure, write, plots=list(PLOTS), published=[
    Published(line.label, ebay.cells(), blanks=4 if line.etcd_mode == "" else 0)
    for lines in TABLES.values() for line, ebay in lines.items() if ebay])]
