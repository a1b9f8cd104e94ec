"""Interpolates $NAME, ${NAME}, the operators :- - :+ + :? ?, and $$, as compose-go's `template` does."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

NESTING_MAX: Final = 32
LENGTH_MAX: Final = 2**20  # most text that variables may add to one value

Lookup = Callable[[str], str | None]

_NAME: Final = "[A-Za-z_][A-Za-z0-9_]*"
_REFERENCE: Final = re.compile(rf"\$(?:(\$)|({_NAME})|\{{(?:({_NAME})(\}}|:?[-+?]))?)")
_BRACES: Final = re.compile(r"\{.?|\}|\n")  # Compose skips the character after an opening brace


class InterpolationError(Exception):
    """Reports a text that cannot be interpolated. The message names variables, and never has their values."""

    def __init__(self, message: str, remedy: str, *, variable: str = "") -> None:
        super().__init__(message)
        self.message, self.remedy = message, remedy
        self.variable = variable  # if the cause is that this one is required


def interpolate(text: str, lookup: Lookup, unset: Callable[[str], None] = lambda _: None, _depth: int = 0) -> str:
    """Returns `text` with its variables replaced. `unset` is called for each variable that has neither a value nor a
    default, and is therefore empty. Raises InterpolationError."""
    if _depth > NESTING_MAX:
        raise InterpolationError(f"variables are nested deeper than {NESTING_MAX} levels", "use fewer defaults")
    parts: list[str] = []
    position = added = 0
    while found := _REFERENCE.search(text, position):
        parts.append(text[position : found.start()])
        position = found.end()
        name, operator = found[2] or found[3], found[4]
        if found[1]:
            value: str | None = "$"
        elif not name:
            raise _malformed()
        elif operator in (None, "}"):
            if (value := lookup(name)) is None:
                unset(name)
        else:
            end = _closing_brace(text, position)
            argument, position = text[position:end], end + 1
            value = lookup(name)
            is_set = bool(value) if operator[0] == ":" else value is not None
            if operator[-1] == "?" and not is_set:
                reason = f": {argument[:200]}" if argument else ""
                raise InterpolationError(
                    f"the variable {name[:80]} needs a value{reason}", "set it, or add it to .env", variable=name
                )
            if operator[-1] == ("+" if is_set else "-"):
                value = interpolate(argument, lookup, unset, _depth + 1)
        parts.append(value or "")
        added += len(parts[-1])
        if added > LENGTH_MAX:
            raise InterpolationError(f"its variables add more than {LENGTH_MAX // 2**20} MiB", "use shorter values")
    return "".join(parts) + text[position:]


def _closing_brace(text: str, start: int) -> int:
    """Returns the index of the brace that balances an open one, or else of the last on the line."""
    depth, last = 1, -1
    for found in _BRACES.finditer(text, start):
        if found[0] == "\n":
            break
        if found[0][-1] == "}":
            last = found.end() - 1
        depth += -1 if found[0] == "}" else 1
        if depth == 0:
            break
    if last < 0:
        raise _malformed()
    return last


def _malformed() -> InterpolationError:
    return InterpolationError("${ does not start a valid variable", "write ${NAME} or ${NAME:-default}, or $$ for a $")
