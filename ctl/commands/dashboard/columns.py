"""Selects the columns that fit the terminal and computes their widths."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from cloudless.ctl.output import table
from cloudless.ctl.resources import Cell

GAP: Final = 2
NARROWEST: Final = 6  # of a column that has to be cut


@dataclass(frozen=True)
class Field:
    """A column of the dashboard. `rank` 0 is always shown; of the others, the highest goes first where room is short.
    One that may be cut to `least` columns is, before another is left out."""

    header: str
    cell: Cell
    rank: int = 0
    least: int = 0


def fit(fields: Sequence[Field], widths: Sequence[int], total: int) -> list[tuple[int, int]]:
    """(index, width) of the fields to show. `widths` is what each would need."""
    least = [min(width, field.least or width) for field, width in zip(fields, widths, strict=True)]
    shown = list(range(len(fields)))

    def missing(wanted: Sequence[int]) -> int:
        return sum(wanted[at] for at in shown) + GAP * (len(shown) - 1) - total

    while missing(least) > 0 and any(fields[at].rank for at in shown):
        shown.remove(max(shown, key=lambda at: fields[at].rank))
    given = list(widths)
    while (over := missing(given)) > 0:
        # What may be cut gives way first, then whatever is widest.
        most = max(shown, key=lambda at: (given[at] > least[at], given[at]))
        floor = least[most] if given[most] > least[most] else NARROWEST
        if given[most] <= floor:
            break
        given[most] = max(floor, given[most] - over)
    return [(at, given[at]) for at in shown]


def cut(text: str, width: int) -> str:
    """The text in exactly so many columns of a terminal: padded, or with an ellipsis at its end."""
    from rich.cells import set_cell_size

    return set_cell_size(text, width) if table.width(text) <= width else set_cell_size(text, max(width - 1, 0)) + "…"
