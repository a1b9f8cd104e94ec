"""A writer stops before its successor starts, whatever replaces it."""

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.workloads.core.assignments import assignments_for
from cloudless.coordinator.workloads.core.replica_deletion import deletion_plan
from cloudless.core.model import ContainerStatus, NodeState, PlacementDecision, ReplicaPhase, ReplicaStatus
from cloudless.core.replacing import replace
from cloudless.core.spec import Completion, WorkloadType
from cloudless.testing.fakes.fabric_model import NAMESPACE
from cloudless.testing.fakes.volume_fabric import VolumeFabric, lender, using


@pytest.fixture
def fabric():
    fabric = VolumeFabric("a")
    fabric.put_volume("data")
    fabric.put("db", using("data"))
    fabric.settle()
    fabric.join("b", info=lender())
    return fabric


def placed(fabric, name="db"):
    return [replica.id for replica in fabric.replicas(name) if replica.node_id]


def evicted(replica):
    """Reported as failed, while its container has its grace period."""
    status = ReplicaStatus(ReplicaPhase.FAILED, "Evicted", containers=(ContainerStatus("main", "running"),))
    return c.ReportReplicas("a", (c.ReportedReplica(replica.id, status),))


@pytest.mark.parametrize(
    "cause",
    [
        lambda fabric, old: fabric.put("db", using("data", image="db:2")),
        lambda fabric, old: fabric.apply(c.RestartWorkload(NAMESPACE, "db")),
        lambda fabric, old: fabric.apply(deletion_plan(fabric.state, old)),
        lambda fabric, old: fabric.apply(evicted(old)),
    ],
    ids=["update", "restart", "deletion", "eviction"],
)
def test_the_successor_is_placed_when_the_node_reports_the_writer_gone(fabric, cause):
    (old,) = fabric.replicas("db")
    fabric.lingers = lambda replica: True
    cause(fabric, old)
    fabric.advance(60_000)
    assert placed(fabric) == [old.id]
    assert fabric.state.replicas[old.id].stopping
    fabric.lingers = lambda replica: False
    fabric.settle()
    (new,) = fabric.ready("db")
    assert (new.node_id, new.volumes[0].uid) == ("a", old.volumes[0].uid)
    assert new.volumes[0].epoch > old.volumes[0].epoch


@pytest.mark.parametrize("node", ["a", "b"])
def test_apply_places_no_second_writer_whatever_the_plan_says(fabric, node):
    before = placed(fabric)
    fabric.apply(c.ApplyPlan(NAMESPACE, "db", replicas=(c.PlannedReplica("db-x", 1, PlacementDecision(node)),)))
    assert placed(fabric) == before
    assert fabric.state.replicas["db-x"].status.reason == "WaitingForPredecessor"


def test_an_unreachable_writer_is_not_replaced(fabric):
    before = fabric.replicas("db")
    fabric.apply(c.ReportNode("a", NodeState.UNREACHABLE))
    fabric.advance(3_600_000)
    assert fabric.replicas("db") == before


def test_replica_of_a_lost_node_restarts_there_after_the_old_one_stops(fabric):
    old = placed(fabric)
    fabric.apply(c.ReportNode("a", NodeState.LOST))
    fabric.advance(3_600_000)
    fabric.lingers = lambda replica: True
    fabric.apply(c.ReportNode("a", NodeState.READY))
    fabric.advance(60_000)
    assert placed(fabric) == old
    fabric.lingers = lambda replica: False
    fabric.settle()
    assert [replica.node_id for replica in fabric.ready("db")] == ["a"]


def test_a_drain_stops_the_writer_which_waits_for_its_node(fabric):
    fabric.apply(c.UpdateNode("a", draining=True))
    fabric.advance(60_000)
    assert ["volume data is on a" in replica.status.message for replica in fabric.replicas("db")] == [True]
    fabric.apply(c.UpdateNode("a", cordoned=False))
    fabric.settle()
    assert [replica.node_id for replica in fabric.ready("db")] == ["a"]


def test_holders_share_the_newest_epoch_and_a_stopping_one_is_left_behind(fabric):
    def epochs():
        return {each.workload: each.volumes[0].epoch for each in assignments_for(fabric.state, "a")}

    fabric.put("web", using("data"))
    fabric.settle()
    assert epochs()["db"] == epochs()["web"] == fabric.volume("data").status.epoch
    fabric.lingers = lambda replica: True
    fabric.apply(c.DeleteWorkload(NAMESPACE, "web"))
    fabric.put("third", using("data"))
    fabric.settle()
    assert epochs()["web"] < epochs()["db"] == epochs()["third"]


def test_the_parallel_replicas_of_a_job_share_a_new_volume(fabric):
    fabric.put_volume("work")
    fabric.put("job", replace(using("work", replicas=0), type=WorkloadType.JOB, completion=Completion(3, 3)))
    fabric.settle()
    assert fabric.places("job") == [fabric.volume("work").status.node_id] * 3
