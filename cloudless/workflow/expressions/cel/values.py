"""Represents CEL's values in Python: those of JSON, with bytes, datetime, timedelta and the classes here."""

from __future__ import annotations

import base64
from dataclasses import dataclass
from datetime import datetime, timedelta
from decimal import Decimal
from typing import Any, Final

from cloudless.workflow.expressions.context import ExpressionError, LargeValue
from cloudless.workflow.expressions.meter import Meter


class UInt(int):
    __slots__ = ()


@dataclass(frozen=True, slots=True)
class Maybe:
    """Holds an optional value, as `a.?b` gives."""

    present: bool = False
    value: Any = None


@dataclass(frozen=True, slots=True)
class TypeName:
    name: str


@dataclass(frozen=True, slots=True)
class BoolKey:
    """Wraps a bool as the key of a map, where Python would take true for 1."""

    value: bool


TYPE_NAMES: Final[dict[type, str]] = {
    type(None): "null_type", bool: "bool", int: "int", UInt: "uint", float: "double", str: "string", bytes: "bytes",
    list: "list", dict: "map", datetime: "timestamp", timedelta: "duration", Maybe: "optional", TypeName: "type",
}  # fmt: skip
NUMBERS: Final = (int, UInt, float)


def type_name(value: object) -> str:
    """Returns the CEL name of the value's type, and raises for a large value, whose type is unknown."""
    if type(value) is LargeValue:  # only a step that reads it knows its type
        raise value.unreadable()
    return "null" if value is None else TYPE_NAMES[type(value)]


def key_of(value: object, meter: Meter) -> Any:
    """Returns a value in the form in which maps use it as a key, or raises ExpressionError."""
    if type(value) is bool:
        return BoolKey(value)
    if type(value) is str:
        meter.text(len(value))
    elif type(value) not in NUMBERS:
        raise ExpressionError(f"a value of type {type_name(value)} cannot be the key of a map")
    return value


def sorted_keys(mapping: dict[object, object], meter: Meter) -> list[object]:
    """Returns the map's keys in order: numbers, then booleans, then strings."""
    meter.spend(len(mapping))
    meter.text(sum(len(key) for key in mapping if type(key) is str))
    keys = [key.value if type(key) is BoolKey else key for key in mapping]
    return sorted(keys, key=lambda key: (type(key) is str, type(key) is bool, key))


def equal(left: Any, right: Any, meter: Meter, depth: int = 0) -> bool:
    """Compares deeply by CEL's rules, with numbers equal across types; raises for large values."""
    kind = type(left)
    meter.spend(1)
    if kind is LargeValue or type(right) is LargeValue:
        large, other = (left, right) if kind is LargeValue else (right, left)
        if other is not None or large.may_be_null:
            raise LargeValue.unreadable()
    if kind is not type(right):
        return kind in NUMBERS and type(right) in NUMBERS and bool(left == right)
    if kind is list:
        depth = meter.descend(depth)
        return len(left) == len(right) and all(equal(a, b, meter, depth) for a, b in zip(left, right, strict=True))
    if kind is dict:
        depth = meter.descend(depth)
        if len(left) != len(right):
            return False
        meter.text(sum(16 + (len(key) if type(key) is str else 0) for key in left))
        return all(key in right and equal(item, right[key], meter, depth) for key, item in left.items())
    if kind is Maybe:
        return left.present == right.present and equal(left.value, right.value, meter, meter.descend(depth))
    if kind in (str, bytes):
        meter.text(min(len(left), len(right)))
    return bool(left == right)


def to_json(value: Any) -> Any:
    """Converts a value that JSON lacks as the CEL specification says, for `Meter.json`."""
    match value:
        case UInt():
            return int(value)
        case bytes():
            return base64.b64encode(value).decode()
        case datetime():
            text = value.replace(tzinfo=None).isoformat()
            return (text.rstrip("0") if value.microsecond else text) + "Z"
        case timedelta():
            return f"{Decimal(value // timedelta(microseconds=1)).scaleb(-6).normalize():f}s"
        case Maybe():
            return value.value
        case LargeValue():
            raise value.unreadable()
    return value.name


def to_result(value: object) -> object:
    """Converts a value like `to_json`, but a LargeValue to its reference, for the result of a whole expression."""
    return value.reference if type(value) is LargeValue else to_json(value)
