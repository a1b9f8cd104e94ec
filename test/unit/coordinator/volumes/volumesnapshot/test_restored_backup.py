"""Snapshots and volumes that a restored backup does not know are kept, and the newest copy is found."""

import pytest

from cloudless.api.v1 import volume_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.core.commands import AnnounceCoordinator, RemoveNode, ReportNode, RestartWorkload
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.storage.repair.state import RequestMaintenance
from cloudless.coordinator.volumes.snapshots.commands import DeleteVolumeSnapshot
from cloudless.core.model import NodeState
from cloudless.problems.model import Facts
from cloudless.problems.rules.volumes import problems
from cloudless.resources.volume.model import VolumePhase, VolumeSpec
from cloudless.resources.volume.policy import SnapshotDestination, SnapshotPolicy
from cloudless.resources.volume.transfer import TransferKind
from cloudless.testing.fakes.snapshot_fabric import snapshotter
from cloudless.testing.fakes.volume_fabric import GIB, using

OUTSIDE = SnapshotDestination("https://s3.example.com", "", "backups", "fabric/", "s3")


@pytest.fixture
def fabric(fabric):
    fabric.do(AnnounceCoordinator("c1", "test", SCHEMA))
    fabric.join("c", info=snapshotter())
    fabric.declare("data", VolumeSpec(GIB, snapshots=SnapshotPolicy(destination=OUTSIDE)))
    fabric.snapshot("data", "monday")
    return fabric


def restore(fabric, backup, *, away=""):
    fabric.restore(backup)
    for node_id in away:
        fabric.apply(ReportNode(node_id, NodeState.UNREACHABLE, "test"))
    fabric.settle()


def on_disks(fabric):
    return sorted(fabric.contents.get(uid, "") for disk in fabric.disks.values() for uid in disk)


def claim(fabric, node_id):
    assert f"apply it with spec.node: {node_id}" in fabric.replicas("db")[0].status.message
    fabric.declare("data", VolumeSpec(GIB, node_id))
    assert [each.node_id for each in fabric.ready("db")] == [node_id]


def fail_over(fabric, to_node, text):
    former = fabric.volume("data").status.node_id
    fabric.set_state(former, NodeState.UNREACHABLE)
    fabric.ask(TransferKind.FAILOVER, "data", to_node=to_node, now=True)
    fabric.write("data", text)
    fabric.set_state(former, NodeState.READY)


@pytest.mark.parametrize("pruning", [False, True], ids=["idle", "a prune was running"])
def test_newer_external_snapshots_go_only_when_the_command_names_them(fabric, pruning):
    if pruning:
        fabric.holds = lambda task: task.prune
        fabric.snapshot("data", "sunday")
        fabric.do(DeleteVolumeSnapshot("default", "sunday"))
    backup = fabric.backup()
    fabric.write("data", "tuesday")
    fabric.snapshot("data", "tuesday")
    restore(fabric, backup)
    fabric.write("data", "wednesday")
    fabric.snapshot("data", "wednesday")
    fabric.do(DeleteVolumeSnapshot("default", "monday"))
    fabric.holds = lambda task: False
    fabric.do(DeleteVolumeSnapshot("default", "wednesday"))
    fabric.do(RequestMaintenance(resume=True))
    fabric.advance(600_000)
    assert set(fabric.stored.values()) == {"one", "tuesday"}
    fabric.snapshot("data", "thursday")
    fabric.do(RequestMaintenance(resume=True, delete_newer_snapshots=True))
    assert list(fabric.stored.values()) == ["wednesday"]


def test_a_second_restore_reuses_ids_but_not_the_snapshots_of_the_first(fabric):
    backup = fabric.backup()
    for text in ("first", "second"):
        restore(fabric, backup)
        fabric.write("data", text)
        fabric.snapshot("data", "again")
        fabric.advance(1_000)
    fabric.do(DeleteVolumeSnapshot("default", "again"))
    assert sorted(fabric.stored.values()) == ["first", "one"]


