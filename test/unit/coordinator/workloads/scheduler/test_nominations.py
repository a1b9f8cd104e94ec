"""Nominations: capacity freed by preemption goes to the preemptor, and preemption terminates."""

import dataclasses

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.fsm.dry_run import DryRun
from cloudless.coordinator.workloads.core.scheduler import Weights
from cloudless.core.model import Feature, ReplicaPhase
from cloudless.core.spec import (
    Affinity,
    AntiAffinity,
    ContainerPort,
    Metadata,
    Placement,
    Protocol,
    Rollout,
    RolloutStrategy,
    Schedule,
    WorkloadType,
)
from cloudless.testing.fakes.fabric_model import MIB, NAMESPACE, Fabric, device, service
from cloudless.testing.fakes.job_fabric import JobFabric, job

HOUR = 3_600_000


def of(priority, spec, *, host_port=0):
    if host_port:
        ports = (ContainerPort("http", 80, Protocol.TCP, host_port),)
        spec = dataclasses.replace(spec, containers=(dataclasses.replace(spec.containers[0], ports=ports),))
    return dataclasses.replace(spec, priority=priority)


def on(node):
    return Placement(node_selector={"node": node})


def preempted(fabric):
    return [event.metadata["workload"] for event in fabric.state.events if event.type == "scheduling.preempted"]


def full_of_low(*nodes, made=Fabric):
    """Nodes of 1000m, each with two replicas of `low` that ask for 300m: there is room for a third."""
    fabric = made()
    for name in nodes:
        fabric.join(name, info=device(cpu_millis=1000))
    fabric.put("low", of(10, service(replicas=2 * len(nodes), cpu_millis=300)))
    fabric.settle()
    return fabric


def plan_all(fabric):
    """Plans until nothing is left to plan, without any agent reports."""
    for _ in range(20):
        if not fabric.reconcile_dirty() and not fabric.dirty:
            return
    raise AssertionError("plans follow plans without end")


@pytest.mark.parametrize("nodes", ["a", "abc"])
def test_preempted_workload_does_not_retake_the_freed_capacity(nodes):
    fabric = full_of_low(*nodes)
    fabric.lingers = lambda replica: True
    fabric.put("high", of(90, service(cpu_millis=500)))
    plan_all(fabric)
    assert preempted(fabric) == ["low"]
    fabric.settle()
    assert fabric.ready("high") == []
    if nodes == "a":
        (waiting,) = [r for r in fabric.replicas("low") if not r.node_id]
        assert waiting.placement.summary == "no node fits: reserved for a higher priority: 1"
    fabric.lingers = lambda replica: False
    fabric.settle()
    assert len(fabric.ready("high")) == 1
    assert preempted(fabric) == ["low"]


def test_freed_capacity_is_reserved_until_the_last_victim_stops():
    """Otherwise the first victim is rescheduled before enough capacity is free."""
    fabric = Fabric()
    fabric.join("a", info=device(cpu_millis=1000))
    fabric.put("low", of(10, service(cpu_millis=500)))
    fabric.put("mid", of(30, service(cpu_millis=500)))
    fabric.settle()
    fabric.lingers = lambda replica: replica.workload == "low"
    fabric.put("high", of(50, service(cpu_millis=1000)))
    fabric.settle()
    assert sorted(preempted(fabric)) == ["low", "mid"]
    fabric.lingers = lambda replica: False
    fabric.settle()
    assert fabric.places("high") == ["a"]
    assert len(preempted(fabric)) == 2


def test_preemption_waits_for_other_stopping_replicas_that_it_depends_on():
    """Capacity is not reserved during that wait, so a rescheduled victim would be preempted again."""
    fabric = Fabric()
    fabric.join("a", info=device(cpu_millis=1000))
    fabric.put("old", of(10, service(cpu_millis=300)))
    fabric.put("low", of(10, service(replicas=2, cpu_millis=100)))
    fabric.settle()
    fabric.lingers = lambda replica: replica.workload == "old"
    fabric.apply(c.DeleteWorkload(NAMESPACE, "old"))
    fabric.put("high", of(90, service(cpu_millis=900)))
    fabric.settle()
    assert preempted(fabric) == []
    assert len(fabric.ready("low")) == 2
    fabric.lingers = lambda replica: False
    fabric.settle()
    assert fabric.places("high") == ["a"]
    assert preempted(fabric) == ["low"]


