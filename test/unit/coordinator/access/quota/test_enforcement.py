"""Quotas on every path to more use, with the real reconciler and state machine."""

import pytest

from cloudless.coordinator.access.core.quotas.usage import namespace_use
from cloudless.coordinator.access.core.quotas.writes import affordable_replicas
from cloudless.coordinator.access.quotas.state import DeleteQuota, PutQuota
from cloudless.coordinator.access.service_accounts.state import PutServiceAccount
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.volumes.core.reports import QUOTA_USED_UP
from cloudless.core.model import PlacementDecision, RolloutAction
from cloudless.core.replacing import replace
from cloudless.core.spec import Completion, Metadata, ResourceAmounts, Resources, Rollout, RolloutStrategy, WorkloadType
from cloudless.resources.quota.model import QuotaSpec, validate_quota
from cloudless.resources.serviceaccount.model import ServiceAccountSpec
from cloudless.testing.fakes.fabric_model import NAMESPACE, service
from cloudless.testing.fakes.volume_fabric import VolumeFabric, numbered, using

GIB = 2**30
STOP_FIRST = Rollout(RolloutStrategy.ROLLING_UPDATE, max_unavailable=1)


@pytest.fixture
def fabric():
    return VolumeFabric("a", "b", "c")


def limit(fabric, name="q", namespace=NAMESPACE, **hard):
    spec = QuotaSpec({key.replace("_", "."): str(value) for key, value in hard.items()})
    assert fabric.apply(PutQuota(Metadata(name, namespace), spec)).result.accepted
    fabric.settle()


def run(fabric, name, spec):
    assert (result := fabric.put(name, spec).result).accepted, result.message
    fabric.settle()


def scale(fabric, name, count):
    return fabric.apply(c.ScaleWorkload(NAMESPACE, name, count)).result


def waiting(fabric, name):
    return [replica.status for replica in fabric.replicas(name) if not replica.node_id]


def peaks(fabric):
    """The CPU that is reserved on nodes after each later entry."""
    seen = []
    fabric.observers.append(lambda _: seen.append(sum(r.fragment.cpu_millis for r in fabric.state.replicas.values())))
    return seen


def test_a_refusal_names_the_lowest_quota_the_use_and_the_request(fabric):
    limit(fabric, cpu=2)
    limit(fabric, "tight", cpu="500m")
    limit(fabric, namespace="other", cpu=0)
    run(fabric, "web", service(replicas=3))
    result = fabric.put("api", service(cpu_millis=300)).result
    assert (result.reason, result.message) == (
        "QuotaExceeded",
        f"workload {NAMESPACE}/api exceeds quota {NAMESPACE}/tight for cpu: requested 300m, used 300m, limited to 500m",
    )
    assert [scale(fabric, "web", count).accepted for count in (6, 5)] == [False, True]
    assert namespace_use(fabric.state, NAMESPACE, ["cpu"])["cpu"] == 500


def test_any_registered_kind_is_counted(fabric):
    limit(fabric, serviceaccounts=1, workloads=0)

    def put(name, role):
        return fabric.apply(PutServiceAccount(Metadata(name, NAMESPACE), ServiceAccountSpec(role))).result.accepted

    assert [put("a", "viewer"), put("b", "viewer"), put("a", "operator")] == [True, False, True]
    assert fabric.put("web", service(replicas=0)).result.reason == "QuotaExceeded"


@pytest.mark.parametrize("rollout", [None, STOP_FIRST])
def test_a_lowered_quota_stops_nothing_and_lets_everything_shrink(fabric, rollout):
    run(fabric, "web", service(replicas=4, cpu_millis=400, rollout=rollout))
    before = fabric.replicas("web")
    limit(fabric, cpu="100m")
    assert fabric.replicas("web") == before
    assert [scale(fabric, "web", count).accepted for count in (5, 3)] == [False, True]
    fabric.settle()
    run(fabric, "web", service(replicas=3, cpu_millis=200, rollout=rollout))
    assert [replica.fragment.cpu_millis for replica in fabric.replicas("web")] == [200] * 3


def test_a_surge_waits_for_room(fabric):
    limit(fabric, cpu="200m")
    seen = peaks(fabric)
    run(fabric, "web", service(replicas=2))
    run(fabric, "web", service(replicas=2, image="web:2"))
    (status,) = waiting(fabric, "web")
    assert (status.reason, "rollout.maxUnavailable" in status.message) == ("QuotaExceeded", True)
    run(fabric, "web", service(replicas=2, image="web:2", rollout=STOP_FIRST))
    assert ([replica.generation for replica in fabric.ready("web")], max(seen)) == ([2, 2], 200)


def test_a_full_quota_does_not_hold_up_a_drain(fabric):
    limit(fabric, replicas=1)
    run(fabric, "web", service())
    (node,) = fabric.places("web")
    fabric.apply(c.UpdateNode(node, cordoned=True, draining=True))
    fabric.settle()
    assert [replica.node_id != node for replica in fabric.ready("web")] == [True]


