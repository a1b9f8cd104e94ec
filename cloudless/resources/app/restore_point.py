"""Defines the restore points of an app. Each class has the fields of its message in restore_point.proto."""

from __future__ import annotations

from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.resources.app.model import AppRevision

OFFSITE, IN_FABRIC, MIXED = "Offsite", "InFabric", "Mixed"  # where a point is stored


@quick_frozen
class RestorePointVolume:
    name: str = ""
    snapshot: str = ""
    snapshot_id: int = 0
    taken_at_ms: int = 0
    size_bytes: int = 0


@quick_frozen
class RestorePointCopy:
    """Names the root at an off-site target that holds the point's revision and secrets."""

    location: str = ""
    repository: str = ""
    id: int = 0
    root: str = ""
    repeats: bool = False


@quick_frozen
class RestorePointStatus:
    """Describes a restore point's status, which is computed when the point is read, and never stored."""

    problem: str = ""
    stored: str = ""
    tested_at_ms: int = 0
    uncovered: tuple[str, ...] = ()


@quick_frozen
class RestorePoint:
    metadata: Metadata = Metadata()
    revision: int = 0
    id: str = ""
    app: str = ""
    app_created_at_ms: int = 0
    created_at_ms: int = 0
    app_revision: AppRevision = AppRevision()
    volumes: tuple[RestorePointVolume, ...] = ()
    copy: RestorePointCopy | None = None

    @property
    def app_key(self) -> tuple[str, str, int]:
        return self.metadata.namespace, self.app, self.app_created_at_ms
