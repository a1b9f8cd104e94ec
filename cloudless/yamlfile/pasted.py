"""Detects damage from pasting YAML from a web page or chat: Markdown fences, and spaces that YAML reads as text."""

from __future__ import annotations

import re
import unicodedata
from typing import Final

from cloudless.yamlfile.problem import FileProblem

_SPACE: Final = "[\u00a0\u2000-\u200b\u202f\u205f\u2060\u3000]"
_FENCE: Final = re.compile(r"^(?:```|~~~)", re.MULTILINE)
# In the indentation, after a dash, or after a key's colon.
_IN_STRUCTURE: Final = re.compile(rf"^[ \t-]*+(?:[\w./-]++:[ \t]*+)?({_SPACE})", re.MULTILINE)
_AT_EDGE: Final = re.compile(rf"^-?({_SPACE})|({_SPACE})$")
_AFTER_KEY: Final = re.compile(rf"[\w./-]++:({_SPACE})")


def syntax_error_cause(text: str, error: FileProblem) -> FileProblem:
    """Returns the problem of the fence or space that explains a syntax error, or else the error itself."""
    if found := _FENCE.search(text):
        remedy = "remove the fence lines, and any text outside them"
        return FileProblem(error.file, _line(text, found.start()), 1, "", "this line is a Markdown code fence", remedy)
    line, position = 1, 0
    for found in _IN_STRUCTURE.finditer(text):
        line, position = line + text.count("\n", position, found.start()), found.start()
        if line > error.line:
            break
        if line >= error.line - 2:  # an earlier one may be text in a block scalar
            return _space(error.file, line, found.start(1) - found.start() + 1, found[1])
    return error


def misplaced_space(file: str, line: int, column: int, scalar: str, *, follows_key: bool) -> FileProblem | None:
    """Returns the problem of a special space in an unquoted scalar, if any. One within a value after its key is
    text."""
    found = _AT_EDGE.search(scalar) or (None if follows_key else _AFTER_KEY.match(scalar))
    return None if found is None else _space(file, line, column + found.start(), found[found.lastindex or 0])


def _space(file: str, line: int, column: int, character: str) -> FileProblem:
    """Returns the problem for a special space character at this position."""
    name = f"{unicodedata.name(character).lower()} (U+{ord(character):04X})"
    what = f"this line has a {name}, which YAML reads as text and not as a space"
    return FileProblem(
        file, line, column, "", what, "replace each with an ordinary space, or quote text that needs one"
    )


def _line(text: str, position: int) -> int:
    return text.count("\n", 0, position) + 1
