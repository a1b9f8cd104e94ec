"""The golden log of disruption budgets."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.workloads.budgets.state import DeleteDisruptionBudget, PutDisruptionBudget
from cloudless.core.spec import LabelRequirement, LabelSelector, Metadata
from cloudless.resources.disruptionbudget.model import DisruptionBudgetSpec


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, shop = "user/alice", Metadata("shop", "team")
    selector = LabelSelector({"app": "shop"}, (LabelRequirement("tier", "In", ("web", "api")),))
    yield alice, PutDisruptionBudget(shop, DisruptionBudgetSpec(selector, min_available="2"), 0)
    yield alice, PutDisruptionBudget(shop, DisruptionBudgetSpec(selector, min_available="2"), 0)  # rejected: it exists
    yield alice, PutDisruptionBudget(shop, DisruptionBudgetSpec(selector, max_unavailable="25%"))
    yield alice, DeleteDisruptionBudget("team", "shop")
    yield alice, DeleteDisruptionBudget("team", "shop")  # rejected: it is gone
