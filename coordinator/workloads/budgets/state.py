"""Stores disruption budgets."""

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
from cloudless.resources.disruptionbudget.model import DisruptionBudget, DisruptionBudgetSpec

DISRUPTIONBUDGETS_MAX: Final = 1000  # every coordinator holds all records in memory


@quick_frozen
class PutDisruptionBudget(Command):
    metadata: Metadata = Metadata()
    spec: DisruptionBudgetSpec = DisruptionBudgetSpec()
    expected_revision: int | None = None


@quick_frozen
class DeleteDisruptionBudget(Command):
    namespace: str = ""
    name: str = ""


TABLE: Final = Table(kind="disruptionbudget", record=DisruptionBudget, field="disruptionbudgets", since=8)


def put_disruption_budget(t: Transition, command: PutDisruptionBudget) -> ApplyResult:
    metadata, spec, disruptionbudgets = command.metadata, command.spec, t.state.table(DisruptionBudget)
    before = disruptionbudgets.get((metadata.namespace, metadata.name))
    expect_revision(
        before, command.expected_revision, resource=f"disruption budget {metadata.namespace}/{metadata.name}"
    )
    if before is None and len(disruptionbudgets) >= DISRUPTIONBUDGETS_MAX:
        raise ResourceExhausted(
            f"the limit of {DISRUPTIONBUDGETS_MAX} disruption budgets is reached", reason="TooManyDisruptionBudgets"
        )
    if before is not None and (before.metadata, before.spec) == (metadata, spec):
        return t.accepted("unchanged", revision=before.revision)
    created_at_ms = t.now_ms if before is None else before.created_at_ms
    t.put(TABLE, DisruptionBudget(metadata, spec, created_at_ms=created_at_ms, updated_at_ms=t.now_ms))
    return t.accepted("created" if before is None else "updated")


def delete_disruption_budget(t: Transition, command: DeleteDisruptionBudget) -> ApplyResult:
    key = (command.namespace, command.name)
    if key not in t.state.table(DisruptionBudget):
        raise NotFound(
            f"disruption budget {command.namespace}/{command.name} does not exist", reason="DisruptionBudgetNotFound"
        )
    t.remove(TABLE, key)
    return t.accepted("deleted")


COMMANDS: Final = (
    CommandType(PutDisruptionBudget, put_disruption_budget, since=14),
    CommandType(DeleteDisruptionBudget, delete_disruption_budget, since=14),
)
