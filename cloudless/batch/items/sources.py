"""Combines sources of values into the rows of a batch, as GNU parallel does. Pure."""

from __future__ import annotations

import itertools
import math
import re
from collections.abc import Sequence
from typing import Final, NamedTuple, TypeAlias

from cloudless.batch.items.inputs import ITEMS_MAX
from cloudless.errors import InvalidArgument

Row: TypeAlias = tuple[str, ...]

_BLANKS: Final = " \t\r\n\f\v"


class Source(NamedTuple):
    """Holds the values after one `:::`, or the lines of one file. `is_linked` pairs it with the source before it."""

    values: Sequence[str]
    is_linked: bool = False


def table_of(sources: Sequence[Source], *, link: bool, colsep: str, has_header: bool) -> tuple[Row, list[Row]]:
    """Returns the names of the columns, and a row for each combination. `link` pairs all sources, and repeats the
    shorter ones. `colsep` is a regular expression that splits each value. Raises InvalidArgument."""
    pattern = _separator(colsep or "\t") if colsep or has_header else None

    def split(value: str) -> Row:
        cells = pattern.split(value) if pattern else [value]
        return tuple((cell or "").strip(_BLANKS) if colsep else cell for cell in cells)

    columns = tuple(name.strip() for source in sources for line in source.values[:has_header] for name in split(line))
    cells = [[split(value) for value in source.values[has_header:]] for source in sources]
    if not any(cells):
        return columns, []
    cells = [column or [("",)] for column in cells]
    if link:
        return columns, [_joined([column[at % len(column)] for column in cells]) for at in range(max(map(len, cells)))]
    factors: list[list[Row]] = []
    for source, rows in zip(sources, cells, strict=True):
        if source.is_linked and factors:
            factors[-1] = [left + right for left, right in zip(factors[-1], rows, strict=False)]
        else:
            factors.append(rows)
    if (count := math.prod(map(len, factors))) > ITEMS_MAX:
        what = f"the sources give {count:,} inputs, and a batch has at most {ITEMS_MAX:,}"
        raise InvalidArgument(what, reason="BadInput", remedy="split a source, or pair sources with --link")
    return columns, [_joined(combination) for combination in itertools.product(*factors)]


def _joined(rows: Sequence[Row]) -> Row:
    """Concatenates the cells of several rows into one row."""
    return tuple(itertools.chain.from_iterable(rows))


def _separator(colsep: str) -> re.Pattern[str]:
    """Compiles the regular expression of --colsep, or raises InvalidArgument."""
    remedy = r"it is a regular expression, such as , or '\t' or '\|' or '\s+'"
    try:
        if "[[:" in colsep:
            raise re.error("classes such as [[:space:]] are not supported")
        if (pattern := re.compile(colsep)).fullmatch(""):
            raise re.error("it matches between all characters")
    except re.error as error:
        raise InvalidArgument(f"--colsep {colsep[:40]}: {error}", reason="BadInput", remedy=remedy) from None
    return pattern
