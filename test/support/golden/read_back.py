"""The golden log of schema 19's snapshots: a local repository with keepers, a test restore, and a read-back."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.storage.holders.state import ReportStorageNode
from cloudless.coordinator.storage.snapshots.state import RecordBucketSnapshots
from cloudless.coordinator.volumes.persistent.state import PutVolume
from cloudless.coordinator.volumes.protection.state import SetDefaultProtection
from cloudless.coordinator.volumes.snapshots import commands as v
from cloudless.coordinator.volumes.snapshots.checks import BeginSnapshotCheck
from cloudless.coordinator.volumes.snapshots.keepers import SetRepositoryKeepers
from cloudless.coordinator.volumes.snapshots.losses import RecordReadBack
from cloudless.core import model as m
from cloudless.core.spec import Metadata
from cloudless.core.storage import volume_tasks as tasks
from cloudless.core.storage.storage_node import StorageNode
from cloudless.resources.bucket.snapshots import BucketSnapshots
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volumesnapshot.model import SnapshotLoss

_GIB: Final = 2**30
_ADMIN, _SYSTEM, _NODE = "user/admin", "system/volumes", "node/a"
_UID: Final = "79b154cb593232a80ca38bba767d96f9"  # what apply derives
_REPOSITORY: Final = "2d9967f559c884918fba34f2cbd4c7db"


def _done(task_id: str, *, root: str = "", restored_percent: int = 0) -> tuple[str, c.Command]:
    status = tasks.VolumeTaskStatus(task_id, tasks.VolumeTaskState.DONE, root=root, restored_percent=restored_percent)
    return _NODE, v.RecordVolumeTask("a", status)


def commands() -> Iterator[tuple[str, c.Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    yield "coordinator/c1", c.AnnounceCoordinator("c1", "0.4.0", 19)
    yield _ADMIN, c.CreateToken(m.JoinToken("join", "*", max_uses=1, expires_at_ms=2**60))
    features = tuple(m.Feature(each, True) for each in (tasks.FEATURE, tasks.CHECK_FEATURE, tasks.LOCAL_FEATURE))
    device = m.DeviceInfo(features=features, owner=m.OwnerTerms(accepting=True, volume_bytes=4 * _GIB), spec_schema=19)
    yield _NODE, c.EnrollNode("join", "a", "key")
    yield _NODE, c.ReportNode("a", m.NodeState.READY, "connected", device)
    yield _NODE, ReportStorageNode(StorageNode("a", "disk", capacity_bytes=_GIB, coordinator_id="c1"))
    yield _ADMIN, SetDefaultProtection(copies=True)
    yield _ADMIN, PutVolume(Metadata("data", "team"), VolumeSpec(_GIB, "a"))
    yield _NODE, c.ReportVolumes("a", (m.VolumeObservation(_UID, "", "", m.VolumePresence.PRESENT, _GIB),))
    yield _SYSTEM, v.ScheduleVolumeSnapshot("team", "data", 1_700_000_000_000)
    yield _SYSTEM, v.BeginVolumeSnapshot("team", "data.20231114-2213")  # 10
    yield _done(f"capture-{_UID}-10", root="root")
    yield _SYSTEM, BeginSnapshotCheck("team", "data.20231114-2213")
    yield _done(f"check-{_UID}-12-10", restored_percent=25)
    keepers = (tasks.RepositoryKeeper("a", 10), tasks.RepositoryKeeper("b", full=True))
    yield _SYSTEM, SetRepositoryKeepers("team", _REPOSITORY, keepers)
    yield _SYSTEM, v.ScheduleVolumeSnapshot("team", "data", 1_700_000_060_000)
    yield _SYSTEM, v.BeginVolumeSnapshot("team", "data.20231114-2214")
    yield _SYSTEM, RecordReadBack("team", _REPOSITORY, failure="no answer")
    yield _SYSTEM, RecordReadBack("team", _REPOSITORY, (SnapshotLoss(10, "packs/a", altered=True),))
    yield _SYSTEM, RecordBucketSnapshots("team", "none", after=BucketSnapshots(unread_since_ms=1))  # rejected
