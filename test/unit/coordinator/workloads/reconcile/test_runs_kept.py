"""Completed work of a run is never repeated after node changes, late plans or new versions. While an older coordinator
is a member, all members keep its behaviour."""

import dataclasses

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.schemas import KEPT_RUNS_SCHEMA
from cloudless.coordinator.workloads.core.reconcile import reconcile
from cloudless.coordinator.workloads.core.scheduler import Weights
from cloudless.core.model import NodeState, ReplicaPhase, ReplicaStatus, Taint
from cloudless.core.spec import Placement, Schedule, TaintEffect, Toleration
from cloudless.testing.fakes.fabric_model import NAMESPACE, device, service
from cloudless.testing.fakes.job_fabric import JobFabric, job

HOUR = 3_600_000
HOURLY = Schedule(cron="0 * * * *", time_zone="UTC")
AWAY = (Taint("maintenance", "", TaintEffect.NO_EXECUTE),)
SUCCEEDED = ReplicaPhase.SUCCEEDED


@pytest.fixture(params=[False, True], ids=["alone", "beside a former version"])
def mixed(request):
    return request.param


@pytest.fixture
def fabric(mixed):
    made = JobFabric()
    if mixed:
        former = KEPT_RUNS_SCHEMA - 1
        state = made.state
        for coordinator in state.coordinators.values():
            made.state = state.with_coordinator(dataclasses.replace(coordinator, schema=former))
    assert versions.keep_runs(made.state) is not mixed
    made.join("a", info=device(cpu_millis=2000))
    return made


def successes(fabric):
    """A list that grows with each replica that succeeds."""
    found = []
    fabric.observers.append(lambda applied: found.extend(e for e in applied.events if e.type == "replica.succeeded"))
    return found


def test_capacity_reduction_keeps_finished_replicas(fabric, mixed):
    done = successes(fabric)
    fabric.put("web", service(cpu_millis=1500))
    fabric.put("work", job(completions=5))
    fabric.settle()
    fabric.advance(3_500)
    assert len(done) == 3
    fabric.apply(c.ReportNode("a", NodeState.READY, "", device(cpu_millis=1000)))
    fabric.settle()
    fabric.advance(60_000)
    assert fabric.story() == [(1, "Succeeded")]
    assert (len(done) == 5) is not mixed


def test_node_removal_keeps_the_completion_count(fabric, mixed):
    done = successes(fabric)
    fabric.put("work", job(completions=5))
    fabric.settle()
    fabric.advance(3_500)
    fabric.join("b")
    assert fabric.apply(c.RemoveNode("a", force=True)).result.accepted
    assert fabric.runs()[0].succeeded == (0 if mixed else 3)
    fabric.settle()
    fabric.advance(60_000)
    assert fabric.story() == [(1, "Succeeded")]
    assert (len(done) == 5) is not mixed


def test_a_stale_plan_does_not_stop_a_replica_that_has_succeeded(fabric, mixed):
    done = successes(fabric)
    fabric.join("b")
    fabric.put("work", job())
    fabric.settle()
    (replica,) = fabric.active()
    fabric.apply(c.UpdateNode(replica.node_id, set_taints=AWAY))
    now = {"now_ms": fabric.now_ms, "weights": Weights(), "usage": {}}
    late, index = reconcile(fabric.state, NAMESPACE, "work", id_seed=9, **now), len(fabric.log)
    report = c.ReportedReplica(replica.id, ReplicaStatus(phase=SUCCEEDED))
    fabric.apply(c.ReportReplicas(replica.node_id, (report,)))
    (command,) = late.commands
    result = fabric.apply(dataclasses.replace(command, planned_at_index=index), actor="system/reconciler").result
    assert (result.reason == "RunsChanged") is not mixed
    fabric.settle()
    fabric.advance(60_000)
    assert fabric.story() == [(1, "Succeeded")]
    assert (len(done) == 1) is not mixed


def test_preemption_skips_a_replica_that_has_finished(fabric, mixed):
    """The plan was made while the replica was still running."""
    fabric.put("work", dataclasses.replace(job(), priority=10))
    fabric.put("web", service())
    fabric.settle()
    (replica,) = fabric.active()
    fabric.advance(1_500)
    fabric.apply(c.ApplyPlan(NAMESPACE, "web", preemptions=(c.PlannedStop(replica.id, "Preempted"),)))
    assert fabric.state.replicas[replica.id].stopping is mixed


def test_a_run_keeps_the_version_that_it_began_with(fabric, mixed):
    fabric.put("work", job(schedule=HOURLY, completions=4))
    fabric.settle()
    fabric.advance(HOUR - fabric.now_ms % HOUR + 1_500)
    seen = set()
    fabric.observers.append(lambda _: seen.update((r.run, r.generation) for r in fabric.state.replicas.values()))
    fabric.put("work", job(schedule=HOURLY, completions=4, image="job:2"))
    fabric.settle()
    fabric.advance(HOUR + 10_000)
    assert fabric.story() == [(1, "Succeeded"), (2, "Succeeded")]
    assert seen == {(1, 1), (2, 2)} | ({(1, 2)} if mixed else set())


def test_run_keeps_the_tolerations_of_its_version(fabric, mixed):
    """Otherwise the replica is evicted under the new version and restarted under the old one forever."""
    tolerant = Placement(tolerations=(Toleration("maintenance", "Exists"),))
    fabric.apply(c.UpdateNode("a", set_taints=AWAY))
    began = successes(fabric)
    fabric.put("work", dataclasses.replace(job(schedule=HOURLY, completions=2), placement=tolerant))
    fabric.settle()
    fabric.advance(HOUR - fabric.now_ms % HOUR + 500)
    fabric.put("work", job(schedule=HOURLY, completions=2))
    fabric.settle()
    fabric.advance(10_000)
    assert len(began) == (1 if mixed else 2)
