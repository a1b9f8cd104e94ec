"""Disruption budgets in drains."""

from dataclasses import replace

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.workloads.budgets.state import DeleteDisruptionBudget, PutDisruptionBudget
from cloudless.coordinator.workloads.core.disruption_budgets import budget_status
from cloudless.core.spec import LabelSelector, Metadata, Rollout, RolloutStrategy
from cloudless.resources.disruptionbudget.model import (
    DisruptionBudget,
    DisruptionBudgetSpec,
    validate_disruption_budget,
)
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, service

MINUTE_MS = 60_000


def fabric_with(*, rollout=None, counts=(2, 2), **amount):
    """Workloads under one budget and one outside it, all on node a."""
    fabric = Fabric()
    fabric.join("a")
    for number, count in enumerate(counts):
        fabric.put(f"w{number}", replace(service(replicas=count, rollout=rollout), replica_labels={"app": "shop"}))
    fabric.put("other", service())
    spec = DisruptionBudgetSpec(LabelSelector({"app": "shop"}), **amount)
    assert fabric.apply(PutDisruptionBudget(Metadata("shop", NAMESPACE), spec)).result.accepted
    fabric.settle()
    return fabric


def status(fabric):
    return budget_status(fabric.state, fabric.state.table(DisruptionBudget)[NAMESPACE, "shop"])


def drain(fabric):
    fabric.apply(c.UpdateNode("a", cordoned=True, draining=True))
    fabric.settle()
    fabric.advance(MINUTE_MS)


@pytest.mark.parametrize(
    ("amount", "required"),
    [
        ({"min_available": "50%"}, 4),  # the example in Kubernetes' documentation: 7 pods, 50 %, 4 must stay
        ({"max_unavailable": "50%"}, 3),
        ({"max_unavailable": "1%"}, 6),
        ({"max_unavailable": "0"}, 7),
        ({"min_available": "2"}, 2),
    ],
)
def test_drain_without_capacity_respects_the_budget_across_workloads(amount, required):
    fabric = fabric_with(counts=(3, 4), **amount)
    assert (status(fabric).expected, status(fabric).allowed) == (7, 7 - required)
    drain(fabric)
    assert (status(fabric).healthy, len(status(fabric).held), fabric.places("other")) == (required, required, [])
    fabric.apply(DeleteDisruptionBudget(NAMESPACE, "shop"))
    fabric.settle()
    fabric.advance(MINUTE_MS)
    assert not fabric.state.replicas_on("a")


@pytest.mark.parametrize("strategy", [RolloutStrategy.ROLLING_UPDATE, RolloutStrategy.RECREATE])
def test_drain_with_capacity_finishes_within_the_budget(strategy):
    fabric = fabric_with(rollout=Rollout(strategy), max_unavailable="1")
    fabric.join("b")
    seen, copies = [], []
    fabric.observers.append(lambda _: seen.append(status(fabric).healthy))
    fabric.observers.append(lambda _: copies.append(len(fabric.places("w0"))))
    drain(fabric)
    assert (fabric.places("w0"), fabric.places("w1"), min(seen) >= 3) == (["b", "b"], ["b", "b"], True)
    assert strategy is not RolloutStrategy.RECREATE or max(copies) == 2


@pytest.mark.parametrize(("reason", "left"), [("NodeDraining", 3), ("Rebalanced", 3), ("Replaced", 2)])
def test_two_plans_of_one_snapshot_cannot_both_use_the_last_disruption(reason, left):
    fabric = fabric_with(max_unavailable="1")
    for name in ("w0", "w1"):
        fabric.apply(c.ApplyPlan(NAMESPACE, name, stops=(c.PlannedStop(fabric.replicas(name)[0].id, reason),)))
    assert status(fabric).healthy == left


@pytest.mark.parametrize(
    "amounts", [("", ""), ("1", "1"), ("101%", ""), ("", "-1"), ("1.5", ""), ("half", ""), ("9" * 5000, "")]
)
def test_invalid_amounts_are_refused(amounts):
    assert len(list(validate_disruption_budget(Metadata("b"), DisruptionBudgetSpec(LabelSelector(), *amounts)))) == 1
