"""Real volumes and a repository in memory, for tests of volume snapshots."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import os
import random
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from cloudless.agent.snapshots.capture import capture
from cloudless.agent.snapshots.check import check
from cloudless.agent.snapshots.restore import restore
from cloudless.agent.volumes.disk import filesystems
from cloudless.agent.volumes.store import VolumeStore
from cloudless.backups.repository.progress import Progress
from cloudless.backups.repository.repository import Reference, Repository
from cloudless.core.model import AssignedVolume
from cloudless.testing.fakes.s3 import MemoryObjects
from cloudless.testing.missing import missing

KEY: Final = bytes(range(32))
MIB: Final = 2**20


@contextlib.contextmanager
def volume_store(directory: Path) -> Iterator[VolumeStore]:
    if why := filesystems.why_unavailable():
        missing(f"volumes: {why}")
    store = VolumeStore(directory, floor_bytes=1)
    try:
        yield store
    finally:
        store.remove_all()


def new_volume(store: VolumeStore, uid: str, size_bytes: int = 96 * MIB) -> Path:
    """The directory that containers see."""
    asyncio.run(store.create(AssignedVolume(uid, "default", uid, size_bytes)))
    return store.open(uid, name=uid)


class Snapshots:
    """`progress` is that of the last call."""

    def __init__(self) -> None:
        self.objects = MemoryObjects()
        self.repository = Repository(self.objects, KEY)
        self.progress = Progress()
        self._last_id = 0

    def take(self, data: Path, parent: Reference | None = None, *, ahead: bool = False) -> Reference:
        self._last_id += 1
        with self._opened(data) as top:
            return capture(
                self.repository,
                top,
                data.parent.parent,
                snapshot_id=self._last_id,
                parent=parent,
                pause_ms_max=120_000,
                stopped=False,
                ahead=ahead,
                progress=self.progress,
            )

    def restore(self, snapshot: Reference, data: Path, *, partial: bool = False) -> None:
        with self._opened(data) as top:
            work = data.parent.parent
            restore(self.repository, top, work, snapshot=snapshot, progress=self.progress, partial=partial)

    def check(self, snapshot: Reference, data: Path, **scope: Any) -> None:
        with self._opened(data) as top:
            rng = random.Random(0)
            check(self.repository, top, data.parent.parent, snapshot=snapshot, rng=rng, progress=self.progress, **scope)

    @contextlib.contextmanager
    def _opened(self, data: Path) -> Iterator[int]:
        self.progress = Progress()
        self.objects.read_bytes = self.objects.written_bytes = 0
        top = os.open(data.parent, os.O_RDONLY | os.O_DIRECTORY)
        try:
            yield top
        finally:
            os.close(top)


def described(data: Path) -> dict[str, Any]:
    """Everything that a snapshot keeps except access times, by path. It shares no code with snapshots."""
    found: dict[str, Any] = {}
    first_names: dict[int, str] = {}
    below = (Path(top, name) for top, directories, files in os.walk(data) for name in (*directories, *files))
    for path in sorted([data, *below]):
        status, name = path.lstat(), str(path.relative_to(data))
        xattrs = {
            key: os.getxattr(path, key, follow_symlinks=False) for key in os.listxattr(path, follow_symlinks=False)
        }
        content = hashlib.sha256(path.read_bytes()).hexdigest() if stat.S_ISREG(status.st_mode) else ""
        found[name] = [
            stat.filemode(status.st_mode),
            f"{status.st_uid}:{status.st_gid}",
            status.st_mtime_ns,
            os.readlink(path) if path.is_symlink() else content,
            first_names.setdefault(status.st_ino, name),
            {key: value.hex() for key, value in xattrs.items() if not key.startswith(("trusted.SGI", "security.se"))},
        ]
    return found
