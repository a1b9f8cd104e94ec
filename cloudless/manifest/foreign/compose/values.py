"""Reads the value types of Compose, and writes native values.

Interpolation leaves text, so every number and switch may also be a string.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Iterator
from fractions import Fraction
from typing import Any, Final

from cloudless.core.syntax.labels import is_label_key
from cloudless.manifest import schema
from cloudless.manifest.decode import describe
from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.kubernetes_values import below
from cloudless.manifest.foreign.reading import Reader, Writer
from cloudless.yamlfile.loader import Mapping, Node, Scalar, Sequence

OTHER_LABELS: Final = "com.docker.compose.labels"

_TRUE: Final = ("true", "y", "yes", "on")
_FALSE: Final = ("false", "n", "no", "off")
_INTEGER: Final = re.compile(r"[-+]?[0-9]{1,18}")
_SIZE: Final = re.compile(r"([0-9]{1,18}(?:\.[0-9]{1,18})?) ?(?:([kmgtp])i?)?b?", re.IGNORECASE)
_AMOUNT: Final = r"([0-9]{1,12}(?:\.[0-9]{0,12})?|\.[0-9]{1,12})(ns|us|µs|ms|s|m|h|d|w)"
_DURATION: Final = re.compile(rf"(?:{_AMOUNT}){{1,9}}|0")
_UNIT_NS: Final = {"ns": 1, "us": 10**3, "µs": 10**3, "ms": 10**6} | {
    unit: seconds * 10**9 for unit, seconds in {"s": 1, "m": 60, "h": 3600, "d": 86_400, "w": 604_800}.items()
}


def at_of(node: Node) -> At:
    """Returns the line and column of a YAML node."""
    return node.line, node.column


def is_null(node: Node | None) -> bool:
    return node is None or (isinstance(node, Scalar) and node.kind == "null")


def as_list(node: Node | None) -> list[Node]:
    """Returns the items of a sequence, a list of one for a single value, or an empty list for null."""
    return node.items if isinstance(node, Sequence) else [] if node is None or is_null(node) else [node]


def as_mapping(node: Node | None, separator: str = "=") -> Node | None:
    """Converts a list of NAME=VALUE to a mapping, in which a bare NAME is null. Returns anything else unchanged."""
    if not isinstance(node, Sequence) or not all(isinstance(item, Scalar) for item in node.items):
        return node
    mapping = Mapping(node.line, node.column)
    for item in node.items:
        assert isinstance(item, Scalar)
        name, found, value = item.text.partition(separator)
        mapping.items[name] = Scalar(item.line, item.column, "str" if found else "null", value, tag=item.tag)
        mapping.keys[name] = at_of(item)
    return mapping


def keyed(source: Reader, key: str) -> Reader:
    """Returns a Reader for the mapping under `key`, which may be written as a list of NAME=VALUE."""
    return Reader(source.translation, as_mapping(source.take(key)), source.below(key), at=source.place(key))


def pairs(source: Reader, key: str) -> Iterator[tuple[str, str | None, At]]:
    """Yields the name, value and position of each entry of a mapping, or of a list of NAME=VALUE."""
    inner = keyed(source, key)
    for name in inner.names():
        yield name, None if inner.is_null(name) else inner.word(name), inner.place(name)


def strings(source: Reader, key: str) -> dict[str, At]:
    """Reads a list of strings or a single one, and returns each distinct string with its position."""
    return {source.text_of(node, key): at_of(node) for node in as_list(source.take(key)) if not is_null(node)}


def switch(source: Reader, key: str, *, default: bool = False) -> bool:
    """Reads a boolean field, or returns `default` if it is unset. Reports an invalid value."""
    text = source.word(key)
    if text and text.lower() not in _TRUE + _FALSE:
        source.refuse(key, f"{text[:60]!r} is not true or false", "write true or false")
    return text.lower() in _TRUE if text else default


def integer(source: Reader, key: str) -> int | None:
    """Reads a whole number. Returns None if it is unset or invalid, and reports an invalid one."""
    text = source.word(key)
    if _INTEGER.fullmatch(text):
        return int(text)
    if text:
        source.refuse(key, f"{text[:60]!r} is not a whole number", "write digits only")
    return None


def duration(source: Reader, key: str) -> str:
    """Converts a Go duration to a native one. Returns "" for none or zero, which ask for the default."""
    text = source.word(key)
    if text and not _DURATION.fullmatch(text):
        source.refuse(key, f"{text[:60]!r} is not a duration", "write a duration such as 30s or 1m30s")
        return ""
    total_ns = sum(Fraction(number) * _UNIT_NS[unit] for number, unit in re.findall(_AMOUNT, text))
    return f"{math.ceil(total_ns / 10**6)}ms" if total_ns else ""


def size_bytes(source: Reader, key: str, text: str) -> int | None:
    """Parses a size as Docker does, in powers of 1024. If it is invalid, reports a problem and returns None."""
    if (match := _SIZE.fullmatch(text)) is None:
        source.refuse(key, f"{text[:60]!r} is not a size", "write a size such as 512M")
        return None
    return int(Fraction(match[1]) * 1024 ** "bkmgtp".index((match[2] or "b").lower()))


def size(source: Reader, key: str) -> int:
    """Reads a size in bytes. Returns 0 for no limit."""
    text = source.word(key)
    return 0 if text in ("", "-1") else size_bytes(source, key, text) or 0


def file_mode(source: Reader, key: str) -> int:
    """Reads a file mode: a number is used as is, and text is read as octal. Returns 0 if it is unset."""
    source.warn_of_zero(key, outcome="the default mode applies")
    node = source.take(key)
    if isinstance(node, Scalar) and node.kind == "int" and re.fullmatch("[0-9]{1,4}", node.text):
        return int(node.text)
    if isinstance(node, Scalar) and re.fullmatch("(0o?)?[0-7]{1,4}", node.text):
        return int(node.text, 8)
    if node is not None:
        source.refuse(key, f"expected a file mode, got {describe(node)}", "write it in octal, such as 0440")
    return 0


def octal(mode: int) -> str | None:
    """Formats a file mode in octal with a leading zero, or returns None for 0."""
    return f"0{mode:o}" if mode else None


def native(value: object, at: At) -> Node:
    """Converts Python data to YAML nodes at one position, keeping nodes and dropping a mapping's None values."""
    if isinstance(value, Scalar | Sequence | Mapping):
        return value
    if isinstance(value, dict):
        items = {key: native(item, at) for key, item in value.items() if item is not None}
        return Mapping(*at, items, {key: at_of(item) for key, item in items.items()})
    if isinstance(value, list | tuple):
        return Sequence(*at, [native(item, at) for item in value])
    if isinstance(value, bool):
        return Scalar(*at, "bool", str(value).lower())
    return Scalar(*at, "int" if isinstance(value, int) else "str", str(value))


