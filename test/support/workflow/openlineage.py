"""Checks run events against the classes that OpenLineage generates from its JSON Schema (`openlineage-python`)."""

from __future__ import annotations

import enum
import importlib
import re
import types
import typing
from typing import Any

import attrs
from openlineage.client.generated import base

_SCHEMA_URL = re.compile(r"https://openlineage\.io/spec/facets/\d+-\d+-\d+/(\w+)\.json#/\$defs/\1")


def check_run_event(event: Any) -> None:
    """Raises AssertionError, TypeError or ValueError for a missing, unknown or mistyped field, also within a facet."""
    assert event["schemaURL"] == base.RunEvent._get_schema()
    assert event["producer"].startswith("https://")
    _build(base.RunEvent, event, "event")


def _build(kind: Any, value: Any, path: str) -> Any:
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if origin in (types.UnionType, typing.Union):
        return _build(arguments[0], value, path)  # the other is None, which means absent
    written_as = dict if attrs.has(kind) else str if isinstance(kind, enum.EnumType) else origin or kind
    assert value.__class__.__name__ == written_as.__name__, path
    if origin is list:
        return [_build(arguments[0], each, f"{path}[]") for each in value]
    if origin is dict:
        return {name: _facet(name, each, f"{path}.{name}") for name, each in value.items()}
    if not attrs.has(kind):
        return kind(value)
    hints, fields = typing.get_type_hints(kind), attrs.fields_dict(kind)
    assert set(value) <= set(fields), f"{path} has unknown fields: {set(value) - set(fields)}"
    given = {name: _build(hints[name], each, f"{path}.{name}") for name, each in value.items()}
    return kind(**{name.lstrip("_"): each for name, each in given.items() if fields[name].init})


def _facet(key: str, facet: Any, path: str) -> Any:
    named = _SCHEMA_URL.fullmatch(facet["_schemaURL"])
    assert named is not None, f"{path} names no standard schema"
    assert facet["_producer"], f"{path} has no producer"
    assert named[1].lower().startswith(key.lower()), f"{path} is not the key of a {named[1]}"
    module = re.sub(r"(?<!^)(?=[A-Z])", "_", named[1].removesuffix("Facet")).lower()
    return _build(getattr(importlib.import_module(f"openlineage.client.generated.{module}"), named[1]), facet, path)