def test_no_preemption_for_a_replica_that_also_needs_higher_priority_capacity():
    fabric = Fabric()
    fabric.join("a", info=device(cpu_millis=1000))
    fabric.put("mid", of(50, service(cpu_millis=500)))
    fabric.put("low", of(10, service(cpu_millis=300)))
    fabric.settle()
    fabric.lingers = lambda replica: True
    fabric.put("high", of(90, service(cpu_millis=600)))
    fabric.put("next", of(30, service(cpu_millis=900)))
    fabric.settle()
    assert preempted(fabric) == ["mid"]


def test_pending_replica_is_retried_when_another_priority_falls():
    fabric = Fabric()
    fabric.join("a", info=device(cpu_millis=1000))
    fabric.put("batch", of(50, service(cpu_millis=800)))
    fabric.settle()
    fabric.put("urgent", of(50, service(cpu_millis=500)))
    fabric.settle()
    assert fabric.places("urgent") == []
    fabric.put("batch", of(10, service(cpu_millis=800)))
    fabric.settle()
    assert fabric.places("urgent") == ["a"]


def test_higher_priority_replica_may_take_nominated_capacity():
    fabric = full_of_low("a")
    fabric.lingers = lambda replica: True
    fabric.put("high", of(50, service(cpu_millis=500)))
    plan_all(fabric)
    fabric.put("higher", of(90, service(cpu_millis=400)))
    fabric.settle()
    assert fabric.places("higher") == ["a"]


def test_nomination_ends_when_the_preemptor_is_deleted():
    fabric = full_of_low("a")
    fabric.lingers = lambda replica: True
    fabric.put("high", of(90, service(cpu_millis=500)))
    plan_all(fabric)
    assert [r.node_id for r in fabric.replicas("low") if not r.stopping] == ["a", ""]
    fabric.apply(c.DeleteWorkload(NAMESPACE, "high"))
    fabric.settle()
    assert [r.node_id for r in fabric.replicas("low") if not r.stopping] == ["a", "a"]


def test_freed_shareable_host_port_goes_to_the_preemptor():
    fabric = Fabric()
    able = Feature("containerd.shared-host-ports", available=True)
    fabric.join("a", info=dataclasses.replace(device(), features=(able,)))
    fabric.put("low", of(10, service(), host_port=8080))
    fabric.settle()
    fabric.put("high", of(90, service(), host_port=8080))
    fabric.settle()
    assert fabric.places("high") == ["a"]
    assert preempted(fabric) == ["low"]


def test_anti_affinity_of_a_later_workload_does_not_block_the_preemptor():
    fabric = Fabric()
    for name in "ab":
        fabric.join(name, zone="z", info=device(cpu_millis=1000))
    fabric.put("low", of(10, service(cpu_millis=1000, placement=on("b"))))
    fabric.settle()
    fabric.lingers = lambda replica: True
    fabric.put("high", of(90, service(cpu_millis=600, placement=on("b"))))
    plan_all(fabric)
    assert preempted(fabric) == ["low"]
    apart = Placement(anti_affinity=(AntiAffinity("high", "zone", required=True),))
    fabric.put("apart", of(10, service(placement=apart)))
    plan_all(fabric)
    fabric.lingers = lambda replica: False
    fabric.settle()
    assert fabric.places("high") == ["b"]
    assert fabric.places("apart") == []


def test_required_affinity_target_is_not_preempted():
    fabric = Fabric()
    fabric.join("a", info=device(cpu_millis=1000))
    fabric.put("cache", of(10, service(cpu_millis=600)))
    fabric.settle()
    near = Placement(affinity=(Affinity(workload="cache", topology_key="node", required=True),))
    fabric.put("high", of(90, service(cpu_millis=600, placement=near)))
    fabric.settle()
    assert preempted(fabric) == []
    assert fabric.places("cache") == ["a"]


