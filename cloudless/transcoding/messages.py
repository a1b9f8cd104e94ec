"""Converts a request's path, query and body to a message, and messages to JSON.

JSON follows protobuf's mapping (https://protobuf.dev/programming-guides/json): lowerCamelCase, 64-bit integers as
strings, bytes in base64, and unset fields with their defaults. Path and query parameters use the .proto field name or
its lowerCamelCase form. Fields of `options` and `metadata` need no prefix: `?namespace=prod`.
Fields that hold JSON text are inline: see `inline_json`.
"""

import base64
import binascii
import json
import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from google.protobuf import json_format
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from cloudless.core.syntax import bounded_json
from cloudless.errors import InvalidArgument
from cloudless.transcoding import inline_json

_SHORT_FORMS: Final = ("options", "metadata")
_BASE64: Final = re.compile(r"[A-Za-z0-9+/_-]*={0,2}")  # either alphabet
_BOOLEANS: Final = {"true": True, "1": True, "": True, "false": False, "0": False}


def fill(message: Message, parameters: Iterable[tuple[str, str]], body: bytes) -> None:
    """Fills an empty message from an HTTP request; `parameters` are those of path and query. Raises
    InvalidArgument: `BadJson`, `UnknownField`, `BadValue`, `Contradiction` (between body and parameters)."""
    if body.strip():
        _parse(message, body)
    from_body = type(message)()
    from_body.CopyFrom(message)
    for name, text in parameters:
        _put(message, from_body, name, text)


def to_json(message: Message) -> str:
    """Returns the message as JSON on a single line."""
    tree = json_format.MessageToDict(message, always_print_fields_with_no_presence=True)
    inline_json.to_values(message.DESCRIPTOR, tree)
    return json.dumps(tree, ensure_ascii=False)


def _parse(message: Message, body: bytes) -> None:
    """Fills the message from a JSON body, or raises InvalidArgument."""
    try:
        tree = bounded_json.loads(body, object_pairs_hook=_unique_keys)
    except bounded_json.TooManyValues as error:
        raise InvalidArgument(f"the body is too large: {error}", reason="BadJson") from None
    except (ValueError, RecursionError) as error:  # UnicodeDecodeError is one, too
        raise InvalidArgument(f"the body is not JSON: {error}", reason="BadJson") from None
    if not isinstance(tree, dict):
        raise InvalidArgument("the body is not a JSON object", reason="BadJson")
    _check_bytes(message, tree)
    try:
        inline_json.to_text(message.DESCRIPTOR, tree)
        json_format.ParseDict(tree, message)
    except (json_format.ParseError, ValueError, TypeError, RecursionError) as error:
        words = str(error).replace("\n", " ")
        raise InvalidArgument(
            f"the body is invalid: {words}", reason="BadValue", remedy="see GET /v1/openapi.json"
        ) from None


def _check_bytes(message: Message, tree: Mapping[str, Any]) -> None:
    """Raises InvalidArgument unless the bytes fields are valid base64. protobuf's parser skips characters that are not
    base64, which would silently alter a secret sent as plain text. Only top-level fields of requests have bytes."""
    for name, value in tree.items():
        field = inline_json.field_named(message.DESCRIPTOR, name)
        if field is None or value is None:
            continue
        of_map = field.message_type is not None and field.message_type.GetOptions().map_entry
        if (field.message_type.fields_by_name["value"] if of_map else field).type != FieldDescriptor.TYPE_BYTES:
            continue
        values = value.values() if isinstance(value, dict) else [value]
        if isinstance(value, dict) != of_map or not all(map(_is_base64, values)):
            what = "an object whose values are base64" if of_map else "base64"
            raise InvalidArgument(f"the body is invalid: {name} must be {what}", reason="BadValue")


def _is_base64(value: object) -> bool:
    return isinstance(value, str) and _BASE64.fullmatch("".join(value.split())) is not None


def _unique_keys(pairs: list[tuple[str, object]]) -> dict[str, object]:
    """Builds a dict from a JSON object's pairs. Raises ValueError for a repeated key."""
    tree = dict(pairs)
    if len(tree) != len(pairs):
        times = Counter(name for name, _ in pairs)
        raise ValueError(f"{next(name for name in times if times[name] > 1)!r} occurs twice")
    return tree


