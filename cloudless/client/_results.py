"""The results that are not domain objects."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Generic, Literal, TypeVar

T_co = TypeVar("T_co", covariant=True)


@dataclass(frozen=True)
class Change(Generic[T_co]):
    """One item of a watch. Of a deleted resource, `object` is the last version that the watch reported."""

    type: Literal["added", "modified", "deleted"]
    object: T_co


@dataclass(frozen=True, slots=True)
class Applied:
    """What `apply` did with one manifest."""

    kind: str
    namespace: str
    name: str
    changed: Literal["created", "updated", "unchanged"]


@dataclass(frozen=True, slots=True)
class ExecResult:
    exit_code: int
    stdout: bytes
    stderr: bytes
