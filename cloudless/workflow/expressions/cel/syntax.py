"""Parses CEL with the library, and reads the tree from its `cel.expr.ParsedExpr` message."""

from __future__ import annotations

import re
import struct
from functools import cache
from typing import Any, Final, NamedTuple

from google.protobuf.empty_pb2 import Empty
from google.protobuf.unknown_fields import UnknownFieldSet

from cloudless.host import expression_libraries
from cloudless.workflow.expressions.cel.values import UInt
from cloudless.workflow.expressions.context import INSTALL_LIBRARIES, ExpressionError

CHARS_MAX: Final = 2048
_DEPTH_MAX: Final = 100

_Message = dict[int, list[Any]]


class Tree(NamedTuple):
    """Represents a syntax node. `kind` is constant, name, select, has, call, method, list, map or fold. A map's `parts`
    are keys and values in turn. A fold's `value` names its item and its accumulator; its parts are range, start,
    condition, step, result."""

    kind: str
    value: Any = None
    parts: tuple[Tree, ...] = ()


@cache
def environment() -> Any:
    """Creates the CEL library's environment with its string, math and optional extensions."""
    try:
        return expression_libraries.cel_environment(tuple("abcd"), extended=True)
    except ImportError as error:
        raise ExpressionError(f"expressions need the package cel-expr-python ({error}); {INSTALL_LIBRARIES}") from None


def parse(text: str) -> Tree:
    """Parses an expression, without the type checker: all inputs are dynamic, and its time is not bounded. Raises
    ExpressionError."""
    if len(text) > CHARS_MAX:
        raise ExpressionError(f"the expression has {len(text):,} characters; the limit is {CHARS_MAX:,}")
    if not text.strip():
        raise ExpressionError("the expression is empty")
    if re.search(r"\bopt(Flat)?Map\b", text):  # the parser copies their receiver, so a chain doubles at each link
        raise ExpressionError("optMap and optFlatMap are not supported; use has(a.b) ? x : y")
    try:
        data = environment().compile(text, disable_check=True).serialize()
    except (RuntimeError, TypeError, UnicodeError) as error:
        found = re.search(r"ERROR: <input>:(\d+):(\d+): ([^\n]*)", str(error))
        if found is None or "recursion depth" in found[3]:
            raise ExpressionError("the expression is not valid CEL, or is nested too deeply") from None
        place = f"column {found[2]}" if found[1] == "1" else f"line {found[1]}, column {found[2]}"
        raise ExpressionError(f"{place} of the expression: {found[3].partition(' expecting {')[0][:160]}") from None
    return _tree(_message(_message(data)[2][0])[2][0], 0)


def _message(data: bytes) -> _Message:
    """Returns a protobuf message's fields by number, because the library ships no Python classes for its messages."""
    fields: _Message = {}
    for field in UnknownFieldSet(Empty.FromString(data)):  # type: ignore[attr-defined]  # iterable by index
        fields.setdefault(field.field_number, []).append(field.data)
    return fields


def _tree(data: bytes, depth: int) -> Tree:
    """Decodes a serialized CEL expression into a tree, refusing deep nesting and unsupported forms."""
    if depth > _DEPTH_MAX:
        raise ExpressionError("the expression is nested too deeply")
    number, body = max(_message(data).items())
    fields = _message(body[0])

    def text(field: int) -> str:
        return str(fields.get(field, [b""])[0].decode())

    def trees(*numbers: int, of: _Message = fields) -> tuple[Tree, ...]:
        return tuple(_tree(part, depth + 1) for field in numbers for part in of.get(field, ()))

    match number:
        case 3:
            return Tree("constant", _constant(fields))
        case 4:
            return Tree("name", text(1))
        case 5:
            return Tree("has" if 3 in fields else "select", text(2), trees(1))
        case 6:
            return Tree("method" if 1 in fields else "call", text(2), trees(1, 3))
        case 7 if 2 not in fields:
            return Tree("list", None, trees(1))
        case 8 if 1 not in fields:
            entries = [_message(entry) for entry in fields.get(2, ())]
            if not any(5 in entry for entry in entries):
                return Tree("map", None, tuple(part for entry in entries for part in trees(3, 4, of=entry)))
        case 9:
            return Tree("fold", (text(1), text(3)), trees(2, 4, 5, 6, 7))
    raise ExpressionError("messages, and optional entries of lists and maps, are not supported")


def _constant(fields: _Message) -> object:
    ((number, (value,)),) = fields.items()
    match number:
        case 1:
            return None
        case 2:
            return bool(value)
        case 3:
            return value - 2**64 if value >= 2**63 else value
        case 4:
            return UInt(value)
        case 5:
            return struct.unpack("<d", struct.pack("<Q", value))[0]
        case 6:
            return value.decode(errors="replace")
    return value
