"""Defines the export format, in JSON lines: a header, the checkpoints (newest last), then the records in order."""

import dataclasses
import json
from collections.abc import Iterator
from functools import cache
from typing import Any, BinaryIO, Final

from cloudless.core.access.audit import AuditCheckpoint, AuditRecord
from cloudless.core.quick import quick_frozen
from cloudless.errors import InvalidArgument

FORMAT: Final = 1
LINE_BYTES_MAX: Final = 128 * 1024


@quick_frozen
class Header:
    """Holds the unsigned first line of an export. `coordinator` names the coordinator that the log was read from."""

    format: int = FORMAT
    trust_domain: str = ""
    coordinator: str = ""


type Item = Header | AuditCheckpoint | AuditRecord

_TYPES: Final[dict[str, Any]] = {"header": Header, "checkpoint": AuditCheckpoint, "record": AuditRecord}
_NAMES: Final = {cls: name for name, cls in _TYPES.items()}


@cache
def _fields(cls: Any) -> tuple[tuple[str, str, type], ...]:
    """Returns the JSON key, attribute and type of each field of a dataclass."""
    return tuple((_camel(field.name), field.name, type(field.default)) for field in dataclasses.fields(cls))


def _camel(name: str) -> str:
    first, *rest = name.split("_")
    return first + "".join(map(str.capitalize, rest))


def plain(item: Item) -> dict[str, object]:
    """Returns the item's fields by their JSON keys."""
    cls: Any = type(item)
    return {key: getattr(item, name) for key, name, _ in _fields(cls)}


def line(item: Item) -> str:
    """Returns the item as one JSON line of an export."""
    return json.dumps({"type": _NAMES[type(item)], **plain(item)}, separators=(",", ":"))


def read(file: BinaryIO) -> Iterator[Item]:
    """Yields the items of an export, and raises InvalidArgument (BadAuditExport) if it is malformed.

    A key that the hash does not cover is an error, and so is a repeated key: other programs could show its unverified
    value.
    """
    number = 0
    while data := file.readline(LINE_BYTES_MAX + 1):
        number += 1
        try:
            item = _parse(data)
            if isinstance(item, Header) != (number == 1):
                raise ValueError("the first line, and no other, must be the header")
            if isinstance(item, Header) and item.format != FORMAT:
                raise ValueError(f"this version reads format {FORMAT}; upgrade cloudlessctl")
        except (ValueError, RecursionError) as error:
            raise _bad_export_error(f"line {number} is not part of an audit export: {error}") from None
        yield item
    if not number:
        raise _bad_export_error("the file is empty")


def _parse(data: bytes) -> Item:
    """Parses one line into a header, checkpoint or record; raises ValueError unless it fits exactly."""
    if len(data) > LINE_BYTES_MAX:
        raise ValueError(f"it is longer than {LINE_BYTES_MAX} bytes")
    pairs = json.loads(data, object_pairs_hook=tuple)
    values = dict(pairs) if isinstance(pairs, tuple) else {}
    name = values.get("type")
    if not isinstance(name, str) or name not in _TYPES:
        raise ValueError("it is not a header, checkpoint or record")
    fields = _fields(_TYPES[name])
    if len(pairs) != len(fields) + 1 or not all(type(values.get(key)) is kind for key, _, kind in fields):
        raise ValueError(f"a {name} has exactly the keys type, {', '.join(key for key, _, _ in fields)}")
    for key, _, kind in fields:
        if kind is str and not values[key].isascii():
            values[key].encode()  # a lone surrogate raises a ValueError
    item: Item = _TYPES[name](*(values[key] for key, _, _ in fields))
    return item


def _bad_export_error(message: str) -> InvalidArgument:
    return InvalidArgument(message, reason="BadAuditExport", remedy="use the output of `cloudlessctl audit export`")
