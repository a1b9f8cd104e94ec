"""Stores autoscalers."""

from __future__ import annotations

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import expect_revision
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.errors import NotFound, ResourceExhausted
from cloudless.resources.autoscaler.model import Autoscaler, AutoscalerSpec

AUTOSCALERS_MAX: Final = 1000  # every coordinator holds all records in memory


@quick_frozen
class PutAutoscaler(Command):
    metadata: Metadata = Metadata()
    spec: AutoscalerSpec = AutoscalerSpec()
    expected_revision: int | None = None


@quick_frozen
class DeleteAutoscaler(Command):
    namespace: str = ""
    name: str = ""


TABLE: Final = Table(kind="autoscaler", record=Autoscaler, field="autoscalers", since=8)


def put_autoscaler(t: Transition, command: PutAutoscaler) -> ApplyResult:
    metadata, spec, autoscalers = command.metadata, command.spec, t.state.table(Autoscaler)
    before = autoscalers.get((metadata.namespace, metadata.name))
    expect_revision(before, command.expected_revision, resource=f"autoscaler {metadata.namespace}/{metadata.name}")
    if before is None and len(autoscalers) >= AUTOSCALERS_MAX:
        raise ResourceExhausted(f"the limit of {AUTOSCALERS_MAX} autoscalers is reached", reason="TooManyAutoscalers")
    if before is not None and (before.metadata, before.spec) == (metadata, spec):
        return t.accepted("unchanged", revision=before.revision)
    created_at_ms = t.now_ms if before is None else before.created_at_ms
    t.put(TABLE, Autoscaler(metadata, spec, created_at_ms=created_at_ms, updated_at_ms=t.now_ms))
    return t.accepted("created" if before is None else "updated")


def delete_autoscaler(t: Transition, command: DeleteAutoscaler) -> ApplyResult:
    key = (command.namespace, command.name)
    if key not in t.state.table(Autoscaler):
        raise NotFound(f"autoscaler {command.namespace}/{command.name} does not exist", reason="AutoscalerNotFound")
    t.remove(TABLE, key)
    return t.accepted("deleted")


COMMANDS: Final = (
    CommandType(PutAutoscaler, put_autoscaler, since=14),
    CommandType(DeleteAutoscaler, delete_autoscaler, since=14),
)
