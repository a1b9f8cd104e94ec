"""Rewrites a command for an item with several values, so that each placeholder stands for exactly one. Pure.

The rules are those of GNU parallel: `{2}` is the second value, `{-1}` the last, and `{}` all of them.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from cloudless.batch.core.interpreters import scripts
from cloudless.batch.core.placeholders import MARK, PARTS
from cloudless.errors import InvalidArgument

# The values of `BatchCommand.form`. Without one, an item has only its text, and {1} is no placeholder.
LIST: Final = "list"  # x{}y becomes xA By
CONTEXT: Final = "context"  # x{}y becomes xAy xBy, as with -X and -N
BARE: Final = "bare"  # the command gets no values, as with --pipe and -N0
FORMS: Final = (LIST, CONTEXT, BARE)

_ALL: Final = re.compile(rf"\{{({PARTS})\}}")
_ONE: Final = re.compile(rf"\{{{MARK}(-?\d+)({PARTS})\}}")
_NEXT_WORD: Final = MARK * 2
_WORD: Final = re.compile(r"\S+")
# GNU parallel repeats operators too, with which the second value of `echo {};` would run as a command.
_SHELL_WORD: Final = re.compile(r"[^\s;|&()`]+")
_UNQUOTED: Final = re.compile(r"""[^"']+""")
_ASSIGNED: Final = re.compile(rf"""(^|[;&|(`\n]|\b(do|then|else)\s)\s*(\w+=\S*\s+)*\w+=[^\s"'(`;]*{_ALL.pattern}""")


def marked(command: Sequence[str], columns: Sequence[str]) -> list[str]:
    """Marks each placeholder that has a position or the name of a column. `${1}` and `${name}` stay the shell's."""
    positions = {name: at for at, name in reversed(list(enumerate(columns, 1))) if name}
    names = "".join(f"{re.escape(name)}|" for name in positions)
    pattern = re.compile(rf"(?<!\$)\{{({names}-?[1-9][0-9]{{0,5}})({PARTS})\}}")
    return [
        pattern.sub(lambda found: f"{{{MARK}{positions.get(found[1], found[1])}{found[2]}}}", word) for word in command
    ]


def positions_in(command: Sequence[str], columns: Sequence[str]) -> set[int]:
    """Returns the positions of the values that the command's placeholders refer to."""
    return {int(found[1]) for word in marked(command, columns) for found in _ONE.finditer(word)}


def expanded(words: Sequence[str], form: str, count: int) -> list[str]:
    """Returns the `marked` words for `count` values. A position without a value leaves nothing, not even an empty
    argument. Raises InvalidArgument."""
    code = {index for index, _ in scripts(words)}
    found: list[str] = []
    for index, word in enumerate(words):
        text = _ONE.sub(lambda one: _placeholder(int(one[1]), one[2], count), word)
        if index in code:
            found.append(_in_script(text, form, count))
            continue
        if form == CONTEXT:
            text = _WORD.sub(lambda one: _repeated(one[0], count, _NEXT_WORD), text)
        else:
            text = _ALL.sub(lambda one: _repeated(one[0], count, _NEXT_WORD), text)
        if text or not word:
            found += text.split(_NEXT_WORD)
    return found


def _placeholder(position: int, part: str, count: int) -> str:
    """Returns the marked placeholder for one position, or an empty string if it is out of range."""
    position += count + 1 if position < 0 else 0
    return f"{{{MARK}{position}{part}}}" if 1 <= position <= count else ""


def _repeated(text: str, count: int, separator: str) -> str:
    """Repeats a text once per value, with its placeholders numbered, if it has one for all values."""
    if not _ALL.search(text):
        return text
    return separator.join(_ALL.sub(rf"{{{MARK}{position}\g<1>}}", text) for position in range(1, count + 1))


def _in_script(script: str, form: str, count: int) -> str:
    """Expands each placeholder for all values in a shell script into one placeholder per value."""

    def with_context(word: re.Match[str]) -> str:
        """Repeats a shell word once per value, or only its unquoted parts if its quotes are unbalanced."""
        if word[0].count('"') % 2 or word[0].count("'") % 2:
            return _UNQUOTED.sub(lambda one: _repeated(one[0], count, " "), word[0])
        return _repeated(word[0], count, " ")

    if form == CONTEXT:
        return _SHELL_WORD.sub(with_context, script)
    if count > 1 and _ASSIGNED.search(script):
        raise InvalidArgument(
            "the command assigns several values to a variable, so the second would run as a command",
            reason="BadCommand",
            remedy='quote the placeholder, as in x="{}", or take one value with {1}',
        )
    return _ALL.sub(lambda one: _repeated(one[0], count, " "), script)
