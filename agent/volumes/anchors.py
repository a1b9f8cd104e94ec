"""Tells whether the disk that held a path is still mounted there. Every function blocks and raises OSError.

An empty mount point looks like any directory, so the file system is remembered when a path is first used.
"""

import contextlib
import errno
import fcntl
import os
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

from cloudless.core.nodes.host_access import is_within

FSTAB: Final = Path("/etc/fstab")
_OCTAL: Final = re.compile(r"\\([0-7]{3})")
_DIRECTORY: Final = os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
_FS_IOC_GETFSUUID: Final = 0x8011_1500  # since Linux 6.9
_STABLE_FSID: Final = ("ext2", "ext3", "ext4", "btrfs", "zfs")  # the others derive it from the device's number


class Mount(NamedTuple):
    id: int
    point: str
    type: str


@dataclass(frozen=True, slots=True)
class Anchor:
    """Identifies a mounted file system. An id that its type or the kernel does not provide is empty."""

    point: str
    fsid: str = ""
    uuid: str = ""


class Absent(OSError):
    """The files are not at their place, so nothing may go on using them."""

    def __init__(self, message: str) -> None:
        super().__init__(errno.ENODEV, message)


def mounts() -> list[Mount]:
    """Lists the mounts from /proc. It asks no file system, so a dead server cannot block it."""
    found = []
    for line in os.fsdecode(Path("/proc/thread-self/mountinfo").read_bytes()).split("\n")[:-1]:
        fields = line.split(" ")
        found.append(Mount(int(fields[0]), _unescaped(fields[4]), fields[fields.index("-", 6) + 1]))
    return found


def is_mounted(path: Path) -> bool:
    """Returns whether the path itself is a mount point in the mount table."""
    return any(mount.point == str(path) for mount in mounts())


def containing(path: str) -> Mount:
    """Returns the mount that holds the path."""
    above = (mount for mount in reversed(mounts()) if is_within(path, mount.point))
    return max(above, key=lambda mount: len(mount.point), default=Mount(0, "/", ""))


@contextlib.contextmanager
def opened(path: str, anchor: Anchor | None) -> Iterator[tuple[int, Anchor]]:
    """Yields the directory, reached without following a link, and the anchor to remember. `anchor`: the remembered
    one; None at the first use. A disk that is mounted over the path later takes its place. Raises Absent."""
    with contextlib.ExitStack() as stack:
        try:
            descriptor = os.open("/", os.O_PATH | _DIRECTORY)
            stack.callback(os.close, descriptor)
            for part in Path(path).parts[1:]:
                descriptor = os.open(part, os.O_PATH | _DIRECTORY, dir_fd=descriptor)
                stack.callback(os.close, descriptor)
        except OSError as error:
            _require_mounted(path, containing(path).point, anchor)
            if error.errno == errno.ENOENT:
                raise Absent(f"{path} does not exist on the node; create it, or mount its disk") from None
            raise Absent(f"cannot open {path}: {error.strerror}") from None
        mount = containing(path)
        _require_mounted(path, mount.point, anchor)
        if _is_unplugged(os.fstat(descriptor).st_dev):
            raise Absent(f"the disk at {mount.point} was disconnected; connect it, and mount it again")
        found = Anchor("/") if mount.point == "/" else _identified(descriptor, mount)
        if anchor is not None and anchor.point == found.point and _differ(anchor, found):
            raise Absent(f"another disk is mounted at {found.point}; mount the earlier one, or create the volume again")
        yield descriptor, found


def _require_mounted(path: str, point: str, anchor: Anchor | None) -> None:
    """Raises Absent if the path belongs below a mount point at which nothing is mounted."""
    for expected in _configured() if anchor is None else [anchor.point]:
        if is_within(path, expected) and len(expected) > len(point):
            raise Absent(f"the disk of {path} is not mounted at {expected}; it is used again once it is")


def _configured() -> list[str]:
    """Returns the mount points of fstab(5), which reveal a disk that is missing already at the first use."""
    try:
        lines = [line.split() for line in os.fsdecode(FSTAB.read_bytes()).splitlines()]
    except OSError:
        return []
    return [_unescaped(fields[1]).rstrip("/") for fields in lines if len(fields) > 2 and not fields[0].startswith("#")]


def _identified(descriptor: int, mount: Mount) -> Anchor:
    """Returns a mount's anchor, with the file system's id or UUID if it has a stable one."""
    if mount.type in _STABLE_FSID:
        return Anchor(mount.point, fsid=f"{os.fstatvfs(descriptor).f_fsid:x}")
    if mount.type == "xfs":
        with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
            stack.callback(os.close, readable := os.open(".", _DIRECTORY, dir_fd=descriptor))
            return Anchor(mount.point, uuid=fcntl.ioctl(readable, _FS_IOC_GETFSUUID, bytes(17))[1:].hex())
    return Anchor(mount.point)


def _differ(one: Anchor, other: Anchor) -> bool:
    """Returns whether the fsids differ, or, if neither has one, whether two known UUIDs differ."""
    if one.fsid or other.fsid:
        return one.fsid != other.fsid
    return bool(one.uuid and other.uuid and one.uuid != other.uuid)


def _is_unplugged(device: int) -> bool:
    """Returns whether the block device is gone. A disk that is pulled stays mounted, and answers from the cache."""
    devices = Path("/sys/dev/block")
    return (
        bool(os.major(device))
        and devices.is_dir()
        and not (devices / f"{os.major(device)}:{os.minor(device)}").exists()
    )


def _unescaped(text: str) -> str:
    return _OCTAL.sub(lambda match: chr(int(match[1], 8)), text)
