"""Fits text to a width: prose is wrapped, and tables scroll horizontally."""

import re
import textwrap
from collections.abc import Iterator
from typing import Final

_CELLS: Final = re.compile(r"[^:\s] {3,}\S")  # a gap between table cells; a gap after a label's colon does not count


def fold(text: str, width: int) -> Iterator[str]:
    """Yields the lines of a text, with prose wrapped to `width` where possible."""
    for line in text.splitlines():
        if len(line) <= width or _CELLS.search(line):
            yield line
            continue
        indent = " " * (len(line) - len(line.lstrip()) + 2)
        yield from textwrap.wrap(line, max(width, 20), subsequent_indent=indent, break_on_hyphens=False)
