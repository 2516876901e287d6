"""Repeats a published study of large objects, for docs/benchmarks/study-benchmarks.md.

"The study" compared another object cache with RocksDB. It loaded a set of objects, replayed
requests for them, and computed the throughput through an ideal network link. That link's total time
is the time in storage, plus the time on the wire, minus the time in which both overlap. The tables
here show the study's figures next to ours. An engine is one configuration of Goblin or of RocksDB.

PARTS lists three experiments for __main__.py: the study at a sixteenth of its size, the study at
full size (or as large as the disk allows), and servers behind a real, rate-limited link. Each has a
measure_* function, which runs goblin-bench, and a write_* function, which turns the JSON results
into Markdown.
"""
import math
import shutil
from collections.abc import Callable, Sequence
from typing import Any

from markdown import Error, count_runs, number, paragraph, ratios, spread, table
from parts import ROCKSDB, Part, Published, Results, Run, rocksdb_library

MIB = 1 << 20
GIB = 1 << 30
FULL_SIZE_DISK_GIB = 73  # one engine's files, which peak at 71 GiB, and reads.csv
LINK_MIB_S = 937e6 / 8 / MIB
ENGINES = ("goblin", "goblin-fixed", "rocksdb", "rocksdb-tuned", "rocksdb-blob-tuned")
PAIRS = (("goblin", "rocksdb-tuned"), ("goblin", "rocksdb-blob-tuned"),
         ("goblin", "rocksdb"), ("goblin-fixed", "rocksdb"))
PLOTS = {"latency_cdf.svg": "Latency distributions", "throughput.svg": "Throughput over time",
         "link.svg": "Throughput through an ideal link"}

Record = dict[str, Any]
Figure = Callable[[Record], float]

# The rows of each table. Their cells are the figures of the study's cache and of its RocksDB.
FIGURES: list[tuple[Published, Figure]] = [
    (Published("load, MiB/s", ("", "")), lambda e: e["populate_mib_s"]),
    (Published("replay, MiB/s", ("287.9", "167.4")), lambda e: e["replay_mib_s"]),
    (Published("requests that read the disk, %", ("", "")), lambda e: 100 * e["disk_requests"] / e["requests"]),
    (Published("their first byte, mean µs", ("12.916", "320.988")), lambda e: e["disk_ttfb_us"]["mean"]),
    (Published("their last byte, mean µs", ("320.908", "320.988")), lambda e: e["disk_ttlb_us"]["mean"]),
    (Published("last byte of all requests, p99 µs", ("", "")), lambda e: e["ttlb_us"]["p99"]),
    (Published("peak RSS, MiB", ("", "")), lambda e: e["rss_peak_bytes"] / MIB),
]
ACCOUNTS: list[tuple[Published, Figure]] = [
    (Published("storage, s", ("946.484", "1,628.405")), lambda e: e["link"]["storage_s"]),
    (Published("+ wire, s", ("2,439.768", "2,439.767")), lambda e: e["link"]["wire_s"]),
    (Published("− overlap, s", ("613.333", "0")), lambda e: e["link"]["overlap_s"]),
    (Published("= total, s", ("2,772.919", "4,068.172")), lambda e: e["link"]["total_s"]),
    (Published("overlap, % of the wire", ("25.1", "0")), lambda e: 100 * e["link"]["overlap_s"] / e["link"]["wire_s"]),
    (Published("delivered, MiB/s", ("98.28", "66.99")), lambda e: e["link"]["mib_s"]),
]
RATIOS: list[tuple[Published, Figure]] = [
    (Published("load", ("1.313",)), lambda e: e["populate_mib_s"]),
    (Published("replay", ("1.720",)), lambda e: e["replay_mib_s"]),
    (Published("through the ideal link", ("1.467",)), lambda e: e["link"]["mib_s"]),
]
PUBLISHED = [row for row, _ in FIGURES + ACCOUNTS + RATIOS if any(row.cells)]


def run_study(run: Run, flags: str, engines: Sequence[str]) -> None:
    """Loading is not interleaved, so each run begins with another engine."""
    first = (run.number - 1) % len(engines)
    run.bench(f"study {flags} --engines {','.join([*engines[first:], *engines[:first]])} --no-controls --no-fio "
              f"--rocksdb-lib {rocksdb_library(ROCKSDB)} --out RESULTS")
    (run.directory / "reads.csv").unlink()


