"""Declares the log schema that introduced a stored field, and finds the newest one that a value uses.

An older coordinator or agent drops a field that it does not know, and its state then differs from its peers' state. So
a field that is added to a stored class is declared as `Annotated[T, Since(17)]`, and a member that is added to a stored
enum with `@members_since(17, "NAME")`. The parts of a new field, command or table inherit its schema.
"""

from __future__ import annotations

import dataclasses
import typing
from collections.abc import Callable, Iterator, Mapping
from enum import Enum
from functools import cache
from typing import Any, Final, TypeVar

from cloudless.core.quick import quick_frozen
from cloudless.core.remembered import remembered
from cloudless.core.type_hints import field_hints

C = TypeVar("C", bound=type)
E = TypeVar("E", bound=type[Enum])

# Declarations are complete only for later schemas. For these, `fsm.snapshot` has functions.
LAST_BY_FUNCTION: Final = 16

_MEMBERS: Final[dict[type, dict[Any, int]]] = {}
_RECURRING: Final[set[type]] = set()


@quick_frozen
class Since:
    """Marks a field with the schema that introduced it. The field's default must be protobuf's default, because an
    entry of an older schema decodes to that value."""

    schema: int


def members_since(schema: int, *names: str) -> Callable[[E], E]:
    """Returns a decorator that records the schema that introduced these members of an enum."""

    def declare(cls: E) -> E:
        """Registers the named enum members as introduced in this schema, and returns the class."""
        _MEMBERS.setdefault(cls, {}).update({cls[name]: schema for name in names})
        return cls

    return declare


def recurring(cls: C) -> C:
    """Declares a large class whose values recur as the same object, so that `schema_used` visits each only once."""
    _RECURRING.add(cls)
    return cls


def member_schema(member: Enum) -> int:
    """Returns the schema that introduced an enum member; 0 if the member is as old as its enum."""
    return _MEMBERS.get(type(member), {}).get(member, 0)


@quick_frozen
class DeclaredField:
    name: str
    since: int  # 0: as old as its class
    default: Any
    classes: tuple[type, ...]  # the dataclasses and enums in its type


@cache
def declared_fields(cls: type) -> tuple[DeclaredField, ...]:
    """Returns each dataclass field with the schema that introduced it, its default and its stored types."""
    hints = field_hints(cls, include_extras=True)
    found = []
    for field in dataclasses.fields(cls):
        parts = list(type_parts(hints[field.name]))
        default = field.default if field.default_factory is dataclasses.MISSING else field.default_factory()
        since = max((part.schema for part in parts if isinstance(part, Since)), default=0)
        classes = (part for part in parts if isinstance(part, type))
        stored = tuple(part for part in classes if dataclasses.is_dataclass(part) or issubclass(part, Enum))
        found.append(DeclaredField(field.name, since, default, stored))
    return tuple(found)


def type_parts(hint: object) -> Iterator[Any]:
    """Yields the type and all its component types, including annotations."""
    yield hint
    for argument in typing.get_args(hint):
        yield from type_parts(argument)


def schema_used(value: object, above: int = 0) -> int:
    """Returns the newest declared schema of the fields that `value` sets, at any depth; 0 if none is newer than
    `above`.

    It visits only the parts whose class can hold such a field, so the cost for most commands is one lookup.
    """
    return finders(above)[type(value)](value)


class _Finders(dict[type, Callable[[Any], int]]):
    """Maps each class to its `schema_used` function, built at first use. Every member calls it for every log entry."""

    def __init__(self, above: int) -> None:
        super().__init__({tuple: self._schema_of_items})
        self._above = above

    def __missing__(self, cls: type) -> Callable[[object], int]:
        """Builds, caches and returns the function that finds the newest schema used by a value of a class."""
        find = self._schema_of_member if cls in _MEMBERS else self._of_fields(cls)
        self[cls] = remembered(find) if cls in _RECURRING else find
        return self[cls]

    def _schema_of_items(self, items: tuple[object, ...]) -> int:
        return max([self[type(item)](item) for item in items]) if items else 0

    def _schema_of_member(self, member: Any) -> int:
        """Returns the schema that introduced the enum member if it is above the threshold, or else 0."""
        schema = member_schema(member)
        return schema if schema > self._above else 0

    def _of_fields(self, cls: type) -> Callable[[object], int]:
        """Returns a function that finds the newest schema that the fields of a `cls` value use."""
        fields = declared_fields(cls) if dataclasses.is_dataclass(cls) else ()
        newer = [(field.name, field.since, field.default) for field in fields if field.since > self._above]
        nested = [
            field.name for field in fields if any(newest_declared(inner) > self._above for inner in field.classes)
        ]

        def find(value: object) -> int:
            """Returns the newest schema that a value's non-default fields and nested values use."""
            newest = 0
            for name, since, default in newer:
                if since > newest and getattr(value, name) != default:
                    newest = since
            for name in nested:
                if (part := getattr(value, name)) is not None and (schema := self[type(part)](part)) > newest:
                    newest = schema
            return newest

        return find


@cache
def finders(above: int) -> Mapping[type, Callable[[object], int]]:
    """Returns the `schema_used` function of each class, for callers on the write path."""
    return _Finders(above)


@cache
def newest_declared(cls: type) -> int:
    """Returns the newest schema that any value of the class can use."""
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
