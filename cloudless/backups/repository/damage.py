"""Finds and renames the files that a restore cannot read in full.

The file gets the name NAME.damaged, and zeros in place of each unreadable chunk. So its readable parts are not lost,
and no application takes it for the original.
"""

import itertools
from collections.abc import Container, Sequence
from typing import Final

from cloudless.backups.repository.manifest import Entry, Parents

SUFFIX: Final = b".damaged"
_NAME_BYTES_MAX: Final = 255


def touched(entries: Sequence[Entry], chunk_ids: Container[str]) -> list[Entry]:
    """Returns the files that use one of these chunks, and their hard links, in the order of `entries`."""
    files = {index for index, entry in enumerate(entries) if any(piece.id in chunk_ids for piece in entry.pieces)}
    return [entry for index, entry in enumerate(entries) if index in files or entry.link in files]


def name_aside(entry: Entry, taken: set[Parents]) -> bytes:
    """Returns an unused name for a damaged file. `taken` has the paths of all entries, and gets the new one."""
    suffixes = (SUFFIX if number == 1 else b".%d%s" % (number, SUFFIX) for number in itertools.count(1))
    names = (entry.name[: _NAME_BYTES_MAX - len(suffix)] + suffix for suffix in suffixes)
    name = next(candidate for candidate in names if (*entry.parents, candidate) not in taken)
    taken.add((*entry.parents, name))
    return name


def shown(entry: Entry) -> str:
    """Returns the entry's path in the volume, as printable text."""
    return printable(b"/".join(entry.path[1:]).decode(errors="backslashreplace"))


def printable(text: str) -> str:
    """Returns the text with line breaks and other unprintable characters escaped."""
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in text)
