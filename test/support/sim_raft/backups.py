"""Backups of a simulated coordinator, and their restore onto a new disk, as by `coordinator.backup.restore`."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from cloudless.coordinator.backup.restore import REVISION_GAP
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import snapshot
from cloudless.coordinator.raft.options import RaftOptions
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.tables.file import DIRECTORY, NAME
from cloudless.coordinator.wal.snapshots import Snapshots, StoredSnapshot
from cloudless.testing.fakes.disk import SimDisk


@dataclass(frozen=True, slots=True)
class Backup:
    state: State
    index: int
    tables: bytes = b""  # the table file; empty: there is none


async def take(store: Store[State]) -> Backup:
    """Within the store's process."""
    await store.read_barrier()
    taken, copy = await store.tables.copy(lambda: store.snapshot)
    try:
        return Backup(taken.state, taken.index, store.tables.file.filesystem.read(copy.path) if copy else b"")
    finally:
        store.tables.discard(copy)


def restore(backup: Backup, disk: SimDisk, directory: Path, *, member: str) -> RaftOptions:
    """Returns the options with which the member begins a cluster of its own."""
    index = backup.index + REVISION_GAP
    body = snapshot.encode(backup.state, index=index, term=1)
    Snapshots(disk, directory / "snapshots").save(StoredSnapshot(index, 1, body))
    if backup.tables:
        disk.make_dir(directory / DIRECTORY)
        file = disk.open_append(directory / DIRECTORY / NAME)
        file.append(backup.tables)
        file.sync()
        file.close()
        disk.fsync_dir(directory / DIRECTORY)
    return RaftOptions(address=member, bootstrap=True, cluster_id=f"restored-{index}")
