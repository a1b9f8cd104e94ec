"""The golden log of restore points."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.apps.definitions.state import PutApp
from cloudless.coordinator.apps.restore_points.state import RecordRestorePoints
from cloudless.coordinator.core.commands import AnnounceCoordinator, Command
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.resources.app.model import AppMember, AppRevision
from cloudless.resources.app.restore_point import RestorePoint, RestorePointCopy, RestorePointVolume


def commands(start_ms: int) -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    yield "coordinator/c1", AnnounceCoordinator("c1", "0.4.0", 19)
    yield "user/alice", PutApp(Metadata("blog", "shop"))
    point = RestorePoint(
        Metadata("blog.5f5f5f5f5f5f", "shop"),
        id="5f" * 6,
        app="blog",
        app_created_at_ms=start_ms + 1000,
        created_at_ms=start_ms + 2000,
        app_revision=AppRevision(3, members=(AppMember("ConfigMap", "upload", True),), images={"web:1": "sha256:ab"}),
        volumes=(RestorePointVolume("db", "db.monday", 900, start_ms, 4096),),
        copy=RestorePointCopy("https://s3.example.com/backups", "ab" * 16, 7, "5f" * 32, repeats=True),
    )
    of_another_app = replace(point, metadata=Metadata("blog.aa", "shop"), app_created_at_ms=1)
    second = replace(point, metadata=Metadata("blog.bb", "shop"), copy=None)
    yield "system/offsite", RecordRestorePoints((point, of_another_app, second))
    yield "system/offsite", RecordRestorePoints(removed=(second.metadata, of_another_app.metadata))
