"""The golden log of snapshots that are imported from an external bucket."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.volumes.snapshots.commands import DeleteVolumeSnapshot
from cloudless.coordinator.volumes.snapshots.external.imports import ExternalSnapshot, ImportVolumeSnapshot
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.resources.volume.policy import SnapshotDestination


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    destination = SnapshotDestination("https://s3.example.com", "eu", "backups", "fabric", "keys")
    found = ExternalSnapshot(destination, "5f" * 16, 900, "ab" * 32, "db", 1_700_000_000_000, 4096, 2, 2**30)
    metadata = Metadata("old", "shop")
    yield "user/alice", ImportVolumeSnapshot(metadata, found)
    yield "user/alice", ImportVolumeSnapshot(metadata, found)  # unchanged
    yield "user/alice", ImportVolumeSnapshot(metadata, replace(found, include_deleted=True))
    yield "user/alice", ImportVolumeSnapshot(metadata, replace(found, root="cd" * 32))  # rejected: the name is taken
    yield "user/alice", DeleteVolumeSnapshot("shop", "old")
