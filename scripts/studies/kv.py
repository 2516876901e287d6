"""Repeats Mark Callaghan's benchmark of RocksDB, for docs/benchmarks/kv-benchmarks.md.

The benchmark has three workloads, which differ in how the data is read (WORKLOADS). Each runs the
same five steps, such as a load or point reads (STEPS). The names of both are Callaghan's, and "the
original" is his publication.

PARTS lists the experiments for __main__.py. Each has a measure_* function, which runs goblin-bench,
and a write_* function, which turns the JSON results into Markdown. One part for each workload
compares Goblin with RocksDB. The part "releases" compares releases of RocksDB with each other, as
the original did.
"""
import statistics
from functools import partial
from typing import Any

from markdown import Error, bold_if, count_runs, median, paragraph, rate, ratio, ratios, spread, table
from parts import ROCKSDB, Part, Published, Results, Run, rocksdb_library

WORKLOADS = {"byrx": "all in memory", "iobuf": "buffered I/O", "iodir": "direct I/O"}
STEPS = {"fillseq": "load in key order", "revrangeww": "reverse scans", "fwdrangeww": "forward scans",
         "readww": "point reads", "overwrite": "overwrites"}
COSTS = {"p99, µs": "p99_us", "Longest stall, ms": "longest_gap_ms", "Write amplification": "write_amp",
         "Space amplification": "space_amp", "CPU, µs per op": "cpu_us_per_op"}

# A late release of each major version on conda-forge, but 7, which Debian has. The first is the
# original's base.
RELEASES = ("6.29.5", "8.5.3", "9.11.2=*default", "10.9.1=*default", ROCKSDB)

Row = dict[str, Any]


def original(workload: str, step: str) -> str:
    """Returns the rate of 10.8 over that of 6.29. The original's text has only one such figure."""
    if workload == "byrx":
        return "at least 1"
    return "0.93" if step == "overwrite" else "about 1"


def engines_of(workload: str) -> tuple[str, str]:
    return "goblin" if workload == "byrx" else "goblin-packed", "rocksdb-tuned"


def measure_workload(workload: str, run: Run) -> None:
    run.bench(f"kv --workload {workload} --engines {','.join(engines_of(workload))} --keys 2000000 "
              f"--io-memory-ratio 0.13 --duration 18 --warmup 2 --seed {run.number} "
              f"--rocksdb-lib {rocksdb_library(ROCKSDB)} --json RESULTS/kv.json")


def measure_releases(run: Run) -> None:
    """Some builds need jemalloc, which works only if it is loaded first. So all builds get it.

    The memtables shrink with the data. At their full size they would exceed the cgroup of iobuf.
    """
    libraries = [*map(rocksdb_library, RELEASES), "debian=librocksdb.so.7.8"]
    run.bench("kv --engines rocksdb --keys 500000 --io-memory-ratio 0.13 --memtable 4M --file-size 4M "
              f"--level-size 16M --duration 3 --warmup 0.5 --seed {run.number} "
              f"{' '.join(f'--rocksdb-lib {library}' for library in libraries)} --json RESULTS/kv.json",
              {"LD_PRELOAD": f"LIBS/{RELEASES[0]}/lib/libjemalloc.so.2"})


def load_rows(results: Results) -> list[Row]:
    runs = results.load("kv.json")
    results.require_same_rows(runs, "engine", "version", "workload", "step")
    rows = [row for run in runs for row in run]
    if any(row["workload"] == "iobuf" and not row["page_cache_bytes"] for row in rows):
        raise Error("iobuf ran without a cgroup, so the page cache held all data; run it as root")
    return rows


def select(rows: list[Row], **wanted: str) -> list[Row]:
    found = [row for row in rows if wanted.items() <= row.items()]
    if not found:
        raise Error(f"the results lack {' '.join(wanted.values())}")
    return found


def rates(rows: list[Row]) -> list[float]:
    return [row["qps"] for row in rows]


def cost_rows(step: str, ours: list[Row], theirs: list[Row]) -> list[list[str]]:
    """Returns a row of medians for each engine, with Goblin's in bold where they are the higher."""
    first, second = ([round(statistics.median(row[key] for row in each), 1) for key in COSTS.values()]
                     for each in (ours, theirs))
    return [[STEPS[step], "Goblin", *(bold_if(own > other, f"{own:,.1f}") for own, other in zip(first, second))],
            [STEPS[step], "RocksDB", *(f"{cost:,.1f}" for cost in second)]]


def step_label(step: str) -> str:
    return f"{STEPS[step]} (`{step}`)"


def release_label(workload: str, step: str) -> str:
    return f"{WORKLOADS[workload]}: {STEPS[step]}"


def write_workload(workload: str, results: Results) -> list[str]:
    rows = select(load_rows(results), workload=workload)
    engines = engines_of(workload)
    lines, costs = [], []
    for step in STEPS:
        ours, theirs = (select(rows, engine=engine, step=step) for engine in engines)
        lines.append([step_label(step), ratios(rates(ours), rates(theirs)),
                      spread(rates(ours), rate), spread(rates(theirs), rate)])
        costs += cost_rows(step, ours, theirs)
    overwrite = select(rows, engine=engines[1], step="overwrite")
    turnover = median((row["puts"] / select(rows, step="fillseq")[0]["puts"] for row in overwrite), "{:.1f}".format)
    return [f"### `{workload}`: {WORKLOADS[workload]}", results.commands(),
            paragraph(f"{count_runs(len(results.runs))}, against RocksDB {overwrite[0]['version']} with "
                      f"{overwrite[0]['memory_bytes'] >> 20:,} MiB for each engine. A ratio pairs the rates of one "
                      "run, and losses are **bold**. In `overwrite`, RocksDB "
                      f"takes {turnover} times as many puts as there are keys."),
            table(["Step", "Ratio", "Goblin, ops/s", "RocksDB, ops/s"], lines),
            table(["Step", "Engine", *COSTS], costs)]


def write_releases(results: Results) -> list[str]:
    rows = load_rows(results)
    base, *others = sorted({row["version"] for row in rows},
                           key=lambda version: [int(part) for part in version.split()[0].split(".")])
    lines = []
    for workload in WORKLOADS:
        for step in STEPS:
            first, *rest = (rates(select(rows, workload=workload, step=step, version=version))
                            for version in (base, *others))
            lines.append([release_label(workload, step), median(first, rate),
                          *(spread([a / b for a, b in zip(each, first, strict=True)], ratio) for each in rest),
                          original(workload, step)])
    with_assertions = sorted({row["version"] for row in rows if "assertions" in row["handicaps"]})
    return [results.commands(),
            paragraph(f"{count_runs(len(results.runs))}. Each rate is divided by that of {base} in the same run, "
                      "with Callaghan's settings but smaller memtables, files and levels, so that short steps "
                      "compact. All builds use jemalloc here, because some need it. They differ "
                      "in their compilers, and the steps are short, so a difference within the ranges says little. "
                      f"Builds with assertions: {', '.join(with_assertions) or 'none'}."),
            table(["Step", f"{base}, ops/s", *others, "Callaghan's 10.8"], lines)]


PARTS = [
    *(Part(workload, 3, partial(measure_workload, workload), partial(write_workload, workload),
           [Published(step_label(step)) for step in STEPS], rocksdb=[ROCKSDB]) for workload in WORKLOADS),
    Part("releases", 2, measure_releases, write_releases, rocksdb=RELEASES, published=[
        Published(release_label(workload, step), [original(workload, step)])
        for workload in WORKLOADS for step in STEPS]),
]
