"""The golden log of a default standby: an unused volume changes places with it, and is then found damaged."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.volumes.persistent.state import PutVolume
from cloudless.coordinator.volumes.protection.state import SetDefaultProtection
from cloudless.coordinator.volumes.snapshots import commands as v
from cloudless.coordinator.volumes.snapshots.scrubs import BeginVolumeScrub
from cloudless.core import model as m
from cloudless.core.spec import Metadata
from cloudless.core.storage.volume_damage import SCRUB_FEATURE, DamagedFile, DamageReport, ScrubAction
from cloudless.core.storage.volume_tasks import FEATURE, SYNC_FEATURE, VolumeTaskState, VolumeTaskStatus
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.transfer import TransferKind, TransferPhase

Entry = tuple[str, c.Command]
_GIB: Final = 2**30
_ADMIN, _SYSTEM = "user/admin", "system/volumes"
_FIRST: Final = "8b063b46b98fda04e509eeb7fdb53de1"  # the uids that apply gives to the copies
_SECOND: Final = "680101d762a30b92379057090bd72267"
_THIRD: Final = "a5d249d75d99ecbb2c6ed4bab1de0454"


def _seen(node: str, uid: str, epoch: int = 0) -> Entry:
    seen = m.VolumeObservation(uid, "", "", m.VolumePresence.PRESENT, _GIB, epoch=epoch)
    return f"node/{node}", c.ReportVolumes(node, (seen,))


def _done(node: str, task_id: str, damage: DamageReport | None = None) -> Entry:
    return f"node/{node}", v.RecordVolumeTask(node, VolumeTaskStatus(task_id, VolumeTaskState.DONE, damage=damage))


def _step(phase: TransferPhase, step: v.TransferStep) -> Entry:
    return _SYSTEM, v.AdvanceVolumeTransfer("team", "data", 12, phase, step)


def commands() -> Iterator[Entry]:
    """The actor and command of each entry, from index 1. Append only."""
    yield "coordinator/c1", c.AnnounceCoordinator("c1", "0.3.0", 18)
    yield _ADMIN, c.CreateToken(m.JoinToken("join", "*", max_uses=2, expires_at_ms=2**60))
    features = tuple(m.Feature(each, True) for each in (FEATURE, SYNC_FEATURE, SCRUB_FEATURE))
    owner = m.OwnerTerms(accepting=True, volume_bytes=4 * _GIB)
    device = m.DeviceInfo(features=features, owner=owner, spec_schema=18)
    for node in "ab":
        yield f"node/{node}", c.EnrollNode("join", node, f"key-{node}")
        yield f"node/{node}", c.ReportNode(node, m.NodeState.READY, "connected", device)
    yield _ADMIN, SetDefaultProtection(copies=True)
    yield _ADMIN, PutVolume(Metadata("data", "team"), VolumeSpec(_GIB, "a"))
    yield _seen("a", _FIRST)
    yield _SYSTEM, v.AdvanceVolumeStandby("team", "data", v.StandbyStep.CREATE, "b")  # 10
    yield _seen("b", _SECOND)

    yield _ADMIN, v.StartVolumeTransfer("team", ("data",), TransferKind.MOVE, False, "a", "b", direct=True)
    yield _done("b", f"receive-{_SECOND}-12")
    yield _step(TransferPhase.COPYING, v.TransferStep.STOP)
    yield _step(TransferPhase.STOPPING, v.TransferStep.SEND)
    yield _done("b", f"receive-{_SECOND}-15")
    yield _step(TransferPhase.SENDING, v.TransferStep.SWITCH)
    yield _seen("b", _SECOND, epoch=17)

    yield _SYSTEM, v.AdvanceVolumeStandby("team", "data", v.StandbyStep.CREATE, "a")
    yield _seen("a", _THIRD)  # 20
    yield _SYSTEM, v.AdvanceVolumeStandby("team", "data.standby-19", v.StandbyStep.SYNC, round=19)
    yield _done("a", f"receive-{_THIRD}-21")
    yield _ADMIN, BeginVolumeScrub("team", "data", ScrubAction.SCRUB, urgent=True)
    yield _done("b", f"scrub-{_SECOND}-23", DamageReport("1", (DamagedFile("/a", 4096),), count=1))
    yield _seen("a", _THIRD, epoch=99)  # as if replicas had used the standby
