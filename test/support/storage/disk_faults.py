"""Damages real volumes as a disk does, below their file system, and scrubs them as their node does."""

from __future__ import annotations

import contextlib
import itertools
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

from cloudless.agent.snapshots import damage
from cloudless.agent.snapshots.integrity import checksums
from cloudless.agent.snapshots.integrity.checksums import Checksums
from cloudless.agent.snapshots.integrity.scrub import Received, Scrub
from cloudless.agent.snapshots.sync import state
from cloudless.agent.snapshots.tree import Tree
from cloudless.backups.repository.progress import Progress
from cloudless.host import linux
from cloudless.host.files import opened

_scrubs = itertools.count(1)


def rot(file: Path, offset: int = 0, mask: bytes = b"\1") -> None:
    """XORs bytes of a file in its volume's image. The file's times stay, and the next read comes from the disk."""
    with opened(file, os.O_RDONLY) as descriptor:
        os.fsync(descriptor)
        start, position, _, _ = next(linux.extents(descriptor, offset))
        assert start == offset, "it is in a hole"
        device = os.fstat(descriptor).st_dev
        image = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/loop/backing_file").read_text().strip()
        # A volume's image is created under another name.
        with opened(Path(image.replace("/.unfinished-", "/")), os.O_RDWR) as disk:
            old = os.pread(disk, len(mask), position)
            os.pwrite(disk, bytes(a ^ b for a, b in zip(old, mask, strict=True)), position)
            os.fsync(disk)
        os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
        assert os.pread(descriptor, len(mask), offset) != old


def shut_down(mount: Path) -> None:
    """As the kernel does after an I/O error."""
    subprocess.run(["xfs_io", "-x", "-c", "shutdown -f", mount], check=True)


@contextlib.contextmanager
def examined(data: Path) -> Iterator[tuple[Checksums, Tree]]:
    """`data`: the directory that containers see."""
    with (
        opened(data.parent, os.O_DIRECTORY) as top,
        checksums.opened(data.parent.parent) as known,
        contextlib.closing(Tree(top)) as tree,
    ):
        yield known, tree


def scrub(data: Path, *, is_copy: bool = False) -> list[str]:
    """Returns `damaged`."""
    with examined(data) as (known, tree):
        copy = Received(*state.received(data.parent.parent)) if is_copy else None
        assert Scrub(known, tree, Progress(), copy, settled_ns=0).run(next(_scrubs))
    return damaged(data)


def damaged(data: Path) -> list[str]:
    """The paths that the node would report."""
    return [each.path for each in damage.read(data.parent.parent).files]
