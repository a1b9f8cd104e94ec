"""Defines runs, their steps and history, and human tasks, as in run.proto and task.proto but with JSON decoded."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cache
from operator import attrgetter
from typing import Any, Final, TypeVar

T = TypeVar("T")

FINISHED: Final = ("Succeeded", "Failed", "Cancelled")


@dataclass(frozen=True, slots=True)
class StepError:
    code: str
    message: str
    step: str  # where it began


@dataclass(frozen=True, slots=True)
class WorkflowRunStep:
    """Describes a step, with the state of its last visit."""

    id: str
    name: str
    type: str
    scope: str
    # pending, queued, running, waiting, retrying, incident, succeeded, failed, skipped, upstreamFailed or cancelled
    state: str
    visits: int
    attempt: int
    started_ms: int
    ended_ms: int
    error: StepError | None
    items: int
    items_done: int
    holder: str  # the worker or the assignee
    child: int  # the run that it called
    info: Any  # of the last attempt: logs, token counts or a comment
    warnings: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class WorkflowRun:
    """Describes a run. Only `get` and `watch` report `steps`; they and `wait` report `input`, `output` and the error's
    message."""

    namespace: str
    id: int
    workflow: str
    generation: int
    phase: str  # Queued, Running, Succeeded, Failed or Cancelled
    cause: str
    actor: str
    key: str
    parent: int
    date_ms: int
    created_ms: int
    started_ms: int
    ended_ms: int
    error: StepError | None
    warnings: int
    incidents: int
    input: Any
    output: Any
    steps: tuple[WorkflowRunStep, ...]

    @property
    def finished(self) -> bool:
        return self.phase in FINISHED


@dataclass(frozen=True, slots=True)
class WorkflowRunRecord:
    sequence: int
    time_ms: int
    type: str  # such as run.started, step.succeeded or attempt.failed
    step: str
    token: int
    index: int
    attempt: int
    actor: str
    detail: Any


@dataclass(frozen=True, slots=True)
class HumanTask:
    """Describes a form or an approval that waits for a user. Lists leave out `input`, `schema` and `headers`."""

    namespace: str
    run_id: int
    token: int
    key: str
    workflow: str
    step: str
    type: str  # form, approval or user
    title: str
    assignee: str
    candidates: tuple[str, ...]
    created_ms: int
    deadline_ms: int
    input: Any
    schema: Any
    headers: Mapping[str, str]


_NESTED: Final[Mapping[str, type]] = {"StepError": StepError, "WorkflowRunStep": WorkflowRunStep}


def decode(message: Any, cls: type[T]) -> T:
    key: type = cls
    return cls(*[read(message) for read in _readers(key, message.DESCRIPTOR)])


def from_json(text: str) -> Any:
    """Parses the JSON text, or returns None for an empty one."""
    return json.loads(text) if text else None


@cache
def _readers(cls: Any, descriptor: Any) -> list[Callable[[Any], Any]]:
    """Returns, for each field of the dataclass, a function that reads it from a message."""
    return [_reader(field.name, descriptor.fields_by_name.get(field.name)) for field in dataclasses.fields(cls)]


def _reader(name: str, field: Any) -> Callable[[Any], Any]:
    """Returns a function that reads the field from a message, or its `_json` twin if `field` is None."""
    if field is None:
        text = attrgetter(f"{name}_json")
        return lambda message: from_json(text(message))
    value = attrgetter(name)
    if field.message_type is None:
        return (lambda message: tuple(value(message))) if field.is_repeated else value
    if field.message_type.GetOptions().map_entry:
        return lambda message: dict(value(message))
    cls = _NESTED[field.message_type.name]
    if field.is_repeated:
        return lambda message: tuple(decode(item, cls) for item in value(message))
    return lambda message: decode(value(message), cls) if message.HasField(name) else None
