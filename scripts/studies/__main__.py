"""Repeats benchmarks that others have published, and writes the results to docs/benchmarks.

    python3 -B scripts/studies measure PAGE [PART...]   measure, keep the results, and write
    python3 -B scripts/studies write PAGE [PART...]     write from the kept results
    python3 -B scripts/studies check PAGE [PART...]     fail if a published row or plot is missing

PAGE is cluster, study or kv, and stands for the file PAGE-benchmarks.md. A part is one experiment
of a page. It runs goblin-bench, usually several times, and generates one block of the page; the
text outside the blocks is left alone. Without a PART, all parts of the page are used.

A published row is a table row of the original benchmark. The page must show each such row, with our
figures next to the original's, so that no unfavourable result can be left out unnoticed.
"""
import argparse
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import cluster
import kv
import objects
from markdown import Error, find_block, replace_block, table_rows
from parts import STOP_SIGNALS, Part, Results, Run, rocksdb_prefix

ROOT = Path(__file__).resolve().parents[2]
PAGES = {"cluster": cluster.PARTS, "study": objects.PARTS, "kv": kv.PARTS}


def install_rocksdb(release: str, libraries: Path) -> None:
    """Installs a release such as 11.8.1, or 11.8.1=*default for one of its builds."""
    prefix = libraries / rocksdb_prefix(release)
    if not (prefix / "lib/librocksdb.so").exists():
        if not shutil.which("micromamba"):
            raise Error("micromamba is needed to install RocksDB from conda-forge")
        subprocess.run(["micromamba", "create", "-q", "-y", "-p", prefix, "-c", "conda-forge", f"rocksdb={release}"],
                       check=True)


def render(part: Part, directory: Path) -> tuple[list[str], dict[str, bytes]]:
    """Returns the pieces of a block and its plots, from the runs in `directory`."""
    results = Results(sorted(directory.glob("run-*")))
    if not results.runs:
        raise Error(f"{directory} has no results; measure first")
    try:
        return part.write(results), results.plots
    except KeyError as error:
        raise Error(f"the results in {directory} lack {error}") from error
    except (IndexError, TypeError, ValueError, ZeroDivisionError) as error:
        raise Error(f"the results in {directory} are incomplete: {error}") from error


def measure(part: Part, options: argparse.Namespace) -> None:
    """Replaces the kept results of `part`, but only if all its runs succeed and suit the page."""
    libraries = options.results / "rocksdb"
    for release in part.rocksdb:
        install_rocksdb(release, libraries)
    kept, new = options.results / part.name, options.results / f"{part.name}.new"
    shutil.rmtree(new, ignore_errors=True)
    scratch = options.scratch or options.results / "scratch"
    scratch.mkdir(parents=True, exist_ok=True)
    for number in range(1, (options.runs or part.runs) + 1):
        unfinished = new / "unfinished"
        unfinished.mkdir(parents=True)
        try:
            part.measure(Run(unfinished, number, options.build / "goblin-bench", scratch, libraries, options.flags))
            unfinished.rename(new / f"run-{number:02}")
            render(part, new)
        except (Error, OSError) as error:
            raise Error(f"run {number}: {error}; the results so far are in {new}") from error
    old = options.results / f"{part.name}.old"
    shutil.rmtree(old, ignore_errors=True)
    if kept.exists():
        kept.rename(old)
    new.rename(kept)
    shutil.rmtree(old, ignore_errors=True)


def write(part: Part, page: Path, results: Path) -> None:
    pieces, plots = render(part, results / part.name)
    text = replace_block(page.read_text(encoding="utf-8"), part.name, pieces)
    for name, content in plots.items():
        (page.parent / "study").mkdir(exist_ok=True)
        (page.parent / "study" / name).write_bytes(content)
    page.write_text(text, encoding="utf-8")


def check(part: Part, page: Path) -> None:
    """Requires a table row for each published one, with the original's figures and ours."""
    text = page.read_text(encoding="utf-8")
    block = text[find_block(text, part.name)]
    rows = table_rows(block)
    missing = []
    for published in part.published:
        for row in rows:
            ours = list(row[1:])
            if row[0] == published.label and all(cell in ours for cell in published.cells):
                for cell in published.cells:
                    ours.remove(cell)
                if ours and sum(not re.search(r"\d", cell) for cell in ours) <= published.blanks:
                    rows.remove(row)
                    break
        else:
            missing.append(" | ".join([published.label, *published.cells]))
    missing += [name for name in part.plots
                if f"(study/{name})" not in block or not (page.parent / "study" / name).exists()]
    if missing:
        raise Error(f"{page.name} lacks:\n  " + "\n  ".join(missing))


def parse_options() -> argparse.Namespace:
    def absolute(text: str) -> Path:
        return Path(text).resolve()

    parser = argparse.ArgumentParser("scripts/studies", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("action", choices=["measure", "write", "check"])
    parser.add_argument("page", choices=PAGES)
    parser.add_argument("parts", nargs="*", help="; ".join(
        f"{page}: {', '.join(part.name for part in parts)}" for page, parts in PAGES.items()))
    parser.add_argument("--build", type=absolute, default=ROOT / "build/release", help="default: build/release")
    parser.add_argument("--results", type=absolute, default=ROOT / "build/studies", help="default: build/studies")
    parser.add_argument("--scratch", type=absolute, help="on the drive to measure (default: RESULTS/scratch)")
    parser.add_argument("--docs", type=absolute, default=ROOT / "docs/benchmarks", help="default: docs/benchmarks")
    parser.add_argument("--runs", type=int, choices=range(1, 100), metavar="N", help="default: set by each part")
    parser.add_argument("--flags", default="",
                        help="appended to every command, such as --flags='--duration 30' for the pages cluster and kv")
    options = parser.parse_intermixed_args()
    for name in set(options.parts) - {part.name for part in PAGES[options.page]}:
        parser.error(f"the page {options.page} has no part {name}")
    return options


def main() -> int:
    options = parse_options()
    page = options.docs / f"{options.page}-benchmarks.md"
    failures = []
    for part in PAGES[options.page]:
        if options.parts and part.name not in options.parts:
            continue
        try:
            if options.action == "measure":
                measure(part, options)
            if options.action != "check":
                write(part, page, options.results)
            check(part, page)
        except (Error, OSError, subprocess.CalledProcessError) as error:
            failures.append(f"studies: {part.name}: {error}\n")
    sys.stderr.writelines(failures)
    return 1 if failures else 0


if __name__ == "__main__":
    for signal_number in STOP_SIGNALS:
        signal.signal(signal_number, signal.default_int_handler)
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        print("studies: interrupted", file=sys.stderr)
        sys.exit(130)
