"""Services with ordinals. The orders are those of Kubernetes' StatefulSet documentation."""

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.rpc.records import listing
from cloudless.coordinator.rpc.records.collection import REPLICAS
from cloudless.coordinator.workloads.core.assignments import assignments_for
from cloudless.coordinator.workloads.core.replica_deletion import deletion_plan
from cloudless.core.model import NodeState, PlacementDecision, RolloutAction, RolloutPhase
from cloudless.core.replacing import replace
from cloudless.core.spec import Rollout, RolloutStrategy
from cloudless.errors import NotFound
from cloudless.testing.fakes.fabric_model import NAMESPACE, service
from cloudless.testing.fakes.volume_fabric import VolumeFabric, numbered

_WORDS = {"scheduling.decision": "+", "replica.ready": "=", "scheduling.reschedule": "-", "replica.stopped": "x"}


@pytest.fixture
def fabric():
    return VolumeFabric("a", "b", "c")


def steps(fabric, spec):
    """What applying the spec leads to: placed (+), ready (=), told to stop (-) and gone (x), each with the ordinal."""
    index = len(fabric.log)
    fabric.put("db", spec)
    fabric.settle()
    events = (event for event in fabric.state.events if event.index > index and event.type in _WORDS)
    return " ".join(_WORDS[event.type] + event.resource.split("-")[1] for event in events)


def generations(fabric):
    return [replica.generation for replica in fabric.ready("db")]


def rollout(fabric):
    return fabric.state.workloads[NAMESPACE, "db"].rollout


@pytest.mark.parametrize("size_bytes", [None, 0])
def test_start_update_and_scale_down_go_in_order(fabric, size_bytes):
    assert steps(fabric, numbered(3, size_bytes=size_bytes)) == "+0 =0 +1 =1 +2 =2"
    assert steps(fabric, numbered(3, size_bytes=size_bytes, image="db:2")) == "-2 x2 +2 =2 -1 x1 +1 =1 -0 x0 +0 =0"
    assert rollout(fabric).phase is RolloutPhase.COMPLETE
    assert steps(fabric, numbered(1, size_bytes=size_bytes, image="db:2")) == "-2 x2 -1 x1"


def test_parallel_replicas_start_and_stop_together_and_are_spread(fabric):
    assert steps(fabric, numbered(3, parallel=True, start=5)).startswith("+5 +6 +7 ")
    assert fabric.places("db") == ["a", "b", "c"]
    assert steps(fabric, numbered(1, parallel=True, start=5)).startswith("-7 -6 ")


def test_max_unavailable_and_recreate(fabric):
    steps(fabric, numbered(3))
    two = Rollout(RolloutStrategy.ROLLING_UPDATE, max_unavailable=2)
    assert steps(fabric, replace(numbered(3, image="db:2"), rollout=two)).startswith("-2 -1 x")
    recreated = steps(fabric, replace(numbered(3, image="db:3"), rollout=Rollout(RolloutStrategy.RECREATE)))
    assert recreated.startswith("-2 -1 -0 x")
    assert recreated.endswith("+0 =0 +1 =1 +2 =2")


def test_replicas_below_the_partition_keep_their_version_even_when_replaced(fabric):
    def staged(partition):
        return replace(
            numbered(3, image="db:2", partition=partition),
            rollout=Rollout(RolloutStrategy.ROLLING_UPDATE, progress_deadline_ms=10_000, auto_rollback=True),
        )

    steps(fabric, numbered(3))
    assert steps(fabric, staged(2)) == "-2 x2 +2 =2"
    fabric.apply(deletion_plan(fabric.state, fabric.replicas("db")[0]))
    fabric.advance(60_000)
    assert (generations(fabric), rollout(fabric).phase) == ([1, 1, 2], RolloutPhase.PAUSED)
    assert steps(fabric, staged(0)) == "-1 x1 +1 =1 -0 x0 +0 =0"
    assert (generations(fabric), rollout(fabric).phase) == ([2, 2, 2], RolloutPhase.COMPLETE)


