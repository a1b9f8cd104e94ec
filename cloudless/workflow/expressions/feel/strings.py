"""Defines FEEL's functions of strings."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Iterator
from decimal import Decimal
from typing import Any

from cloudless.workflow.expressions import regexes
from cloudless.workflow.expressions.context import ExpressionError
from cloudless.workflow.expressions.feel.builtin import builtin, require
from cloudless.workflow.expressions.feel.values import from_json, text_of, to_json, whole
from cloudless.workflow.expressions.meter import DEPTH_MAX, LimitExceeded, Meter

builtin("string", "from:any")(lambda meter, value: None if value is None else text_of(value, meter))
builtin("string length", "string:string")(lambda _, text: Decimal(len(text)))
builtin("upper case", "string:string")(lambda _, text: text.upper())
builtin("lower case", "string:string")(lambda _, text: text.lower())
builtin("trim", "string:string")(lambda _, text: text.strip())
builtin("is blank", "string:string")(lambda _, text: not text.strip())
builtin("starts with", "string:string, match:string")(lambda _, text, match: text.startswith(match))
builtin("ends with", "string:string, match:string")(lambda _, text, match: text.endswith(match))
builtin("to base64", "value:string")(lambda _, text: base64.b64encode(text.encode()).decode())
builtin("from base64", "value:string")(lambda _, text: base64.b64decode(text, validate=True).decode())


def _find(meter: Meter, text: str, match: str) -> int:
    """Returns the zero-based index of the first match, or -1, and charges for the search."""
    meter.spend(len(text) * min(len(match), 100) // 2000)
    return text.find(match)


builtin("contains", "string:string, match:string")(lambda meter, text, match: _find(meter, text, match) >= 0)


@builtin("substring before", "string:string, match:string")
def _before(meter: Meter, text: str, match: str) -> str:
    return text[: max(_find(meter, text, match), 0)]


@builtin("substring after", "string:string, match:string")
def _after(meter: Meter, text: str, match: str) -> str:
    return "" if (at := _find(meter, text, match)) < 0 else text[at + len(match) :]


@builtin("substring", "string:string, start position:number, length:number?")
def _substring(_meter: Meter, text: str, position: Decimal, length: Decimal | None = None) -> str:
    """Returns the substring from a 1-based position, which counts from the end if it is negative."""
    start = whole(position)
    require(start and (length is None or length >= 0))
    return text[start - (start > 0) :][: None if length is None else whole(length)]


@builtin("string join", "list:list, delimiter:any?, prefix:string?, suffix:string?")
def _join(meter: Meter, items: list[Any], delimiter: Any = None, prefix: str = "", suffix: str = "") -> str:
    """Joins the strings with the delimiter, skipping nulls, and adds the prefix and the suffix."""
    texts = [item for item in items if item is not None]
    delimiter = "" if delimiter is None else delimiter
    require(all(type(text) is str for text in (*texts, delimiter)))
    meter.text(sum(map(len, texts)) + len(texts) * len(delimiter))
    return f"{prefix}{delimiter.join(texts)}{suffix}"


def _regex(meter: Meter, pattern: str, flags: Any) -> Any:
    """Compiles the pattern with the flags s, m and i for RE2; an invalid one raises ValueError."""
    require(flags is None or (type(flags) is str and set(flags) <= set("smi")))
    require("-[" not in pattern or not re.search(r"\[[^\[\]]*-\[", pattern))  # RE2 would misread [a-z-[b]]
    try:
        return regexes.compiled(f"(?{flags}){pattern}" if flags else pattern, meter)
    except LimitExceeded:
        raise
    except ExpressionError:
        raise ValueError("the pattern is invalid") from None


def _found(meter: Meter, regex: Any, text: str) -> Iterator[Any]:
    """Yields the matches of a regular expression in the text, and charges the meter for each."""
    cost = regexes.scan_cost(regex, len(text.encode()))
    meter.spend(cost * (1 + regex.groups))
    for found in regex.finditer(text):
        meter.spend(10 + 3 * regex.groups + cost // 32)  # the search for each may read to the end
        yield found


@builtin("matches", "input:string, pattern:string, flags:any?")
def _matches(meter: Meter, text: str, pattern: str, flags: object = None) -> bool:
    return next(_found(meter, _regex(meter, pattern, flags), text), None) is not None


@builtin("extract", "string:string, pattern:string")
def _extract(meter: Meter, text: str, pattern: str) -> list[str]:
    return [found[0] for found in _found(meter, _regex(meter, pattern, None), text)]


@builtin("split", "string:string, delimiter:string")
def _split(meter: Meter, text: str, pattern: str) -> list[str]:
    """Splits the text at the matches of a regular expression, ignoring empty matches at its ends."""
    parts, at = [], 0
    for found in _found(meter, _regex(meter, pattern, None), text):
        if found[0] or 0 < found.start() < len(text):
            parts.append(text[at : found.start()])
            at = found.end()
    return [*parts, text[at:]]


@builtin("replace", "input:string, pattern:string, replacement:string, flags:any?")
def _replace(meter: Meter, text: str, pattern: str, replacement: str, flags: Any = None) -> str:
    """Replaces all matches of a regular expression, expanding `$0` to `$9` in the replacement."""
    regex = _regex(meter, pattern, flags)
    meter.spend(len(replacement) // 4)
    pieces = re.split(r"(\$[0-9]|\\[$\\])", replacement)
    parts, at = [], 0
    for found in _found(meter, regex, text):
        parts.append(text[at : found.start()])
        for position, piece in enumerate(pieces):
            if position % 2 == 0:
                parts.append(piece)
            elif piece[0] == "\\":
                parts.append(piece[1])
            else:
                parts.append((int(piece[1]) <= regex.groups and found[int(piece[1])]) or "")
            meter.text(len(parts[-1]))
        at = found.end()
    return "".join(parts) + text[at:]


@builtin("to json", "value:any")
def _to_json(meter: Meter, value: object) -> str:
    text = json.dumps(meter.json(value, to_json), ensure_ascii=False, separators=(",", ":"))
    meter.text(len(text))
    return text


@builtin("from json", "value:string")
def _from_json(meter: Meter, text: str) -> object:
    meter.spend(len(text) // 8)
    try:
        value = json.loads(text)
        json.dumps(value, ensure_ascii=False, allow_nan=False).encode()
    except RecursionError:
        raise LimitExceeded(f"a value is nested more than {DEPTH_MAX} levels deep") from None
    return from_json(meter.json(value, to_json), meter)
