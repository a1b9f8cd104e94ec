"""Creates, mounts, grows and deletes the persistent volumes below one directory.

    UID/volume.json   namespace, name, file system, size and epoch
    UID/disk.img      the file system; all its blocks are allocated, so a volume never competes for the node's disk
    UID/mount/        where it is mounted, from the first scan until it is deleted
    UID/mount/data/   the part that containers see; the agent's own files and lost+found are beside it
    UID/mapped/       for each replica with a user namespace, `data` with mapped owners
    UID/restoring     exists while the files are not those of a whole snapshot; the volume cannot be opened
    UID/restored      the digest of the snapshot that the files equal, until the volume is opened

A directory is named by its uid only once the volume is complete, and is renamed before anything is deleted.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import fcntl
import json
import os
import re
import shutil
import struct
import threading
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Final

import structlog

from cloudless.agent.core.volumes import VOLUME_MISSING, VOLUME_RESTORING, VOLUME_UNAVAILABLE, StoredVolume
from cloudless.agent.volumes import filesystems, loop
from cloudless.core.model import AssignedVolume
from cloudless.core.syntax.quantity import format_bytes
from cloudless.errors import FailedPrecondition
from cloudless.host import linux
from cloudless.host.files import make_private_directory, sync_directory, write_private

log = structlog.get_logger(__name__)

DIRECTORY: Final = "persistent"  # in the agent's data directory
NEW_ROOT_MODE: Final = 0o777  # any user of a container can write to a new volume
_RECORD, _IMAGE, _MOUNT, _DATA, _MAPPED = "volume.json", "disk.img", "mount", "data", "mapped"
_RESTORING, _RESTORED = "restoring", "restored"
INCOMPLETE: Final = "incomplete"  # marker beside the data: the volume is only the advance copy of a move
IMPORTING: Final = "importing"  # marker beside the data: an import has not ended; see `imports`
_UNFINISHED: Final = ".unfinished-"
_UID: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,127}")
_MIB: Final = 2**20
_MOUNT_RETRY_SCANS: Final = 60
_RESERVE_INTERVAL_S: Final = 60.0
_FS_IOC_SETFLAGS: Final = 0x4000_6602 | struct.calcsize("l") << 16
_FS_NOCOW_FL: Final = 0x0080_0000


@dataclass(frozen=True, slots=True)
class _Record:
    namespace: str
    name: str
    filesystem: str
    size_bytes: int  # the file system's size; the image is larger during growth
    epoch: int = 0


class VolumeStore:
    """Implements VolumeDisk. Methods that are not async block; all may be called from several threads.

    Volumes take at most `lent_bytes()` together, and leave `floor_bytes` of the disk free (0: a tenth, at most 2 GiB,
    which is twice the default threshold of disk pressure)."""

    sample_interval_s = 0.25  # a volume without a size must grow before a fast writer has filled it

    def __init__(self, data_dir: Path, *, floor_bytes: int = 0) -> None:
        self.root = Path(os.path.realpath(data_dir)) / DIRECTORY
        self.lent_bytes: Callable[[], int] = lambda: 2**63
        self._floor_bytes = floor_bytes
        self._locks: defaultdict[str, threading.RLock] = defaultdict(threading.RLock)
        self._records: dict[str, _Record] = {}
        self._reserve_at_s: dict[str, float] = {}
        self._failed: dict[str, tuple[str, int]] = {}  # by uid: the mount error, and scans left until a retry

    async def scan(self) -> Sequence[StoredVolume]:
        return await asyncio.to_thread(self._scan)

    async def create(self, volume: AssignedVolume) -> None:
        await asyncio.to_thread(self._create, volume)

    async def record_epoch(self, uid: str, epoch: int) -> None:
        def record() -> None:
            with self._locks[uid]:
                self._write(uid, replace(self._record(uid), epoch=epoch))

        await asyncio.to_thread(record)

    async def grow(self, uid: str, size_bytes: int, *, in_use: bool) -> None:
        await asyncio.to_thread(self._grow, uid, size_bytes, in_use)

    async def delete(self, uid: str) -> None:
        await asyncio.to_thread(self.remove, uid)

    def uids(self) -> list[str]:
        """Raises OSError."""
        try:
            return sorted(name for name in os.listdir(self.root) if _UID.fullmatch(name))
        except FileNotFoundError:
            return []

    def describe(self, uid: str) -> str:
        """The volume's namespace and name, or its uid if its record is unreadable."""
        with contextlib.suppress(OSError):
            record = self._record(uid)
            return f"{record.namespace}/{record.name}"
        return uid

    def open(self, uid: str, *, name: str) -> Path:
        """The directory that containers see, mounted. Its parent is for the caller's own files. Raises
        FailedPrecondition (VolumeMissing, VolumeRestoring, VolumeUnavailable)."""
        try:
            with self._locks[uid]:
                directory = self._directory(uid)
                if not directory.exists():
                    raise FailedPrecondition(f"volume {name} is missing from this node's disk", reason=VOLUME_MISSING)
                record = self._record(uid)
                _mount(directory, record)
                if (directory / _RESTORING).exists() or (directory / _MOUNT / INCOMPLETE).exists():
                    raise FailedPrecondition(
                        f"volume {name} is only partly restored from its snapshot",
                        reason=VOLUME_RESTORING,
                        remedy="restore it again",
                    )
                (directory / _RESTORED).unlink(missing_ok=True)
                if (directory / _IMAGE).stat().st_size > record.size_bytes:
                    with contextlib.suppress(OSError):  # `grow` reports the error
                        self._grow_filesystem(uid, record, may_unmount=True)
                    _mount(directory, record)
                return directory / _MOUNT / _DATA
        except OSError as error:
            raise FailedPrecondition(f"cannot open volume {name}: {_cause(error)}", reason=VOLUME_UNAVAILABLE) from None

    @contextlib.asynccontextmanager
    async def pinned(self, uid: str, *, name: str) -> AsyncIterator[Path]:
        """As `open`, and keeps the volume mounted: growth may unmount a volume in which nothing is open."""

        def pin() -> tuple[Path, contextlib.AbstractContextManager[object]]:
            with self._locks[uid]:
                data = self.open(uid, name=name)
                return data, os.scandir(data)  # unlike a bare descriptor, this closes if the caller was cancelled

        data, handle = await asyncio.to_thread(pin)
        with handle:
            yield data

    def begin_restore(self, uid: str, digest: str) -> Path | None:
        """The volume's mount point; None if the volume already has this snapshot. Raises OSError."""
        with self._locks[uid]:
            directory = self._directory(uid)
            with contextlib.suppress(FileNotFoundError):
                if not (directory / _RESTORING).exists() and (directory / _RESTORED).read_text() == digest:
                    return None
            write_private(directory / _RESTORING, b"")
            _mount(directory, self._record(uid))
            return directory / _MOUNT

    def finish_restore(self, uid: str, digest: str) -> None:
        """Raises OSError."""
        with self._locks[uid]:
            directory = self._directory(uid)
            write_private(directory / _RESTORED, digest.encode())
            (directory / _RESTORING).unlink()
            sync_directory(directory)

    def mounts(self) -> list[Path]:
        """The mount point of each volume, whether or not it is mounted."""
        return sorted(self.root.glob(f"*/{_MOUNT}"))

    def mapped(self, uid: str, replica_id: str) -> Path:
        """Where to mount the volume with a replica's own ids. It is outside the replica's directories, which are
        removed recursively."""
        return self._directory(uid) / _MAPPED / replica_id

    def release_mapped(self, *, keep: Callable[[str], bool]) -> None:
        """Unmounts `mapped` of each replica id that is not to be kept. Raises OSError."""
        for target in self.root.glob(f"*/{_MAPPED}/*"):
            if not keep(target.name):
                filesystems.unmount(target, detach=True)
                with contextlib.suppress(FileNotFoundError):
                    target.rmdir()

    def remove(self, uid: str) -> None:
        """Destroys a volume. Idempotent. Raises OSError."""
        with self._locks[uid]:
            directory, doomed = self._directory(uid), self.root / f"{_UNFINISHED}{uid}"
            _remove(doomed)
            if directory.exists():
                directory.rename(doomed)
                sync_directory(self.root)
                _remove(doomed)
            self._records.pop(uid, None)
            self._failed.pop(uid, None)

    def remove_all(self) -> None:
        """Destroys every volume. Raises OSError."""
        self.unmount_all()
        if self.root.exists():
            shutil.rmtree(self.root)

    def unmount_all(self) -> None:
        """Keeps the data. The loop devices detach themselves. Raises OSError."""
        if self.root.is_dir():
            for directory in self.root.iterdir():
                _unmount(directory)

    def _scan(self) -> list[StoredVolume]:
        # Only `create` and `delete` leave such directories, and their caller does not scan meanwhile.
        for leftover in self.root.glob(f"{_UNFINISHED}*"):
            with contextlib.suppress(OSError):
                _remove(leftover)
        return [self._examine(uid) for uid in self.uids()]

    def _examine(self, uid: str) -> StoredVolume:
        found, directory = StoredVolume(uid), self.root / uid
        with self._locks[uid]:
            try:
                record = self._record(uid)
                found = StoredVolume(uid, record.namespace, record.name, record.size_bytes, epoch=record.epoch)
                cause, scans = self._failed.pop(uid, ("", 0))
                if scans:  # a mount that fails can take long and fills the kernel's log
                    self._failed[uid] = cause, scans - 1
                    return replace(found, error=cause)
                _mount(directory, record)
                usage = os.statvfs(directory / _MOUNT)
                found = replace(found, importing=(directory / _MOUNT / IMPORTING).exists())
            except OSError as error:
                self._failed[uid] = _cause(error), _MOUNT_RETRY_SCANS
                log.error("volume.unavailable", uid=uid, cause=_cause(error))
                return replace(found, error=_cause(error))
            self._keep_reserved(uid)
        # Usage is rounded, so that a change of a few bytes causes no report.
        return replace(found, used_bytes=record.size_bytes - usage.f_bavail * usage.f_frsize // _MIB * _MIB)

    def _keep_reserved(self, uid: str) -> None:
        """Refills the holes left by fstrim or by copying the data directory. Rate-limited, as ZFS cannot fill them."""
        if time.monotonic() < self._reserve_at_s.get(uid, 0.0):
            return
        self._reserve_at_s[uid] = time.monotonic() + _RESERVE_INTERVAL_S
        with contextlib.suppress(OSError):
            image = (self.root / uid / _IMAGE).stat()
            if image.st_blocks * 512 < image.st_size:
                _allocate(self.root / uid / _IMAGE, image.st_size)

    def _create(self, volume: AssignedVolume) -> None:
        with self._locks[volume.uid]:
            directory, partial = self._directory(volume.uid), self.root / f"{_UNFINISHED}{volume.uid}"
            if directory.exists():
                return
            if cause := filesystems.why_unavailable():
                raise OSError(errno.ENOTSUP, cause)
            make_private_directory(self.root)
            _remove(partial)
            self._check_space(volume.size_bytes)
            record = _Record(volume.namespace, volume.name, filesystems.choose(volume.size_bytes), volume.size_bytes)
            try:
                _format(partial, record)
                if volume.restoring:
                    write_private(partial / _RESTORING, b"")
                if volume.importing:
                    write_private(partial / _MOUNT / IMPORTING, b"")
                partial.rename(directory)
            except OSError:
                _remove(partial)
                raise
            sync_directory(self.root)
            sync_directory(self.root.parent)

    def _grow(self, uid: str, size_bytes: int, in_use: bool) -> None:
        with self._locks[uid]:
            image = self._directory(uid) / _IMAGE
            if (more_bytes := size_bytes - image.stat().st_size) > 0:
                self._check_space(more_bytes)
                _allocate(image, size_bytes)
            self._grow_filesystem(uid, self._record(uid), may_unmount=not in_use)

    def _grow_filesystem(self, uid: str, record: _Record, *, may_unmount: bool) -> None:
        """Grows the file system to the size of the image."""
        directory = self.root / uid
        size_bytes = (directory / _IMAGE).stat().st_size
        _mount(directory, record)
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
                try:
                    if loop.is_mounted(device):
                        remedy = "it grows when its replicas are restarted (cloudlessctl rollout restart)"
                        raise OSError(errno.EBUSY, f"cannot grow while in use, so {remedy}: {_cause(error)}") from None
                    filesystems.grow_unmounted(device)
                finally:
                    _mount(directory, record)
        self._write(uid, replace(record, size_bytes=size_bytes))

    def _check_space(self, more_bytes: int) -> None:
        taken_bytes = sum(image.stat().st_size for image in self.root.glob(f"*/{_IMAGE}"))
        if taken_bytes + more_bytes > (lent_bytes := self.lent_bytes()):
            raise OSError(
                errno.EDQUOT,
                f"the node's owner lends {format_bytes(lent_bytes)} for volumes, and {format_bytes(taken_bytes)} is "
                "taken (cloudless-agent owner set --disk)",
            )
        disk = os.statvfs(self.root)
        floor_bytes = self._floor_bytes or min(2 * 2**30, disk.f_blocks * disk.f_frsize // 10)
        if more_bytes > (spare_bytes := max(0, disk.f_bavail * disk.f_frsize - floor_bytes) // _MIB * _MIB):
            raise OSError(
                errno.ENOSPC,
                f"it needs {format_bytes(more_bytes)} more, and the node's disk can spare {format_bytes(spare_bytes)}",
            )

    def _directory(self, uid: str) -> Path:
        if not _UID.fullmatch(uid):
            raise OSError(errno.EINVAL, f"{uid!r:.80} is not a volume uid")
        return self.root / uid

    def _record(self, uid: str) -> _Record:
        if uid not in self._records:
            path = self._directory(uid) / _RECORD
            try:
                fields = json.loads(path.read_bytes())
                namespace, name, kind = (str(fields[key]) for key in ("namespace", "name", "filesystem"))
                if kind not in (filesystems.XFS, filesystems.EXT4):
                    raise ValueError(kind)
                self._records[uid] = _Record(namespace, name, kind, int(fields["size_bytes"]), int(fields["epoch"]))
            except (ValueError, LookupError, TypeError):
                raise OSError(errno.EINVAL, f"{path} is damaged") from None
        return self._records[uid]

    def _write(self, uid: str, record: _Record) -> None:
        write_private(self.root / uid / _RECORD, json.dumps(asdict(record)).encode())
        self._records[uid] = record


def _format(directory: Path, record: _Record) -> None:
    directory.mkdir(mode=0o700)
    image, data = directory / _IMAGE, directory / _MOUNT / _DATA
    with image.open("xb") as file, contextlib.suppress(OSError):
        # A copy-on-write file system (btrfs) would need new blocks for each write, despite preallocation.
        fcntl.ioctl(file, _FS_IOC_SETFLAGS, struct.pack("l", _FS_NOCOW_FL))
    _allocate(image, record.size_bytes)
    filesystems.make(record.filesystem, image)
    _allocate(image, record.size_bytes)  # mkfs may zero a range by punching a hole
    _mount(directory, record, new=True)
    data.mkdir()
    data.chmod(NEW_ROOT_MODE)
    linux.sync_filesystem(str(data))
    write_private(directory / _RECORD, json.dumps(asdict(record)).encode())


def _allocate(image: Path, size_bytes: int) -> None:
    with image.open("r+b", buffering=0) as file:
        before_bytes = os.fstat(file.fileno()).st_size
        try:
            linux.allocate(file.fileno(), 0, size_bytes)
        except OSError as error:
            file.truncate(before_bytes)
            message = f"cannot reserve {format_bytes(size_bytes)} on the disk: {error.strerror}"
            raise OSError(error.errno, message) from None
        os.fsync(file.fileno())


def _mount(directory: Path, record: _Record, *, new: bool = False) -> None:
    """Idempotent. A file system that an I/O error has shut down is mounted again, once its containers have released
    it."""
    target = directory / _MOUNT
    if filesystems.is_mounted(target):
        if _is_writable(target / _DATA):
            return
        filesystems.unmount(target, detach=True)
    target.mkdir(mode=0o700, exist_ok=True)
    with loop.attached(directory / _IMAGE) as device:
        if not new and not loop.is_mounted(device):
            filesystems.check(record.filesystem, device)
        filesystems.mount(record.filesystem, device, target)
    if not new and not _is_writable(target / _DATA):
        raise OSError(errno.EIO, "its file system has failed; see the node's kernel log")


def _is_writable(data: Path) -> bool:
    try:
        return data.is_dir() and not os.statvfs(data).f_flag & os.ST_RDONLY
    except OSError:
        return False


def _unmount(directory: Path) -> None:
    for target in (*directory.glob(f"{_MAPPED}/*"), directory / _MOUNT):
        filesystems.unmount(target, detach=True)


def _remove(directory: Path) -> None:
    if directory.exists():
        _unmount(directory)
        shutil.rmtree(directory)


def _cause(error: OSError) -> str:
    cause = error.strerror or str(error)
    return f"{error.filename}: {cause}" if error.filename else cause
