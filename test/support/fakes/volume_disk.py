"""Persistent volumes in memory, for the fake runtime."""

from __future__ import annotations

import errno
from collections.abc import Sequence

from cloudless.agent.core.volumes import StoredVolume
from cloudless.core.model import AssignedVolume
from cloudless.core.replacing import replace
from cloudless.resources.volume.thin import thin_size


class FakeVolumeDisk:
    """Implements VolumeDisk. It outlives agents and reboots. `history` has each creation and deletion as (action, uid);
    while `failure` is set, every change raises it."""

    sample_interval_s = 2.0

    def __init__(self) -> None:
        self.volumes: dict[str, StoredVolume] = {}
        self.history: list[tuple[str, str]] = []
        self.failure = ""
        self.unmounted: set[str] = set()  # directories, shares and disks
        self._places: dict[str, str] = {}

    def assign(self, volumes: Sequence[AssignedVolume]) -> None:
        self._places = {each.uid: str(each.directory or each.share or each.disk) for each in volumes}

    async def scan(self) -> Sequence[StoredVolume]:
        found = (replace(v, size_bytes=thin_size(v.used_bytes)) if v.thin else v for v in self.volumes.values())
        gone = {uid: f"{place} is not mounted" for uid, place in self._places.items() if place in self.unmounted}
        return [replace(v, error=gone[v.uid], absent=True) if v.uid in gone else v for v in found]

    async def create(self, volume: AssignedVolume) -> None:
        self._enter()
        if volume.uid not in self.volumes:
            external = bool(volume.directory or volume.share)
            self.volumes[volume.uid] = StoredVolume(
                volume.uid, volume.namespace, volume.name, volume.size_bytes, thin=volume.thin, external=external
            )
            self.history.append(("create", volume.uid))

    async def record_epoch(self, uid: str, epoch: int) -> None:
        self._enter()
        self.volumes[uid] = replace(self.volumes[uid], epoch=epoch)

    async def mark(self, uid: str, generation: int) -> None:
        self._enter()
        if uid not in self.volumes:
            raise OSError(errno.ENOENT, "the volume is not mounted")
        self.volumes[uid] = replace(self.volumes[uid], mark=generation)

    async def grow(self, uid: str, size_bytes: int, *, in_use: bool) -> None:
        self._enter()
        self.volumes[uid] = replace(self.volumes[uid], size_bytes=size_bytes, thin=False)

    async def delete(self, uid: str) -> None:
        self._enter()
        if self.volumes.pop(uid, None) is not None:
            self.history.append(("delete", uid))

    def _enter(self) -> None:
        if self.failure:
            raise OSError(errno.EIO, self.failure)
