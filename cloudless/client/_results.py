"""Defines the arguments and results that are not domain objects."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Generic, Literal, TypeAlias, TypeVar

T_co = TypeVar("T_co", covariant=True)
Manifests: TypeAlias = "str | bytes | os.PathLike[str] | Mapping[str, Any]"


@dataclass(frozen=True)
class Change(Generic[T_co]):
    """Is one item of a watch. For a deleted resource, `object` is the last version that the watch reported."""

    type: Literal["added", "modified", "deleted"]
    object: T_co


@dataclass(frozen=True, slots=True)
class Applied:
    """Reports what `apply` did with one resource."""

    kind: str
    namespace: str
    name: str
    changed: Literal["created", "updated", "unchanged", "deleted", "kept", "orphaned"]  # the last three: in an app


@dataclass(frozen=True, slots=True)
class ExecResult:
    exit_code: int
    stdout: bytes
    stderr: bytes
