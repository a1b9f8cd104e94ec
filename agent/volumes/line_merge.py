"""Combines two edits of one text file, as the standard library's `difflib` finds them.

Unlike `diff3` and `git merge-file`, it accepts edits of adjacent lines, because a program that appends a setting to a
short file would otherwise block every edit of the last line.
"""

import codecs
import difflib
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from cloudless.archive.digests import is_mergeable

_LINES_MAX: Final = 10_000  # a comparison takes quadratic time at worst


class _Style(NamedTuple):
    """Holds how a file is saved. An editor or a program may change that without changing a line."""

    mark: bytes  # of the byte order
    newline: bytes
    ends_with_newline: bool


class _Edit(NamedTuple):
    """Replaces the lines of the base from `start` to `end`."""

    start: int
    end: int
    lines: tuple[bytes, ...]


def merged(base: bytes, *, source: bytes, volume: bytes) -> bytes | None:
    """Returns `base` with the edits of both. Returns None if one is no text or is too long, if both have changed one
    line differently, or if both have inserted different lines at one place."""
    versions = (base, source, volume)
    if not all(is_mergeable(text) and text.count(b"\n") <= _LINES_MAX for text in versions):
        return None
    old, *edited = map(_lines, versions)
    lines, last = list[bytes](), _Edit(-1, 0, ())
    for edit in sorted({edit for new in edited for edit in _edits(old, new)}):
        if edit.start < last.end or edit[:2] == last[:2]:
            return None
        lines += (*old[last.end : edit.start], *edit.lines)
        last = edit
    lines += old[last.end :]
    before, yours, present = map(_style, versions)
    mark = present.mark if yours.mark == before.mark else yours.mark
    newline = present.newline if yours.newline == before.newline else yours.newline
    is_ended = (present if yours.ends_with_newline == before.ends_with_newline else yours).ends_with_newline
    return mark + newline.join(lines) + (newline if lines and is_ended else b"")


def _lines(text: bytes) -> list[bytes]:
    text = text.removeprefix(codecs.BOM_UTF8).replace(b"\r\n", b"\n")
    return text.removesuffix(b"\n").split(b"\n") if text else []


def _style(text: bytes) -> _Style:
    mark = codecs.BOM_UTF8 if text.startswith(codecs.BOM_UTF8) else b""
    return _Style(mark, b"\r\n" if text.partition(b"\n")[0].endswith(b"\r") else b"\n", text.endswith(b"\n"))


def _edits(old: Sequence[bytes], new: Sequence[bytes]) -> Iterator[_Edit]:
    for kind, start, end, new_start, new_end in difflib.SequenceMatcher(None, old, new).get_opcodes():
        if kind != "equal":
            yield _Edit(start, end, tuple(new[new_start:new_end]))
