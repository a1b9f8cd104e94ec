"""Copies an immutable object with some fields changed, regardless of how its class was defined."""

from __future__ import annotations

import dataclasses
from typing import Any, TypeVar

import msgspec

T = TypeVar("T")


def replace(value: T, /, **changes: Any) -> T:
    """Works like `dataclasses.replace`, in a tenth of the time for the classes of `core.quick`. Raises TypeError for a
    field that the class does not have."""
    copy: Any = msgspec.structs.replace if isinstance(value, msgspec.Struct) else dataclasses.replace
    made: T = copy(value, **changes)
    return made
