"""Converts objects to and from messages in Python. `convert` falls back to it where the C codec is missing or does not
support a value, and tests compare the C codec with it.

Each converter is generated as straight-line code on first use, as `dataclasses` generates `__init__`. For a port:

    def write(value, message):                      def read(message):
        v = value.name                                  return cls(
        if v:                                               message.name,
            message.name = v                                member_protocol(message.protocol),
        v = value.protocol                                  ...
        if v is not None:                               )
            message.protocol = number_protocol[v]

Only field names of the project's own classes go into the generated code. Default scalars are not written, and a message
that is not optional is always written, even if empty, so equal objects have equal bytes.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import TYPE_CHECKING, Any, Final, cast

from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from cloudless.api.v1.shapes import SHARED, Field, enum_tables, fields

if TYPE_CHECKING:
    from cloudless.api.v1 import spec_pb2

_Write = Callable[[Any, Any], None]  # (domain object, empty message)
_Read = Callable[[Any], Any]  # (message) -> domain object

_SHARED_KEPT: Final = 1024
_SHARED_BYTES_MAX: Final = 4096


def fill(value: object, message: Message) -> None:
    """Writes a domain object into an empty message. Raises TypeError when the two shapes do not match."""
    _writer(cast(Any, type(value)), message.DESCRIPTOR)(value, message)


def from_proto(message: Message, cls: type) -> Any:
    return _reader(cast(Any, cls), message.DESCRIPTOR)(message)


def _generated(signature: str, lines: list[str], names: dict[str, Any]) -> Any:
    """Compiles a function from its signature and body; `names` are its globals."""
    source = "\n    ".join([f"def {signature}:", *lines])
    exec(source, names)  # noqa: S102 (see the module)
    return names[signature.partition("(")[0]]


@cache
def _writer(cls: type, descriptor: Any) -> _Write:
    """Generates the function that writes an object of this class into a message."""
    lines: list[str] = []
    names: dict[str, Any] = {}
    for field in fields(cls, descriptor):
        name = field.name
        lines.append(f"v = value.{name}")
        if field.kind == "message":
            write_part = _writer(field.cls, field.descriptor.message_type)
            names[f"write_{name}"] = _shared_writer(write_part) if field.cls in SHARED else write_part
            lines += [
                "if v is not None:",
                f"    part = message.{name}",
                "    part.SetInParent()",
                f"    write_{name}(v, part)",
            ]
        elif field.kind == "messages":
            recursive = field.cls is cls
            names[f"write_{name}"] = fill if recursive else _writer(field.cls, field.descriptor.message_type)
            lines += [
                "if v:",
                f"    add = message.{name}.add",
                "    for item in v:",
                f"        write_{name}(item, add())",
            ]
        elif field.kind == "enum":
            names[f"number_{name}"], _ = enum_tables(field.cls, field.descriptor.enum_type)
            lines += ["if v is not None:", f"    message.{name} = number_{name}[v]"]
        elif field.kind == "scalar":
            lines += ["if v is not None:" if field.optional else "if v:", f"    message.{name} = v"]
        elif field.kind == "oneof":
            names[f"write_{name}"] = _oneof_writer(field)
            lines += ["if v is not None:", f"    write_{name}(v, message)"]
        elif field.kind == "map":  # slower with `update`, which first checks its argument's type
            lines += ["if v:", f"    part = message.{name}", "    for key in v:", "        part[key] = v[key]"]
        else:
            lines += ["if v:", f"    message.{name}.extend(v)"]
    write: _Write = _generated("write(value, message)", [*lines, "return"], names)
    return write


@cache
def _reader(cls: type, descriptor: Any) -> _Read:
    """Generates the function that builds an object of this class from a message."""
    arguments: list[str] = []
    names: dict[str, Any] = {"cls": cls}
    for field in fields(cls, descriptor):
        name = field.name
        value = f"message.{name}"
        if field.kind == "message":
            read_part = _reader(field.cls, field.descriptor.message_type)
            names[f"read_{name}"] = _shared(read_part) if field.cls in SHARED else read_part
            # The value for an absent message is constant and immutable, so it is shared.
            names[f"absent_{name}"] = None if field.optional else read_part(_empty(field.descriptor.message_type))
            value = f"read_{name}({value}) if message.HasField({name!r}) else absent_{name}"
        elif field.kind == "messages" and field.cls is cls:
            value = f"tuple([read(item) for item in {value}])"
        elif field.kind == "messages":
            names[f"read_{name}"] = _reader(field.cls, field.descriptor.message_type)
            value = f"tuple([read_{name}(item) for item in {value}])"
        elif field.kind == "enum":
            _, members = enum_tables(field.cls, field.descriptor.enum_type)
            names[f"member_{name}"] = members.get
            value = f"member_{name}({value})"
        elif field.kind == "oneof":
            names[f"read_{name}"] = _oneof_reader(field)
            value = f"read_{name}(message)"
        elif field.kind in ("scalars", "map"):
            value = f"{{key: {value}[key] for key in {value}}}" if field.kind == "map" else f"tuple({value})"
        if field.optional and field.kind == "scalar":
            value = f"{value} if message.HasField({name!r}) else None"
        arguments.append(f"    {value},")
    read: _Read = _generated("read(message)", ["return cls(", *arguments, ")"], names)
    return read


def _oneof_writer(oneof: Field) -> _Write:
    """Returns a function that writes a value into the oneof's member for its class."""
    writers = {part.cls: (part.name, _writer(part.cls, part.descriptor.message_type)) for part in oneof.parts}

    def write_oneof(value: object, message: Any) -> None:
        name, write = writers[type(value)]
        part = getattr(message, name)
        part.SetInParent()  # marks it present even if it has no fields
        write(value, part)

    return write_oneof


def _oneof_reader(oneof: Field) -> _Read:
    """Returns a function that converts the oneof's set member, or gives None if none is set."""
    readers = {part.name: _reader(part.cls, part.descriptor.message_type) for part in oneof.parts}

    def read_oneof(message: Any) -> object:
        name = message.WhichOneof(oneof.name)
        return readers[name](getattr(message, name)) if name in readers else None

    return read_oneof


def _shared_writer(write: _Write) -> _Write:
    """Wraps `write` with a cache of the serialised bytes of recent objects."""
    known: dict[int, tuple[Any, bytes]] = {}  # by id(), which stays unique while the cache holds the object

    def write_shared(value: object, message: spec_pb2.WorkloadSpec) -> None:
        """Writes the value into the message, reusing the bytes cached for the same object."""
        found = known.get(id(value))
        if found is not None and found[0] is value:
            message.MergeFromString(found[1])
            return
        write(value, message)
        data = message.SerializeToString()
        if len(data) <= _SHARED_BYTES_MAX:
            if len(known) >= _SHARED_KEPT:
                known.clear()
            known[id(value)] = (value, data)

    return write_shared


def _shared(read: _Read) -> _Read:
    """Wraps `read` with a cache, so that recently read equal bytes give the same object."""
    known: dict[bytes, Any] = {}

    def read_shared(message: spec_pb2.WorkloadSpec) -> object:
        """Converts the message, reusing the object cached for the same serialized bytes."""
        data = message.SerializeToString()
        found = known.get(data)
        if found is None:
            found = read(message)
            if len(data) <= _SHARED_BYTES_MAX:
                if len(known) >= _SHARED_KEPT:
                    known.clear()
                known[data] = found
        return found

    return read_shared


def _empty(descriptor: Any) -> Message:
    """Returns a new empty message of the descriptor's type."""
    return GetMessageClass(descriptor)()
