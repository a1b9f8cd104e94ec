"""Finds out whether the file system of a rootless node can hold the writable layer of an overlay.

An encrypted or networked home directory cannot. containerd loads its overlayfs snapshotter there all the same, and then
fails to start any container.
"""

import errno
import os
from pathlib import Path
from typing import Final

from cloudless.host import linux
from cloudless.host.files import opened
from cloudless.host.trees import remove_tree

_PARTS: Final = ("lower", "upper", "work", "merged")


def are_refused(directory: Path) -> bool:
    """Returns whether a trial overlay mount below `directory`, inside the namespaces, is refused. A transient failure,
    such as a full disk, is no refusal, because another snapshotter would not find the node's images."""
    trial = directory / "overlay-trial"
    try:
        for name in _PARTS:
            (trial / name).mkdir(parents=True, exist_ok=True)
        with opened(trial) as descriptor:
            base = f"/proc/self/fd/{descriptor}"  # the real path may have a comma or a colon
            options = f"userxattr,lowerdir={base}/lower,upperdir={base}/upper,workdir={base}/work"
            linux.mount("overlay", trial / "merged", "overlay", flags=0, options=options.encode())
        linux.libc.umount2(os.fsencode(trial / "merged"), linux.MNT_DETACH)
    except OSError as error:
        return error.errno == errno.EINVAL and _knows_userxattr()
    finally:
        remove_tree(trial, ignore_errors=True)
    return False


def _knows_userxattr() -> bool:
    """Returns whether the kernel is 5.11 or newer. Older ones reject the mount option userxattr, although Ubuntu's
    allow the mount without it."""
    major, minor = os.uname().release.replace("-", ".").split(".")[:2]
    return (int(major), int(minor.rstrip("+"))) >= (5, 11)
