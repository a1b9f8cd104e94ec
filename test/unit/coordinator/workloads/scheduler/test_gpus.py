"""Counted GPUs on the pure core: selection, sharing, explanations, preemption and rollouts."""

from dataclasses import replace

import pytest

from cloudless.coordinator.access.policies.state import PutPolicy
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.workloads.core.scheduler import Weights
from cloudless.coordinator.workloads.core.scheduler.explanations.suggestions import would_fit_if
from cloudless.core.model import NodeState, OwnerTerms
from cloudless.core.nodes.gpus import allocate
from cloudless.core.policy import HostAccessCondition, PolicyEffect, PolicyRule, PolicySpec
from cloudless.core.rules import defaults
from cloudless.core.rules.validation import validate_spec
from cloudless.core.spec import Container, Device, Metadata, Ordinals, Rollout, WorkloadSpec, WorkloadType
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, device, service
from cloudless.testing.gpus import KIND, gpus

ONE = Device(cdi=KIND)
TWO, SHARED, LARGE = replace(ONE, count=2), replace(ONE, shared=True), replace(ONE, min_memory_bytes=16 * 2**30)
NAMES = [*(Device(cdi=f"{KIND}={name}") for name in ("0", "GPU-0", "all")), Device("/dev/nvidia0")]


def info(*sizes, **options):
    owner = OwnerTerms(accepting=True, devices=(f"{KIND}=*", "/dev/*"))
    return replace(device(**options), cdi_devices=gpus(*sizes), owner=owner)


def fabric_with(*sizes):
    fabric = Fabric()
    fabric.join("a", info=info(*sizes))
    return fabric


def asking(request, *, image="web:1", **changes):
    spec = service(image=image)
    return defaults.spec_of(replace(spec, containers=(replace(spec.containers[0], devices=(request,)),), **changes))


def run(fabric, name, request, **changes):
    assert fabric.put(name, asking(request, **changes)).result.accepted
    fabric.settle()
    return given(fabric, name)


def given(fabric, name):
    """The GPU numbers of each ready replica."""
    return sorted("".join(each.device.name[-1] for each in r.placement.gpus) for r in fabric.ready(name))


def test_replicas_get_the_smallest_gpus_that_suffice():
    fabric = fabric_with(48, 24, 8, 8)
    assert run(fabric, "large", LARGE) == ["1"]
    assert run(fabric, "pair", TWO, replicas=2) == ["23"]
    assert run(fabric, "rest", ONE, replicas=2) == ["0"]


@pytest.mark.parametrize("first", [ONE, SHARED, *NAMES])
@pytest.mark.parametrize("second", [ONE, SHARED, *NAMES])
def test_a_gpu_has_two_users_only_if_both_share(first, second):
    fabric = fabric_with(8)
    assert run(fabric, "first", first)
    assert bool(run(fabric, "second", second)) is (ONE not in (first, second))
    fabric.apply(c.DeleteWorkload(NAMESPACE, "first"))
    fabric.settle()
    assert fabric.ready("second")


def test_sharing_replicas_spread_over_the_gpus():
    assert run(fabric_with(8, 8), "web", SHARED, replicas=4) == ["0", "0", "1", "1"]


def test_containers_get_their_own_gpus_and_init_containers_reuse_them():
    spec = WorkloadSpec(
        containers=(Container("a", devices=(ONE,)), Container("b", devices=(LARGE,))),
        init_containers=(Container("init", devices=(TWO,)),),
    )
    found = [(each.container, each.device.name[-1]) for each in allocate(spec, gpus(8, 8, 24), ()).allocated]
    assert sorted(found) == [("a", "0"), ("b", "2"), ("init", "0"), ("init", "2")]


def test_a_renamed_gpu_stays_reserved():
    fabric = fabric_with(8)
    run(fabric, "first", ONE)
    renamed = replace(gpus(8)[0], name=f"{KIND}=gpu0", aliases=())
    fabric.apply(c.ReportNode("a", NodeState.READY, "", replace(info(), cdi_devices=(renamed,))))
    assert run(fabric, "second", ONE) == []


def test_the_log_refuses_a_plan_whose_gpu_was_taken_meanwhile():
    fabric = fabric_with(8, 8)
    run(fabric, "first", ONE)
    fabric.put("second", asking(ONE))
    stale = c.PlannedReplica("second-aaaaa", 1, fabric.replicas("first")[0].placement)
    fabric.apply(c.ApplyPlan(NAMESPACE, "second", replicas=(stale,)))
    assert "GPU-0 is no longer free" in fabric.replicas("second")[0].status.message
    fabric.settle()
    assert given(fabric, "second") == ["1"]


