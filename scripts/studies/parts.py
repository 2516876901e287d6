"""A page consists of parts. A part measures, keeps its results, and writes one block from them."""
import json
import os
import shlex
import shutil
import subprocess
import textwrap
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from markdown import Error

ROCKSDB = "11.8.1=*default"  # the current release, in its build without jemalloc


def rocksdb_prefix(release: str) -> str:
    return release.partition("=")[0]


def rocksdb_library(release: str) -> str:
    return f"LIBS/{rocksdb_prefix(release)}/lib/librocksdb.so"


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
            for name, path in paths.items():
                word = word.replace(name, str(path))
            return word

        variables = environment or {}
        line = " ".join([*(f"{name}={value}" for name, value in variables.items()), "goblin-bench", command])
        print(line, flush=True)
        status = subprocess.call([self.program, *map(expand, shlex.split(command))],
                                 env=os.environ | {name: expand(value) for name, value in variables.items()})
        if status != 0:
            raise Error(f"goblin-bench ended with {status}")
        with open(self.directory / "commands.txt", "a", encoding="utf-8") as file:
            print(line, file=file)


@dataclass(frozen=True)
class Results:
    """The kept runs of a part, and the directory of the page that shows them."""
    runs: Sequence[Path]
    docs: Path

    def load(self, name: str) -> list[Any]:
        """Returns the JSON file `name` of each run."""
        return [json.loads((run / name).read_text(encoding="utf-8")) for run in self.runs]

    def commands(self) -> str:
        """Returns the commands of the first run as a block of code."""
        lines = (self.runs[0] / "commands.txt").read_text(encoding="utf-8").splitlines()
        return "\n".join(" \\\n".join(textwrap.wrap(line, 112, initial_indent=" " * 4, subsequent_indent=" " * 8,
                                                    break_long_words=False, break_on_hyphens=False))
                         for line in lines)

    def plot(self, name: str, description: str, figures: Sequence[float]) -> str:
        """Copies a plot from the run with the median of `figures`, and returns a link to it."""
        _, run = sorted(zip(figures, self.runs, strict=True))[(len(figures) - 1) // 2]
        (self.docs / "study").mkdir(exist_ok=True)
        shutil.copyfile(run / name, self.docs / "study" / name)
        return f"![{description}](study/{name})"


@dataclass(frozen=True)
class Published:
    """A row of an original: its first cell on our page, and the cells with the original's figures."""
    label: str
    cells: Sequence[str] = ()


@dataclass(frozen=True)
class Part:
    name: str
    runs: int
    measure: Callable[[Run], None]
    write: Callable[[Results], list[str]]
    published: Sequence[Published]  # a row that several tables need is listed once for each
    plots: Sequence[str] = ()
    rocksdb: Sequence[str] = ()  # the releases that it needs from conda-forge
