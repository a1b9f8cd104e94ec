"""Maps string fields named `NAME_json`, which hold JSON text, to HTTP fields NAME with that JSON as their value."""

import json
from collections.abc import Iterator
from functools import cache
from typing import Any, Final

from google.protobuf.descriptor import Descriptor, FieldDescriptor

from cloudless.core.syntax import bounded_json
from cloudless.errors import InvalidArgument

_SUFFIX: Final = "_json"
_ENCODER: Final = json.JSONEncoder(ensure_ascii=False, sort_keys=True, separators=(",", ":"))


def is_inline(field: FieldDescriptor) -> bool:
    return field.name.endswith(_SUFFIX) and field.type == FieldDescriptor.TYPE_STRING and not field.is_repeated


def name_of(field: FieldDescriptor) -> str:
    """Returns the field's name over HTTP."""
    return str(field.camelcase_name.removesuffix("Json") if is_inline(field) else field.camelcase_name)


@cache
def has_inline(message: Descriptor) -> bool:
    """Returns whether the message has an inline JSON field at any depth."""
    seen, todo = {message}, [message]
    while todo:
        fields = todo.pop().fields
        if any(map(is_inline, fields)):
            return True
        new = {field.message_type for field in fields if field.message_type is not None} - seen
        seen |= new
        todo += new
    return False


def _objects(message: Descriptor, tree: Any) -> Iterator[tuple[Descriptor, dict[str, Any]]]:
    """Yields the objects of a tree whose messages have inline JSON fields. Skips values of the wrong shape."""
    todo = [(message, tree)]
    while todo:
        message, tree = todo.pop()
        if not isinstance(tree, dict) or not has_inline(message):
            continue
        for name, value in tree.items():
            field = field_named(message, name)
            if field is None or (inner := field.message_type) is None:
                continue
            if inner.GetOptions().map_entry:
                inner = inner.fields_by_name["value"].message_type
                value = list(value.values()) if isinstance(value, dict) and inner is not None else []
            todo += [(inner, item) for item in (value if isinstance(value, list) else [value])]
        yield message, tree


def to_text(message: Any, tree: dict[str, Any]) -> None:
    """Serializes the inline JSON values of a request's tree to text, in place. Raises InvalidArgument (BadValue)."""
    for kind, node in _objects(message, tree):
        for field in filter(is_inline, kind.fields):
            if field.name in node or field.camelcase_name in node:
                raise InvalidArgument(
                    f"the body is invalid: send {name_of(field)} as JSON, not {field.camelcase_name}", reason="BadValue"
                )
            for name in dict.fromkeys((name_of(field), field.name.removesuffix(_SUFFIX))):
                if name in node:
                    node[field.camelcase_name] = bounded_json.dumps(_ENCODER, node.pop(name))


def to_values(message: Any, tree: dict[str, Any]) -> None:
    """Parses the inline JSON fields of a response's tree, in place. An empty one is left out: it differs from null."""
    for kind, node in _objects(message, tree):
        for field in filter(is_inline, kind.fields):
            if text := node.pop(field.camelcase_name, ""):
                node[name_of(field)] = json.loads(text)


def field_named(descriptor: Any, name: str) -> Any:
    """Returns the field with this name in JSON or in the .proto file, or None."""
    return descriptor.fields_by_camelcase_name.get(name) or descriptor.fields_by_name.get(name)
