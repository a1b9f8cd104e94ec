"""Adds to the scans of the volume store what only time shows: failing disks, repeated failures and idle volumes."""

import asyncio
import contextlib
import errno
import time
from collections.abc import Sequence
from typing import Final

from cloudless.agent.core.volumes import StoredVolume
from cloudless.agent.volumes.differences import DifferenceWatch
from cloudless.agent.volumes.disk import health, images
from cloudless.agent.volumes.idleness import Idleness
from cloudless.agent.volumes.store import VolumeStore
from cloudless.core.model import AssignedVolume
from cloudless.core.replacing import replace

FAILURES_MAX: Final = 3  # within `_WINDOW_S`; the volume then stays failed, so that it can fail over
_WINDOW_S: Final = 3600.0
_WARNED_S: Final = 24 * 3600.0
_SLOW_SCAN_S: Final = 5.0
_DISK_GONE: Final = (errno.EIO, errno.ENXIO, errno.ENODEV, errno.EUCLEAN, errno.EBADMSG)
_REMOUNTED: Final = "its file system failed in the last day, and was mounted again; check the node's disk"
_GIVEN_UP: Final = f"its file system has failed {FAILURES_MAX} times in an hour; restart the agent to try it again"


class WatchedStore:
    """Implements VolumeDisk. Event loop only."""

    def __init__(self, store: VolumeStore) -> None:
        self._store = store
        self._assigned: dict[str, AssignedVolume] = {}
        self._found: Sequence[StoredVolume] = ()  # by the last scan that ended
        self._scan: asyncio.Future[Sequence[StoredVolume]] | None = None
        self._probes: dict[str, health.DiskProbe] = {}  # by uid; thin volumes share one
        self._failed_at_s: dict[str, list[float]] = {}  # by uid: its latest failures
        self._failing: set[str] = set()
        self._idleness = Idleness()
        self._differences = DifferenceWatch()
        self.sample_interval_s = store.sample_interval_s

    def assign(self, volumes: Sequence[AssignedVolume]) -> None:
        """Records the assigned volumes, and passes them to the store."""
        self._assigned = {volume.uid: volume for volume in volumes}
        self._store.assign(volumes)

    async def scan(self) -> Sequence[StoredVolume]:
        """Returns the volumes with their health. While a scan hangs on a failed disk, returns the last result with that
        failure."""
        scan = self._scan = self._scan or asyncio.ensure_future(self._scan_and_probe())
        while not (await asyncio.wait([scan], timeout=_SLOW_SCAN_S))[0]:
            if any(probe.failure() for probe in self._probes.values()):
                return [self._with_health(volume) for volume in self._found]
        self._scan = None
        try:
            self._found = scan.result()
        except OSError as error:
            if error.errno not in _DISK_GONE or not self._found:
                raise
            cause = f"the agent's data directory cannot be read: {error.strerror}"
            return [volume if volume.external else _broken(volume, cause) for volume in self._found]
        self.sample_interval_s = self._store.sample_interval_s
        self._count_failures()
        watched = (volume.uid for volume in self._found if not volume.error and self._is_watched(volume.uid))
        self._idleness.refresh({uid: self._store.directory(uid) / images.MOUNT / images.DATA for uid in watched})
        return [self._with_health(volume) for volume in self._found]

    async def create(self, volume: AssignedVolume) -> None:
        """Creates the volume in the underlying store, provided that no scan is running."""
        self._require_no_scan()
        await self._store.create(volume)

    async def record_epoch(self, uid: str, epoch: int) -> None:
        """Records the volume's epoch in the underlying store, provided that no scan is running."""
        self._require_no_scan()
        await self._store.record_epoch(uid, epoch)

    async def mark(self, uid: str, generation: int) -> None:
        await self._store.mark(uid, generation)

    async def grow(self, uid: str, size_bytes: int, *, in_use: bool) -> None:
        """Grows the volume, provided that no scan is running, and forgets its disk probe."""
        self._require_no_scan()
        await self._store.grow(uid, size_bytes, in_use=in_use)
        self._probes.pop(uid, None)  # it may have another device now

    async def delete(self, uid: str) -> None:
        """Deletes the volume, provided that no scan is running, and forgets when it last failed."""
        self._require_no_scan()
        await self._store.delete(uid)
        self._failed_at_s.pop(uid, None)

    def _require_no_scan(self) -> None:
        """Raises OSError if a scan is still outstanding, which means that a disk does not answer."""
        if self._scan is not None:
            raise OSError(errno.EIO, "a disk of this node does not answer")

    async def _scan_and_probe(self) -> Sequence[StoredVolume]:
        """Scans the store, and keeps a disk probe for each usable volume."""
        found = await self._store.scan()
        known = {volume.uid: volume.thin for volume in self._found}
        usable = {volume.uid: volume.thin for volume in found if not (volume.error or volume.external)}
        self._probes = {
            uid: probe for uid, probe in self._probes.items() if uid in usable and usable[uid] == known.get(uid)
        }
        for uid in usable.keys() - self._probes.keys():
            with contextlib.suppress(OSError):
                device = await asyncio.to_thread(health.device_name, self._store.directory(uid) / images.MOUNT)
                shared = (probe for probe in self._probes.values() if probe.device == device)
                self._probes[uid] = next(shared, health.DiskProbe(device))
        return await asyncio.to_thread(self._with_differences, found) if usable else found

    def _with_differences(self, volumes: Sequence[StoredVolume]) -> list[StoredVolume]:
        """Returns the volumes with their lists of unapplied and left files filled in."""
        found = []
        for volume in volumes:
            assigned, unapplied, left = self._assigned.get(volume.uid), tuple[str, ...](), tuple[str, ...]()
            if assigned is not None and not (assigned.restoring or assigned.deleted or volume.error or volume.external):
                unapplied, left = self._differences.of(self._store.directory(volume.uid) / images.MOUNT / images.DATA)
            found.append(replace(volume, unapplied_files=unapplied, left_files=left) if unapplied or left else volume)
        return found

    def _count_failures(self) -> None:
        """Records the time of each volume's new failure, and updates the set of failing volumes."""
        failing = {
            volume.uid
            for volume in self._found
            if volume.error and (volume.uid in self._failing or _has_failed(volume))
        }
        for uid in failing - self._failing:
            self._failed_at_s[uid] = [*self._failed_at_s.get(uid, ()), time.monotonic()][-FAILURES_MAX:]
        self._failing = failing

    def _is_watched(self, uid: str) -> bool:
        return uid in self._assigned and self._assigned[uid].watched

    def _with_health(self, volume: StoredVolume) -> StoredVolume:
        """Returns the volume with its disk failure, its repeated failures or its idleness fingerprint added."""
        probe, times_s = self._probes.get(volume.uid), self._failed_at_s.get(volume.uid, ())
        if probe is not None and (why := probe.failure()):
            return _broken(volume, why)
        if len(times_s) == FAILURES_MAX and times_s[-1] - times_s[0] < _WINDOW_S:
            return replace(volume, error=_GIVEN_UP, absent=True)
        is_copy = volume.uid in self._assigned and self._assigned[volume.uid].restoring  # a warning would end a move
        if times_s and time.monotonic() - times_s[-1] < _WARNED_S and not is_copy:
            volume = replace(volume, warning=volume.warning or _REMOUNTED)
        found = self._idleness.fingerprint_of(volume.uid) if self._is_watched(volume.uid) else 0
        return replace(volume, fingerprint=found) if found else volume


def _has_failed(volume: StoredVolume) -> bool:
    return volume.error == health.FAILED


def _broken(volume: StoredVolume, cause: str) -> StoredVolume:
    """Returns the volume marked as broken, so that the coordinator stops its replicas; the agent may be unable to."""
    return replace(volume, error=cause, absent=True, broken=True)
