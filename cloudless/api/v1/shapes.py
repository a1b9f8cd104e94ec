"""Matches the fields of a class to the fields of a message. Both converters are built from this mapping.

Scalars map directly. A StrEnum member maps to the enum value of the same name after the enum's prefix, and None to
`_UNSPECIFIED`. `X | None` maps to the presence of a message or an `optional` scalar, `tuple[X, ...]` to a repeated
field, and `Mapping[str, str]` to a map. A union of classes maps to the oneof with the field's name, each class to the
message with its name. Building a converter fails if a field of the class is missing from the message.
"""

from __future__ import annotations

import dataclasses
import types
import typing
from collections.abc import Iterator
from enum import StrEnum
from functools import cache
from typing import Any, Final, Literal, Union

from google.protobuf.descriptor import EnumDescriptor

from cloudless.core.model import FilterRejection
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import WorkloadSpec
from cloudless.core.type_hints import field_hints

Kind = Literal["scalar", "enum", "message", "messages", "scalars", "map", "oneof"]

# Classes with many equal instances: specs across a workload's history and writes and across workloads, and the
# rejections of a batch of replicas. Looking one up by its bytes is faster than decoding it, and equal ones then share
# memory and compare by identity. Encoding is cached likewise.
SHARED: Final = (WorkloadSpec, FilterRejection)


@quick_frozen
class Field:
    """Pairs a field of a class with its counterpart in the message. `cls` is the enum or the nested message's class.
    For a oneof, `descriptor` is the oneof's and `parts` are its fields."""

    name: str
    kind: Kind
    optional: bool
    cls: Any
    descriptor: Any
    parts: tuple[Field, ...] = ()


def fields(cls: type, descriptor: Any) -> Iterator[Field]:
    """Yields each field of the class, in order, with its counterpart. Raises TypeError if the shapes do not match."""
    hints = field_hints(cls)
    for field in dataclasses.fields(cls):
        name, hint = field.name, hints[field.name]
        classes = [arg for arg in typing.get_args(hint) if arg is not type(None)] if _is_union(hint) else [hint]
        own = (descriptor.fields_by_name if len(classes) == 1 else descriptor.oneofs_by_name).get(name)
        if own is None:
            raise TypeError(f"{descriptor.full_name} has no field {name!r} for {cls.__name__}")
        if len(classes) == 1:
            kind, inner = _kind(classes[0])
            yield Field(name, kind, _is_union(hint), inner, own)
        else:
            yield Field(name, "oneof", False, None, own, tuple(_parts(own, classes)))


def _parts(oneof: Any, classes: list[Any]) -> Iterator[Field]:
    """Yields a Field for each alternative of the oneof whose message is named like one of the classes."""
    by_name = {cls.__name__: cls for cls in classes}
    for part in oneof.fields:
        if part.message_type.name in by_name:
            yield Field(part.name, "message", True, by_name[part.message_type.name], part)


def _is_union(hint: object) -> bool:
    return typing.get_origin(hint) in (Union, types.UnionType)


def _kind(hint: object) -> tuple[Kind, object]:
    """Returns the kind of field for a type hint, and its enum or dataclass if it has one."""
    origin = typing.get_origin(hint)
    if origin is tuple:
        item = typing.get_args(hint)[0]
        return ("messages", item) if dataclasses.is_dataclass(item) else ("scalars", None)
    if origin is not None:
        return "map", None
    if dataclasses.is_dataclass(hint):
        return "message", hint
    if isinstance(hint, type) and issubclass(hint, StrEnum):
        return "enum", hint
    return "scalar", None


@cache
def enum_tables(cls: type[StrEnum], descriptor: EnumDescriptor) -> tuple[dict[Any, int], dict[int, Any]]:
    """Returns the number of each member, and the member of each number."""
    first = descriptor.values_by_number[0].name
    prefix = first.removesuffix("UNSPECIFIED")
    to_number = {member: descriptor.values_by_name[prefix + member.name].number for member in cls}
    return to_number, {number: member for member, number in to_number.items()}
