"""The golden log of schema 20's snapshots: taken locally first, copied to the target, and with their authors."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cloudless.coordinator.apps.core.history import AddAppRevision
from cloudless.coordinator.apps.definitions.state import PutApp
from cloudless.coordinator.apps.offsite.state import SetOffsiteTarget
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.volumes.core.protection import OffsiteTarget
from cloudless.coordinator.volumes.persistent.state import PutVolume
from cloudless.coordinator.volumes.snapshots import commands as v
from cloudless.core import model as m
from cloudless.core.spec import Metadata
from cloudless.core.storage import volume_tasks as tasks
from cloudless.core.syntax.labels import APP
from cloudless.resources.app.model import AppRevision
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.policy import SnapshotDestination
from cloudless.resources.volumesnapshot.model import VolumeSnapshotSpec

_GIB: Final = 2**30
_ADMIN, _SYSTEM, _NODE = "user/admin", "system/volumes", "node/a"
_UID: Final = "79b154cb593232a80ca38bba767d96f9"  # what apply derives
_REPOSITORY: Final = "e8a608539f5241e6cb2c994da9ef9aea"


def _result(task_id: str, root: str = "") -> tuple[str, c.Command]:
    """A task without a root has failed."""
    state = tasks.VolumeTaskState.DONE if root else tasks.VolumeTaskState.FAILED
    return _NODE, v.RecordVolumeTask("a", tasks.VolumeTaskStatus(task_id, state, root=root))


def _take(name: str) -> Iterator[tuple[str, c.Command]]:
    yield _ADMIN, v.PutVolumeSnapshot(Metadata(name, "team"), VolumeSnapshotSpec("data"))
    yield _SYSTEM, v.BeginVolumeSnapshot("team", name, local_first=True)


def _step(name: str, step: v.UploadStep, message: str = "") -> tuple[str, c.Command]:
    return _SYSTEM, v.AdvanceSnapshotUpload("team", name, step, message)


def commands() -> Iterator[tuple[str, c.Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    yield "coordinator/c1", c.AnnounceCoordinator("c1", "0.5.0", 20)
    yield _ADMIN, c.CreateToken(m.JoinToken("join", "*", max_uses=1, expires_at_ms=2**60))
    owner = m.OwnerTerms(accepting=True, volume_bytes=4 * _GIB)
    device = m.DeviceInfo(features=(m.Feature(tasks.FEATURE, True),), owner=owner, spec_schema=20)
    yield _NODE, c.EnrollNode("join", "a", "key")
    yield _NODE, c.ReportNode("a", m.NodeState.READY, "connected", device)
    yield _ADMIN, PutApp(Metadata("shop", "team"))
    yield _ADMIN, AddAppRevision("team", "shop", AppRevision(1))
    yield _ADMIN, PutVolume(Metadata("data", "team", {APP: "shop"}), VolumeSpec(_GIB, "a"))
    yield _NODE, c.ReportVolumes("a", (m.VolumeObservation(_UID, "", "", m.VolumePresence.PRESENT, _GIB),))
    yield _ADMIN, SetOffsiteTarget(OffsiteTarget(SnapshotDestination("https://s3.example", "", "backups", "", "keys")))
    yield from _take("first")  # 10, 11
    yield _result(f"capture-{_UID}-11", "local")
    yield _step("first", v.UploadStep.BEGIN)
    yield _result(f"upload-{_REPOSITORY}-13")
    yield _step("first", v.UploadStep.BEGIN)
    yield _result(f"upload-{_REPOSITORY}-15", "uploaded")
    yield from _take("second")  # 17, 18
    yield _result(f"capture-{_UID}-18", "local")
    yield _step("second", v.UploadStep.BEGIN)
    yield _step("second", v.UploadStep.FAIL, "node a is Lost")
    yield _step("second", v.UploadStep.CANCEL)
    yield _step("first", v.UploadStep.RELEASE)
    yield from _take("third")  # 24, 25
    yield _result(f"capture-{_UID}-25")  # it begins again, at the target
    same = tasks.VolumeTaskStatus(f"capture-{_UID}-26", tasks.VolumeTaskState.DONE, root="same", unchanged=True)
    yield _NODE, v.RecordVolumeTask("a", same)