def put(target: Writer, path: str, value: Any, at: At) -> None:
    """Sets a field, unless the value is None, False, zero, or an empty text or list."""
    if value or value == {}:
        target.put(path, native(value, at), at)


def written(target: Writer, path: str) -> Node | None:
    """Returns the YAML node that was already written at a dotted path, if any."""
    return below(target.node, *path.split("."))


def append(target: Writer, path: str, value: Any, at: At) -> None:
    """Adds an item to a list, which is created if necessary."""
    there = written(target, path)
    if isinstance(there, Sequence):
        there.items.append(native(value, at))
    else:
        put(target, path, [value], at)


def set_entry(target: Writer, path: str, key: str, value: str, at: At) -> None:
    """Sets one entry of a mapping whose keys may contain dots."""
    there = written(target, path)
    if isinstance(there, Mapping):
        there.items[key], there.keys[key] = native(value, at), at
    else:
        put(target, path, {key: value}, at)


def document(kind: str, name: str, at: At) -> Writer:
    """Starts a native document with its apiVersion, kind and name."""
    target = Writer(at)
    target.text("apiVersion", schema.API_VERSION, at)
    target.text("kind", kind, at)
    target.text("metadata.name", name, at)
    return target


def external_name(definition: Reader, key: str) -> str:
    """Takes `external` from a top-level definition. Returns the name of the existing object; empty if it is ours."""
    if definition.node is not None and isinstance(definition.node.items.get("external"), Mapping):
        legacy = definition.inner("external")
        name = legacy.word("name")
        legacy.close()
        return name or definition.peek("name") or key
    return definition.peek("name") or key if switch(definition, "external") else ""


def annotate(target: Writer, labels: dict[str, tuple[str, At]]) -> None:
    """Converts Docker labels to annotations. Those with invalid keys are stored together as JSON."""
    others = {}
    for key, (value, at) in labels.items():
        if is_label_key(key):
            set_entry(target, "metadata.annotations", key, value, at)
        else:
            others[key] = value
    if others:
        set_entry(target, "metadata.annotations", OTHER_LABELS, json.dumps(others), labels[next(iter(others))][1])
