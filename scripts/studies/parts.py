"""Defines the types with which scripts/studies describes and runs its benchmarks.

The script repeats benchmarks that others have published, and writes pages in docs/benchmarks. A
Part is one experiment, which generates one block of a page. Its `measure` function is called once
for each repetition, with a Run through which it starts goblin-bench. Its `write` function gets the
Results of all runs, and returns the block as pieces of Markdown. A Published is a table row of the
original benchmark, which the block must contain.

Commands are written with the placeholders SCRATCH, RESULTS and LIBS instead of paths, so that a
page can show them without the paths of one machine.
"""
import json
import os
import re
import shlex
import signal
import subprocess
import textwrap
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from markdown import Error

ROCKSDB = "11.8.1=*default"  # the current release, in its build without jemalloc
STOP_SIGNALS = signal.SIGINT, signal.SIGTERM  # both raise KeyboardInterrupt


def rocksdb_prefix(release: str) -> str:
    return release.partition("=")[0]


def rocksdb_library(release: str) -> str:
    return f"LIBS/{rocksdb_prefix(release)}/lib/librocksdb.so"


def call(command: Sequence[str], variables: dict[str, str]) -> int:
    """After an interrupt, waits until the benchmark has removed its servers, cgroups and scratch data."""
    def unblock() -> None:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)

    signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)  # until the process is known
    try:
        process = subprocess.Popen(command, env=os.environ | variables, preexec_fn=unblock)
    except OSError:
        unblock()
        raise
    try:
        unblock()
        return process.wait()
    except KeyboardInterrupt:
        process.terminate()
        process.wait()
        raise


@dataclass(frozen=True)
class Run:
    """One repetition of a part. Its results are stored in `directory`."""
    directory: Path
    number: int  # from 1
    program: Path
    scratch: Path
    libraries: Path
    extra_flags: str

    def bench(self, command: str, environment: Mapping[str, str] | None = None) -> None:
        """Runs goblin-bench, and records the command with SCRATCH, RESULTS and LIBS for the paths."""
        command = f"{command} --dir SCRATCH {self.extra_flags}".strip()
        paths = {"SCRATCH": self.scratch, "RESULTS": self.directory, "LIBS": self.libraries}

        def expand(word: str) -> str:
            return re.sub("|".join(paths), lambda match: str(paths[match[0]]), word)

        variables = environment or {}
        line = " ".join([*(f"{name}={value}" for name, value in variables.items()), "goblin-bench", command])
        print(line, flush=True)
        try:
            words = [expand(word) for word in shlex.split(command)]
        except ValueError as error:
            raise Error(f"--flags: {error}") from error
        status = call([str(self.program), *words], {name: expand(value) for name, value in variables.items()})
        if status != 0:
            raise Error(f"goblin-bench ended with {status}")
        with open(self.directory / "commands.txt", "a", encoding="utf-8") as file:
            print(line, file=file)


@dataclass(frozen=True)
class Results:
    """The runs of a part, and the plots that its block has chosen from them."""
    runs: Sequence[Path]
    plots: dict[str, bytes] = field(default_factory=dict)

    def load(self, name: str) -> list[Any]:
        """Returns the JSON file `name` of each run."""
        contents = []
        for run in self.runs:
            try:
                contents.append(json.loads((run / name).read_text(encoding="utf-8")))
            except ValueError as error:
                raise Error(f"{run / name} is damaged: {error}") from error
        return contents

    def require_same_rows(self, runs: Sequence[Sequence[Mapping[str, Any]]], *keys: str) -> None:
        """A page states one number of runs for all its figures. `keys` identify a row."""
        names = [sorted(str([row[key] for key in keys]) for row in rows) for rows in runs]
        for run, each in zip(self.runs, names, strict=True):
            if each != names[0]:
                raise Error(f"{run.name} and {self.runs[0].name} have different rows")

    def commands(self) -> str:
        """Returns the commands of the first run as a block of code."""
        lines = (self.runs[0] / "commands.txt").read_text(encoding="utf-8").splitlines()
        return "\n".join(" \\\n".join(textwrap.wrap(line, 112, initial_indent=" " * 4, subsequent_indent=" " * 8,
                                                    break_long_words=False, break_on_hyphens=False))
                         for line in lines)

    def plot(self, name: str, description: str, figures: Sequence[float]) -> str:
        """Takes a plot from the run with the median of `figures`, and returns a link to it."""
        _, run = sorted(zip(figures, self.runs, strict=True))[(len(figures) - 1) // 2]
        self.plots[name] = (run / name).read_bytes()
        return f"![{description}](study/{name})"


@dataclass(frozen=True)
class Published:
    """A row of an original: its first cell on our page, and the cells with the original's figures."""
    label: str
    cells: Sequence[str] = ()
    blanks: int = 0  # our cells that may lack a figure


@dataclass(frozen=True)
class Part:
    name: str
    runs: int
    measure: Callable[[Run], None]
    write: Callable[[Results], list[str]]
    published: Sequence[Published]  # a row that several tables need is listed once for each
    plots: Sequence[str] = ()
    rocksdb: Sequence[str] = ()  # the releases that it needs from conda-forge
