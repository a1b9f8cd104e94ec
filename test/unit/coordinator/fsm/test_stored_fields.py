"""No field reaches a member that would drop it."""

import dataclasses
import typing
from collections.abc import Mapping
from enum import Enum
from functools import cache
from pathlib import Path
from typing import Annotated

import pytest

from cloudless.api.v1 import convert, log_pb2
from cloudless.coordinator.core import schemas
from cloudless.coordinator.fsm import log_entry
from cloudless.coordinator.fsm.registry import COMMANDS
from cloudless.core.quick import quick_frozen
from cloudless.core.since import LAST_BY_FUNCTION, Since, declared_fields
from cloudless.core.spec_schema import SPEC_SCHEMA
from cloudless.testing.golden import stored_fields

RELEASED = stored_fields.read_released(Path(__file__).parents[3] / "golden" / "stored-fields.txt")
FIRST_RELEASE = 12
inventory = cache(stored_fields.inventory)


def test_every_new_field_declares_its_schema():
    undeclared = stored_fields.undeclared(inventory(), RELEASED)
    assert undeclared == [], f"declare each with Annotated[T, Since({max(RELEASED.values()) + 1})] or @members_since"


def test_no_field_is_newer_than_the_software():
    assert [name for name, field in inventory().items() if field.schema > schemas.SCHEMA] == []
    assert SPEC_SCHEMA == schemas.SCHEMA


def test_released_fields_stay_and_keep_their_schema():
    fields = inventory()
    assert sorted(RELEASED.keys() - fields.keys()) == []
    declared = {name: fields[name].schema for name in RELEASED if fields[name].declared}
    assert declared == {name: RELEASED[name] for name in declared}


def test_an_undeclared_field_is_found_wherever_older_software_can_meet_it():
    @quick_frozen
    class Part:
        name: str = ""

    @quick_frozen
    class Shared:
        added: str = ""

    @quick_frozen
    class Put:
        shared: Shared = Shared()
        forgotten: int = 0
        part: Annotated[Part | None, Since(17)] = None
        more: Annotated[tuple[Shared, ...], Since(17)] = ()

    assert stored_fields.undeclared(stored_fields.walk({Put: 1}), {"Put.shared": 16}) == [
        "Put.forgotten",
        "Shared.added",
    ]


def test_declared_field_has_the_default_of_an_older_entry():
    for name, stored in inventory().items():
        if stored.declared and dataclasses.is_dataclass(stored.owner) and ":" not in name:
            default = next(each.default for each in declared_fields(stored.owner) if each.name == stored.name)
            assert not default or default == _empty(type(default)), name


def _empty(hint):
    """The value that protobuf does not write."""
    origin = typing.get_origin(hint)
    if dataclasses.is_dataclass(hint):
        return hint(**{name: _empty(each) for name, each in _hints(hint).items()})
    if type(None) in typing.get_args(hint):
        return None
    if origin is typing.Union:  # a oneof
        return _empty(typing.get_args(hint)[0])
    if origin:
        return () if origin is tuple else {}
    return next(iter(hint)) if issubclass(hint, Enum) else hint()


@cache
def _hints(cls):
    hints = typing.get_type_hints(cls)
    return {field.name: hints[field.name] for field in dataclasses.fields(cls)}


def _with_one_field(hint, inside=()):
    """For each field and enum member below `hint`, its name and a value that sets little else."""
    origin, arguments = typing.get_origin(hint), typing.get_args(hint)
    if origin is tuple:
        yield from ((name, (value,)) for name, value in _with_one_field(arguments[0], inside))
    elif origin is Mapping:
        yield "", {"a": "b"}
    elif origin:
        yield from _with_one_field(arguments[0], inside)
    elif issubclass(hint, Enum):
        yield "", next(iter(hint))
        yield from ((f"{hint.__name__}.{member.name}", member) for member in hint)
    elif not dataclasses.is_dataclass(hint):
        yield "", {str: "a", bytes: b"a"}.get(hint) or hint(1)
    elif hint not in inside:
        empty = _empty(hint)
        yield "", empty
        for field, each in _hints(hint).items():
            for name, value in _with_one_field(each, (*inside, hint)):
                if (changed := dataclasses.replace(empty, **{field: value})) != empty:
                    yield name or f"{hint.__name__}.{field}", changed


@pytest.mark.parametrize("cls", COMMANDS, ids=lambda cls: cls.__name__)
def test_an_entry_that_sets_a_field_is_too_new_for_the_releases_without_it(cls):
    fields, too_old = inventory(), []
    for name, command in _with_one_field(cls):
        data = log_entry.encode(log_entry.Entry(1, "", 0, "", command))
        written = convert.decode(data, log_entry.Entry, log_pb2.RaftEntry).schema
        introduced = RELEASED.get(name) or (fields[name].schema if name else 1)
        # Schemas 13 to 15 were never released.
        needed = introduced if introduced > LAST_BY_FUNCTION else FIRST_RELEASE + 1 if introduced > FIRST_RELEASE else 1
        if written < needed:
            too_old.append(f"{name} ({introduced}) is written as schema {written}")
    assert too_old == []
