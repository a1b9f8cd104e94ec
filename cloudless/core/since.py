"""Declares the log schema that introduced a stored field, and finds the newest one that a value uses.

An older coordinator or agent drops a field that it does not know, and its state then differs from its peers' state. So
a field that is added to a stored class is declared as `Annotated[T, Since(17)]`, and a member that is added to a stored
enum with `@members_since(17, "NAME")`. The parts of a new field, command or table inherit its schema.
"""

from __future__ import annotations

import dataclasses
import typing
from collections.abc import Callable, Iterator
from enum import Enum
from functools import cache
from typing import Any, Final, TypeVar

from cloudless.core.quick import quick_frozen
from cloudless.core.type_hints import field_hints

E = TypeVar("E", bound=type[Enum])

# Up to this schema, each command has a function that computes its schema, and released logs fix the results. Later
# schemas use only declarations.
LAST_BY_FUNCTION: Final = 16

_MEMBERS: Final[dict[type, dict[Any, int]]] = {}


@quick_frozen
class Since:
    """The field's default must be protobuf's default, because an entry of an older schema decodes to that value."""

    schema: int


def members_since(schema: int, *names: str) -> Callable[[E], E]:
    def declare(cls: E) -> E:
        _MEMBERS.setdefault(cls, {}).update({cls[name]: schema for name in names})
        return cls

    return declare


def member_schema(member: Enum) -> int:
    """0 if the member is as old as its enum."""
    return _MEMBERS.get(type(member), {}).get(member, 0)


@quick_frozen
class DeclaredField:
    name: str
    since: int  # 0: as old as its class
    default: Any
    classes: tuple[type, ...]  # the dataclasses and enums in its type


@cache
def declared_fields(cls: type) -> tuple[DeclaredField, ...]:
    hints = field_hints(cls, include_extras=True)
    found = []
    for field in dataclasses.fields(cls):
        parts = list(type_parts(hints[field.name]))
        default = field.default if field.default_factory is dataclasses.MISSING else field.default_factory()
        since = max((part.schema for part in parts if isinstance(part, Since)), default=0)
        classes = (part for part in parts if isinstance(part, type))
        stored = tuple(each for each in classes if dataclasses.is_dataclass(each) or issubclass(each, Enum))
        found.append(DeclaredField(field.name, since, default, stored))
    return tuple(found)


def type_parts(hint: Any) -> Iterator[Any]:
    """The type and all its component types, including annotations."""
    yield hint
    for argument in typing.get_args(hint):
        yield from type_parts(argument)


def schema_used(value: Any, above: int = 0) -> int:
    """The newest declared schema of the fields that `value` sets, at any depth; 0 if none is newer than `above`.

    It visits only the parts whose class can hold such a field, so the cost for most commands is one lookup.
    """
    cls: Any = type(value)
    if cls is tuple:
        return max([schema_used(item, above) for item in value], default=0)
    if cls in _MEMBERS:
        schema = member_schema(value)
        return schema if schema > above else 0
    newest = 0
    for name, since, default, nested in _route(cls, above):
        part = getattr(value, name)
        if since > newest and part != default:
            newest = since
        if nested and part is not None:
            newest = max(newest, schema_used(part, above))
    return newest


@cache
def _route(cls: type, above: int) -> tuple[tuple[str, int, Any, bool], ...]:
    """The fields to visit: name, own schema, default, and whether newer fields may be inside."""
    if not dataclasses.is_dataclass(cls):
        return ()
    route = []
    for field in declared_fields(cls):
        nested = any(newest_declared(each) > above for each in field.classes)
        if nested or field.since > above:
            route.append((field.name, field.since if field.since > above else 0, field.default, nested))
    return tuple(route)


@cache
def newest_declared(cls: type) -> int:
    """The newest schema that any value of the class can use."""
    newest, seen, pending = 0, {cls}, [cls]
    while pending:
        current: Any = pending.pop()
        if issubclass(current, Enum):
            newest = max([newest, *_MEMBERS.get(current, {}).values()])
            continue
        for field in declared_fields(current):
            newest = max(newest, field.since)
            pending.extend(set(field.classes) - seen)
            seen.update(field.classes)
    return newest
