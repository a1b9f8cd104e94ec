"""Adapts a schema to servers that make a grammar of it, such as llama.cpp. The step checks each answer against the
author's own schema, so a server may get one that allows more."""

import copy
import re
from typing import Any, Final

from cloudless.workflow.engine.values import schemas

_CLASSES: Final = {"d": "0-9", "w": "0-9A-Za-z_", "s": r" \t\n\r"}
_ESCAPE: Final = re.compile(r"\\(.)", re.DOTALL)
_ESCAPE_OR_SET: Final = re.compile(r"\\(.)|\[(?:\\.|[^\\\]])*+\]", re.DOTALL)
_PLAIN: Final = frozenset("/:@#%&=<>!,;'_~ -")  # need no backslash outside a set
_PLAIN_IN_SET: Final = _PLAIN - {"-"} | frozenset(".+*?()|{}$")


def with_plain_patterns(schema: Any) -> Any:
    """Returns a copy whose patterns spell out `\\d`, `\\w` and `\\s`, and have no needless backslash."""
    schema = copy.deepcopy(schema)
    for part in _with_pattern(schema):
        part["pattern"] = _ESCAPE_OR_SET.sub(_plain, part["pattern"])
    return schema


def without_patterns(schema: object) -> object:
    """Returns a deep copy of the schema without its `pattern` keywords."""
    schema = copy.deepcopy(schema)
    for part in _with_pattern(schema):
        del part["pattern"]
    return schema


def _with_pattern(schema: object) -> list[dict[str, Any]]:
    """Returns the subschemas that have a `pattern`."""
    parts = (part for _, part in schemas.subschemas(schema) if isinstance(part, dict))
    return [part for part in parts if isinstance(part.get("pattern"), str)]


def _plain(found: re.Match[str]) -> str:
    """Rewrites a matched regex escape or character set without shorthand classes or needless escapes."""
    if (escaped := found[1]) is None:
        return _ESCAPE.sub(_plain_in_set, found[0])
    if escaped in _CLASSES:
        return f"[{_CLASSES[escaped]}]"
    return escaped if escaped in _PLAIN else found[0]


def _plain_in_set(found: re.Match[str]) -> str:
    """Rewrites an escape inside a character set as plain characters or a hex escape, if it can."""
    if found[1] == "-":
        return r"\x2d"
    return _CLASSES.get(found[1]) or (found[1] if found[1] in _PLAIN_IN_SET else found[0])
