"""Finds file systems and disks that have failed while the node keeps running.

No probe writes: a write would wait for a snapshot's freeze, fail on a full volume, and keep a disk from sleeping.
"""

import contextlib
import errno
import mmap
import os
import threading
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.agent.volumes.disk import loop

INTERVAL_S: Final = 20.0
HUNG_S: Final = 120.0  # four times the kernel's timeout for a disk command
FAILED: Final = "its file system has failed; see the node's kernel log"
_EXT4_FAILED: Final = frozenset(("ro", "emergency_ro", "shutdown"))


class FileSystemFailed(OSError):
    """Says that a file system is shut down or read-only. It can be mounted again only once no container has it."""

    def __init__(self) -> None:
        super().__init__(errno.EIO, FAILED)


def is_writable(directory: Path) -> bool:
    """Returns whether the directory exists, and its file system has not failed."""
    try:
        if not directory.is_dir() or os.statvfs(directory).f_flag & os.ST_RDONLY:  # XFS answers with EIO
            return False
        os.getxattr(directory, "user.cloudless-probe")  # so does an ext4 that is shut down, but only here
    except OSError as error:
        if error.errno not in (errno.ENODATA, errno.ENOTSUP):
            return False
    with contextlib.suppress(OSError):  # since Linux 6.15, an error no longer sets the read-only flag of ext4
        return _EXT4_FAILED.isdisjoint(Path("/proc/fs/ext4", device_name(directory), "options").read_text().split())
    return True


def device_name(path: Path) -> str:
    """Returns the name of the block device that holds this file, such as loop3. Raises OSError."""
    device = path.stat().st_dev
    return Path(os.readlink(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}")).name


@dataclass(eq=False)
class DiskProbe:
    """Reads one block through a volume's loop device, to notice a disk that returns errors or hangs.

    A device without other I/O is left alone. The read runs in a thread of its own, because it may never return."""

    device: str
    _activity: str = ""
    _error: str = ""
    _began_s: float | None = None  # of the read that is running
    _next_s: float = 0.0

    def failure(self) -> str:
        """Returns why the last read failed or this one is overdue, or "". Begins a read if one is due. Does not
        block."""
        now_s, began_s = time.monotonic(), self._began_s
        if began_s is not None and now_s - began_s > HUNG_S:
            return f"its disk has not answered for {HUNG_S:.0f}s"
        if began_s is None and now_s >= self._next_s:
            self._began_s, self._next_s = now_s, now_s + INTERVAL_S
            threading.Thread(target=self._probe, name="volume-probe", daemon=True).start()
        return self._error

    def _probe(self) -> None:
        """Reads from the disk if it has had activity or an error, and records any I/O error."""
        counters = Path("/sys/block", self.device, "stat")
        try:
            if self._error or counters.read_text() != self._activity:
                self._read()
                self._activity = counters.read_text()
            self._error = ""
        except OSError as error:  # any other error means that the device was detached
            self._error = f"its disk cannot be read: {error.strerror}" if error.errno == errno.EIO else ""
        finally:
            self._began_s = None

    def _read(self) -> None:
        """Reads the first block of the device, bypassing the page cache."""
        descriptor = os.open(f"/dev/{self.device}", os.O_RDONLY | os.O_DIRECT | os.O_CLOEXEC)
        try:
            with mmap.mmap(-1, loop.BLOCK_BYTES) as block:  # direct I/O needs an aligned buffer
                os.readv(descriptor, [block])
        finally:
            os.close(descriptor)
