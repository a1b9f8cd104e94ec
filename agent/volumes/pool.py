"""Manages the file system that the thin volumes of a node share, each as a directory (ADR 0059).

    pool.json            the version of this layout; a pool without the file has format 1
    disk.img             XFS; allocated on the node's disk except for the ballast
    mount/ballast        see `ballast`
    mount/volumes/UID/   what other volumes have at the root of their own file system

A thread keeps headroom free, ahead of the writers, and returns the rest to the node's disk. It needs no coordinator.
"""

import contextlib
import errno
import json
import os
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

import structlog

from cloudless.agent.volumes.disk import ballast, filesystems, images, loop
from cloudless.host import linux
from cloudless.host.files import sync_directory, write_private
from cloudless.host.trees import remove_tree

log = structlog.get_logger(__name__)

DIRECTORY: Final = images.POOL
FORMAT: Final = 1
_FORMAT_FILE: Final = "pool.json"
_MIB: Final = 2**20
HEADROOM_BYTES: Final = 2048 * _MIB  # at least; a second of the fastest writer
OVERHEAD_BYTES: Final = 256 * _MIB  # the log, and the blocks that XFS keeps for itself
RETURN_AFTER_S: Final = 30.0  # since the last fast writer
_FIRST_BYTES: Final = 8192 * _MIB  # fixes the size of an allocation group, of which a large pool must not have too many
_STEP_BYTES: Final = 128 * _MIB
_SHORT_BYTES: Final = 512 * _MIB
_INTERVAL_S, _RETRY_S, _REPAIR_INTERVAL_S = 0.1, 1.0, 60.0


