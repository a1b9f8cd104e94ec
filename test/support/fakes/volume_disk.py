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

    async def scan(self) -> Sequence[StoredVolume]:
        return [replace(v, size_bytes=thin_size(v.used_bytes)) if v.thin else v for v in self.volumes.values()]

    async def create(self, volume: AssignedVolume) -> None:
        self._enter()
        if volume.uid not in self.volumes:
            self.volumes[volume.uid] = StoredVolume(
                volume.uid, volume.namespace, volume.name, volume.size_bytes, thin=volume.thin
            )
            self.history.append(("create", volume.uid))

    async def record_epoch(self, uid: str, epoch: int) -> None:
        self._enter()
        self.volumes[uid] = replace(self.volumes[uid], epoch=epoch)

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