@pytest.mark.parametrize(
    "step", ["", "capture", "restore"], ids=["before the move", "while it reads", "while it fills"]
)
def test_a_volume_that_had_moved_is_found_on_its_new_node(fabric, step):
    backup = fabric.backup()
    fabric.holds = lambda task: step and getattr(task, step)
    fabric.ask(TransferKind.MOVE, "data", to_node="b")
    backup, fabric.holds = fabric.backup() if step else backup, lambda task: False
    fabric.settle()
    fabric.write("data", "two")
    restore(fabric, backup, away="b")
    assert "delete" not in fabric.replicas("db")[0].status.message
    fabric.set_state("b", NodeState.READY)
    claim(fabric, "b")
    assert (fabric.read("data"), fabric.volume_names()) == ("two", ["data"])


@pytest.mark.parametrize("order", ["bc", "cb"])
def test_the_newest_copy_wins_whichever_node_returns_first(fabric, order):
    backup = fabric.backup()
    fail_over(fabric, "b", "two")
    fail_over(fabric, "c", "three")
    restore(fabric, backup, away="bc")
    fabric.do(RestartWorkload("default", "db"))  # so the stale copy has the highest epoch
    for node_id in order:
        fabric.set_state(node_id, NodeState.READY)
        if not fabric.ready("db"):
            claim(fabric, node_id)
    assert (fabric.read("data"), on_disks(fabric)) == ("three", ["one", "three", "two"])
    assert len(fabric.volume_names()) == 3


def test_recreated_empty_volume_yields_to_the_copy_with_data(fabric):
    backup = fabric.backup()
    fabric.declare("logs", VolumeSpec(GIB, "b"))
    fabric.put("web", using("logs"))
    fabric.settle()
    fabric.write("logs", "lines")
    restore(fabric, backup, away="b")
    fabric.declare("logs", VolumeSpec(GIB, "c"))
    fabric.set_state("b", NodeState.READY)
    assert (fabric.volume("logs").status.phase, fabric.read("logs")) == (VolumePhase.UNCLAIMED, "lines")


def test_a_move_that_was_given_up_after_the_backup_is_not_finished(fabric):
    backups, old, disk = [], fabric.volume("data").status.uid, dict(fabric.disks["a"])
    fabric.observers.append(
        lambda applied: fabric.transfer("data").phase == "Sending" and backups.append(fabric.backup())
    )
    fabric.ask(TransferKind.MOVE, "data", to_node="b")
    # As if it had failed just before the switch, and the old copy had got further writes.
    fabric.disks["a"], fabric.disks["b"] = disk, {}
    fabric.contents[old] = "two"
    fabric.observers.pop()
    restore(fabric, backups[-1])
    assert (fabric.read("data"), fabric.places("db")) == ("two", ["a"])


def test_after_resume_a_report_stops_no_replica_and_a_lost_volume_names_the_copy(fabric):
    backup = fabric.backup()
    fail_over(fabric, "b", "two")
    restore(fabric, backup, away="b")
    fabric.do(RequestMaintenance(resume=True))
    fabric.set_state("b", NodeState.READY)
    assert [each.node_id for each in fabric.ready("db")] == ["a"]
    listed = [to_proto(fabric.volume(name), volume_pb2.PersistentVolume) for name in fabric.volume_names()]
    assert [each.reason for each in problems(Facts(now_ms=fabric.now_ms, volumes=listed))] == ["CopyFound"]
    fabric.disks["a"].clear()
    fabric.settle()
    assert f"b has a copy: apply volume {fabric.volume_names()[1]} " in fabric.replicas("db")[0].status.message


def test_a_lost_volume_is_found_on_a_device_that_has_enrolled_under_another_name(fabric):
    fabric.do(RemoveNode("a", force=True, abandon_volumes=True))
    fabric.disks["c"] = fabric.disks.pop("a")
    fabric.settle()
    claim(fabric, "c")
    assert fabric.read("data") == "one"
