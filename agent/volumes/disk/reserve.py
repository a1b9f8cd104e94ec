"""Lends the copy of a full volume some of the blocks that its file system keeps for itself.

The same files can take a few more blocks in a copy, and each change of a name needs some free for a moment.
"""

import contextlib
import fcntl
import os
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from cloudless.agent.volumes.disk import images

_XFS_SET_RESBLKS: Final = 0xC010_5872


@contextlib.contextmanager
def lent(top: int, directory: Path) -> Iterator[None]:
    """Frees three quarters of the file system's reserved blocks during the block. `top` is a descriptor of a volume
    that has no users, and `directory` is the volume's. Never fails. The next mount also restores the reserve."""
    own = (directory / images.IMAGE).exists()  # the pool of thin volumes grows instead
    if own:
        _set_reserve(top, share=4)
    try:
        yield
    finally:
        if own:
            _set_reserve(top, share=1)


def _set_reserve(top: int, *, share: int) -> None:
    """Sets the reserve to 1/`share` of the kernel's default (`xfs_default_resblks`, `ext4_set_resv_clusters`)."""
    with contextlib.suppress(OSError):
        blocks, device = os.fstatvfs(top).f_blocks, os.fstat(top).st_dev
        name = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}").resolve().name
        if (setting := Path("/sys/fs/ext4", name, "reserved_clusters")).exists():
            setting.write_text(str(min(blocks // 50, 4096) // share))
        else:
            fcntl.ioctl(top, _XFS_SET_RESBLKS, struct.pack("QQ", min(blocks // 20, 8192) // share, 0))
