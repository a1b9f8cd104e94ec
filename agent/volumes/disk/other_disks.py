"""Keeps a volume's image on another disk of the node. Every function blocks and raises OSError.

    UID/disk.json                             the directory on that disk, and its anchor
    UID/disk.img                              a link to the image
    DISK/cloudless-volumes/UID/disk.img       the image
    DISK/cloudless-volumes/UID/name           namespace/name, for an owner who has only this disk left

`directory` is always the volume's directory on the node's own disk.
"""

import contextlib
import errno
import json
import os
import stat
from dataclasses import asdict
from pathlib import Path
from typing import Final

from cloudless.agent.volumes import anchors
from cloudless.agent.volumes.access import Access, required
from cloudless.agent.volumes.anchors import Anchor
from cloudless.agent.volumes.disk import images
from cloudless.core.model import AssignedVolume
from cloudless.core.storage.volume_locations import DISK_DIRECTORY
from cloudless.core.syntax.quantity import format_bytes
from cloudless.errors import FailedPrecondition
from cloudless.host.files import sync_directory, write_private
from cloudless.host.trees import remove_tree

_RECORD: Final = "disk.json"
_FORMAT: Final = 1
# A server that is away would block every volume of the node, and FAT has neither owners nor large files.
_UNSUITABLE: Final = ("nfs", "cifs", "smb", "fuse", "9p", "ceph", "vfat", "exfat", "msdos")
_FLOOR_BYTES: Final = 2**30  # stays free, or a hundredth of the disk if that is less
_MIB: Final = 2**20


def create(directory: Path, volume: AssignedVolume, access: Access | None) -> Path:
    """Makes the directory, and returns the link to its empty image."""
    if (kind := anchors.containing(volume.disk).type).startswith(_UNSUITABLE):
        raise OSError(errno.ENOTSUP, f"{volume.disk} is on {kind}; use a Linux file system, or a directory volume")
    try:
        real = Path(required(access).volume_path(f"{volume.disk}/{DISK_DIRECTORY}", writes=True, is_home=True))
    except FailedPrecondition as error:
        raise OSError(errno.EPERM, str(error)) from None
    disk, uid, name = str(real.parent), volume.uid, f"{volume.namespace}/{volume.name}"
    with anchors.opened(disk, None) as (descriptor, anchor):
        if os.fstat(descriptor).st_dev == directory.parent.stat().st_dev:
            raise anchors.Absent(f"{disk} is on the disk of the agent's data; mount the other disk there")
        with contextlib.suppress(FileExistsError):
            os.mkdir(DISK_DIRECTORY, 0o700, dir_fd=descriptor)
        found = os.lstat(DISK_DIRECTORY, dir_fd=descriptor)
    home = Path(disk, DISK_DIRECTORY, uid)
    if not stat.S_ISDIR(found.st_mode) or found.st_uid != os.geteuid() or found.st_mode & 0o022:
        raise OSError(errno.EPERM, f"{home.parent} must be a directory that only root can write to")
    directory.mkdir(mode=0o700)
    record = {"format": _FORMAT, "path": str(home), "anchor": asdict(anchor)}
    write_private(directory / _RECORD, json.dumps(record).encode())
    (directory / images.IMAGE).symlink_to(images.create(home))
    write_private(home / "name", f"{name}\n".encode())
    for parent in (home.parent, home.parent.parent):
        sync_directory(parent)
    return directory / images.IMAGE


def is_used_by(directory: Path) -> bool:
    """Returns whether the volume's directory has a record of an image on another disk."""
    return (directory / _RECORD).exists()


def require(directory: Path) -> None:
    """Raises Absent if the volume is on another disk, and that is not there."""
    if is_used_by(directory):
        home, anchor = _read(directory)
        with anchors.opened(str(home.parent.parent), anchor), anchors.opened(str(home), anchor):
            pass


def reserve(image: Path, size_bytes: int, *, partly: bool) -> None:
    """Grows the image to `size_bytes`, or with `partly` by what its disk can spare if that is less."""
    disk, present_bytes = os.statvfs(image), image.stat().st_size
    floor_bytes = min(_FLOOR_BYTES, disk.f_blocks * disk.f_frsize // 100)
    spare_bytes = max(0, disk.f_bavail * disk.f_frsize - floor_bytes) // _MIB * _MIB
    if size_bytes - present_bytes > spare_bytes and not (partly and spare_bytes >= 64 * _MIB):
        needed = format_bytes(size_bytes - present_bytes)
        raise OSError(errno.ENOSPC, f"it needs {needed} more, and its disk can spare {format_bytes(spare_bytes)}")
    images.allocate(image, min(size_bytes, present_bytes + spare_bytes))


def remove(directory: Path) -> None:
    """Destroys the image, if it is on another disk. Idempotent. Raises Absent."""
    if is_used_by(directory):
        home, anchor = _read(directory)
        with anchors.opened(str(home.parent.parent), anchor):
            if home.exists():
                remove_tree(home)
            with contextlib.suppress(OSError):
                home.parent.rmdir()


def homes(root: Path) -> list[str]:
    """Returns the directories on other disks that hold the volumes of `root`."""
    found = set()
    for link in root.glob(f"*/{_RECORD}"):
        with contextlib.suppress(OSError):
            found.add(str(_read(link.parent)[0].parent))
    return sorted(found)


def _read(directory: Path) -> tuple[Path, Anchor]:
    """Returns the image's directory on the other disk and that disk's anchor, from the record."""
    path = directory / _RECORD
    try:
        fields = json.loads(path.read_bytes())
        if fields["format"] > _FORMAT:
            raise OSError(errno.ENOTSUP, f"{path} needs a newer agent; upgrade it")
        if (home := Path(fields["path"])).parent.name != DISK_DIRECTORY:
            raise ValueError(home)
        return home, Anchor(**fields["anchor"])
    except ValueError, LookupError, TypeError:
        raise OSError(errno.EINVAL, f"{path} is damaged") from None
