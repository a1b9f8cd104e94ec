"""Stores disruption budgets."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.plain_kind import PlainKind
from cloudless.coordinator.core.table import Table
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.resources.disruptionbudget.model import DisruptionBudget, DisruptionBudgetSpec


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
_KIND: Final = PlainKind(TABLE, "disruption budget", "disruption budgets")
COMMANDS: Final = (
    CommandType(PutDisruptionBudget, _KIND.put, since=14),
    CommandType(DeleteDisruptionBudget, _KIND.delete, since=14),
)
