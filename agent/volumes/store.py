"""Creates, mounts, grows and deletes the persistent volumes below one directory.

    UID/volume.json   its format, namespace, name, file system, size and epoch
    UID/disk.img      the file system; all its blocks are allocated, so a volume never competes for the node's disk
    UID/mount/        where it is mounted, from the first scan until it is deleted
    UID/mount/data/   the part that containers see; the agent's own files and lost+found are beside it
    UID/mapped/       for each replica with a user namespace, `data` with mapped owners
    UID/restoring     exists while the files are not those of a whole snapshot; the volume cannot be opened
    UID/restored      the digest of the snapshot that the files equal, until the volume is opened
    UID/received/     the round that a standby or a move's copy holds, and its journal, until the volume is opened
    UID/sent-*.db     for each such copy of this volume, what it holds
    UID/own/          a thin volume's new file system, while it gets one
    UID/plain         exists if the volume is a plain directory, without `disk.img`; see `plain`
    .pool/            the file system of the thin volumes; they have no `disk.img`, and `mount` is a bind mount
    .external/        the records of directories and shares; see `external`

`other_disks` describes a volume whose image is on another disk.
A directory is named by its uid only once the volume is complete, and is renamed before anything is deleted.
"""

import asyncio
import contextlib
import errno
import os
import threading
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

import structlog

from cloudless.agent import paths
from cloudless.agent.core.volumes import VOLUME_MISSING, VOLUME_RESTORING, VOLUME_UNAVAILABLE, StoredVolume
from cloudless.agent.volumes import anchors, external, held_clones, marks, plain, pool, pool_usage
from cloudless.agent.volumes.access import Access
from cloudless.agent.volumes.disk import filesystems, health, images, loop, other_disks
from cloudless.agent.volumes.records import PLAIN_FORMAT, UID, Record, Records
from cloudless.agent.volumes.space import Space
from cloudless.backups.repository import about
from cloudless.core.model import AssignedVolume
from cloudless.core.syntax.quantity import format_bytes
from cloudless.errors import FailedPrecondition
from cloudless.host import linux
from cloudless.host.commands import run_command
from cloudless.host.files import make_private_directory, sync_directory, write_private
from cloudless.host.trees import remove_tree
from cloudless.resources.volume.thin import thin_size

log = structlog.get_logger(__name__)

DIRECTORY: Final = paths.VOLUMES_DIRECTORY
NEW_ROOT_MODE: Final = 0o777  # any user of a container can write to a new volume
_IMAGE, _MOUNT, _DATA, _MAPPED = images.IMAGE, images.MOUNT, images.DATA, images.MAPPED
_POOL, _OWN = pool.DIRECTORY, images.OWN
_SHORT: Final = "its node is running out of space for volumes; ask the owner to lend more disk space, or free some"
_AT_RESTART: Final = "it gets its size when all its replicas have stopped or restarted (cloudlessctl rollout restart)"
_OVER_SIZE: Final = "it holds more than its size, which a node without root cannot enforce; resize it, or delete files"
_COPY_TIMEOUT_S: Final = 48 * 3600
_RESTORING, _RESTORED = "restoring", "restored"
INCOMPLETE: Final = about.INCOMPLETE  # marker beside the data: the volume is only the advance copy of a move
IMPORTING: Final = images.IMPORTING
_UNFINISHED: Final = ".unfinished-"
_MIB: Final = 2**20
_MOUNT_RETRY_SCANS, _HELD_RETRY_SCANS = 60, 10
_RESERVE_INTERVAL_S: Final = 60.0


