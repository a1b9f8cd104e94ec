"""Manages a replica's directory for files that must not reach the disk.

It is on /dev/shm, which even a non-root agent can write to. A link in the replica's directory records its random name.
If replicas have their own mounts, `launch.py` mounts it read-only at `MOUNTED_AT`. A device without such a file
system, as Android is, has it in the replica's directory; see `problem`.
"""

import os
import secrets
import stat
from pathlib import Path
from typing import Final

from cloudless.errors import FailedPrecondition
from cloudless.host.trees import remove_tree

MOUNTED_AT: Final = "/dev/shm/cloudless"  # noqa: S108 (in the replica's own /dev/shm)
_PARENT: Final = Path("/dev/shm")  # noqa: S108 (the name is random, and the owner is checked)
_LINK: Final = "memory"


def find(folder: Path) -> Path | None:
    """Returns the memory directory that this replica directory links to; None if there is none, as after a reboot."""
    try:
        directory = (folder / _LINK).readlink()
        found = directory.parent.lstat()
    except FileNotFoundError:
        return None
    return directory if stat.S_ISDIR(found.st_mode) and found.st_uid == os.geteuid() and directory.is_dir() else None


def ensure(folder: Path, *, other_user: bool) -> Path:
    """Returns the replica's memory directory, creating it if needed. `other_user`: the replica accesses the directory
    by its real path as another user, so only the random name protects it. Raises FailedPrecondition
    (FeatureMissing)."""
    if (directory := find(folder)) is not None:
        return directory
    parent = folder if problem() and not other_user else _PARENT
    directory = parent / f"cloudless-{secrets.token_hex(8)}" / secrets.token_hex(16)
    try:
        (folder / _LINK).unlink(missing_ok=True)
        (folder / _LINK).symlink_to(directory)
        for path, mode in ((directory.parent, 0o711 if other_user else 0o700), (directory, 0o755)):
            path.mkdir(mode=0o700)
            path.chmod(mode)
    except OSError as error:
        raise FailedPrecondition(
            f"cannot keep files in memory for this replica: {_PARENT}: {error.strerror}",
            reason="FeatureMissing",
            remedy=f"run it on a node with a writable {_PARENT}",
        ) from None
    return directory


def shared(folder: Path) -> Path:
    """Creates and returns the stand-in for /dev/shm of a replica without its own mounts. Raises as `ensure` does, and
    OSError."""
    directory = ensure(folder, other_user=False) / "shm"
    directory.mkdir(mode=0o700, exist_ok=True)
    return directory


def problem() -> str:
    """Returns why these directories would not be in memory; empty if they are. proot may put /dev/shm on the disk."""
    try:
        device = _PARENT.stat().st_dev
        mounts = Path("/proc/self/mountinfo").read_bytes().splitlines()
    except OSError as error:
        return f"{error.filename}: {error.strerror}"
    number = f"{os.major(device)}:{os.minor(device)}".encode()
    if not any(line.split()[2] == number and b" - tmpfs " in line for line in mounts):
        return f"{_PARENT} is not a tmpfs"
    return "" if os.access(_PARENT, os.W_OK) else f"{_PARENT} is not writable"


def remove(folder: Path) -> None:
    """Deletes the replica's in-memory directory, if it has one."""
    if (directory := find(folder)) is not None:
        remove_tree(directory.parent, ignore_errors=True)