def test_old_version_does_not_preempt_where_its_anti_affinity_forbids_placement():
    """Each version is judged by its own constraints: the old one has anti-affinity to itself, the new one has none."""
    fabric = Fabric()
    for name in "ab":
        fabric.join(name, info=device(cpu_millis=1000))
    alone = Placement(anti_affinity=(AntiAffinity("", "region", required=True),))
    colours = Rollout(RolloutStrategy.BLUE_GREEN)
    fabric.put("web", of(50, service(cpu_millis=700, placement=alone, rollout=colours)))
    fabric.settle()
    (web,) = fabric.replicas("web")
    fabric.put("low", of(10, service(replicas=3, cpu_millis=300, placement=on("b" if web.node_id == "a" else "a"))))
    fabric.settle()
    fabric.put("web", of(50, service(replicas=2, cpu_millis=5000, rollout=colours)))
    fabric.settle()
    assert preempted(fabric) == []


def test_forecast_gives_freed_capacity_to_the_preemptor():
    fabric = Fabric()
    fabric.join("a", info=device(cpu_millis=1000))
    fabric.put("a-low", of(10, service(replicas=2, cpu_millis=300)))
    fabric.settle()
    asked = DryRun(fabric.state, index=len(fabric.log), now_ms=fabric.now_ms, weights=Weights(), usage={})
    asked.apply(c.PutWorkload(Metadata("high", NAMESPACE), of(90, service(cpu_millis=500))))
    steps = [(step.workload, step.change) for step in asked.forecast().steps]
    assert steps == [("a-low", "preempt"), ("a-low", "pending"), ("high", "start")]


# -- workloads that run on each node ----------------------------------------------------------------------


def test_system_workload_preempts_on_a_node_although_others_have_no_victims():
    fabric = Fabric()
    for name in "abcde":
        fabric.join(name, info=device(cpu_millis=1000))
        fabric.put(f"on-{name}", of(10 if name == "e" else 90, service(cpu_millis=1000, placement=on(name))))
    fabric.settle()
    fabric.put("each", of(90, service(kind=WorkloadType.SYSTEM)))
    fabric.settle()
    assert fabric.places("each") == ["e"]
    assert preempted(fabric) == ["on-e"]


def test_small_nodes_do_not_block_a_system_workload_on_other_nodes(monkeypatch):
    monkeypatch.setattr("cloudless.coordinator.workloads.core.reconcile.system.ENTRIES_MAX", 3)
    fabric = Fabric()
    for name in "abcdef":
        fabric.join(name, info=device(memory_bytes=(32 if name < "e" else 4096) * MIB))
    fabric.put("each", service(kind=WorkloadType.SYSTEM))
    fabric.settle()
    assert fabric.places("each") == ["e", "f"]
    assert len(fabric.replicas("each")) == 5, "at most one plan's worth of replicas wait on full nodes"


# -- finished runs ----------------------------------------------------------------------------------------


def test_finished_run_does_not_block_its_host_port():
    fabric = JobFabric()
    fabric.join("a", info=device(cpu_millis=1000))
    hourly = Schedule(cron="0 * * * *", time_zone="UTC")
    fabric.put("work", of(90, job(schedule=hourly, cpu_millis=600), host_port=8080))
    fabric.settle()
    fabric.advance(HOUR + 60_000)
    fabric.put("cheap", of(0, service(cpu_millis=900)))
    fabric.settle()
    fabric.advance(HOUR)
    assert fabric.story() == [(1, "Succeeded"), (2, "Succeeded")]


def test_finished_replicas_are_not_preempted():
    fabric = JobFabric()
    fabric.join("a", info=device(cpu_millis=1000))
    fabric.put("work", of(10, job(completions=2, cpu_millis=300), host_port=8080))
    fabric.settle()
    fabric.advance(1_500)
    fabric.put("high", of(90, service(cpu_millis=800), host_port=8080))
    plan_all(fabric)
    assert preempted(fabric) == ["work"]
    assert [r.status.phase for r in fabric.replicas("work") if r.node_id and not r.stopping] == [ReplicaPhase.SUCCEEDED]
