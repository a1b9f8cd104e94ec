"""Tests which histories the simulator's service checks reject, and which they accept."""

import dataclasses
from collections import Counter

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.workloads.core.reconcile import reconcile
from cloudless.coordinator.workloads.core.scheduler import Weights
from cloudless.core.model import NodeState, PlacementDecision
from cloudless.core.spec import AntiAffinity, Placement, Rollout, RolloutStrategy
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, service
from cloudless.testing.sim import checks
from cloudless.testing.sim.lifecycle import Lifecycle

KEY = (NAMESPACE, "web")
ROLLING = Rollout(RolloutStrategy.ROLLING_UPDATE, max_surge=1)


class Race:
    """Node a, which has all replicas of a service, disconnects. A plan replaces them elsewhere, and the node
    returns."""

    def __init__(self):
        self.fabric = fabric = Fabric()
        fabric.join("a")
        fabric.put("web", service(replicas=3, rollout=ROLLING))
        fabric.settle()
        fabric.join("b")
        fabric.apply(c.ReportNode("a", NodeState.UNREACHABLE))
        fabric.now_ms += 60_000
        self.planned_on, self.index = fabric.state, len(fabric.log)
        made = reconcile(fabric.state, *KEY, now_ms=fabric.now_ms, weights=Weights(), usage={}, id_seed=1)
        (self.plan,) = made.commands
        assert len(self.plan.replicas) == 3

    def more(self):
        """The same plan, plus one replica too many."""
        extra = [
            c.PlannedReplica(f"web-more-{n}", 1, PlacementDecision(node_id="b", summary="placed on b"))
            for n in range(ROLLING.max_surge + 1)
        ]
        self.plan = dataclasses.replace(self.plan, replicas=(*self.plan.replicas, *extra))

    def returns(self):
        self.fabric.apply(c.ReportNode("a", NodeState.READY))

    def enters(self, *, planned_on=None):
        before = self.fabric.state
        entry = dataclasses.replace(self.plan, planned_at_index=self.index)
        assert self.fabric.apply(entry).result.changed == "updated"
        self.counts = Counter()
        check = Lifecycle(self.counts, lambda _: False)
        check.check(entry, planned_on or self.planned_on, before, self.fabric.state)


def test_a_node_may_come_back_before_or_after_the_plan_that_replaces_it():
    early, late = Race(), Race()
    early.returns()
    early.enters()
    assert early.counts["plans overtaken by a return"] == 1
    late.enters()
    late.returns()
    assert late.counts["plans overtaken by a return"] == 0
    assert {r.id for r in early.fabric.replicas("web")} == {r.id for r in late.fabric.replicas("web")}
    for race in (early, late):
        race.fabric.settle()
        race.fabric.advance(60_000)
        assert len(race.fabric.ready("web")) == len(race.fabric.replicas("web")) == 3


@pytest.mark.parametrize("returns", [True, False])
def test_surge_violation_is_detected_with_or_without_a_returned_node(returns):
    race = Race()
    race.more()
    if returns:
        race.returns()
    with pytest.raises(AssertionError, match="replicas stay, of 3 wanted and 1 more"):
        race.enters()


def test_plan_made_after_a_node_returns_is_not_exempt():
    race = Race()
    race.returns()
    with pytest.raises(AssertionError, match="6 replicas stay, of 3 wanted and 1 more"):
        race.enters(planned_on=race.fabric.state)


@pytest.mark.parametrize("unavailable", [0, 1])
def test_unschedulable_update_keeps_the_minimum_of_old_replicas_serving(unavailable):
    """The new version requires a separate node for each of three replicas, but there are only two nodes."""
    fabric = Fabric()
    for name in "ab":
        fabric.join(name)
    rollout = dataclasses.replace(ROLLING, max_unavailable=unavailable)
    fabric.put("web", service(replicas=3, rollout=rollout))
    fabric.settle()
    apart = Placement(anti_affinity=(AntiAffinity("web", "node", required=True),))
    fabric.put("web", service(replicas=3, image="web:2", rollout=rollout, placement=apart))
    fabric.settle()
    fabric.advance(60_000)
    record = fabric.state.workloads[KEY]
    generations = sorted((r.generation, bool(r.node_id)) for r in fabric.replicas("web"))
    old = [] if unavailable else [(1, True)]
    assert generations == [*old, (2, False), (2, True), (2, True)]
    assert checks.missing_of(fabric.state, record, 3) == ""
    fabric.join("c")
    assert checks.missing_of(fabric.state, record, 3)
    fabric.settle()
    assert checks.missing_of(fabric.state, fabric.state.workloads[KEY], 3) == ""
    assert [r.generation for r in fabric.replicas("web")] == [2, 2, 2]


@pytest.mark.parametrize("removed", [True, False])
def test_availability_check_flags_a_plan_even_after_a_node_removal(removed):
    fabric = Fabric()
    for name in "ab":
        fabric.join(name)
    apart = Placement(anti_affinity=(AntiAffinity("web", "node", required=True),))
    fabric.put("web", service(replicas=2, rollout=Rollout(max_unavailable=1), placement=apart))
    fabric.settle()
    planned_on = fabric.state
    check = Lifecycle(Counter(), lambda _: False)
    lost, stopped = fabric.ready("web")
    if removed:
        fabric.apply(c.RemoveNode(lost.node_id, force=True))
    stops = [stopped] if removed else [lost, stopped]
    plan = c.ApplyPlan(NAMESPACE, "web", stops=tuple(c.PlannedStop(each.id, "Replaced") for each in stops))
    before = fabric.state
    fabric.apply(plan)
    with pytest.raises(AssertionError, match=f"leaves 0 of {len(stops)} ready replicas, and 1 have to stay"):
        check.check(plan, planned_on, before, fabric.state)