def measure_sixteenth(run: Run) -> None:
    run_study(run, "--scale 0.0625", ENGINES)


def largest_scale(free_bytes: int) -> float:
    scale = min(1, math.floor(100 * free_bytes / GIB / FULL_SIZE_DISK_GIB) / 100)
    if scale <= 0.0625:
        raise Error(f"only {free_bytes / GIB:.1f} GiB of disk are free, and the full size needs {FULL_SIZE_DISK_GIB}")
    return scale


def measure_full(run: Run) -> None:
    scale = largest_scale(shutil.disk_usage(run.scratch).free)
    run_study(run, f"--scale {scale:g} --cap study --sequential", PAIRS[0])


def load_engines(results: Results) -> dict[str, list[Record]]:
    """Returns each engine's figures in every run, from both files of the report."""
    engines: dict[str, list[Record]] = {name: [] for name in ENGINES}
    summaries = results.load("summary.json")
    results.require_same_rows([summary["engines"] for summary in summaries], "name")
    for summary, metadata in zip(summaries, results.load("metadata.json")):
        for engine, extras in zip(summary["engines"], metadata["engines"], strict=True):
            if extras["misses"]:
                raise Error(f"{engine['name']} missed {extras['misses']} requests, so its rates do not count")
            engines.setdefault(engine["name"], []).append(engine | extras)
    return {name: runs for name, runs in engines.items() if runs}


