"""The golden log of snapshot schedules and restore checks."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.volumes.persistent.state import PutVolume
from cloudless.coordinator.volumes.schedules.state import DeleteSnapshotSchedule, PutSnapshotSchedule
from cloudless.coordinator.volumes.snapshots import commands as v
from cloudless.coordinator.volumes.snapshots.checks import BeginSnapshotCheck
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
from cloudless.core.storage.volume_tasks import CHECK_FEATURE, FEATURE, VolumeTaskState, VolumeTaskStatus
from cloudless.resources.snapshotschedule.model import SnapshotScheduleSpec
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.policy import SnapshotDestination, SnapshotPolicy

_GIB = 2**30
_UID = "2515f596aeba2c7f6de2330aa14baaa6"  # what entry 4 derives
_ALICE, _SYSTEM, _NODE = "user/alice", "system/volumes", "node/a"


def commands() -> Iterator[tuple[str, c.Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    features = (Feature(FEATURE, True), Feature(CHECK_FEATURE, True))
    device = DeviceInfo(features=features, owner=OwnerTerms(accepting=True, volume_bytes=_GIB))
    yield _ALICE, c.CreateToken(JoinToken(id="join", node_pattern="*", max_uses=1, expires_at_ms=2**60))
    yield _NODE, c.EnrollNode("join", "a", "key")
    yield _NODE, c.ReportNode("a", NodeState.READY, "connected", device)
    yield _ALICE, PutVolume(Metadata("data", "team"), VolumeSpec(_GIB, "a"))
    yield _NODE, c.ReportVolumes("a", (VolumeObservation(_UID, "", "", VolumePresence.PRESENT, _GIB, 1),))
    policy = SnapshotPolicy("@daily", destination=SnapshotDestination("https://s3.example.com", "", "all", "", "s3"))
    put = PutSnapshotSchedule(Metadata("all", "team"), SnapshotScheduleSpec("", policy), 0)
    yield _ALICE, put
    yield _ALICE, put  # rejected: it exists
    yield _SYSTEM, v.ScheduleVolumeSnapshot("team", "data", 1_700_000_000_000)
    name = "data.20231114-2213"
    yield _SYSTEM, v.BeginVolumeSnapshot("team", name)
    yield _SYSTEM, BeginSnapshotCheck("team", name)  # changes nothing: it is not ready
    yield _NODE, v.RecordVolumeTask("a", VolumeTaskStatus(f"capture-{_UID}-9", VolumeTaskState.DONE, root="root"))
    yield _SYSTEM, BeginSnapshotCheck("team", name)
    passed = VolumeTaskStatus(f"check-{_UID}-12-9", VolumeTaskState.DONE, size_bytes=5, files=2)
    yield _NODE, v.RecordVolumeTask("a", passed)
    yield _SYSTEM, BeginSnapshotCheck("team", name)
    failed = VolumeTaskStatus(f"check-{_UID}-14-9", VolumeTaskState.FAILED, reason="SnapshotCorrupt", message="cause")
    yield _NODE, v.RecordVolumeTask("a", failed)
    yield _SYSTEM, v.ScheduleVolumeSnapshot("team", "data", 1_700_000_060_000)
    yield _SYSTEM, v.BeginVolumeSnapshot("team", "data.20231114-2214")  # in a new repository
    yield _ALICE, DeleteSnapshotSchedule("team", "all")
    yield _ALICE, PutSnapshotSchedule(Metadata("shop", "team"), SnapshotScheduleSpec("shop", policy))