def test_with_on_delete_only_a_deleted_replica_is_updated(fabric):
    manual = Rollout(RolloutStrategy.ROLLING_UPDATE, progress_deadline_ms=10_000, auto_rollback=True, on_delete=True)
    assert steps(fabric, replace(numbered(2), rollout=manual)) == "+0 =0 +1 =1"
    assert steps(fabric, replace(numbered(2, image="db:2"), rollout=manual)) == ""
    for ordinal, wanted in enumerate(([2, 1], [2, 2])):
        fabric.advance(60_000)
        assert rollout(fabric).phase is RolloutPhase.PAUSED
        fabric.apply(deletion_plan(fabric.state, fabric.replicas("db")[ordinal]))
        fabric.advance(60_000)
        assert generations(fabric) == wanted
    assert rollout(fabric).phase is RolloutPhase.COMPLETE
    assert steps(fabric, replace(numbered(2, image="db:3"), rollout=manual)) == ""
    assert steps(fabric, numbered(2, image="db:3")) == "-1 x1 +1 =1 -0 x0 +0 =0"
    assert rollout(fabric).phase is RolloutPhase.COMPLETE


def test_a_broken_version_costs_one_replica_and_is_undone_without_help(fabric):
    steps(fabric, numbered(3))
    fabric.fails = lambda replica: replica.generation == 2
    steps(fabric, numbered(3, image="broken"))
    fabric.advance(60_000)
    assert generations(fabric) == [1, 1]
    fabric.apply(c.ControlRollout(NAMESPACE, "db", RolloutAction.UNDO))
    fabric.advance(60_000)
    assert generations(fabric) == [3, 3, 3]


def test_a_first_version_that_never_starts_can_be_replaced(fabric):
    fabric.fails = lambda replica: replica.generation == 1
    steps(fabric, numbered(2))
    assert {replica.ordinal for replica in fabric.replicas("db")} == {0}
    steps(fabric, numbered(2, image="db:2"))
    assert generations(fabric) == [2, 2]


def test_a_paused_rollout_replaces_nothing(fabric):
    steps(fabric, numbered(2))
    fabric.apply(c.ControlRollout(NAMESPACE, "db", RolloutAction.PAUSE))
    assert steps(fabric, numbered(2, image="db:2")) == ""


def test_a_replica_on_a_lost_node_is_replaced_only_when_the_node_is_removed(fabric):
    steps(fabric, numbered(1))
    (node,) = fabric.places("db")
    fabric.apply(c.ReportNode(node, NodeState.LOST))
    fabric.advance(3_600_000)
    assert [f"waits for {node}" in each.status.message for each in fabric.replicas("db") if not each.stopping] == [True]
    fabric.apply(c.RemoveNode(node))
    fabric.settle()
    assert [replica.ordinal for replica in fabric.ready("db")] == [0]


def test_a_drain_moves_a_replica_without_a_volume_after_it_has_stopped(fabric):
    steps(fabric, numbered(3))
    fabric.apply(c.UpdateNode(fabric.replicas("db")[1].node_id, draining=True))
    assert steps(fabric, numbered(3)) == "-1 x1 +1 =1"


def test_ordinals_can_be_added_and_removed(fabric):
    steps(fabric, service(replicas=2))
    steps(fabric, numbered(2))
    assert [replica.ordinal for replica in fabric.ready("db")] == [0, 1]
    steps(fabric, service(replicas=2))
    assert [replica.ordinal for replica in fabric.ready("db")] == [None, None]


@pytest.mark.parametrize("ordinal", [0, None])
def test_apply_refuses_a_taken_or_missing_ordinal(fabric, ordinal):
    steps(fabric, numbered(1))
    planned = c.PlannedReplica("db-0-other", 1, PlacementDecision("a"), ordinal=ordinal)
    assert fabric.apply(c.ApplyPlan(NAMESPACE, "db", replicas=(planned,))).result.changed == "unchanged"


@pytest.mark.parametrize("find", [listing.exact, listing.by_prefix])
def test_the_name_finds_its_replica_and_no_other(fabric, find):
    steps(fabric, numbered(11, parallel=True))
    replica = find(REPLICAS, fabric.state, "db-1", namespace=NAMESPACE)
    assert replica.id.startswith("db-1-")
    assert {each.replica_id: each.name for each in assignments_for(fabric.state, replica.node_id)}[replica.id] == "db-1"
    with pytest.raises(NotFound):
        find(REPLICAS, fabric.state.without_replica(replica.id), "db-1", namespace=NAMESPACE)