def test_an_undo_is_checked_and_an_automatic_rollback_keeps_its_room(fabric):
    run(fabric, "web", service(cpu_millis=400))
    run(fabric, "web", service(cpu_millis=100))
    limit(fabric, cpu="300m")
    undo = c.ControlRollout(NAMESPACE, "web", RolloutAction.UNDO)
    assert fabric.apply(undo).result.reason == "QuotaExceeded"
    guarded = Rollout(RolloutStrategy.RECREATE, auto_rollback=True)
    assert fabric.put("web", service(cpu_millis=10, replicas=4, rollout=guarded)).result.reason == "QuotaExceeded"


@pytest.mark.parametrize("kind", [WorkloadType.SYSTEM, WorkloadType.JOB])
def test_system_workloads_and_jobs_run_as_far_as_the_quota_allows(fabric, kind):
    limit(fabric, cpu="300m")
    run(fabric, "web", service())
    completion = Completion(completions=3, parallelism=3) if kind is WorkloadType.JOB else None
    run(fabric, "many", replace(service(kind=kind), completion=completion))
    assert (len(fabric.ready("many")), [status.reason for status in waiting(fabric, "many")]) == (2, ["QuotaExceeded"])
    scale(fabric, "web", 0)
    fabric.settle()
    assert len(fabric.ready("many")) == 3


def test_apply_checks_a_plan_that_was_made_before_the_quota(fabric):
    limit(fabric, replicas=2)
    fabric.put("agent", service(kind=WorkloadType.SYSTEM))
    planned = tuple(c.PlannedReplica(f"agent-{node}", 1, PlacementDecision(node)) for node in "abc")
    fabric.apply(c.ApplyPlan(namespace=NAMESPACE, workload="agent", replicas=planned))
    assert [replica.node_id for replica in fabric.replicas("agent")] == ["a", "b", ""]
    fabric.settle()
    fabric.apply(DeleteQuota(NAMESPACE, "q"))
    fabric.settle()
    assert fabric.places("agent") == ["a", "b", "c"]


def test_a_quota_on_limits_requires_them_of_new_containers(fabric):
    run(fabric, "old", service())
    limit(fabric, limits_cpu=1)
    assert fabric.put("new", service()).result.reason == "QuotaNeedsLimit"
    run(fabric, "old", service(replicas=2))
    main = replace(service().containers[0], resources=Resources(ResourceAmounts(10), ResourceAmounts(801)))
    assert "requested 801m, used 200m" in fabric.put("new", replace(service(), containers=(main,))).result.message


def test_an_autoscaler_gets_as_many_replicas_as_fit(fabric):
    limit(fabric, cpu="450m")
    run(fabric, "web", service())
    record = fabric.state.workloads[NAMESPACE, "web"]
    assert [affordable_replicas(fabric.state, record, count) for count in (0, 4)] == [(0, ""), (4, "")]
    count, why = affordable_replicas(fabric.state, record, 9)
    assert (count, "requested 800m" in why) == (4, True)


def test_volumes_of_users_and_of_templates_count(fabric):
    limit(fabric, storage="3Gi")
    assert [fabric.put_volume("v", size * GIB).result.accepted for size in (4, 1, 4)] == [False, True, False]
    run(fabric, "db", numbered(3, size_bytes=GIB, parallel=True))
    (status,) = waiting(fabric, "db")
    assert "for storage: requested 1Gi, used 3Gi, limited to 3Gi" in status.message
    limit(fabric, storage="5Gi")
    assert len(fabric.ready("db")) == 3
    run(fabric, "db", numbered(3, size_bytes=2 * GIB, parallel=True))
    assert (len(fabric.ready("db")), namespace_use(fabric.state, NAMESPACE, ["storage"])["storage"]) == (3, 5 * GIB)


def test_a_volume_grows_up_to_the_quota(fabric):
    limit(fabric, storage="1536Mi")
    fabric.put_volume("data")
    run(fabric, "db", using("data"))
    fabric.fill("data", GIB + 100)
    fabric.settle()
    status = fabric.volume("data").status
    assert (status.size_bytes, status.message) == (3 * GIB // 2, QUOTA_USED_UP)
    fabric.apply(c.ReportVolumes(status.node_id, (), (c.VolumeGrowth(NAMESPACE, "data", 2 * GIB),)))
    assert fabric.volume("data").status.size_bytes == status.size_bytes


@pytest.mark.parametrize(
    ("hard", "text"),
    [({}, "0 resources"), ({"cpus": "1"}, "did you mean 'cpu'"), ({"cpu": "-1"}, "CPU"), ({"secrets": "1k"}, "whole")],
)
def test_bad_limits_are_explained(hard, text):
    (violation,) = validate_quota(Metadata("q", "team"), QuotaSpec(hard))
    assert text in str(violation)
