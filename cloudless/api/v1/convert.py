"""Converts domain objects to and from protobuf messages and their bytes, by field name (`shapes` has the rules).

Conversion dominates writes and snapshots, so `codec.c` converts directly between objects and bytes. If it is not built,
or does not support a value, `by_field` does the same through messages.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Any, Final, TypeVar, cast

from google.protobuf.message import Message

from cloudless.api.v1 import by_field
from cloudless.api.v1.shapes import SHARED, Field, enum_tables, fields

try:
    from cloudless.api.v1._codec import Codec
except ImportError:  # installed without a compiler or Python headers
    Codec = None

M = TypeVar("M", bound=Message)
D = TypeVar("D")


def encode(value: Any, message_type: type[Message]) -> bytes:
    """Returns the bytes of the message for a domain object; equal objects have equal bytes.

    Raises TypeError when the two shapes do not match, ValueError when a number does not fit its field.
    """
    codec = codec_of(type(value), message_type)
    data: bytes | None = codec.encode(value) if codec is not None else None
    if data is None:
        message = message_type()
        by_field.fill(value, message)
        data = message.SerializeToString(deterministic=True)
    return data


def decode(data: bytes, cls: type[D], message_type: type[Message]) -> D:
    """Returns the domain object for a message's bytes. Raises DecodeError if they are not a valid message.

    An enum number that this version does not know reads as None.
    """
    codec = codec_of(cls, message_type)
    value: D | None = codec.decode(data) if codec is not None else None
    return value if value is not None else by_field.from_proto(message_type.FromString(data), cls)


def to_proto(value: Any, message_type: type[M]) -> M:
    """Returns the message for a domain object. Raises as `encode` does."""
    message: M = message_type()
    fill(value, message)
    return message


def fill(value: Any, message: Message) -> None:
    """Writes a domain object into an empty message."""
    codec = codec_of(type(value), type(message))
    data = codec.encode(value) if codec is not None else None
    if data is None:
        by_field.fill(value, message)
    elif data:  # merging empty bytes would mark an absent message as present
        message.MergeFromString(data)


def from_proto(message: Message, cls: type[D]) -> D:
    """Converts the message to an instance of the class, with the C codec if it can."""
    codec = codec_of(cls, type(message))
    value: D | None = codec.decode(message.SerializeToString()) if codec is not None else None
    return value if value is not None else by_field.from_proto(message, cls)


def _find(cls: type, message_type: type[Message]) -> object:
    """Returns the C codec for the class and message, or None if it is not built or does not support them."""
    if Codec is None:
        return None
    try:
        return _codec(cast(Any, cls), message_type.DESCRIPTOR)
    except NotImplementedError:
        return None


# Returns the C codec for a class and its message, or None if `by_field` must be used.
codec_of: Final = cast("Callable[[type, type[Message]], Any]", cache(_find))


@cache
def _codec(cls: type, descriptor: object) -> object:
    """Builds a C codec from the field table. Raises NotImplementedError for shapes that codec.c does not support."""
    table, absent = [], []
    for place, field in enumerate(fields(cls, descriptor)):
        if field.cls is cls:
            raise NotImplementedError("messages that contain their own type")
        extra = _extra(field)
        absent.append(_absent(field, extra))
        for part in field.parts or (field,):
            number, part_extra = part.descriptor.number, _extra(part) if field.parts else extra
            table.append((number, field.name, place, field.kind, part.descriptor.type, field.optional, part_extra))
    return Codec(cls, tuple(sorted(table, key=lambda row: row[0])), tuple(absent), cls in SHARED)


def _extra(field: Field) -> object:
    """Returns the codec's extra data for a field: an enum's members by number, or a nested message's codec."""
    if field.kind == "enum":
        _, members = enum_tables(field.cls, field.descriptor.enum_type)
        return tuple([members.get(number) for number in range(max(members) + 1)])
    if field.kind in ("message", "messages"):
        return _codec(field.cls, field.descriptor.message_type)
    if field.kind == "map" and any(part.type != part.TYPE_STRING for part in field.descriptor.message_type.fields):
        raise NotImplementedError("maps of anything but strings")
    return None


def _absent(field: Field, extra: Any) -> object:
    """Returns the attribute's value if the message lacks the field. Ellipsis means a new dict."""
    if field.kind == "enum":
        return extra[0]
    if field.optional or field.kind == "oneof":
        return None
    if field.kind == "message":
        return extra.empty
    if field.kind == "map":
        return ...
    return field.descriptor.default_value if field.kind == "scalar" else ()