class Pool:
    """Creates, mounts and resizes the pool of thin volumes. `room_bytes(capacity)`: by how much a pool of this capacity
    may grow; negative if it has too much. Methods block, raise OSError, and may be called from several threads."""

    def __init__(self, directory: Path, room_bytes: Callable[[int], int]) -> None:
        self.directory = directory
        self.is_short = False  # little is free, and the node has no more
        self._room_bytes = room_bytes
        self._image, self._mount = directory / images.IMAGE, directory / images.MOUNT
        self._volumes, self._ballast = self._mount / "volumes", self._mount / "ballast"
        self._lock = threading.RLock()  # held while the pool's size changes
        self._keeper: threading.Thread | None = None
        self._blocks = 0  # of the image, after the last change
        self._repair_at_s = self._busy_until_s = 0.0

    def path(self, uid: str) -> Path:
        return self._volumes / uid

    def format(self) -> None:
        """Creates the pool, with nothing free. Atomic."""
        partial = self.directory.with_name(f"{self.directory.name}.partial")
        images.remove(partial)
        image, mount = images.create(partial), partial / images.MOUNT
        try:
            write_private(partial / _FORMAT_FILE, json.dumps({"format": FORMAT}).encode())
            os.truncate(image, _FIRST_BYTES)
            filesystems.make(filesystems.POOL, image)
            images.mount(partial, filesystems.POOL, new=True)
            (mount / self._volumes.name).mkdir(mode=0o700)
            (mount / self._ballast.name).touch(mode=0o600)
            with ballast.opened(image, mount / self._ballast.name) as weight:
                weight.add(_FIRST_BYTES)
                weight.repair()
            linux.sync_filesystem(str(mount))
            partial.rename(self.directory)
        except OSError:
            images.remove(partial)
            raise
        sync_directory(self.directory.parent)

    def open(self) -> None:
        """Mounts the pool and starts to keep its headroom. Idempotent."""
        if self._keeper is not None and images.is_writable(self._volumes):
            return
        with self._lock:
            self._check_format()
            images.mount(self.directory, filesystems.POOL, probe=self._volumes.name)
            self._repair()
            with contextlib.suppress(OSError):  # the files must be readable anyway; the thread logs the cause
                self.adjust()
            if self._keeper is None:
                self._keeper = threading.Thread(target=self._keep, name="volume-pool", daemon=True)
                self._keeper.start()

    def close(self) -> None:
        """Unmounts the pool's file system."""
        with self._lock:
            self._keeper = None
            images.unmount(self.directory)

    def discard(self, uid: str) -> None:
        """Destroys a volume's files. Idempotent."""
        if not self.directory.exists():
            return
        self.open()
        if self.path(uid).exists():
            remove_tree(self.path(uid))
            sync_directory(self._volumes)

    def rename(self, uid: str, new_uid: str) -> None:
        """Gives a volume's directory in the pool a new uid. Idempotent."""
        self.open()
        if self.path(uid).exists():
            self.path(uid).rename(self.path(new_uid))
            sync_directory(self._volumes)

    def remove_if_empty(self) -> None:
        """Unmounts and deletes the pool if it is open and holds no volume."""
        with self._lock:
            if self._keeper is not None and not os.listdir(self._volumes):
                self.close()
                doomed = self.directory.rename(self.directory.with_name(f"{self.directory.name}.partial"))
                remove_tree(doomed)

    def free_bytes(self) -> int:
        """Returns the pool's free space, or 0 if it is not mounted."""
        try:
            usage = os.statvfs(self._volumes)
        except OSError:
            return 0
        return usage.f_bavail * usage.f_frsize

    def growth_bytes(self) -> int:
        """Returns by how much the pool may still grow; negative if it is too large."""
        return self._room_bytes(self._capacity_bytes())

    @contextlib.contextmanager
    def yielding(self, more_bytes: int) -> Iterator[None]:
        """Gives up as much headroom as the caller needs to allocate `more_bytes`, and takes none meanwhile."""
        with self._lock:
            if self.free_bytes():
                with ballast.opened(self._image, self._ballast) as weight:
                    if (lack_bytes := more_bytes - self._room_bytes(self._capacity_bytes())) > 0:
                        weight.add(lack_bytes + 2 * _MIB)
                self._blocks = self._image.stat().st_blocks
            yield

    def adjust(self) -> None:
        """Grows or shrinks the pool so that its free space equals the headroom, as far as the node's disk allows."""
        with self._lock:
            free, capacity, now_s = self.free_bytes(), self._capacity_bytes(), time.monotonic()
            busy = now_s < self._busy_until_s
            # A share of the data, because some applications stop when their file system is 90 % full.
            lack = max(HEADROOM_BYTES, (capacity - free) // 8) * (2 if busy else 1) - free
            more = min(lack, self._room_bytes(capacity)) // _MIB * _MIB if lack >= _STEP_BYTES else 0
            self.is_short = free + max(0, more) < _SHORT_BYTES
            if more > 0 or (lack <= -_STEP_BYTES and not busy):
                with ballast.opened(self._image, self._ballast) as weight:
                    if more > 0:
                        self._extend(weight, more)
                    else:
                        weight.add(-lack)
                self._blocks = self._image.stat().st_blocks

    def _check_format(self) -> None:
        """Raises OSError for a damaged or newer format. Call it before mounting, as opening changes the pool."""
        path = self.directory / _FORMAT_FILE
        try:
            found = int(json.loads(path.read_bytes())["format"])
        except FileNotFoundError:
            return
        except ValueError, LookupError, TypeError, OverflowError:
            raise OSError(errno.EINVAL, f"{path} is damaged; delete it unless a newer agent has run here") from None
        if found > FORMAT:
            raise OSError(errno.ENOTSUP, f"{path} has format {found}, which needs a newer agent; upgrade it")

    def _extend(self, weight: ballast.Ballast, more_bytes: int) -> None:
        """Adds free space by dropping ballast, and then by growing the image and its file system."""
        if dropped_bytes := min(more_bytes, weight.size_bytes):
            weight.drop(dropped_bytes)
        if more_bytes > dropped_bytes:
            # From the file system's size, not the image's, so that repeated failures do not take ever more disk.
            wanted = self._capacity_bytes() + filesystems.POOL_LOG_BYTES + more_bytes - dropped_bytes
            if wanted > (size := os.fstat(weight.image).st_size):
                images.allocate(self._image, wanted, start=size)
            with loop.attached(self._image) as device:
                loop.refresh_size(device)
                filesystems.grow_mounted(filesystems.POOL, device, self._mount)

    def _repair(self) -> None:
        """Reallocates the holes in the image. If the node's disk is full, turns the free space into ballast."""
        with ballast.opened(self._image, self._ballast) as weight:
            try:
                weight.repair()
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
                if weight.lacks_blocks():  # writers get ENOSPC, not an I/O error
                    weight.add(self.free_bytes())
                    with contextlib.suppress(OSError):
                        weight.repair()
        self._blocks, self._repair_at_s = self._image.stat().st_blocks, time.monotonic() + _REPAIR_INTERVAL_S

    def _capacity_bytes(self) -> int:
        """Returns the total size of the pool's file system, less its ballast file."""
        usage = os.statvfs(self._volumes)
        return usage.f_blocks * usage.f_frsize - self._ballast.stat().st_size

    def _keep(self) -> None:
        """Resizes and repairs the pool periodically, until it is closed or unmounted."""
        used_before, told = 2**63, ""
        while True:
            with self._lock:
                if self._keeper is not threading.current_thread():
                    return
                try:
                    used = self._capacity_bytes() - self.free_bytes()
                    if used - used_before > _STEP_BYTES // 4:
                        self._busy_until_s = time.monotonic() + RETURN_AFTER_S
                    image, used_before = self._image.stat(), used
                    sparse = image.st_blocks * 512 < image.st_size - self._ballast.stat().st_size
                    # fstrim makes holes. The second test is rate-limited, as ZFS cannot fill them.
                    if sparse and (image.st_blocks < self._blocks or time.monotonic() > self._repair_at_s):
                        self._repair()
                    self.adjust()
                    told = ""
                except FileNotFoundError:  # something else has unmounted it; the next scan opens it again
                    self._keeper = None
                    return
                except OSError as error:
                    if told != (told := str(error)):
                        log.error("volume_pool.resize_failed", cause=told)
                    self.is_short = True
            time.sleep(_RETRY_S if told else _INTERVAL_S)
