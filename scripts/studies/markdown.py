"""Formats benchmark results as Markdown, and puts them into the pages in docs/benchmarks.

A page mixes written text with generated blocks. A block is the text between the lines `<!--
studies: NAME -->` and `<!-- end -->`, and replace_block changes nothing outside it.

A figure is usually the median of several runs, followed by their range, as in "29.0k (14.5k to
58.0k)". Bold marks a loss: a figure in which Goblin does worse than the system that it is compared
with.
"""
import math
import re
import statistics
import textwrap
from collections.abc import Callable, Iterable, Sequence


class Error(Exception):
    """A failure that the user can correct."""


def number(value: float) -> str:
    """Returns three significant digits, but all digits of a whole number."""
    rounded = float(f"{value:.3g}")
    decimals = max(0, 2 - math.floor(math.log10(abs(rounded)))) if rounded else 0
    return f"{value:,.{min(decimals, 3)}f}"


def rate(value: float) -> str:
    return f"{number(value / 1000)}k" if value >= 10000 else f"{value:,.0f}"


def ratio(value: float) -> str:
    return f"{value:.2f}"


def bold_if(is_loss: bool, text: str) -> str:
    return f"**{text}**" if is_loss else text


def median(values: Iterable[float], form: Callable[[float], str] = number) -> str:
    return form(statistics.median(values))


def spread(values: Sequence[float], form: Callable[[float], str] = number, bar: float = 0) -> str:
    """Returns the median, in bold if it is below `bar`, and the range of several values."""
    middle = bold_if(statistics.median(values) < bar, median(values, form))
    return f"{middle} ({form(min(values))} to {form(max(values))})" if len(values) > 1 else middle


def ratios(ours: Sequence[float], theirs: Sequence[float]) -> str:
    """Returns the spread of the ratios within each run."""
    return spread([a / b for a, b in zip(ours, theirs, strict=True)], ratio, bar=1)


def count_runs(count: int) -> str:
    return "One run" if count == 1 else f"Medians of {count} runs, with their range in parentheses"


def paragraph(text: str) -> str:
    return textwrap.fill(text, 120, break_long_words=False, break_on_hyphens=False)


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(row)} |" for row in (header, *rows)]
    return "\n".join([lines[0], "|---" * len(header) + "|", *lines[1:]])


def table_rows(text: str) -> list[list[str]]:
    """Returns the cells of every table row in `text`."""
    return [[cell.strip() for cell in line.split("|")[1:-1]]
            for line in text.splitlines() if line.startswith("|")]


def find_block(page: str, name: str) -> slice:
    match = re.search(rf"^<!-- studies: {re.escape(name)} -->\n((?:(?!<!-- studies: ).)*?)^<!-- end -->$",
                      page, re.MULTILINE | re.DOTALL)
    if not match:
        raise Error(f"the page lacks `<!-- studies: {name} -->` or its `<!-- end -->`")
    return slice(*match.span(1))


def replace_block(page: str, name: str, pieces: Iterable[str]) -> str:
    block = find_block(page, name)
    return page[:block.start] + "\n" + "".join(f"{piece}\n\n" for piece in pieces) + page[block.stop:]
