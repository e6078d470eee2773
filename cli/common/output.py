"""The output of commands: JSON for programs; sentences, times and tables for people."""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from .failures import harmless

if TYPE_CHECKING:
    from rich.console import Console


def print_json(document: Mapping[str, object], *, indent: int | None = 2) -> None:
    """Print a document on stdout, with all letters readable and all control characters escaped."""
    text = json.dumps(document, indent=indent, ensure_ascii=False)
    # Terminals also obey the C1 controls, which json.dumps would not escape.
    if not all(c.isprintable() or c == "\n" for c in text):
        text = json.dumps(document, indent=indent)
    click.echo(text)


def say(text: str) -> None:
    """Print a sentence that answers the user, on stdout."""
    click.echo(harmless(text))


def note(text: str) -> None:
    """Print a remark on stderr, which leaves the answer in a pipe clean."""
    click.echo(harmless(text), err=True)


def long_note(text: str) -> None:
    """Print a remark; a terminal gets it wrapped, except in quoted commands."""
    if not sys.stderr.isatty():
        note(text)
        return
    from shutil import get_terminal_size

    width = get_terminal_size().columns
    lines: list[str] = []
    for word in re.findall(r"'gossamer .*'\S*|\S+", text):
        if lines and len(lines[-1]) + 1 + len(word) <= width:
            lines[-1] += f" {word}"
        else:
            lines.append(word)
    for line in lines:
        note(line)


def number(count: int, word: str) -> str:
    """Return a count with its noun, as in `1 key` and `2 keys`."""
    return f"{count} {word}{'' if count == 1 else 's'}"


_DAY, _HOUR, _MINUTE = 86_400, 3_600, 60


def moment(shown: str) -> str:
    """Return an ISO time in the local time zone, with the date unless that is today."""
    at = datetime.fromisoformat(shown).astimezone()
    day = "" if at.date() == datetime.now().astimezone().date() else f"{at:%Y-%m-%d} "
    return f"{day}{at:%H:%M:%S}"


def age(since: object) -> str:
    """Return the time since an ISO time, such as `12m`; empty if there is none."""
    if not isinstance(since, str):
        return ""
    return brief((datetime.now().astimezone() - datetime.fromisoformat(since)).total_seconds())


def brief(seconds: float) -> str:
    """Return a duration in its largest unit, such as `45s`, `12m`, `3h` or `9d`."""
    whole = max(round(seconds), 0)
    for unit, size in (("d", _DAY), ("h", _HOUR), ("m", _MINUTE)):
        if whole >= 2 * size:
            return f"{whole // size}{unit}"
    return f"{whole}s"


# Tables.
#
# On a terminal, rich draws a table with colours, folded to the width of the terminal. It omits
# columns that have only ordinary values, and puts the last ones below the table if there is no
# room. A pipe gets plain aligned text with all columns and complete cells, without an import of
# rich. An empty cell is `-`, and only the last cell may have spaces, so that awk can count fields.
#
# Cells contain names from the network. They pass through `harmless`, and go to rich as Text, which
# has no markup.

STYLES = {
    "UP": "green",
    "STARTING": "yellow",
    "OUT_OF_SERVICE": "magenta",
    "DOWN": "red",
    "alive": "green",
    "drained": "magenta",
    "suspect": "yellow",
    "dead": "red",
    "left": "bright_black",
    "UNKNOWN": "yellow",
    "up": "green",
    "lost": "red",
    "missing": "red",
}

# Characters that a folded column keeps, if its cells have that many.
NARROWEST = 12
# Spaces between two columns.
GAP = 2

Row = Mapping[str, Any]  # a JSON object of the peer


class Column(NamedTuple):
    """A column of a table; `cell` returns the text for a row."""

    heading: str
    cell: Callable[[Row], str]
    ordinary: str | None = None  # terminals omit the column if all cells have this text
    right: bool = False
    coloured: bool = False  # for statuses, which have colours
    below: bool = False  # for long and rare texts: terminals show them below the table
    narrowest: int = NARROWEST
    for_programs: bool = False  # terminals omit the column

    @property
    def folds(self) -> bool:
        """Whether a cell may have several lines."""
        return not (self.right or self.coloured)

    def least(self, cells: Iterable[str]) -> int:
        """Return the smallest width of the column, in characters."""
        longest = max(map(len, (self.heading, *cells)))
        return min(longest, self.narrowest) if self.folds else longest


