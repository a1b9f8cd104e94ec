"""The golden log of a standby, a move that continues it, and a failover to the next one."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.volumes.persistent.state import PutVolume
from cloudless.coordinator.volumes.snapshots import commands as v
from cloudless.core.model import (
    DeviceInfo,
    Feature,
    JoinToken,
    NodeState,
    OwnerTerms,
    VolumeObservation,
    VolumePresence,
)
from cloudless.core.spec import Metadata
from cloudless.core.storage.volume_tasks import FEATURE, SYNC_FEATURE, VolumeTaskState, VolumeTaskStatus
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.standby import StandbyPolicy
from cloudless.resources.volume.transfer import TransferKind, TransferPhase

Entry = tuple[str, c.Command]
_GIB = 2**30
_SYSTEM = "system/volumes"
_FIRST = "518e817996d86a9848b860e76bfb944d"  # the uids that apply gives to the copies
_SECOND = "d42818fceb97d01545826916ecc6c8be"
_THIRD = "edf541b0c1ac6a699243fdf07c704262"


def _seen(node: str, uid: str) -> Entry:
    return f"node/{node}", c.ReportVolumes(node, (VolumeObservation(uid, "", "", VolumePresence.PRESENT, _GIB),))


def _task(node: str, task_id: str, state: VolumeTaskState = VolumeTaskState.DONE) -> Entry:
    return f"node/{node}", v.RecordVolumeTask(node, VolumeTaskStatus(task_id, state, "sending", 1, 2, 3, pause_ms=4))


def _standby(name: str, step: v.StandbyStep, node_id: str = "", round: int = 0, message: str = "") -> Entry:
    return _SYSTEM, v.AdvanceVolumeStandby("team", name, step, node_id, round, message)


def _step(transfer_id: int, phase: TransferPhase, step: v.TransferStep, to_node: str = "") -> Entry:
    return _SYSTEM, v.AdvanceVolumeTransfer("team", "data", transfer_id, phase, step, to_node)


def commands() -> Iterator[Entry]:
    """The actor and command of each entry, from index 1. Append only."""
    yield "user/alice", c.CreateToken(JoinToken(id="join", node_pattern="*", max_uses=2, expires_at_ms=2**60))
    features = (Feature(FEATURE, True), Feature(SYNC_FEATURE, True))
    device = DeviceInfo(features=features, owner=OwnerTerms(accepting=True, volume_bytes=4 * _GIB))
    for node in "ab":
        yield f"node/{node}", c.EnrollNode("join", node, f"key-{node}")
        yield f"node/{node}", c.ReportNode(node, NodeState.READY, "connected", device)
    yield "user/alice", PutVolume(Metadata("data", "team"), VolumeSpec(_GIB, "a", standby=StandbyPolicy("b", 5_000)))
    yield _seen("a", _FIRST)
    yield _standby("data", v.StandbyStep.NOTE, message="no node fits")
    yield _standby("data", v.StandbyStep.CREATE, "b")
    yield _seen("b", _SECOND)
    yield _standby("data.standby-9", v.StandbyStep.SYNC, round=9)
    yield _task("a", f"send-{_SECOND}-11", VolumeTaskState.RUNNING)
    yield _task("a", f"send-{_SECOND}-11", VolumeTaskState.FAILED)
    yield _standby("data.standby-9", v.StandbyStep.SYNC, round=11)
    yield _standby("data.standby-9", v.StandbyStep.END, round=14)
    yield "user/alice", v.StartVolumeTransfer("team", ("data",), TransferKind.MOVE, False, "a", "b", direct=True)
    yield _task("b", f"receive-{_SECOND}-16")
    yield _step(16, TransferPhase.COPYING, v.TransferStep.STOP)
    yield _step(16, TransferPhase.STOPPING, v.TransferStep.SEND)
    yield _task("b", f"receive-{_SECOND}-19")
    yield _step(16, TransferPhase.SENDING, v.TransferStep.SWITCH)
    yield _standby("data", v.StandbyStep.CREATE, "a")
    yield _seen("a", _THIRD)
    yield _standby("data.standby-22", v.StandbyStep.SYNC, round=22)
    yield _task("a", f"receive-{_THIRD}-24")
    yield "node/b", c.ReportNode("b", NodeState.UNREACHABLE, "silent")
    yield _SYSTEM, v.StartVolumeTransfer("team", ("data",), TransferKind.FAILOVER, True, "b", "a", ("",), direct=True)
    yield _step(27, TransferPhase.WAITING, v.TransferStep.BEGIN, "a")
    yield _task("a", f"receive-{_THIRD}-28")
    yield _step(27, TransferPhase.SENDING, v.TransferStep.SWITCH)
    yield "user/alice", v.StartVolumeTransfer("team", ("data",), TransferKind.MOVE, False, "a", "b", direct=True)
