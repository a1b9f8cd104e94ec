"""The golden log of volume snapshots and transfers."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.volumes.persistent.state import PutVolume
from cloudless.coordinator.volumes.snapshots import commands as v
from cloudless.core import spec as s
from cloudless.core.model import (
    DeviceInfo,
    Feature,
    JoinToken,
    NodeState,
    OwnerTerms,
    PlacementDecision,
    VolumeObservation,
    VolumePresence,
)
from cloudless.core.storage.volume_tasks import FEATURE, VolumeTaskState, VolumeTaskStatus
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.policy import FailoverPolicy, SnapshotPolicy, VolumeSource
from cloudless.resources.volume.transfer import TransferKind, TransferPhase
from cloudless.resources.volumesnapshot.model import VolumeSnapshotSpec

GIB = 2**30
Entry = tuple[str, c.Command]
# What entries 6, 11, 16, 33 and 41 derive.
_FIRST = "518e817996d86a9848b860e76bfb944d"
_REPOSITORY = "a1ed694f70cecd1384267486a3bac859"
_MOVED = "ab4df9ce48f35799dbeeb601ca6607a1"
_FAILED_OVER = "40128761d0197688ae8961ba63e9d388"
_CLONE = "0b475fbf3670d62ec49fa73fc8942dbb"
_ALICE, _SYSTEM = "user/alice", "system/volumes"


def _seen(node: str, uid: str, presence: VolumePresence = VolumePresence.PRESENT) -> Entry:
    return f"node/{node}", c.ReportVolumes(node, (VolumeObservation(uid, "", "", presence, GIB, GIB // 8),))


def _task(node: str, task_id: str, state: VolumeTaskState = VolumeTaskState.DONE, epoch: int = 0) -> Entry:
    status = VolumeTaskStatus(task_id, state, "copying", 1, 2, 3, 4, 5, 6, "root", "Reason", "message", epoch)
    return f"node/{node}", v.RecordVolumeTask(node, status)


def _step(transfer_id: int, phase: TransferPhase, step: v.TransferStep, to_node: str = "") -> Entry:
    return _SYSTEM, v.AdvanceVolumeTransfer("team", "data", transfer_id, phase, step, to_node)


def commands() -> Iterator[Entry]:
    """The actor and command of each entry, from index 1. Append only."""
    yield _ALICE, c.CreateToken(JoinToken(id="join", node_pattern="*", max_uses=2, expires_at_ms=2**60))
    owner = OwnerTerms(accepting=True, volume_bytes=4 * GIB)
    device = DeviceInfo(capacity=s.ResourceAmounts(4000, GIB), features=(Feature(FEATURE, True),), owner=owner)
    for node in "ab":
        yield f"node/{node}", c.EnrollNode("join", node, f"key-{node}")
        yield f"node/{node}", c.ReportNode(node, NodeState.READY, "connected", device)
    spec = VolumeSpec(GIB, "a", SnapshotPolicy("@daily"), failover=FailoverPolicy(60_000))
    yield _ALICE, PutVolume(s.Metadata("data", "team"), spec)
    yield _seen("a", _FIRST)
    volumes = (s.Volume("data", persistent=s.PersistentVolumeSource("data")),)
    db = s.WorkloadSpec(s.WorkloadType.SERVICE, 1, containers=(s.Container("db", "postgres"),), volumes=volumes)
    yield _ALICE, c.PutWorkload(s.Metadata("db", "team"), db)
    yield _SYSTEM, c.ApplyPlan("team", "db", replicas=(c.PlannedReplica("db-aaaaa", 1, PlacementDecision("a")),))
    yield _ALICE, v.PutVolumeSnapshot(s.Metadata("first", "team"), VolumeSnapshotSpec("data"))
    yield _SYSTEM, v.BeginVolumeSnapshot("team", "first")
    yield _task("a", f"capture-{_FIRST}-11", VolumeTaskState.RUNNING)
    yield _task("a", f"capture-{_FIRST}-11")  # changes nothing: an old epoch
    yield _task("a", f"capture-{_FIRST}-11", epoch=9)
    yield _SYSTEM, v.ScheduleVolumeSnapshot("team", "data", 1_700_000_000_000)
    yield from _move()
    yield from _failover()
    yield _ALICE, v.StartVolumeTransfer("team", ("data",), TransferKind.RESTORE, False, "a", "a", ("first",))
    yield _step(37, TransferPhase.STOPPING, v.TransferStep.FAIL)
    yield _SYSTEM, v.StartVolumeTransfer("team", ("data",), TransferKind.MOVE, True, "a", obstacle="no node fits")
    yield _step(39, TransferPhase.FAILED, v.TransferStep.RESET)
    yield _ALICE, PutVolume(s.Metadata("clone", "team"), VolumeSpec(node="b", source=VolumeSource("first")))
    yield _seen("b", _CLONE)
    yield _task("b", f"restore-{_CLONE}-41", VolumeTaskState.FAILED)
    yield _SYSTEM, v.RetryVolumeFill("team", "clone")
    yield _ALICE, v.DeleteVolumeSnapshot("team", "first")  # stays for the clone
    yield _task("b", f"restore-{_CLONE}-44")
    yield _SYSTEM, v.BeginVolumeSnapshot("team", "data.20231114-2213")
    yield _SYSTEM, v.FailVolumeSnapshot("team", "data.20231114-2213", 47, "no progress")
    yield _SYSTEM, v.DeleteVolumeSnapshot("team", "first")
    yield _SYSTEM, v.PruneVolumeRepository("team", _REPOSITORY, "a")
    yield _task("a", f"prune-{_REPOSITORY}-49-50")


def _move() -> Iterator[Entry]:
    """Entries 16 to 29."""
    yield _ALICE, v.StartVolumeTransfer("team", ("data",), TransferKind.MOVE, False, "a", "b")
    yield _seen("b", _MOVED)
    yield _task("a", f"capture-{_FIRST}-16", epoch=9)
    yield _task("b", f"restore-{_MOVED}-16")
    yield _step(16, TransferPhase.COPYING, v.TransferStep.STOP)
    yield _step(16, TransferPhase.STOPPING, v.TransferStep.SEND)  # changes nothing: the replica still runs
    yield "node/a", c.ReportReplicas("a", (c.ReportedReplica("db-aaaaa", gone=True),))
    yield _step(16, TransferPhase.STOPPING, v.TransferStep.SEND)
    yield _task("a", f"capture-{_FIRST}-23", epoch=23)
    yield _step(16, TransferPhase.SENDING, v.TransferStep.SWITCH)  # changes nothing: the copy is not filled
    yield _task("b", f"restore-{_MOVED}-23")
    yield _step(16, TransferPhase.SENDING, v.TransferStep.SWITCH)
    yield _step(16, TransferPhase.STARTING, v.TransferStep.FINISH)
    yield _SYSTEM, v.KeepVolumeCopy("team", "data.old-27")


def _failover() -> Iterator[Entry]:
    """Entries 30 to 36."""
    start = v.StartVolumeTransfer("team", ("data",), TransferKind.FAILOVER, True, "b", "", ("first",), 60_000)
    yield _SYSTEM, start  # rejected: it is available
    yield "node/b", c.ReportNode("b", NodeState.UNREACHABLE, "silent")
    yield _SYSTEM, start
    yield _step(32, TransferPhase.WAITING, v.TransferStep.BEGIN, "a")
    yield _seen("a", _FAILED_OVER)
    yield _task("a", f"restore-{_FAILED_OVER}-33")
    yield _step(32, TransferPhase.SENDING, v.TransferStep.SWITCH)