def test_the_explanation_covers_every_node():
    fabric = fabric_with(24)
    run(fabric, "first", SHARED)
    fabric.join("small", info=info(8))
    fabric.join("old", info=info(spec_schema=16))
    run(fabric, "web", LARGE)
    decision = fabric.replicas("web")[0].placement
    lent = "too few suitable GPUs lent (`cloudless-agent owner set --devices` lends them): 1"
    assert decision.summary.endswith(f"agent too old: 1; insufficient gpus on 1 node; {lent}")
    reasons = {each.node_ids[0]: each.reason for each in decision.rejections}
    assert reasons["a"] == f"insufficient gpus: asks 1 {KIND} with 16Gi, free 0"
    assert reasons["small"] == f"asks 1 {KIND} with 16Gi, lends 1 (8Gi)"
    assert "owner set --devices" in reasons["old"]
    record = fabric.state.workloads[NAMESPACE, "web"]
    found = would_fit_if(fabric.state, record, weights=Weights(), usage={}, now_ms=0)
    assert [(each.path.rpartition(".")[2], each.node_id) for each in found] == [
        ("minMemory", "small"),
        ("shared", "a"),
        ("priority", "a"),
    ]


def test_preemption_stops_only_the_users_of_a_suitable_gpu():
    fabric = fabric_with(8, 24)
    run(fabric, "small", ONE, priority=10)
    run(fabric, "sharing", SHARED, priority=10, replicas=3)
    before = fabric.ready("small")
    assert run(fabric, "urgent", LARGE, priority=90) == ["1"]
    assert (fabric.ready("small"), fabric.ready("sharing")) == (before, [])


def test_a_system_workload_runs_only_where_there_are_gpus():
    fabric = fabric_with(8)
    fabric.join("b", info=info())
    assert run(fabric, "web", ONE, type=WorkloadType.SYSTEM) == ["0"]
    assert len(fabric.replicas("web")) == 1


@pytest.mark.parametrize("old", [ONE, NAMES[0]])
@pytest.mark.parametrize(("replicas", "lent", "least"), [(1, 1, 0), (3, 3, 2), (1, 2, 1)])
def test_a_rollout_hands_gpus_over_one_by_one_unless_one_is_spare(old, replicas, lent, least):
    fabric = fabric_with(*[8] * lent)
    run(fabric, "web", old, replicas=replicas)
    seen, serving = set(), []
    fabric.put("web", asking(ONE, image="web:2", replicas=replicas))
    for _ in range(80):
        fabric.reconcile_dirty()
        serving.append(sum(not each.stopping for each in fabric.ready("web")))
        seen |= {each.id for each in fabric.replicas("web")}
        fabric.agents_step()
    assert [each.generation for each in fabric.ready("web")] == [2] * replicas
    assert (min(serving), len(seen)) == (least, 2 * replicas)


def test_a_version_that_never_starts_gives_the_only_gpu_back():
    fabric, rollout = fabric_with(8), Rollout(progress_deadline_ms=60_000, auto_rollback=True)
    run(fabric, "web", ONE, rollout=rollout)
    fabric.put("web", asking(ONE, image="web:2", rollout=rollout))
    fabric.fails = lambda replica: replica.generation == 2
    fabric.settle()
    assert not fabric.ready("web")
    fabric.advance(120_000)
    assert [fabric.state.spec_of(each).containers[0].image for each in fabric.ready("web")] == ["web:1"]


def test_replicas_with_ordinals_are_updated_on_their_gpus():
    fabric = fabric_with(8, 8)
    for image in ("web:1", "web:2"):
        assert run(fabric, "db", ONE, replicas=2, ordinals=Ordinals(), image=image) == ["0", "1"]
    assert {each.generation for each in fabric.replicas("db")} == {2}


@pytest.mark.parametrize(("asked", "changes"), [(TWO, {}), (ONE, {"rollout": Rollout(min_available=1)})])
def test_the_old_replica_stays_if_stopping_it_is_useless_or_forbidden(asked, changes):
    fabric = fabric_with(8, 8)
    run(fabric, "other", ONE)
    run(fabric, "web", ONE)
    before = fabric.ready("web")
    run(fabric, "web", asked, image="web:2", **changes)
    assert fabric.ready("web") == before


@pytest.mark.parametrize(
    ("asked", "key"),
    [
        (replace(ONE, count=-1), "count"),
        (replace(ONE, count=65), "count"),
        (replace(NAMES[0], count=1), "count"),
        (Device("/dev/dri", shared=True), "shared"),
        (Device(cdi="gpu"), "cdi"),
    ],
)
def test_invalid_requests(asked, key):
    assert [each.path for each in validate_spec(asking(asked))] == [f"spec.containers[0].devices[0].{key}"]


@pytest.mark.parametrize(
    ("effect", "names", "expected"),
    [
        (PolicyEffect.ALLOW, ["*"], ["0", "1", "2"]),
        (PolicyEffect.ALLOW, ["0"], ["0"]),
        (PolicyEffect.ALLOW, ["0", "GPU-2"], ["0", "2"]),
        (PolicyEffect.DENY, ["1"], ["0", "2"]),
        (PolicyEffect.DENY, ["all"], ["0", "1", "2"]),
    ],
)
def test_a_count_gets_only_the_gpus_that_a_policy_allows(effect, names, expected):
    fabric = fabric_with(8, 8, 8)
    assert fabric.put("web", asking(ONE, replicas=3)).result.accepted
    rule = PolicyRule("gpus", effect, host_access=HostAccessCondition(devices=tuple(f"{KIND}={n}" for n in names)))
    fabric.apply(PutPolicy(Metadata("gpus"), PolicySpec(rules=(rule,))))
    fabric.settle()
    assert given(fabric, "web") == expected
