"""Attaches image files to loop devices, each to at most one. Every function blocks and raises OSError.

Two devices on one file would mount its file system twice and corrupt it. The descriptor that a device is given holds an
exclusive flock, and the kernel keeps that descriptor for as long as the device is attached. The lock therefore outlives
the agent and holds in every mount namespace.
"""

import contextlib
import errno
import fcntl
import os
import stat
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Final

CONTROL: Final = "/dev/loop-control"
_SET_FD, _CLEAR_FD, _SET_STATUS, _GET_STATUS, _SET_CAPACITY = 0x4C00, 0x4C01, 0x4C04, 0x4C05, 0x4C07
_SET_DIRECT_IO, _SET_BLOCK_SIZE, _GET_FREE = 0x4C08, 0x4C09, 0x4C82
_AUTOCLEAR: Final = 4
_STATUS: Final = struct.Struct("=5Q4I64s64s32s2Q")  # struct loop_info64
BLOCK_BYTES: Final = 4096  # the largest sector size of disks, so that direct I/O works on all of them
_ATTEMPTS: Final = 64  # other programs compete for the same free device


@contextlib.contextmanager
def attached(image: Path) -> Iterator[str]:
    """Yields the device of `image`, and attaches one if needed. The device detaches itself once the context has ended
    and nothing has it mounted."""
    path, descriptor = _open_existing(image) or _attach(image)
    try:
        yield path
    finally:
        os.close(descriptor)


def is_mounted(device: str) -> bool:
    """Returns whether the device is mounted in any mount namespace."""
    try:
        os.close(os.open(device, os.O_RDONLY | os.O_EXCL | os.O_CLOEXEC))
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise
        return True
    return False


def refresh_size(device: str) -> None:
    """Makes the device as large as its file."""
    with open(device, "rb", buffering=0) as file:
        fcntl.ioctl(file, _SET_CAPACITY)


def _open_existing(image: Path) -> tuple[str, int] | None:
    """Returns the path and an open descriptor of the loop device that has this image, or None."""
    wanted = image.stat()
    for entry in Path("/sys/block").glob("loop*/loop/backing_file"):
        # Any device may be detached meanwhile. The directory part of the path depends on the mount namespace.
        with contextlib.suppress(OSError):
            if Path(entry.read_text().rstrip("\n")).name != image.name:
                continue
            path, descriptor = _open_device(entry.parent.parent.name)
            with contextlib.ExitStack() as stack:
                stack.callback(os.close, descriptor)
                status = _STATUS.unpack(fcntl.ioctl(descriptor, _GET_STATUS, bytes(_STATUS.size)))
                if status[:2] == (wanted.st_dev, wanted.st_ino):
                    stack.pop_all()
                    return path, descriptor
    return None


def _attach(image: Path) -> tuple[str, int]:
    """Locks the image, attaches it to a free loop device, and returns its path and descriptor."""
    with image.open("r+b", buffering=0) as file, open(CONTROL, "r+b", buffering=0) as control:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise OSError(errno.EBUSY, "its file is in use by another process") from None
        for _ in range(_ATTEMPTS):
            path, descriptor = _open_device(f"loop{_free_number(control.fileno())}")
            try:
                fcntl.ioctl(descriptor, _SET_FD, file.fileno())
                _configure(descriptor)
            except OSError as error:
                os.close(descriptor)
                if error.errno != errno.EBUSY:
                    raise
            else:
                return path, descriptor
    raise OSError(errno.EBUSY, "no loop device is free")


def probe() -> None:
    """Raises OSError unless this process can get a loop device."""
    with open(CONTROL, "r+b", buffering=0) as control:
        _free_number(control.fileno())


def _free_number(control: int) -> int:
    """Returns the number of an unused loop device."""
    try:
        return fcntl.ioctl(control, _GET_FREE)
    except OSError as error:
        raise OSError(error.errno, f"{CONTROL} gives no loop device: {error.strerror}") from None


def _configure(descriptor: int) -> None:
    """Sets autoclear, the block size and, if possible, direct I/O; detaches the device on failure."""
    try:
        fcntl.ioctl(descriptor, _SET_STATUS, _STATUS.pack(0, 0, 0, 0, 0, 0, 0, 0, _AUTOCLEAR, b"", b"", b"", 0, 0))
        fcntl.ioctl(descriptor, _SET_BLOCK_SIZE, BLOCK_BYTES)
    except OSError:
        fcntl.ioctl(descriptor, _CLEAR_FD)
        raise
    # Avoids a second copy in the page cache. Durability does not depend on it: the device turns a flush into an fsync.
    with contextlib.suppress(OSError):
        fcntl.ioctl(descriptor, _SET_DIRECT_IO, 1)


def _open_device(name: str) -> tuple[str, int]:
    """Returns the device's path and an open descriptor, creating its node in /dev if it is missing."""
    path = f"/dev/{name}"
    if not os.path.exists(path):  # the /dev of a container does not show devices that were added after its start
        major, minor = Path(f"/sys/block/{name}/dev").read_text().split(":")
        with contextlib.suppress(FileExistsError):
            os.mknod(path, stat.S_IFBLK | 0o600, os.makedev(int(major), int(minor)))
    return path, os.open(path, os.O_RDWR | os.O_CLOEXEC)
