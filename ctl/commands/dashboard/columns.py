"""Selects the columns that fit the terminal and computes their widths."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from cloudless.ctl.output import table
from cloudless.ctl.resources import Cell

GAP: Final = 2
NARROWEST: Final = 6  # minimum width of a truncated column


@dataclass(frozen=True)
class Field:
    """Defines a dashboard column. Columns of `rank` 0 are always shown; if space is short, the highest rank is dropped
    first. Before any is dropped, columns with `width_min` are truncated to that width."""

    header: str
    cell: Cell
    rank: int = 0
    width_min: int = 0


def fit(fields: Sequence[Field], widths: Sequence[int], total: int) -> list[tuple[int, int]]:
    """Returns the index and width of each field to show in `total` cells. `widths` is what each would need."""
    width_min = [min(width, field.width_min or width) for field, width in zip(fields, widths, strict=True)]
    shown = list(range(len(fields)))

    def missing(wanted: Sequence[int]) -> int:
        """Returns by how many cells the shown columns exceed the total at these widths."""
        return sum(wanted[at] for at in shown) + GAP * (len(shown) - 1) - total

    while missing(width_min) > 0 and any(fields[at].rank for at in shown):
        shown.remove(max(shown, key=lambda at: fields[at].rank))
    given = list(widths)
    while (over := missing(given)) > 0:
        # Shrink truncatable columns first, then the widest.
        most = max(shown, key=lambda at: (given[at] > width_min[at], given[at]))
        floor = width_min[most] if given[most] > width_min[most] else NARROWEST
        if given[most] <= floor:
            break
        given[most] = max(floor, given[most] - over)
    return [(at, given[at]) for at in shown]


def cut(text: str, width: int) -> str:
    """Pads the text, or truncates it with an ellipsis, to exactly `width` terminal cells."""
    from rich.cells import set_cell_size

    return set_cell_size(text, width) if table.width(text) <= width else set_cell_size(text, max(width - 1, 0)) + "…"