class VolumeStore:
    """Implements VolumeDisk. Methods that are not async block; all may be called from several threads.
    `Space` explains `lent_bytes` and `floor_bytes`. Without `access`, no volume can be outside the data directory."""

    sample_interval_s = 0.25  # a volume that is not thin and has no size must grow before a fast writer fills it

    def __init__(
        self,
        data_dir: Path,
        *,
        floor_bytes: int = 0,
        lent_bytes: Callable[[], int] = lambda: 2**63,
        access: Access | None = None,
        read_secret: external.ReadSecret = external.no_secrets,
    ) -> None:
        self.root = Path(os.path.realpath(data_dir)) / DIRECTORY
        self.lent_bytes = lent_bytes
        self._space = Space(self.root, lambda: self.lent_bytes(), floor_bytes)
        self._locks: defaultdict[str, threading.RLock] = defaultdict(threading.RLock)
        self._records = Records(self.root)
        self._reserve_at_s: dict[str, float] = {}
        self._failed: dict[str, tuple[str, int]] = {}  # by uid: the mount error, and scans left until a retry
        self._pool = pool.Pool(self.root / _POOL, self._space.room_bytes)
        self._pool_users = threading.Lock()  # held while a volume is added to the pool, or the pool is removed
        self._usage = pool_usage.Usage(self._space.spare_bytes if filesystems.uses_plain() else self._pool.free_bytes)
        self._stated_bytes: dict[str, int] = {}  # by uid: the size that a thin volume gets once it is not in use
        self._too_small: dict[str, int] = {}  # by uid: a size for which that copy is not tried again
        self.external = external.ExternalVolumes(self.root, access=access, read_secret=read_secret)

    def homes(self) -> Iterable[str]:
        """Lists the directories on other disks that hold the images of volumes."""
        return other_disks.homes(self.root)

    def assign(self, volumes: Sequence[AssignedVolume]) -> None:
        self.external.assign(volumes)

    async def scan(self) -> Sequence[StoredVolume]:
        return await asyncio.to_thread(self._scan)

    async def create(self, volume: AssignedVolume) -> None:
        await asyncio.to_thread(self.external.create if volume.directory or volume.share else self._create, volume)

    async def record_epoch(self, uid: str, epoch: int) -> None:
        def record() -> None:
            if self.external.has(uid):
                self.external.record_epoch(uid, epoch)
                return
            with self._locks[uid]:
                self._records.write(uid, replace(self._records.get(uid), epoch=epoch))

        await asyncio.to_thread(record)

    async def mark(self, uid: str, generation: int) -> None:
        """Writes the generation mark into the volume's file system."""
        await asyncio.to_thread(marks.write, self.directory(uid) / _MOUNT, generation)

    async def grow(self, uid: str, size_bytes: int, *, in_use: bool) -> None:
        await asyncio.to_thread(self._grow, uid, size_bytes, in_use)

    async def delete(self, uid: str) -> None:
        await asyncio.to_thread(self.remove, uid)

    def uids(self) -> list[str]:
        """Returns the sorted uids of the volumes on disk, without external ones. Raises OSError."""
        try:
            return sorted(name for name in os.listdir(self.root) if UID.fullmatch(name))
        except FileNotFoundError:
            return []

    def describe(self, uid: str) -> str:
        """Returns the volume's namespace and name, or its uid if its record is unreadable."""
        if self.external.has(uid):
            return self.external.describe(uid)
        with contextlib.suppress(OSError):
            record = self._records.get(uid)
            return f"{record.namespace}/{record.name}"
        return uid

    def open(self, uid: str, *, name: str) -> Path:
        """Mounts the volume, and returns the directory that containers see. Unless the volume is external, its parent
        is for the caller's own files. Raises FailedPrecondition (VolumeMissing, VolumeRestoring, VolumeUnavailable)."""
        if self.external.has(uid):
            return self.external.open(uid, name=name)
        try:
            with self._locks[uid]:
                directory = self.directory(uid)
                if not directory.exists():
                    raise FailedPrecondition(f"volume {name} is missing from this node's disk", reason=VOLUME_MISSING)
                record = self._records.get(uid)
                self._mount(uid, record)
                if (directory / _RESTORING).exists() or (directory / _MOUNT / INCOMPLETE).exists():
                    raise FailedPrecondition(
                        f"volume {name} is only partly restored from its snapshot",
                        reason=VOLUME_RESTORING,
                        remedy="restore it again",
                    )
                (directory / _RESTORED).unlink(missing_ok=True)
                _forget_rounds(directory)
                if record.filesystem == filesystems.POOL:
                    if size_bytes := self._stated_bytes.pop(uid, 0):
                        with contextlib.suppress(OSError):  # `grow` reports the error
                            self._leave_pool(uid, size_bytes)
                        self._mount(uid, self._records.get(uid))
                elif not record.is_measured and (directory / _IMAGE).stat().st_size > record.size_bytes:
                    with contextlib.suppress(OSError):  # `grow` reports the error
                        self._grow_filesystem(uid, record, may_unmount=True)
                    self._mount(uid, record)
                return directory / _MOUNT / _DATA
        except OSError as error:
            raise FailedPrecondition(
                f"cannot open volume {name}: {_describe_error(error)}", reason=VOLUME_UNAVAILABLE
            ) from None

    @contextlib.asynccontextmanager
    async def pinned(self, uid: str, *, name: str) -> AsyncIterator[Path]:
        """Opens the volume like `open`, and keeps it mounted: growth may unmount a volume in which nothing is open."""
        if self.external.has(uid):
            yield await asyncio.to_thread(self.external.open, uid, name=name)
            return

        def pin() -> tuple[Path, contextlib.AbstractContextManager[object]]:
            """Opens the volume, and returns its data directory and a handle that keeps it mounted."""
            with self._locks[uid]:
                data = self.open(uid, name=name)
                return data, os.scandir(data)  # unlike a bare descriptor, this closes if the caller was cancelled

        data, handle = await asyncio.to_thread(pin)
        with handle:
            yield data

    def begin_restore(self, uid: str, digest: str, *, receiving: bool = False) -> Path | None:
        """Marks the volume as being restored, and returns its mount point. Returns None if it already has this snapshot
        or round. Raises OSError."""
        with self._locks[uid]:
            directory = self.directory(uid)
            with contextlib.suppress(FileNotFoundError):
                if not (directory / _RESTORING).exists() and (directory / _RESTORED).read_text() == digest:
                    return None
            write_private(directory / _RESTORING, b"")
            if not receiving:
                _forget_rounds(directory)
            self._mount(uid, self._records.get(uid))
            return directory / _MOUNT

    def finish_restore(self, uid: str, digest: str) -> None:
        """Records that the volume now equals this snapshot, so that it can be opened again. Raises OSError."""
        with self._locks[uid]:
            directory = self.directory(uid)
            write_private(directory / _RESTORED, digest.encode())
            (directory / _RESTORING).unlink()
            sync_directory(directory)

    def spare_for(self, uid: str) -> tuple[int, int]:
        """Returns the bytes that the node's disk can spare, and those by which a thin volume can grow. Raises
        OSError."""
        thin = self._records.get(uid).filesystem == filesystems.POOL
        return self._space.spare_bytes(), max(0, self._pool.growth_bytes()) if thin else 0

    def room_bytes(self) -> int | None:
        """Returns what the node's disk can still spare for volumes, whatever is lent, or None if that is unknown."""
        try:
            return max(0, self._space.spare_bytes()) + self._pool.free_bytes()
        except OSError:
            return None

    def mounts(self) -> list[Path]:
        """Returns the mount point of each volume, whether or not it is mounted."""
        return sorted(self.root.glob(f"*/{_MOUNT}"))

    def mapped(self, uid: str, replica_id: str) -> Path:
        """Returns where to mount the volume with a replica's own ids. The path is outside the replica's directories,
        which are removed recursively."""
        if self.external.has(uid):
            return self.external.mapped(uid, replica_id)
        return self.directory(uid) / _MAPPED / replica_id

    def release_mapped(self, *, keep: Callable[[str], bool]) -> None:
        """Unmounts `mapped` of each replica id that is not to be kept. Raises OSError."""
        for target in (*self.root.glob(f"*/{_MAPPED}/*"), *self.external.all_mapped()):
            if not keep(target.name):
                linux.detach_mounts(target)
                with contextlib.suppress(FileNotFoundError):
                    target.rmdir()

    def remove(self, uid: str) -> None:
        """Destroys a volume; of a directory or share, only the record. Idempotent. Raises OSError."""
        if self.external.has(uid):
            self.external.remove(uid)
            return
        with self._locks[uid]:
            directory, doomed = self.directory(uid), self.root / f"{_UNFINISHED}{uid}"
            self._remove_unfinished(uid)
            if directory.exists():
                held_clones.release(directory / _MOUNT)
                directory.rename(doomed)
                sync_directory(self.root)
                with contextlib.suppress(anchors.Absent):  # a scan removes it when its disk is back
                    self._remove_unfinished(uid)
            self._records.forget(uid)
            self._failed.pop(uid, None)

    def remove_all(self) -> None:
        """Destroys every volume. Raises OSError."""
        self.unmount_all()
        if self.root.exists():
            for directory in self.root.iterdir():
                with contextlib.suppress(anchors.Absent):
                    other_disks.remove(directory)
            for directory in (*(self.root / uid for uid in self.uids()), self._pool.directory):
                with contextlib.suppress(FileNotFoundError):  # by name, as the root may be the mount point of a disk
                    remove_tree(directory)
            remove_tree(self.root, ignore_errors=True)

    def unmount_all(self) -> None:
        """Unmounts every volume, and keeps the data. The loop devices detach themselves. Raises OSError."""
        self.external.unmount_all()
        if self.root.is_dir():
            self._pool.close()
            for directory in self.root.iterdir():
                images.unmount(directory)

    def _scan(self) -> list[StoredVolume]:
        """Removes unfinished volumes, and returns the state of all volumes, including external ones."""
        # Only `create` and `delete` leave such directories, and their caller does not scan meanwhile.
        for leftover in self.root.glob(f"{_UNFINISHED}*"):
            with contextlib.suppress(OSError):
                self._remove_unfinished(leftover.name.removeprefix(_UNFINISHED))
        found = [self._examine(uid) for uid in self.uids()]
        # The pool grows without a scan.
        self.sample_interval_s = VolumeStore.sample_interval_s if any(not volume.thin for volume in found) else 1.0
        kinds = {volume.uid: self._records.get(volume.uid).filesystem for volume in found if not volume.error}
        paths = {uid: self._pool.path(uid) for uid, kind in kinds.items() if kind == filesystems.POOL}
        paths |= {uid: self.root / uid / _MOUNT for uid, kind in kinds.items() if kind == filesystems.PLAIN}
        self._usage.refresh(paths)
        return found + self.external.scan()

    def _examine(self, uid: str) -> StoredVolume:
        """Mounts the volume if necessary, and returns its size, usage and any error."""
        found, directory = StoredVolume(uid), self.root / uid
        with self._locks[uid]:
            try:
                record = self._records.get(uid)
                found = StoredVolume(uid, record.namespace, record.name, record.size_bytes, epoch=record.epoch)
                if record.is_measured:
                    found = self._with_thin_usage(found, record)
                other_disks.require(directory)
                cause, scans = self._failed.pop(uid, ("", 0))
                if scans:  # a mount that fails can take long and fills the kernel's log
                    self._failed[uid] = cause, scans - 1
                    return replace(found, error=cause, absent=cause == health.FAILED)
                self._mount(uid, record)
                usage = os.statvfs(directory / _MOUNT)
                found = replace(found, importing=(directory / _MOUNT / IMPORTING).exists())
                found = replace(found, mark=marks.read(directory / _MOUNT))
            except anchors.Absent as error:
                with contextlib.suppress(OSError):
                    images.unmount(directory)
                return replace(found, error=_describe_error(error), absent=True)
            except OSError as error:
                is_held = isinstance(error, health.FileSystemFailed)  # only until its replicas have stopped
                self._failed[uid] = _describe_error(error), _HELD_RETRY_SCANS if is_held else _MOUNT_RETRY_SCANS
                log.error("volume.unavailable", uid=uid, cause=_describe_error(error))
                return replace(found, error=_describe_error(error), absent=is_held)
            if record.is_measured:
                return found
            self._keep_reserved(uid)
        # Usage is rounded, so that a change of a few bytes causes no report.
        return replace(found, used_bytes=record.size_bytes - usage.f_bavail * usage.f_frsize // _MIB * _MIB)

    def _with_thin_usage(self, found: StoredVolume, record: Record) -> StoredVolume:
        """Adds a thin or plain volume's measured usage to its state, and saves a large change in its record."""
        used = self._usage.used_bytes.get(found.uid, record.size_bytes)
        if abs(used - record.size_bytes) > max(16 * _MIB, used // 20):  # the first walk after a restart can take long
            with contextlib.suppress(OSError):
                self._records.write(found.uid, replace(record, size_bytes=used))
        if record.stated_bytes:
            warning = _OVER_SIZE if used > record.stated_bytes else ""
            return replace(found, size_bytes=record.stated_bytes, used_bytes=used, warning=warning)
        is_short = self._pool.is_short
        if record.filesystem == filesystems.PLAIN:
            is_short = self._space.room_bytes(sum(self._usage.used_bytes.values())) < 0
        warning = _SHORT if is_short else ""
        return replace(found, size_bytes=thin_size(used), used_bytes=used, thin=True, warning=warning)

    def _keep_reserved(self, uid: str) -> None:
        """Refills the holes left by fstrim or by copying the data directory. Rate-limited, as ZFS cannot fill them."""
        if time.monotonic() < self._reserve_at_s.get(uid, 0.0):
            return
        self._reserve_at_s[uid] = time.monotonic() + _RESERVE_INTERVAL_S
        with contextlib.suppress(OSError):
            self._finish_leaving(uid)
        with contextlib.suppress(OSError):
            image = (self.root / uid / _IMAGE).stat()
            if image.st_blocks * 512 < image.st_size:
                images.allocate(self.root / uid / _IMAGE, image.st_size)

    def _create(self, volume: AssignedVolume) -> None:
        """Builds the volume in a temporary directory and renames it into place, unless it exists."""
        with self._locks[volume.uid]:
            directory, partial = self.directory(volume.uid), self.root / f"{_UNFINISHED}{volume.uid}"
            if directory.exists():
                return
            is_plain = filesystems.uses_plain() and not volume.disk
            if not is_plain and (cause := filesystems.why_unavailable()):
                raise OSError(errno.ENOTSUP, cause)
            make_private_directory(self.root)
            self._remove_unfinished(volume.uid)
            kind, size_bytes = (
                (filesystems.POOL, 0) if volume.thin else (filesystems.choose(volume.size_bytes), volume.size_bytes)
            )
            record = Record(volume.namespace, volume.name, kind, size_bytes)
            try:
                if is_plain:
                    record = self._make_plain(volume, partial)
                elif volume.thin:
                    self._join_pool(volume.uid, partial)
                else:
                    linked = other_disks.create(partial, volume, self.external.access) if volume.disk else None
                    self._format(partial, record, linked)
                data = partial / _MOUNT / _DATA
                data.mkdir(exist_ok=True)
                data.chmod(NEW_ROOT_MODE)
                if is_plain or volume.thin:  # syncing all would wait for the writes of other volumes
                    for path in (data, data.parent, partial if is_plain else self._pool.path(volume.uid).parent):
                        sync_directory(path)
                else:
                    linux.sync_filesystem(str(data))
                record.save(partial)
                if volume.restoring:
                    write_private(partial / _RESTORING, b"")
                if volume.importing:
                    write_private(partial / _MOUNT / IMPORTING, b"")
                partial.rename(directory)
            except OSError:
                self._remove_unfinished(volume.uid)
                raise
            sync_directory(self.root)
            sync_directory(self.root.parent)

    def _make_plain(self, volume: AssignedVolume, directory: Path) -> Record:
        """Creates the directories of a plain volume, and returns its record."""
        stated_bytes = 0 if volume.thin else volume.size_bytes
        self._check_space(stated_bytes)
        directory.mkdir(mode=0o700)
        (directory / _MOUNT).mkdir(mode=0o700)
        write_private(directory / plain.MARKER, b"")
        return Record(
            volume.namespace, volume.name, filesystems.PLAIN, 0, format=PLAIN_FORMAT, stated_bytes=stated_bytes
        )

    def _format(self, directory: Path, record: Record, linked: Path | None = None) -> None:
        """Allocates a volume's image, makes a file system in it, and mounts that."""
        image = linked or images.create(directory)
        self._reserve(image, record.size_bytes)
        filesystems.make(record.filesystem, image)
        images.allocate(image, record.size_bytes)  # mkfs may zero a range by punching a hole
        images.mount(directory, record.filesystem, new=True)

    def _join_pool(self, uid: str, directory: Path) -> None:
        """Creates a thin volume's directory in the pool, and the pool if necessary, and bind-mounts it."""
        with self._pool_users:
            if not self._pool.directory.exists():
                self._check_space(pool.OVERHEAD_BYTES)
                self._pool.format()
            self._pool.open()
            if self._pool.free_bytes() < 16 * _MIB:
                raise OSError(errno.ENOSPC, _SHORT)
            directory.mkdir(mode=0o700)
            (directory / _MOUNT).mkdir(mode=0o700)
            self._pool.path(uid).mkdir(exist_ok=True)
        filesystems.bind(self._pool.path(uid), directory / _MOUNT)

    def _leave_pool(self, uid: str, size_bytes: int) -> None:
        """Copies a thin volume into a file system of its own. The new record is the commit."""
        directory, source, own = self.root / uid, self._pool.path(uid), self.root / uid / _OWN
        record = replace(self._records.get(uid), filesystem=filesystems.choose(size_bytes), size_bytes=size_bytes)
        if self._too_small.get(uid) == size_bytes:
            raise OSError(errno.ENOSPC, f"its files do not fit into {format_bytes(size_bytes)}; state a larger size")
        if pool_usage.is_in_use(source):
            raise OSError(errno.EBUSY, _AT_RESTART)
        try:
            filesystems.unmount(directory / _MOUNT)  # refused while a snapshot or a copy has it open
            (directory / _MOUNT).rmdir()  # detaches it in other mount namespaces, so no container can start on it
            if pool_usage.is_in_use(source):
                raise OSError(errno.EBUSY, _AT_RESTART)
            images.remove(own)
            (directory / _IMAGE).unlink(missing_ok=True)
            self._format(own, record)
            run_command("cp", "-a", "--preserve=xattr", f"{source}/.", str(own / _MOUNT), timeout_s=_COPY_TIMEOUT_S)
            linux.sync_filesystem(str(own / _MOUNT))
            images.unmount(own)
            (own / _IMAGE).rename(directory / _IMAGE)
            sync_directory(directory)
        except OSError as error:
            if filesystems.is_mounted(own / _MOUNT) and os.strerror(errno.ENOSPC) in str(error):
                self._too_small[uid] = size_bytes
            images.remove(own)
            self._mount(uid, self._records.get(uid))
            raise
        self._records.forget(uid)  # if the write fails, only the disk knows which record holds
        self._records.write(uid, record)
        self._mount(uid, record)
        self._finish_leaving(uid)

    def _finish_leaving(self, uid: str) -> None:
        """Deletes what remains in the pool of a volume that now has its own file system."""
        if (self.root / uid / _OWN).exists():
            self._discard_from_pool(uid)
            images.remove(self.root / uid / _OWN)

    def _discard_from_pool(self, uid: str) -> None:
        """Deletes a volume's directory from the pool, and the pool itself if it is then empty."""
        self._pool.discard(uid)
        with self._pool_users:
            self._pool.remove_if_empty()

    def _remove_unfinished(self, uid: str) -> None:
        """Unmounts and deletes what an interrupted creation of the volume has left, if anything."""
        if (directory := self.root / f"{_UNFINISHED}{uid}").exists():
            images.unmount(directory)
            in_pool = (directory / _OWN).exists() or not os.path.lexists(directory / _IMAGE)
            other_disks.remove(directory)
            if in_pool and not self.directory(uid).exists():
                self._discard_from_pool(uid)
            images.remove(directory / _OWN)
            images.remove(directory)

    def _mount(self, uid: str, record: Record) -> None:
        """Mounts the volume's image, or its directory of the pool. Idempotent."""
        directory = self.root / uid
        if record.filesystem == filesystems.PLAIN:
            return
        if record.filesystem != filesystems.POOL:
            other_disks.require(directory)
            images.mount(directory, record.filesystem)
            return
        target = directory / _MOUNT
        if filesystems.is_mounted(target) and not images.is_writable(self._pool.path("")):
            for thin_uid in self._records.thin_uids():  # a pool that has failed is released by its last mount
                images.unmount(self.root / thin_uid)
        self._pool.open()
        if not filesystems.is_mounted(target):
            target.mkdir(mode=0o700, exist_ok=True)
            filesystems.bind(self._pool.path(uid), target)

    def _grow(self, uid: str, size_bytes: int, in_use: bool) -> None:
        """Grows a volume's image and file system, or moves an unused thin volume out of the pool."""
        with self._locks[uid]:
            if (record := self._records.get(uid)).filesystem == filesystems.PLAIN:
                self._records.write(uid, replace(record, stated_bytes=size_bytes))
                return
            if record.filesystem == filesystems.POOL:
                if in_use:
                    self._stated_bytes[uid] = size_bytes
                    raise OSError(errno.EBUSY, _AT_RESTART)
                self._leave_pool(uid, size_bytes)
                return
            image = self.directory(uid) / _IMAGE
            if size_bytes > image.stat().st_size:
                self._reserve(image, size_bytes)
            self._grow_filesystem(uid, self._records.get(uid), may_unmount=not in_use)

    def _grow_filesystem(self, uid: str, record: Record, *, may_unmount: bool) -> None:
        """Grows the file system to the size of the image."""
        directory = self.root / uid
        size_bytes = (directory / _IMAGE).stat().st_size
        self._mount(uid, record)
        with loop.attached(directory / _IMAGE) as device:
            loop.refresh_size(device)
            try:
                filesystems.grow_mounted(record.filesystem, device, directory / _MOUNT)
            except OSError as error:
                if record.filesystem != filesystems.EXT4:
                    raise
                if may_unmount:
                    with contextlib.suppress(OSError):
                        filesystems.unmount(directory / _MOUNT)
                        (directory / _MOUNT).rmdir()  # unmounts the copies that other mount namespaces inherited
                try:
                    if loop.is_mounted(device):
                        remedy = "it grows when its replicas are restarted (cloudlessctl rollout restart)"
                        raise OSError(
                            errno.EBUSY, f"cannot grow while in use, so {remedy}: {_describe_error(error)}"
                        ) from None
                    filesystems.grow_unmounted(device)
                finally:
                    self._mount(uid, record)
        self._records.write(uid, replace(record, size_bytes=size_bytes))

    def _reserve(self, image: Path, size_bytes: int) -> None:
        """Allocates the image up to this size, if there is space for it. Raises OSError."""
        more_bytes = size_bytes - image.stat().st_size
        if image.is_symlink():
            other_disks.reserve(image, size_bytes, partly=more_bytes < size_bytes)
            return
        self._check_space(more_bytes)
        with self._pool.yielding(more_bytes):
            images.allocate(image, size_bytes)

    def _check_space(self, more_bytes: int) -> None:
        """Checks that there is space for this many more bytes, counting thin volumes by their usage."""
        thin_bytes = sum(self._usage.used_bytes.get(uid, 0) for uid in self._records.thin_uids())
        self._space.check(more_bytes, thin_bytes=thin_bytes, pool_free_bytes=self._pool.free_bytes())

    def directory(self, uid: str) -> Path:
        """Returns the volume's directory on the node's own disk. Raises OSError."""
        return self._records.directory(uid)


def _forget_rounds(directory: Path) -> None:
    """Deletes the record of the received round. That must be durable before the files change, because a source would
    otherwise send only what differs from that round."""
    doomed = directory / f"{_UNFINISHED}{images.RECEIVED}"
    remove_tree(doomed, ignore_errors=True)
    if (directory / images.RECEIVED).exists():
        (directory / images.RECEIVED).rename(doomed)
        sync_directory(directory)
        remove_tree(doomed)


def _describe_error(error: OSError) -> str:
    cause = error.strerror or str(error)
    return f"{error.filename}: {cause}" if error.filename else cause
