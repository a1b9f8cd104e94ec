"""Combines sources of values into the rows of a batch, as GNU parallel does. Pure."""

from __future__ import annotations

import csv
import itertools
import math
import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple, TypeAlias

from cloudless.batch.items.inputs import ITEMS_MAX
from cloudless.errors import InvalidArgument

Row: TypeAlias = tuple[str, ...]

_BLANKS: Final = " \t\r\n\f\v"
_ONE_CHARACTER: Final = re.compile(r"\\?([^\w\"])")


class Source(NamedTuple):
    """Holds the values after one `:::`, or the lines of one file. `is_linked` pairs it with the source before it."""

    values: Sequence[str]
    is_linked: bool = False


def table_of(sources: Sequence[Source], *, link: bool, colsep: str, has_header: bool) -> tuple[Row, list[Row]]:
    """Returns the names of the columns, and a row for each combination. `link` pairs all sources, and repeats the
    shorter ones. `colsep` splits each value: one character as in CSV, or else a regular expression. Raises
    InvalidArgument."""
    tables = [_rows(source.values, colsep, has_header=has_header) for source in sources]
    columns = tuple(name.strip() for rows in tables for header in rows[:has_header] for name in header)
    cells = [rows[has_header:] for rows in tables]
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


def _rows(lines: Sequence[str], colsep: str, *, has_header: bool) -> list[Row]:
    """Splits a source into rows. Below a header, each row gets the header's width, and empty ones are left out."""
    if not colsep:
        return [tuple(line.split("\t")) if has_header else (line,) for line in lines]
    rows: list[Row] = []
    for number, cells in _records(lines, colsep):
        row = tuple((cell or "").strip(_BLANKS) for cell in cells) or ("",)
        width = len(rows[0]) if has_header and rows else len(row)
        if has_header and not any(row):
            continue
        if any(row[width:]):
            what = f"line {number} has {len(row)} cells, and the header {colsep.join(rows[0])[:60]!r} has {width}"
            remedy = "check --colsep; quote a cell that contains it, and remove the lines above the header"
            raise InvalidArgument(what, reason="BadInput", remedy=remedy)
        rows.append(row[:width] + ("",) * (width - len(row)))
    return rows


def _records(lines: Sequence[str], colsep: str) -> Iterator[tuple[int, Sequence[str]]]:
    """Yields the cells of each record, with the number of its first line."""
    pattern = _separator(colsep)
    delimiter = "\t" if colsep == r"\t" else found[1] if (found := _ONE_CHARACTER.fullmatch(colsep)) else ""
    if not delimiter or not any('"' in line for line in lines):
        yield from enumerate(map(pattern.split, lines), 1)
        return
    text = (f"{line}\n" for line in lines)
    reader, number = csv.reader(text, delimiter=delimiter, skipinitialspace=delimiter != " ", strict=True), 1
    try:
        for cells in reader:
            yield number, cells
            number = reader.line_num + 1
    except csv.Error as error:
        remedy = f"check --colsep and the quotes; with --colsep '[{colsep}]', quotes are text"
        raise InvalidArgument(f"line {number} is not CSV: {error}", reason="BadInput", remedy=remedy) from None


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
