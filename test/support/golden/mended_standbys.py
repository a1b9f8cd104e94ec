"""A failover that mends its standby from a snapshot, and switches with a file that the snapshot lacked."""

from __future__ import annotations

import itertools
from collections.abc import Iterator

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.volumes.snapshots import commands as v
from cloudless.core import model as m
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.storage.volume_damage import MEND_FEATURE, DamageReport
from cloudless.core.storage.volume_tasks import VolumeTaskState, VolumeTaskStatus
from cloudless.resources.volume.transfer import TransferKind, TransferPhase
from cloudless.resources.volumesnapshot.model import VolumeSnapshotSpec
from cloudless.testing.golden import default_standbys
from cloudless.testing.golden.default_standbys import _ADMIN, _FIRST, _SECOND, _SYSTEM, Entry, _done


def commands() -> Iterator[Entry]:
    """The actor and command of each entry, from index 1. Append only."""
    yield "coordinator/c1", c.AnnounceCoordinator("c1", "0.4.0", 19)
    for actor, command in itertools.islice(default_standbys.commands(), 1, 11):  # until the standby exists
        if isinstance(command, c.ReportNode) and command.device is not None:
            features = (*command.device.features, m.Feature(MEND_FEATURE, True))
            yield actor, replace(command, device=replace(command.device, features=features))
        else:
            yield actor, command
    yield _SYSTEM, v.AdvanceVolumeStandby("team", "data.standby-10", v.StandbyStep.SYNC, round=10)
    yield _done("b", f"receive-{_SECOND}-12")
    yield _ADMIN, v.PutVolumeSnapshot(Metadata("first", "team"), VolumeSnapshotSpec("data"))
    yield _SYSTEM, v.BeginVolumeSnapshot("team", "first")
    taken = VolumeTaskStatus(f"capture-{_FIRST}-15", VolumeTaskState.DONE, root="r", epoch=0)
    yield "node/a", v.RecordVolumeTask("a", taken)
    yield "node/a", c.ReportNode("a", m.NodeState.LOST, "silent")
    yield _ADMIN, v.StartVolumeTransfer("team", ("data",), TransferKind.FAILOVER, False, "a", "b", ("",), direct=True)
    yield _SYSTEM, v.AdvanceVolumeTransfer("team", "data", 18, TransferPhase.WAITING, v.TransferStep.BEGIN, "b")
    yield _done("b", f"receive-{_SECOND}-19", DamageReport("1", missing=2, missing_paths=("/a", "/b")))
    yield _SYSTEM, v.AdvanceVolumeTransfer("team", "data", 18, TransferPhase.SENDING, v.TransferStep.MEND)
    yield _done("b", f"scrub-{_SECOND}-21", DamageReport("2", missing=1, missing_paths=("/b",)))
    yield _SYSTEM, v.AdvanceVolumeTransfer("team", "data", 18, TransferPhase.SENDING, v.TransferStep.SWITCH)
