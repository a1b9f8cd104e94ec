"""Converts a workload to the input of CEL expressions: the manifest's keys, with plain numbers.

Quantities use the units of the domain objects: milli-CPUs, bytes, bits per second and milliseconds. Lists, maps,
strings, numbers and booleans are always present, with zero values if unset. An optional field is absent if unset, which
`has()` tests.
"""

import dataclasses
import types
import typing
from collections.abc import Mapping
from enum import StrEnum
from functools import cache
from typing import Any, Final, Union

from cloudless.core import allowance
from cloudless.core.fields import KEY

_ENTRY_UNITS: Final = 5  # an expression may try a regular expression on each entry


def view_of(value: object) -> dict[str, Any]:
    """Converts a dataclass to a dict of plain values under its manifest keys."""
    written: dict[str, Any] = {}
    cls: Any = type(value)
    for name, key, is_optional in _rows(cls):
        item = getattr(value, name)
        if item is None:
            if not is_optional:
                written[key] = ""  # an unset enum
        else:
            written[key] = _to_plain_value(item)
    return written


def key_of(field: dataclasses.Field[Any]) -> str:
    """Returns the field's manifest key: the one in its metadata, or else its name in camel case."""
    stated: str = field.metadata.get(KEY, "")
    if stated:
        return stated
    head, *rest = field.name.split("_")
    return head + "".join(part.capitalize() for part in rest)


def _to_plain_value(item: object) -> object:
    """Converts enums, tuples, mappings and records to plain values, and charges the work allowance."""
    if isinstance(item, StrEnum):
        return item.value
    if isinstance(item, str | int | bool):
        return item
    if isinstance(item, tuple | Mapping):
        allowance.spend(_ENTRY_UNITS * len(item))
    if isinstance(item, tuple):
        return [_to_plain_value(element) for element in item]
    if isinstance(item, Mapping):
        return dict(item)
    return view_of(item)


@cache
def _rows(cls: Any) -> tuple[tuple[str, str, bool], ...]:
    """Returns (attribute, key, whether a None value is omitted) for each field of the dataclass."""
    hints = typing.get_type_hints(cls)
    return tuple(
        (field.name, key_of(field), not _is_optional_enum(hints[field.name])) for field in dataclasses.fields(cls)
    )


def _is_optional_enum(hint: object) -> bool:
    if typing.get_origin(hint) not in (Union, types.UnionType):
        return False
    return any(isinstance(arg, type) and issubclass(arg, StrEnum) for arg in typing.get_args(hint))
