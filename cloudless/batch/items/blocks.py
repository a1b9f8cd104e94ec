"""Splits a stream into the blocks that items read on their standard input, where GNU parallel's --pipe would."""

from __future__ import annotations

import array
import bisect
import contextlib
import itertools
import math
import mmap
import re
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

from cloudless.batch.items.inputs import ITEMS_MAX, Block
from cloudless.errors import InvalidArgument

HEADER_BYTES_MAX: Final = 2**20
_READ_BYTES: Final = 2**20
_SIZE: Final = re.compile(r"(\d{1,15}(?:\.\d+)?)(?:([kmgtKMGT])(i?))?")
# A quoted cell of CSV, with any usual separator. Other quotes, as in prose and JSON, do not fit its edges.
_CELL: Final = rb'(?<![^,;|\t\n\xbf])"(?:[^"%s]++|"")*+"(?![^,;|\t\r\n])'
_NEXT_CELL_OF_SEVERAL_LINES: Final = re.compile(
    rb'(?:[^"]++|%s|(?!%s)")*+(%s)' % (_CELL % rb"\n", _CELL % b"", _CELL % b"")
)


class Splitting(NamedTuple):
    """Describes blocks of `records` records, or else about `block_bytes`, cut between `record_end` and
    `record_start`. With `reads_quotes`, a line end in a quoted cell ends no record."""

    block_bytes: int = 2**20
    records: int = 0
    header_lines: int = 0
    record_end: bytes = b"\n"
    record_start: bytes = b""
    reads_quotes: bool = False


def parse_size(text: str) -> int:
    """Parses a size into bytes. As in GNU parallel, 1k is 1000, and 1K or 1Ki is 1024. Raises ValueError."""
    if (found := _SIZE.fullmatch(text)) is None:
        raise ValueError(f"{text[:40]!r} is not a size, such as 500k or 10M")
    number, unit, binary = found.groups("")
    base = 1024 if binary or unit.isupper() else 1000
    return int(float(number) * base ** ("kmgt".index(unit.lower()) + 1 if unit else 0))


@contextlib.contextmanager
def spooled(stream: BinaryIO) -> Iterator[Path]:
    """Copies the stream to a temporary file, which may take half of the free space. Raises InvalidArgument."""
    with tempfile.TemporaryDirectory(prefix="cloudless-pipe-") as directory:
        path, bytes_max = Path(directory, "stdin"), shutil.disk_usage(directory).free // 2
        with path.open("wb") as file:
            while data := stream.read(_READ_BYTES):
                if file.tell() + len(data) > bytes_max:
                    what = f"stdin has over {bytes_max // 2**20:,} MiB, half of the free space in {path.parents[1]}"
                    remedy = "name the file instead, as in `map FILE --pipe`, or set TMPDIR to a larger disk"
                    raise InvalidArgument(what, reason="BadInput", remedy=remedy)
                file.write(data)
        yield path


def blocks_of(path: Path, splitting: Splitting) -> list[Block]:
    """Splits a file into blocks, each of which gets the header. Raises InvalidArgument."""
    if not path.stat().st_size:
        return []
    with path.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as data:
        cells = _quoted_cells(data) if splitting.reads_quotes else ()
        line_ends = _cuts_by_records(data, 0, Splitting(records=splitting.header_lines), cells)
        if (start := next(line_ends, len(data)) if splitting.header_lines else 0) > HEADER_BYTES_MAX:
            what = f"the header has more than {HEADER_BYTES_MAX // 2**20} MiB"
            raise InvalidArgument(what, reason="BadInput", remedy="check that its lines end with a newline")
        header = data[:start]
        cuts = (_cuts_by_records if splitting.records else _cuts_by_bytes)(data, start, splitting, cells)
        edges = [len(header), *itertools.islice(cuts, ITEMS_MAX + 1), len(data)]
    found = [Block(path, start, end - start, header) for start, end in itertools.pairwise(edges) if end > start]
    if len(found) > ITEMS_MAX:
        raise InvalidArgument(
            f"a batch has at most {ITEMS_MAX:,} blocks", reason="BadInput", remedy="raise --block or -N"
        )
    return found


def _quoted_cells(data: mmap.mmap) -> Sequence[int]:
    """Returns the start and the end of each quoted cell that has a line end, in turn."""
    edges, at = array.array("q"), data.find(b'"')
    while at >= 0 and (found := _NEXT_CELL_OF_SEVERAL_LINES.match(data, at)):
        edges.extend(found.span(1))
        at = found.end()
    return edges


def _cuts_by_records(data: mmap.mmap, start: int, splitting: Splitting, cells: Sequence[int]) -> Iterator[int]:
    """Yields the offset after every group of `splitting.records` records."""
    boundary = splitting.record_end + splitting.record_start
    for count in itertools.count(1):
        start = data.find(boundary, start + (not splitting.record_end))
        while (edge := bisect.bisect(cells, start)) % 2:
            start = data.find(boundary, cells[edge])
        if start < 0:
            return
        start += len(splitting.record_end)
        if count % splitting.records == 0:
            yield start


def _cuts_by_bytes(data: mmap.mmap, start: int, splitting: Splitting, cells: Sequence[int]) -> Iterator[int]:
    """Yields the offsets at which GNU parallel cuts: it fills its buffer to a multiple of the size, cuts at the last
    boundary, and enlarges the size whenever it finds none."""
    boundary, size, end = splitting.record_end + splitting.record_start, splitting.block_bytes, start
    if start:  # it has read the header in whole blocks
        end = math.ceil(start / size) * size
    while (end := end + size - (end - start) % size) <= len(data):
        at = data.rfind(boundary, start, end)
        while (edge := bisect.bisect(cells, at)) % 2:
            at = data.rfind(boundary, start, cells[edge - 1])
        if at >= 0 and at + len(splitting.record_end) > start:
            yield (start := at + len(splitting.record_end))
        else:
            size = math.ceil(size * 1.3 + 1)
