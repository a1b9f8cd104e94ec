"""Selection of preemption victims."""

import dataclasses

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.workloads.core.records import resources
from cloudless.coordinator.workloads.core.scheduler import Weights, place
from cloudless.coordinator.workloads.core.scheduler.preemption import victims
from cloudless.coordinator.workloads.core.scheduler.preemption_search import Preemption, PreemptionSearch
from cloudless.core.model import Feature, WorkloadRecord, WorkloadRevision
from cloudless.core.spec import ContainerPort, Metadata, Placement, Protocol, Rollout
from cloudless.testing.fakes.fabric_model import NAMESPACE, START_MS, Fabric, device, service


def prioritised(priority, *, node="", cpu_millis=1000, replicas=1, min_available=0):
    placement = Placement(node_selector={"node": node}) if node else Placement()
    spec = service(cpu_millis=cpu_millis, replicas=replicas, placement=placement)
    return dataclasses.replace(spec, priority=priority, rollout=Rollout(min_available=min_available))


def search(fabric, spec, function=victims, **more):
    record = WorkloadRecord(Metadata("web", NAMESPACE), spec, 1, history=(WorkloadRevision(1, spec),))
    return function(fabric.state, record, weights=Weights(), usage={}, now_ms=START_MS, **more)


@pytest.fixture
def full():
    """Two full nodes of 2 CPUs. Node b has the lower-priority replicas."""
    fabric = Fabric()
    for name in "ab":
        fabric.join(name, info=device(cpu_millis=2000))
    for name, spec in {
        "dear": prioritised(60, node="a", replicas=2),
        "plain": prioritised(40, node="b"),
        "cheap": prioritised(10, node="b"),
    }.items():
        fabric.put(name, spec)
        fabric.settle()
    return fabric


def named(fabric, found):
    return found.node_id, [fabric.state.replicas[i].workload for i in found.replica_ids]


def test_lowest_priority_replica_is_preempted(full):
    found = search(full, prioritised(50))
    assert named(full, found) == ("b", ["cheap"])
    assert found.summary == "a replica of cheap with priority 10 stops on b for web with priority 50"
    assert found.breaks_min_available == ()


def test_fewest_replicas_are_preempted():
    fabric = Fabric()
    fabric.join("b", info=device(cpu_millis=2000))
    fabric.put("plain", prioritised(40))
    fabric.put("cheap", prioritised(10, cpu_millis=500, replicas=2))
    fabric.settle()
    assert named(fabric, search(fabric, prioritised(50))) == ("b", ["plain"]), (
        "one replica of priority 40 is preferred to two of priority 10"
    )


def test_two_replicas_are_preempted_when_one_is_not_enough(full):
    found = search(full, prioritised(50, cpu_millis=2000))
    assert sorted(named(full, found)[1]) == ["cheap", "plain"]


@pytest.mark.parametrize(("priority", "possible"), [(19, False), (20, True), (10, False), (0, False)])
def test_preemption_requires_the_priority_gap(full, priority, possible):
    assert (search(full, prioritised(priority)) is not None) is possible


def test_no_preemption_when_all_victims_would_not_suffice(full):
    assert search(full, prioritised(50, cpu_millis=2001)) is None
    assert search(full, prioritised(50, node="a")) is None
    full.apply(c.UpdateNode("b", cordoned=True))
    assert search(full, prioritised(50)) is None


def test_no_preemption_while_a_node_has_capacity(full):
    full.join("c")
    assert search(full, prioritised(50)) is None


def test_a_node_where_no_minimum_is_broken_is_preferred(full):
    full.put("cheap", prioritised(10, node="b", min_available=1))
    full.settle()
    assert named(full, search(full, prioritised(50))) == ("b", ["plain"])
    found = search(full, prioritised(50, cpu_millis=2000))
    assert found.breaks_min_available == ((NAMESPACE, "cheap"),), "no other choice of victims frees enough capacity"


def test_youngest_replica_is_preempted_among_equal_priorities():
    fabric = Fabric()
    fabric.join("a", info=device(cpu_millis=2000))
    for name in ("old", "young"):
        fabric.put(name, prioritised(10))
        fabric.settle()
        fabric.now_ms += 60_000
    assert named(fabric, search(fabric, prioritised(50))) == ("a", ["young"])


def freed_on(state, record, *, weights, usage, now_ms, stopping=()):
    return PreemptionSearch(state, record, weights, usage, now_ms, (), stopping).capacity_being_freed(1)


def test_no_second_preemption_while_victims_are_stopping(full):
    spec = prioritised(50)
    first = search(full, spec)
    assert search(full, spec, freed_on) == []
    assert search(full, spec, stopping=first.replica_ids) is None
    assert search(full, spec, freed_on, stopping=first.replica_ids) == ["b"]
    second = search(full, spec, stopping=first.replica_ids, ahead=1)
    assert named(full, second) == ("b", ["plain"]), "the capacity being freed is for another replica"
    (victim,) = first.replica_ids
    replica = full.state.replicas[victim]
    full.state = full.state.with_replica(dataclasses.replace(replica, stopping=True))
    assert search(full, spec) is None
    assert search(full, spec, freed_on) == ["b"]


def test_preemption_frees_a_host_port():
    fabric = Fabric()
    fabric.join("a")

    def with_port(priority):
        spec = prioritised(priority)
        port = (ContainerPort("http", 80, Protocol.TCP, 8080),)
        return dataclasses.replace(spec, containers=(dataclasses.replace(spec.containers[0], ports=port),))

    fabric.put("idle", prioritised(0))
    fabric.put("proxy", with_port(10))
    fabric.settle()
    assert named(fabric, search(fabric, with_port(50))) == ("a", ["proxy"])


def test_shared_host_port_does_not_preempt_the_same_workload():
    fabric = Fabric()
    able = Feature("containerd.shared-host-ports", available=True)
    fabric.join("a", info=dataclasses.replace(device(cpu_millis=1000), features=(able,)))
    port = (ContainerPort("http", 80, Protocol.TCP, 8080),)
    spec = prioritised(50, cpu_millis=300, replicas=2)
    spec = dataclasses.replace(spec, containers=(dataclasses.replace(spec.containers[0], ports=port),))
    fabric.put("web", dataclasses.replace(spec, replicas=1))
    fabric.put("idle", prioritised(0, cpu_millis=600))
    fabric.settle()
    assert named(fabric, search(fabric, spec)) == ("a", ["idle"])


def test_replica_fits_after_its_victims_stop(full):
    spec = prioritised(70, cpu_millis=1500)
    found = search(full, spec)
    assert isinstance(found, Preemption)
    state = full.state
    for replica_id in found.replica_ids:
        state = state.without_replica(replica_id)
    record = WorkloadRecord(Metadata("web", NAMESPACE), spec, 1)
    (decision,) = place(state, record, 1, weights=Weights(), usage={}, now_ms=START_MS)
    assert decision.node_id == found.node_id
    assert resources.fragment_of(spec).cpu_millis == 1500
