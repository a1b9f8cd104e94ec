"""Resolves the field types of dataclasses, for the modules that derive schemas and codecs from them."""

from __future__ import annotations

import dataclasses
import sys
import typing
from functools import cache
from types import SimpleNamespace
from typing import Any


def field_hints(cls: type, *, include_extras: bool = False) -> dict[str, object]:
    """Returns the types of a dataclass's fields, like `typing.get_type_hints`, which compiles the text of every field
    on every call. That is slow for a command: a workload has hundreds of fields, and few distinct types. A type may use
    only the names of its module."""
    if any(dataclasses.is_dataclass(base) for base in cls.__bases__):  # its fields may come from several modules
        return typing.get_type_hints(cls, include_extras=include_extras)
    resolve: Any = _resolve_with_extras if include_extras else _resolve_without_extras
    return {field.name: resolve(field.type, cls.__module__) for field in dataclasses.fields(cls)}


@cache
def _resolve_with_extras(annotation: object, module: str) -> object:
    return _evaluate(annotation, module, include_extras=True)


@cache
def _resolve_without_extras(annotation: object, module: str) -> object:
    return _evaluate(_resolve_with_extras(annotation, module), module, include_extras=False)


def _evaluate(annotation: object, module: str, *, include_extras: bool) -> object:
    """Resolves one annotation to a type in the namespace of the named module."""
    holder = SimpleNamespace(__annotations__={"field": annotation})
    return typing.get_type_hints(holder, vars(sys.modules[module]), include_extras=include_extras)["field"]
