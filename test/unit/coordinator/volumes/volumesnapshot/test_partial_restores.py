"""Restores, clones and failovers from a snapshot with damaged files."""

import pytest

from cloudless.api.v1 import volume_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.core.commands import AnnounceCoordinator
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.volumes.core.snapshots import REPOSITORIES
from cloudless.coordinator.volumes.core.tasks import assigned_tasks
from cloudless.coordinator.volumes.snapshots.commands import RecordVolumeTask
from cloudless.coordinator.volumes.snapshots.copies import starts
from cloudless.coordinator.volumes.snapshots.copies.transfer_api import TransferVolumeRequest, start_for, warnings_for
from cloudless.core.model import NodeState
from cloudless.core.replacing import replace
from cloudless.core.storage.volume_tasks import SnapshotCheck, VolumeTaskState, VolumeTaskStatus
from cloudless.ctl.commands.volume.partial import refuse_partial
from cloudless.errors import Corrupt
from cloudless.problems.model import Facts
from cloudless.problems.rules import offsite
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.policy import VolumeSource
from cloudless.resources.volume.transfer import TransferKind
from cloudless.resources.volumesnapshot.model import VolumeRepository
from cloudless.testing.fakes.volume_fabric import GIB

LACKS = "1 file is damaged in snapshot first, and only partly restored as NAME.damaged: photos/1.jpg"


@pytest.fixture(autouse=True)
def _damaged_snapshot(fabric):
    fabric.do(AnnounceCoordinator("c1", "0.3.0", SCHEMA))
    fabric.snapshot("data", "first")
    fabric.write("data", "two")
    fabric.damaged = ("photos/1.jpg",)


@pytest.mark.parametrize("kind", [TransferKind.RESTORE, TransferKind.FAILOVER])
def test_a_partial_restore_keeps_the_present_contents_and_is_no_plain_success(fabric, kind):
    if kind is TransferKind.FAILOVER:
        fabric.set_state("a", NodeState.LOST)
    fabric.ask(kind, "data", snapshot="first")
    fabric.advance(600_000)
    kept = fabric.transfer("data").copy
    assert (fabric.read("data"), fabric.read(kept), len(fabric.ready("db"))) == ("one", "two", 1)
    assert fabric.told("volume.restored_partly") == [f"{LACKS}; the earlier contents are kept as volume {kept}"]
    assert not fabric.told("volume.restored")
    with pytest.raises(Corrupt, match=f"photos/1.jpg.*kept as volume/{kept}"):
        refuse_partial([to_proto(fabric.volume("data"), volume_pb2.PersistentVolume)])


def test_a_partial_clone_is_ready_and_names_what_it_lacks(fabric):
    fabric.declare("copy", VolumeSpec(GIB, "b", source=VolumeSource("first")))
    assert (fabric.volume("copy").status.phase, fabric.told("volume.restored_partly")) == ("Ready", [LACKS])
    volumes = [to_proto(fabric.volume("copy"), volume_pb2.PersistentVolume)]
    assert [each.cause for each in offsite.problems(Facts(fabric.now_ms, volumes=volumes))] == [LACKS]
    assert not list(offsite.problems(Facts(fabric.now_ms + offsite.INCOMPLETE_MS, volumes=volumes)))


def test_a_move_through_a_damaged_snapshot_fails(fabric):
    fabric.ask(TransferKind.MOVE, "data", to_node="b")
    assert (fabric.transfer("data").phase, fabric.volume("data").status.node_id) == ("Failed", "a")


def test_a_snapshot_without_a_readable_list_names_the_one_before_it(fabric):
    fabric.snapshot("data", "second")
    fabric.holds = lambda task: task.restore
    fabric.ask(TransferKind.RESTORE, "data", snapshot="second")
    (task,) = assigned_tasks(fabric.state, "a")
    fabric.do(RecordVolumeTask("a", VolumeTaskStatus(task.id, VolumeTaskState.FAILED, reason="SnapshotCorrupt")))
    assert fabric.transfer("data").message.endswith("the one before it is first")
    assert fabric.read("data") == "two"


def test_a_failover_passes_over_a_snapshot_that_is_known_to_be_damaged(fabric):
    second = fabric.snapshot("data", "second")
    repositories = fabric.state.table(VolumeRepository)
    key = ("default", second.status.repository)
    damaged = replace(repositories[key], check=SnapshotCheck(damaged_snapshots=("second",)))
    state = fabric.state.with_table(REPOSITORIES, repositories.set(key, damaged), epoch=0)
    assert starts.failover_source(fabric.state, fabric.volume("data")) == ("second", "")
    assert starts.failover_source(state, fabric.volume("data")) == ("first", "")
    asked = TransferVolumeRequest("default", "data", TransferKind.RESTORE, snapshot="second")
    (warning,) = warnings_for(state, start_for(state, asked, now_ms=fabric.now_ms))
    assert "second is known to be damaged" in warning
    assert "first" in warning
