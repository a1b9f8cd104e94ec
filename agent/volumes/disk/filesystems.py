"""Formats, checks, mounts and grows the file system of a volume. Every function blocks and raises OSError.

XFS is preferred: it allocates inodes on demand, and it grows while mounted with CAP_SYS_ADMIN alone. ext4 serves nodes
without XFS, and volumes too small for the XFS log. ext4 grows while mounted only if the agent has CAP_SYS_RESOURCE,
which containers and some virtual machines withhold.
"""

import contextlib
import errno
import functools
import os
import shutil
from pathlib import Path
from typing import Final

from cloudless.agent.rootless import host as host_network
from cloudless.agent.volumes import held_clones
from cloudless.agent.volumes.disk import loop
from cloudless.host import linux
from cloudless.host.commands import run_command

FEATURE: Final = "containerd.persistent-volumes"
XFS: Final = "xfs"
EXT4: Final = "ext4"
POOL: Final = "pool"  # XFS that thin volumes share
PLAIN: Final = "plain"  # none of its own: a directory on a node without root
POOL_LOG_BYTES: Final = 128 * 2**20
XFS_BYTES_MIN: Final = 512 * 2**20
_PROGRAMS: Final = {XFS: ("mkfs.xfs", "xfs_growfs"), EXT4: ("mkfs.ext4", "e2fsck", "resize2fs")}
_BLOCK: Final = str(loop.BLOCK_BYTES)
# By default, a page that is rewritten beside a clone reserves 32 blocks, for as long as its file is open. A database's
# volume then seems full, and gets no clones.
_CLONES: Final = ("-m", "reflink=1", "-d", "cowextsize=1")
# Discarding is disabled: it would punch holes into the image and release its reserved space.
_FORMAT: Final[dict[str, tuple[str, ...]]] = {
    XFS: ("mkfs.xfs", "-q", "-f", "-K", "-s", f"size={_BLOCK}", *_CLONES),
    EXT4: ("mkfs.ext4", "-q", "-F", "-j", "-m", "0", "-b", _BLOCK, "-i", "8192", "-E", "nodiscard,lazy_itable_init=0"),
}
# A reverse map would reserve 2 % of the pool.
_FORMAT[POOL] = (*_FORMAT[XFS], "-l", f"size={POOL_LOG_BYTES}", "-m", "rmapbt=0")
_XFS_GROUP_BYTES_MAX: Final = 2**40 - loop.BLOCK_BYTES
# Speculative preallocation reserves as much as a growing file has, for as long as it is open. A database then lacks the
# space for its clones.
_OPTIONS: Final = {XFS: b"allocsize=64k", EXT4: b"errors=remount-ro", POOL: b"allocsize=64k,nouuid"}
_MS_NOSUID, _MS_NODEV, _MS_BIND = 2, 4, 4096
_FSCK_CORRECTED: Final = (0, 1, 2)
_TIMEOUT_S: Final = 1800  # enough for a full check of a large volume on a memory card

_run = functools.partial(run_command, timeout_s=_TIMEOUT_S)


def why_unavailable() -> str:
    """Returns why this node cannot mount file systems for volumes, or an empty string if it can."""
    if os.geteuid() != 0:
        return "the agent does not run as root"
    if host_network.is_rootless():
        return "a rootless node cannot use loop devices"
    try:
        loop.probe()
    except OSError as error:
        return f"cannot open {loop.CONTROL}: {error.strerror}"
    return _why_not(EXT4)


def uses_plain() -> bool:
    """Returns whether this node's volumes are plain directories."""
    return host_network.is_rootless()


def available() -> tuple[str, ...]:
    """Returns the file systems that new volumes can have."""
    return tuple(kind for kind in (XFS, EXT4) if not _why_not(kind))


def why_no_pool() -> str:
    """Returns why this node cannot have thin volumes, or an empty string if it can."""
    return why_unavailable() or _why_not(XFS)


def _why_not(kind: str) -> str:
    """Returns why this node cannot use a type of file system, or an empty string."""
    for program in _PROGRAMS[kind]:
        if shutil.which(program) is None:
            return f"{program} is not installed"
    with contextlib.suppress(OSError):
        if kind in Path("/proc/filesystems").read_text().split():
            return ""
    # the kernel loads a module at the first mount
    return "" if Path("/lib/modules", os.uname().release, "kernel/fs", kind).is_dir() else f"the kernel has no {kind}"


def choose(size_bytes: int) -> str:
    """Returns XFS if the size is large enough and the node supports it, and otherwise ext4."""
    return XFS if size_bytes >= XFS_BYTES_MIN and not _why_not(XFS) else EXT4


def format_command(kind: str, size_bytes: int) -> tuple[str, ...]:
    """Returns the mkfs command. XFS grows by groups of its first size, so it gets only two unless they are too
    large."""
    two_groups = kind != EXT4 and size_bytes <= 2 * _XFS_GROUP_BYTES_MAX
    return (*_FORMAT[kind], *(("-d", "agcount=2") if two_groups else ()))


def make(kind: str, image: Path) -> None:
    """Formats the existing image file with a file system of this kind."""
    _run(*format_command(kind, image.stat().st_size), str(image))


def check(kind: str, device: str, *, force: bool = False) -> None:
    """Replays the journal of an unmounted file system, and makes safe repairs. XFS does both when it is
    mounted, and refuses the mount if it is damaged."""
    if kind == EXT4:
        _run("e2fsck", "-p", *(["-f"] if force else []), device, accepted=_FSCK_CORRECTED)


def mount(kind: str, device: str, target: Path) -> None:
    """Mounts the device at the target with nosuid, nodev and the options of its kind."""
    linux.mount(device, target, XFS if kind == POOL else kind, flags=_MS_NOSUID | _MS_NODEV, options=_OPTIONS[kind])


def bind(source: Path, target: Path) -> None:
    linux.mount(str(source), target, flags=_MS_BIND)


def unmount(target: Path, *, detach: bool = False) -> None:
    """Unmounts the target, with `detach` even while files are open. Idempotent."""
    held_clones.release(target)
    while is_mounted(target):
        linux.checked(linux.libc.umount2(os.fsencode(target), linux.MNT_DETACH if detach else 0))


def is_mounted(target: Path) -> bool:
    """Returns whether the target is on another device than its parent, or answers with EIO."""
    try:
        return target.stat().st_dev != target.parent.stat().st_dev
    except FileNotFoundError:
        return False
    except OSError as error:
        if error.errno != errno.EIO:
            raise
        return True  # after a shutdown, XFS answers every call with EIO


def grow_mounted(kind: str, device: str, target: Path) -> None:
    """Grows the file system to the size of the device. Idempotent."""
    if kind != EXT4:
        _run("xfs_growfs", "-d", str(target))
    else:
        _run("resize2fs", device)


def grow_unmounted(device: str) -> None:
    """Grows an ext4 file system to the size of the device."""
    check(EXT4, device, force=True)
    _run("resize2fs", device)