def write_tables(engines: dict[str, list[Record]]) -> list[str]:
    def values(name: str, figure: Figure) -> list[float]:
        return [figure(run) for run in engines[name]]

    columns = [*(f"`{name}`" for name in engines), "The study's cache", "The study's RocksDB"]
    pairs = [pair for pair in PAIRS if set(pair) <= set(engines)]
    by_total = {name: sorted(runs, key=lambda run: run["link"]["total_s"]) for name, runs in engines.items()}
    middle = [runs[(len(runs) - 1) // 2] for runs in by_total.values()]
    return [
        table(["Ratio", *(f"`{ours}` over `{theirs}`" for ours, theirs in pairs), "The study's"],
              [[row.label, *(ratios(values(ours, figure), values(theirs, figure)) for ours, theirs in pairs),
                *row.cells] for row, figure in RATIOS]),
        table(["Figure", *columns], [[row.label, *(spread(values(name, figure)) for name in engines), *row.cells]
                                     for row, figure in FIGURES]),
        f"Through an ideal link of 937 Mbit/s, which carries {LINK_MIB_S:.1f} MiB/s"
        + (", in each engine's median run:" if any(len(runs) > 1 for runs in engines.values()) else ":"),
        table(["Accounting", *columns], [[row.label, *(f"{figure(run):,.1f}" for run in middle), *row.cells]
                                         for row, figure in ACCOUNTS]),
    ]


def describe(results: Results, goblin: Record) -> str:
    scale = results.load("metadata.json")[0]["run"]["scale"]
    size = "the study's full size" if scale == 1 else f"{scale:g} of the study's size"
    return (f"{count_runs(len(results.runs))}, at {size}: {goblin['objects']:,} objects "
            f"({number(goblin['bytes'] / GIB)} GiB), {goblin['requests']:,} requests "
            f"({number(goblin['replay_bytes'] / GIB)} GiB) and {goblin['memory_budget_bytes'] / MIB:,.0f} MiB of "
            "memory. The study's figures are from one run at full size on its own host.")


def write_sixteenth(results: Results) -> list[str]:
    engines = load_engines(results)
    leads = [ours["replay_mib_s"] / theirs["replay_mib_s"]
             for ours, theirs in zip(engines["goblin"], engines["rocksdb-tuned"], strict=True)]
    return [results.commands(),
            paragraph(f"{describe(results, engines['goblin'][0])} The engines take turns over the slices of the "
                      "schedule, and a ratio pairs the figures of one run. Losses are **bold**."),
            *write_tables(engines),
            "The plots show the run with the median ratio of the replays.",
            *(results.plot(name, description, leads) for name, description in PLOTS.items())]


def write_full(results: Results) -> list[str]:
    engines = load_engines(results)
    return ["## Under the study's limits", results.commands(),
            paragraph(f"{describe(results, engines['goblin'][0])} Cgroups impose the study's 8 GiB of RAM, and "
                      "its 33,542 reads and 16,771 writes a second. The engines run one after the other, so a change "
                      "in the drive's speed affects the ratios. The scale is the largest, up to 1, at which the disk "
                      f"holds one engine: {FULL_SIZE_DISK_GIB} GiB at full size, where `rocksdb` would need 137."),
            *write_tables(engines)]


SERVERS = {"goblin": "Goblin", "rocksdb": "Minimal server on RocksDB", "null": "Minimal server, all in RAM"}
LINK_FIGURES: list[tuple[Published, Figure]] = [
    (Published("delivered, MiB/s"), lambda row: row["mib_s"]),
    (Published("share of the link, %"), lambda row: 100 * row["mib_s"] / LINK_MIB_S),
    (Published("server CPU, µs per request"), lambda row: row["server_cpu_us_per_op"]),
    (Published("server CPU, % of a core"), lambda row: 100 * row["server_cpu_s"] / row["seconds"]),
    (Published("first byte, mean µs"), lambda row: row["first_byte_us"]["mean"]),
    (Published("first byte, p99 µs"), lambda row: row["first_byte_us"]["p99"]),
    (Published("last byte, mean µs"), lambda row: row["get_us"]["mean"]),
    (Published("last byte, p99 µs"), lambda row: row["get_us"]["p99"]),
]


def measure_link(run: Run) -> None:
    run.bench("net --cases link --link-mtu 9001 --pin --rounds 10 --duration 1 "
              f"--rocksdb-lib {rocksdb_library(ROCKSDB)} --json RESULTS/net.json")


def write_link(results: Results) -> list[str]:
    reports = results.load("net.json")
    if left_out := next((report["left_out"] for report in reports if report["left_out"]), ""):
        raise Error(f"goblin-bench left out {left_out}")
    results.require_same_rows([report["rows"] for report in reports], "work", "peer")
    servers = {peer: [row for report in reports for row in report["rows"]
                      if (row["work"], row["peer"]) == ("get", peer)] for peer in SERVERS}
    rates = {peer: [row["mib_s"] for row in rows] for peer, rows in servers.items()}
    rounds = {peer: [each["mib_s"] for row in rows for each in row["runs"]] for peer, rows in servers.items()}
    peers = list(SERVERS)[1:]
    wins = [sum(ours > theirs for ours, theirs in zip(rounds["goblin"], rounds[peer])) for peer in peers]
    is_limited = all(row["throttled"] for rows in servers.values() for row in rows)
    return ["## Behind a real link", results.commands(),
            paragraph("The study only simulated its link. Here one HTTP connection crosses "
                      "two network namespaces, and the kernel shapes the servers' packets to 937 Mbit/s. Frames are "
                      "jumbo, to keep the shaping from taking the CPU; after a pause, 90 µs of traffic leave at once. "
                      f"Goblin and RocksDB have memory for 8% of the corpus, and run "
                      f"{'with' if is_limited else 'without'} the study's IOPS limits. The server with all in RAM "
                      "shows what the link and the client allow. A server's CPU time includes the packets that the "
                      "kernel handles while it runs."),
            paragraph(f"{count_runs(len(reports))}. In a run, each server gets the same "
                      f"{servers['goblin'][0]['requests']:,} requests, "
                      f"in {servers['goblin'][0]['turns']} interleaved rounds."),
            table(["Figure", *SERVERS.values()],
                  [["Goblin's rate over this", "", *(ratios(rates["goblin"], rates[peer]) for peer in peers)],
                   ["rounds that Goblin won", "", *(f"{count} of {len(rounds['goblin'])}" for count in wins)],
                   *([row.label, *(spread([figure(run) for run in runs]) for runs in servers.values())]
                     for row, figure in LINK_FIGURES)])]


PARTS = [
    Part("sixteenth", 3, measure_sixteenth, write_sixteenth, PUBLISHED, list(PLOTS), [ROCKSDB]),
    Part("link", 3, measure_link, write_link, [row for row, _ in LINK_FIGURES], rocksdb=[ROCKSDB]),
    Part("full", 1, measure_full, write_full, PUBLISHED, rocksdb=[ROCKSDB]),
]