def _put(message: Message, from_body: Message, name: str, text: str) -> None:
    """Sets one field; `from_body` is the message as the body left it."""
    path = found(message, name)
    for field in path[:-1]:
        message, from_body = getattr(message, field.name), getattr(from_body, field.name)
    field = path[-1]
    value = _value(field, name, text)
    before = field.default_value if field.is_repeated else getattr(from_body, field.name)
    if before not in (value, field.default_value):
        raise InvalidArgument(f"{name} is {text!r} in the URL and {before!r} in the body", reason="Contradiction")
    try:
        if field.is_repeated:
            getattr(message, field.name).append(value)
        else:
            setattr(message, field.name, value)
    except (ValueError, TypeError) as error:  # a number that is too large, or invalid UTF-8
        raise InvalidArgument(f"{name}: {error}", reason="BadValue") from None


def found(message: Message, name: str) -> list[FieldDescriptor]:
    """Returns the fields on the path to the named field, ending with it. Raises InvalidArgument (UnknownField)."""
    for prefix in ("", *(f"{short}." for short in _SHORT_FORMS)):
        path: list[FieldDescriptor] = []
        kind: Any = message.DESCRIPTOR
        for word in (prefix + name).split("."):
            field = kind.fields_by_name.get(word) or kind.fields_by_camelcase_name.get(word) if kind else None
            if field is None:
                break
            path.append(field)
            kind = None if field.is_repeated else field.message_type
        else:
            return path
    raise InvalidArgument(
        f"{message.DESCRIPTOR.name} has no field {name!r}", reason="UnknownField", remedy="see GET /v1/openapi.json"
    )


def _value(field: FieldDescriptor, name: str, text: str) -> object:
    """Converts a path or query parameter's text to the field's scalar or enum value, or raises."""
    if field.message_type is not None:
        raise InvalidArgument(f"{name} is an object: send it in the body", reason="BadValue")
    if field.enum_type is not None:
        return _enumerated(field, name, text)
    parse, kind = _PARSERS.get(field.cpp_type, (_integer, "an integer"))
    try:
        return parse(field, text)
    except ValueError, KeyError, binascii.Error:
        raise InvalidArgument(f"{name} must be {kind}, not {text[:100]!r}", reason="BadValue") from None


def _enumerated(field: FieldDescriptor, name: str, text: str) -> int:
    """Parses an enum value by its full or short name: `undo` stands for ROLLOUT_ACTION_UNDO."""
    assert field.enum_type is not None
    values = field.enum_type.values_by_name
    prefix = next(iter(values)).removesuffix("UNSPECIFIED")
    value = values.get(text) or values.get(prefix + text.upper())
    if value is None:
        known = ", ".join(known.removeprefix(prefix).lower() for known in values if not known.endswith("UNSPECIFIED"))
        raise InvalidArgument(f"{name} must be one of {known}, not {text[:100]!r}", reason="BadValue")
    return int(value.number)


def _text(field: FieldDescriptor, text: str) -> str | bytes:
    """Parses a parameter for a string field, or from base64 for a bytes field."""
    return text if field.type == FieldDescriptor.TYPE_STRING else base64.b64decode(text, validate=True)


def _integer(_field: FieldDescriptor, text: str) -> int:
    if not text.isascii() or "_" in text or len(text) > 20:
        raise ValueError(text)
    return int(text)


# By C++ type: the parser, and the type's name in errors. Every other type is an integer.
_PARSERS: Final[Mapping[int, tuple[Callable[[FieldDescriptor, str], Any], str]]] = {
    FieldDescriptor.CPPTYPE_STRING: (_text, "base64"),
    FieldDescriptor.CPPTYPE_BOOL: (lambda _, text: _BOOLEANS[text.lower()], "true or false"),
    FieldDescriptor.CPPTYPE_DOUBLE: (lambda _, text: float(text), "a number"),
    FieldDescriptor.CPPTYPE_FLOAT: (lambda _, text: float(text), "a number"),
}
