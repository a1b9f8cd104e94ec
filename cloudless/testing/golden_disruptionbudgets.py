"""The golden log of disruptionbudgets."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.resources.disruptionbudget.state import DeleteDisruptionBudget, PutDisruptionBudget
from cloudless.core.spec import Metadata
from cloudless.resources.disruptionbudget.model import DisruptionBudgetSpec


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, todo = "user/alice", Metadata("todo", "team")
    yield alice, PutDisruptionBudget(todo, DisruptionBudgetSpec(), 0)
    yield alice, PutDisruptionBudget(todo, DisruptionBudgetSpec(), 0)  # rejected: it exists
    yield alice, DeleteDisruptionBudget("team", "todo")
