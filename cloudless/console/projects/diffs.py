"""Computes differences of files and resources, as the pages show them: `{name, change, lines}`, with a unified diff."""

import difflib
from collections.abc import Iterator, Mapping
from itertools import islice, takewhile
from operator import eq
from typing import Any, Final

_COMPARED_MAX: Final = 2000  # lines between the first and the last change; the comparison is not linear
_LINES_MAX: Final = 500  # of one difference
_FILES_MAX: Final = 100
_CONTEXT: Final = 3


def text_of(data: bytes) -> str | None:
    """Decodes a file as UTF-8; None for a binary file."""
    try:
        return None if b"\0" in data else data.decode()
    except UnicodeDecodeError:
        return None


def differences(before: Mapping[str, bytes], after: Mapping[str, bytes]) -> list[dict[str, Any]]:
    """Returns a diff for each changed file up to a limit, and one entry that counts the rest."""
    names = sorted(name for name in {*before, *after} if before.get(name) != after.get(name))
    found = [_difference(name, before.get(name), after.get(name)) for name in names[:_FILES_MAX]]
    rest = {"name": f"{len(names) - _FILES_MAX} more files", "change": "changed", "lines": []}
    return [*found, rest] if len(names) > _FILES_MAX else found


def _difference(name: str, before: bytes | None, after: bytes | None) -> dict[str, object]:
    """Returns a file's name, kind of change and truncated diff lines, or a marker if it is not text."""
    old, new = text_of(before or b""), text_of(after or b"")
    lines = ["@@ not text"] if old is None or new is None else list(islice(_lines(old, new), _LINES_MAX + 1))
    change = "added" if before is None else "removed" if after is None else "changed"
    if len(lines) > _LINES_MAX:
        lines[_LINES_MAX:] = ["@@ the rest is not shown"]
    return {"name": name, "change": change, "lines": [line[:2000] for line in lines]}


def _lines(before: str, after: str) -> Iterator[str]:
    """Yields the lines of a unified diff, or a note if too many lines would have to be compared."""
    old, new = before.splitlines(), after.splitlines()
    start = max(_common_prefix_length(old, new) - _CONTEXT, 0)
    end = max(_common_prefix_length(old[start:][::-1], new[start:][::-1]) - 2 * _CONTEXT, 0)
    old, new = old[start : len(old) - end], new[start : len(new) - end]
    if old and new and max(len(old), len(new)) > _COMPARED_MAX:
        yield f"@@ more than {_COMPARED_MAX:,} lines from line {start + 1} on are not compared"
        return
    for group in difflib.SequenceMatcher(None, old, new).get_grouped_opcodes(_CONTEXT):
        yield f"@@ line {start + group[0][3] + 1}"
        for tag, old_from, old_to, new_from, new_to in group:
            yield from ((" " if tag == "equal" else "-") + line for line in old[old_from:old_to])
            yield from ("+" + line for line in new[new_from:new_to] if tag != "equal")


def _common_prefix_length(one: list[str], other: list[str]) -> int:
    return sum(1 for _ in takewhile(bool, map(eq, one, other)))
