"""Prints tables with aligned columns, coloured on a terminal."""

import sys
import unicodedata
from collections.abc import Callable, Sequence
from typing import Final

from cloudless.ctl.app import App

_GAP: Final = "   "
_STYLES: Final = {
    "Ready": "green", "Available": "green", "active": "green", "Succeeded": "green",
    "Progressing": "yellow", "Pending": "yellow", "Starting": "yellow", "Preparing": "yellow", "Stopping": "yellow",
    "Unknown": "yellow", "Queued": "yellow", "Waiting": "yellow", "Retrying": "yellow",
    "Incident": "red", "UpstreamFailed": "red",
    "Unreachable": "yellow", "warning": "yellow", "Degraded": "yellow", "Terminating": "yellow", "Draining": "yellow",
    "Failed": "red", "Lost": "red", "error": "red", "CrashLoopBackOff": "red", "expired": "red", "revoked": "red",
}  # fmt: skip
_CODES: Final = {"bold": 1, "red": 31, "green": 32, "yellow": 33}  # ECMA-48, SGR


def style(cell: str) -> str:
    """Returns the colour of a status word, by a name that rich also accepts, or "" for any other cell."""
    return _STYLES.get(cell.split(",")[0].split(" ")[0], "")


def width(text: str) -> int:
    """Returns the number of columns that a text takes on a terminal."""
    if text.isascii():
        return len(text)
    return sum(0 if unicodedata.combining(ch) else 2 if unicodedata.east_asian_width(ch) in "WF" else 1 for ch in text)


def safe(text: object) -> str:
    """Returns the text as one line without control characters, so that it cannot manipulate the terminal."""
    line = str(text)
    return line if line.isprintable() else "".join(char if char.isprintable() else " " for char in line)


def columns(header: Sequence[str], rows: Sequence[Sequence[str]]) -> list[int]:
    """Returns the width of each column."""
    return [max(width(line[at]) for line in (header, *rows)) for at in range(len(header))]


def row(cells: Sequence[str], widths: list[int], paint: Callable[[str], str] = str) -> str:
    """Formats one line of a table, and widens `widths` in place where a cell needs it. The last column is not padded,
    to avoid needless wrapping."""
    clean = [safe(cell) for cell in cells]
    for at, cell in enumerate(clean):
        widths[at] = max(widths[at], width(cell))
    return _GAP.join(paint(cell) + " " * (widths[at] - width(cell)) for at, cell in enumerate(clean)).rstrip()


def layout(header: Sequence[str], rows: Sequence[Sequence[str]], *, show_header: bool = True) -> list[str]:
    """Returns the lines of a table, without colour."""
    lines = [header, *rows] if show_header else list(rows)
    widths = columns(lines[0], lines[1:]) if lines else []
    return [row(line, widths) for line in lines]


def show(app: App, header: Sequence[str], rows: Sequence[Sequence[object]], *, show_header: bool = True) -> None:
    """Prints the rows as an aligned table, coloured if standard output supports it."""
    cells = [[safe(cell) for cell in line] for line in rows]
    if not app.colour(sys.stdout):
        app.print_lines(layout(header, cells, show_header=show_header))
        return
    widths = columns(header if show_header else [""] * len(header), cells)
    lines = [row(line, widths, lambda cell: _painted(cell, style(cell))) for line in cells]
    if show_header:
        lines.insert(0, row(header, widths, lambda name: _painted(name, "bold")))
    sys.stdout.write("".join(f"{line}\n" for line in lines))  # `print` would escape the colour codes
    sys.stdout.flush()


def with_colour(line: str, state: str) -> str:
    """Colours the cell `state` in a table line."""
    return line.replace(_GAP + state, _GAP + _painted(state, style(state)), 1)


def _painted(cell: str, colour: str) -> str:
    return f"\x1b[{_CODES[colour]}m{cell}\x1b[0m" if cell and colour else cell