def terminal() -> bool:
    """Return whether stdout is a terminal, which a person reads."""
    return sys.stdout.isatty()


def console() -> Console:
    """Return a rich console on stdout that raises BrokenPipeError, which `main` handles."""
    from rich.console import Console

    class PipeConsole(Console):
        def on_broken_pipe(self) -> None:
            raise BrokenPipeError

    return PipeConsole(file=sys.stdout, highlight=False, markup=False, emoji=False)


def natural(text: object) -> list[tuple[int, int, str]]:
    """Return a key that sorts `web-2` before `web-10`."""
    parts = re.split(r"(\d+)", str(text))
    return [(0, int(each), "") if each.isdecimal() else (1, 0, each) for each in parts if each]


def show(columns: Sequence[Column], rows: Iterable[Row]) -> None:
    """Print a table on stdout."""
    found = [[harmless(column.cell(row)) for column in columns] for row in rows]
    if terminal():
        _show_rich(columns, found)
    else:
        _show_plain([[c.heading for c in columns], *found], [c.right for c in columns])


def show_pairs(pairs: Sequence[tuple[str, str]], style: str = "", name_width: int = 0) -> None:
    """Print a list of names with their values; `style` is for values without a colour.

    In a terminal, lists with the same `name_width` line up.
    """
    if not pairs:
        return
    if not terminal():
        _show_plain([[name, harmless(value)] for name, value in pairs], [False, False])
        return
    from rich.table import Table
    from rich.text import Text

    table = Table.grid(padding=(0, 2))
    table.add_column(style="cyan", no_wrap=True)
    table.add_column(overflow="fold")
    for name, value in pairs:
        table.add_row(name.ljust(name_width), Text(harmless(value), style=STYLES.get(value, style)))
    console().print(table)


# A longer cell, such as metadata of 32 KiB, moves its own line and does not widen all others.
_ALIGNED_MOST = 128


def _show_plain(lines: list[list[str]], right: list[bool]) -> None:
    widths = [
        max((len(cell) for cell in column if len(cell) <= _ALIGNED_MOST), default=0)
        for column in zip(*lines, strict=True)
    ]
    for line in lines:
        cells = [
            (cell or "-").rjust(width) if flush_right else (cell or "-").ljust(width)
            for cell, width, flush_right in zip(line, widths, right, strict=True)
        ]
        click.echo("  ".join(cells).rstrip())


def _show_rich(columns: Sequence[Column], lines: list[list[str]]) -> None:
    from rich import box
    from rich.table import Table
    from rich.text import Text

    useful = [
        index
        for index, column in enumerate(columns)
        if not column.for_programs
        and (column.ordinary is None or any(line[index] != column.ordinary for line in lines))
    ]
    needed = {i: columns[i].least([line[i] for line in lines]) for i in useful}
    out = console()
    shown = [index for index in useful if not columns[index].below]
    while len(shown) > 1 and sum(needed[index] + GAP for index in shown) - GAP > out.width:
        shown.pop()
    table = Table(box=box.SIMPLE_HEAD, show_edge=False, padding=(0, 1, 0, 0), header_style="bold")
    for index in shown:
        column = columns[index]
        table.add_column(
            column.heading,
            justify="right" if column.right else "left",
            overflow="fold",
            no_wrap=not column.folds,
            min_width=needed[index],
        )
    for line in lines:
        table.add_row(
            *(
                Text(line[i] or "-", style=STYLES.get(line[i], "") if columns[i].coloured else "")
                for i in shown
            )
        )
    out.print(table)
    _show_notes(columns, [index for index in useful if index not in shown], lines)


def _show_notes(columns: Sequence[Column], left_out: list[int], lines: list[list[str]]) -> None:
    """Print the cells of columns that the table has no room for, below it."""
    from rich.table import Table
    from rich.text import Text

    out = console()
    notes = Table.grid(padding=(0, 2))
    notes.add_column(overflow="fold", min_width=NARROWEST)
    notes.add_column(style="cyan", no_wrap=True)
    notes.add_column(overflow="fold")
    for line in lines:
        for index in left_out:
            if line[index] != columns[index].ordinary:
                notes.add_row(Text(line[0]), columns[index].heading.lower(), Text(line[index]))
    if notes.row_count:
        out.print()
        out.print(notes)
