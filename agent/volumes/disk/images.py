"""Allocates and mounts the image file in a directory. Every function blocks and raises OSError."""

import contextlib
import errno
import fcntl
import os
import struct
from pathlib import Path
from typing import Final

from cloudless.agent.volumes.disk import filesystems, loop
from cloudless.agent.volumes.disk.health import FileSystemFailed
from cloudless.agent.volumes.disk.health import is_writable as is_writable
from cloudless.core.syntax.quantity import format_bytes
from cloudless.host import linux
from cloudless.host.trees import remove_tree

IMAGE, MOUNT, DATA, MAPPED = "disk.img", "mount", "data", "mapped"
POOL: Final = ".pool"  # beside the directories of the volumes
RECEIVED: Final = "received"
IMPORTING: Final = "importing"  # marker beside the data: an import has not ended; see `imports`
OWN: Final = "own"  # a thin volume's new file system, while it gets one
_FS_IOC_SETFLAGS: Final = 0x4000_6602 | struct.calcsize("l") << 16
_FS_NOCOW_FL: Final = 0x0080_0000


def create(directory: Path) -> Path:
    """Makes the directory, and returns its empty image."""
    directory.mkdir(mode=0o700)
    with (directory / IMAGE).open("xb") as file, contextlib.suppress(OSError):
        # A copy-on-write file system (btrfs) would need new blocks for each write, despite preallocation.
        fcntl.ioctl(file, _FS_IOC_SETFLAGS, struct.pack("l", _FS_NOCOW_FL))
    return directory / IMAGE


def allocate(image: Path, size_bytes: int, *, start: int = 0) -> None:
    """Reserves disk blocks in the existing image and syncs it; a failure restores its length."""
    with image.open("r+b", buffering=0) as file:
        before_bytes = os.fstat(file.fileno()).st_size
        try:
            linux.allocate(file.fileno(), start, size_bytes)
        except OSError as error:
            file.truncate(before_bytes)
            message = f"cannot reserve {format_bytes(size_bytes)} on the disk: {error.strerror}"
            if error.errno == errno.EFBIG:
                message += "; a volume is one file, which has at most 16Ti on ext4, so use XFS for the agent's data"
            raise OSError(error.errno, message) from None
        os.fsync(file.fileno())


def mount(directory: Path, filesystem: str, *, new: bool = False, probe: str = DATA) -> None:
    """Mounts the directory's image. Idempotent. A file system that an I/O error has shut down is mounted again, once
    its containers have released it. `probe`: a directory that it has, unless it is `new`."""
    target = directory / MOUNT
    if has_failed := filesystems.is_mounted(target):
        if is_writable(target / probe):
            return
        unmount(directory)
    target.mkdir(mode=0o700, exist_ok=True)
    with loop.attached(directory / IMAGE) as device:
        if has_failed and loop.is_mounted(device):
            raise FileSystemFailed
        if not new and not loop.is_mounted(device):
            filesystems.check(filesystem, device)
        try:
            filesystems.mount(filesystem, device, target)
        except OSError as error:
            if error.errno == errno.EBUSY and not new:  # a container still has it, read-only
                raise FileSystemFailed from error
            raise
    if not new and not is_writable(target / probe):
        raise FileSystemFailed


def unmount(directory: Path) -> None:
    """Lazily unmounts the directory's mapped mounts and then its image."""
    for target in (*directory.glob(f"{MAPPED}/*"), directory / MOUNT):
        filesystems.unmount(target, detach=True)


def remove(directory: Path) -> None:
    """Unmounts the image and deletes the whole directory, if it exists."""
    if directory.exists():
        unmount(directory)
        remove_tree(directory)
