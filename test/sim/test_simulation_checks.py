"""The simulator's checks detect their violations and nothing else."""

from collections import Counter

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.health.duplicate_identity import Resolution
from cloudless.coordinator.sessions import duplicate_identity
from cloudless.core.model import RolloutAction
from cloudless.core.spec import Rollout, RolloutStrategy
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, service
from cloudless.testing.sim.lifecycle import Lifecycle
from cloudless.testing.sim.profile import Profile
from cloudless.testing.sim.scenario import SimulationFailed, run_seed

# Duplicate devices, while coordinators sometimes lack each other's observations.
TWINS = Profile(
    agents=5,
    safety_s=14.0,
    faults=(("twin", 2.0), ("restart_agent", 1.0), ("cut_observation", 0.7)),
    pause_s=0.5,
    heartbeat_ms=250,
    election_ms=1_000,
    think_s=0.4,
    snapshot_entries=400,
    twins=True,
)


def test_admitted_duplicate_device_is_detected(monkeypatch):
    run_seed(0, profile=TWINS)
    monkeypatch.setattr(duplicate_identity, "resolve", lambda *_, **__: Resolution.ADMITTED)
    with pytest.raises(SimulationFailed, match="took the identity of"):
        run_seed(0, profile=TWINS)


def test_unnoticed_duplicate_device_that_is_never_refused_is_detected(monkeypatch):
    assert dict(run_seed(2, profile=TWINS).counts)["identities taken unheard"]
    monkeypatch.setattr(duplicate_identity.IdentityConflicts, "yields", lambda *_: None)
    with pytest.raises(SimulationFailed, match="took the identity of"):
        run_seed(2, profile=TWINS)


@pytest.mark.parametrize("in_time", [True, False])
def test_a_plan_from_before_a_pause_is_judged_by_what_it_stops(in_time):
    fabric = Fabric()
    for name in "ab":
        fabric.join(name)
    rollout = Rollout(RolloutStrategy.ROLLING_UPDATE, max_unavailable=1)
    fabric.put("web", service(replicas=2, rollout=rollout))
    fabric.settle()
    fabric.put("web", service(replicas=2, rollout=rollout, image="web:2"))
    planned_on, index = fabric.state, len(fabric.log)
    check = Lifecycle(Counter(), lambda _: False)
    pause = c.ControlRollout(NAMESPACE, "web", RolloutAction.PAUSE)
    fabric.apply(pause)
    check.check(pause, planned_on, planned_on, fabric.state)
    paused = fabric.state
    victim = fabric.ready("web")[0].id
    plan = c.ApplyPlan(
        NAMESPACE,
        "web",
        planned_at_index=index if in_time else len(fabric.log),
        stops=(c.PlannedStop(victim, "Replaced"),),
    )
    fabric.apply(plan)
    assert fabric.state.replicas[victim].stopping is not in_time
    if in_time:
        check.check(plan, planned_on, paused, fabric.state)
    else:
        with pytest.raises(AssertionError, match=f"'{victim}'.* are replaced by a rollout that is paused"):
            check.check(plan, paused, paused, fabric.state)
