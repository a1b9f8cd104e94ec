"""Fills templates: JSON whose strings hold `${{ CEL }}`. Keys are never templates, and no value is read as one.

A string that is one expression keeps the type of its value. Within other text, a value that is no string appears as
JSON. `$${{` is a literal `${{`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import lru_cache
from typing import Final

from cloudless.workflow.expressions.cel import functions
from cloudless.workflow.expressions.cel.interpreter import Interpreter
from cloudless.workflow.expressions.cel.values import to_result
from cloudless.workflow.expressions.context import ExpressionError
from cloudless.workflow.expressions.meter import Meter

OPEN: Final = "${{"
_LITERAL: Final = "$" + OPEN
_OPENING: Final = re.compile(r"\$?\$\{\{")
_MARK: Final = re.compile(r"""[{}]|[rR]?(?:\"\"\"|'''|"|')|//""")
_ORIGIN: Final = re.compile(r"https?://[^/?#\\]+[/?#]", re.IGNORECASE)
_CACHED_CHARS_MAX: Final = 4096


def has_expression(text: str) -> bool:
    return any(found[0] == OPEN for found in _OPENING.finditer(text))


def escape(text: str) -> str:
    """Returns the template that gives exactly this text."""
    return text.replace(OPEN, _LITERAL)


def split(text: str) -> tuple[str, ...]:
    """Splits a text into literals and expressions in turn; first and last are literal. Raises ExpressionError."""
    return _split_cached(text) if len(text) <= _CACHED_CHARS_MAX else _split(text)


def _split(text: str) -> tuple[str, ...]:
    """Splits a template string into alternating literal texts and CEL expressions."""
    parts: list[str] = []
    literal: list[str] = []
    at = 0
    while found := _OPENING.search(text, at):
        literal.append(text[at : found.start()])
        at = found.end()
        if found[0] == _LITERAL:
            literal.append(OPEN)
            continue
        end = _end(text, at)
        parts += ["".join(literal), text[at:end].strip()]
        literal, at = [], end + 2
    return (*parts, "".join(literal) + text[at:])


_split_cached: Final = lru_cache(2048)(_split)


def _end(text: str, at: int) -> int:
    """Returns the position of the closing `}}`, ignoring any in maps, strings and comments."""
    depth = 0
    while found := _MARK.search(text, at):
        mark, at = found[0], found.end()
        if mark == "{":
            depth += 1
        elif mark == "}":
            if depth <= 0 and text.startswith("}", at):
                return found.start()
            depth -= 1
        elif mark == "//":
            at = text.find("\n", at) + 1 or len(text)
        else:
            at = _string_end(text, at, mark)
    raise ExpressionError("${{ has no closing }}; write $${{ for the characters themselves")


def _string_end(text: str, at: int, opening: str) -> int:
    """Returns the offset just after the closing quote of a CEL string literal."""
    quote = opening.lstrip("rR")
    while at < len(text) and not text.startswith(quote, at):
        at += 2 if text[at] == "\\" and quote == opening else 1
    return at + len(quote)


def url(text: str) -> str:
    """Returns the template for a URL, in which values are percent-encoded and cannot choose the server. A URL that is
    one expression is left as it is. Raises ExpressionError."""
    parts = split(text)
    if len(parts) == 1 or _is_single_expression(parts):
        return text
    if not _ORIGIN.match(parts[0]):
        raise ExpressionError(
            "an expression cannot be a part of the scheme, host or port; put it after the first /,"
            " or make the whole URL one expression"
        )
    return "".join(f"{OPEN} urlEncode({part}\n) }}}}" if at % 2 else escape(part) for at, part in enumerate(parts))


def _is_single_expression(parts: tuple[str, ...]) -> bool:
    return len(parts) == 3 and not parts[0] and not parts[2]


def strings(template: object) -> Iterator[str]:
    """Yields the strings that need template expansion."""
    todo = [template]
    while todo:
        part = todo.pop()
        if isinstance(part, str) and OPEN in part:
            yield part
        elif isinstance(part, dict | list | tuple):
            todo += reversed(part.values() if isinstance(part, dict) else part)


def fill(template: object, interpreter: Interpreter, meter: Meter, depth: int = 0) -> object:
    """Returns the template with its expressions evaluated. Raises ExpressionError."""
    meter.spend(1)
    if isinstance(template, dict):
        return {key: fill(item, interpreter, meter, meter.descend(depth)) for key, item in template.items()}
    if isinstance(template, list):
        return [fill(item, interpreter, meter, meter.descend(depth)) for item in template]
    if not isinstance(template, str) or OPEN not in template:
        return template
    meter.text(len(template))
    parts = split(template)
    if _is_single_expression(parts):
        return meter.json(interpreter.run(parts[1]), to_result)
    return "".join(functions.as_text(meter, interpreter.run(part)) if at % 2 else part for at, part in enumerate(parts))
