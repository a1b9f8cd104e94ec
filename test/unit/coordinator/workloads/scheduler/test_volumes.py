"""Placement of replicas with persistent volumes, in the scheduler and in its reference."""

from dataclasses import replace

import pytest

from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.volumes.persistent.state import TABLE
from cloudless.coordinator.workloads.core.scheduler import Weights
from cloudless.coordinator.workloads.core.scheduler.explanations.suggestions import would_fit_if
from cloudless.coordinator.workloads.core.scheduler.plan import Planner
from cloudless.coordinator.workloads.core.scheduler.preemption import victims
from cloudless.core.model import DeviceClass, Feature, OwnerTerms, VolumeAttachment, WorkloadRecord, WorkloadRevision
from cloudless.core.spec import Metadata, PersistentVolumeSource, Placement, Volume, VolumeTemplate
from cloudless.resources.volume.model import PersistentVolume, VolumePhase, VolumeStatus
from cloudless.testing.fakes.fabric_model import NAMESPACE, START_MS, Fabric, device, service
from cloudless.testing.scheduler.plain_scheduler import PlainBoard

GIB = 2**30
COMMON = {"weights": Weights(), "usage": {}, "now_ms": START_MS}


def fabric_of(**nodes):
    fabric = Fabric()
    for name, changes in nodes.items():
        lent = OwnerTerms(accepting=True, volume_bytes=changes.pop("lent", 10) * GIB)
        features = (Feature("containerd.volumes", True),)
        fabric.join(name, info=replace(device(), owner=lent, features=features, **changes))
    return fabric


def with_volumes(state, **volumes):
    """Each volume is its node and its size in GiB."""
    records = {
        (NAMESPACE, name): PersistentVolume(
            Metadata(name, NAMESPACE),
            status=VolumeStatus(VolumePhase.READY if node else VolumePhase.PENDING, node, size_bytes=size * GIB),
        )
        for name, (node, size) in volumes.items()
    }
    return state.with_table(TABLE, Map(records), epoch=0)


def user(name, *volumes, priority=50, **more):
    mounted = tuple(Volume(each, persistent=PersistentVolumeSource(each)) for each in volumes)
    spec = replace(service(**more), volumes=mounted, priority=priority)
    return WorkloadRecord(Metadata(name, NAMESPACE), spec, 1, history=(WorkloadRevision(1, spec),))


def decide(state, record, **more):
    fast = Planner(state, record, ids_max=None, **COMMON, **more).place()
    plain = PlainBoard(state, record, **COMMON, **more).place()
    assert (fast.node_id, fast.summary, fast.rejections) == (plain.node_id, plain.summary, plain.rejections)
    return fast


def test_a_bound_volume_pins_the_replica_even_to_a_phone():
    state = with_volumes(fabric_of(a={}, b={"device_class": DeviceClass.PHONE}).state, data=("b", 1))
    assert decide(state, user("db", "data")).node_id == "b"
    state = state.with_node(replace(state.nodes["b"], cordoned=True))
    summary = "volume data is on b, and no node fits: cordoned or draining: 1; not the volume's node: 1"
    assert decide(state, user("db", "data")).summary == summary
    assert [fit.change for fit in would_fit_if(state, user("db", "data"), **COMMON)] == ["uncordon b"]


def test_a_missing_volume_is_named():
    assert "volume data does not exist" in decide(fabric_of(a={}).state, user("db", "data")).summary


def test_a_new_volume_needs_space_that_no_other_reserves():
    state = with_volumes(fabric_of(a={}, b={"lent": 0}).state, old=("a", 8), data=("", 3))
    assert [(r.reason, r.node_ids) for r in decide(state, user("db", "data")).rejections] == [
        ("it lends no disk space for volumes", ("b",)),
        ("less than 3Gi of its lent disk space is free", ("a",)),
    ]
    assert "lend more disk" in would_fit_if(state, user("db", "data"), **COMMON)[0].change
    assert decide(with_volumes(state, old=("a", 8), data=("", 2)), user("db", "data")).node_id == "a"


@pytest.mark.parametrize("unstable", [{"device_class": DeviceClass.LAPTOP}, {"power_source": "battery"}])
def test_a_new_volume_prefers_a_stable_node_over_a_better_score(unstable):
    state = with_volumes(fabric_of(a=dict(unstable), b={}).state, data=("", 1))
    near_a = Placement(zones=("zone-a",))
    assert decide(state, user("web", placement=near_a)).node_id == "a"
    assert decide(state, user("db", "data", placement=near_a)).node_id == "b"


@pytest.mark.parametrize("wish", [{"placement": Placement(node_selector={"arch": "arm64"})}, {"cpu_millis": 6000}])
def test_a_shared_volume_goes_where_all_its_users_can_run(wish):
    big = {"arch": "arm64", "device_class": DeviceClass.LAPTOP, "capacity": device(cpu_millis=8000).capacity}
    state = with_volumes(fabric_of(a={}, b=big).state, one=("", 1), two=("", 1))
    assert decide(state, user("first", "one")).node_id == "a"
    state = state.with_workload(user("link", "one", "two")).with_workload(user("picky", "two", **wish))
    assert decide(state, user("first", "one")).node_id == "b"


def test_each_ordinal_follows_its_own_volume():
    state = with_volumes(fabric_of(a={}, b={}).state, **{"data-db-0": ("a", 1), "data-db-1": ("b", 1)})
    each = Volume("data", persistent=PersistentVolumeSource(per_replica=VolumeTemplate()))
    record = replace(user("db"), spec=replace(service(), volumes=(each,)))
    assert [decide(state, record, ordinal=ordinal).node_id for ordinal in (0, 1)] == ["a", "b"]


def test_preemption_is_limited_to_the_volumes_node():
    fabric = fabric_of(a={}, b={})
    fabric.put("filler", replace(service(replicas=2, cpu_millis=4000), priority=0))
    fabric.settle()
    for node in "ab":
        state = with_volumes(fabric.state, data=(node, 1))
        assert victims(state, user("db", "data", priority=90), **COMMON).node_id == node


def test_a_replica_with_a_volume_is_preempted_last():
    fabric = fabric_of(a={}, b={})
    fabric.put("filler", replace(service(replicas=2, cpu_millis=4000), priority=0))
    fabric.settle()
    for replica in fabric.state.replicas.values():
        state = fabric.state.with_replica(replace(replica, volumes=(VolumeAttachment("data"),)))
        assert victims(state, user("urgent", priority=90), **COMMON).node_id != replica.node_id
