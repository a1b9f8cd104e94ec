"""Learns from fanotify which entries of a file system change, so that a pause need not list the others.

The kernel reports no write through a mapping or by AIO. Such a file has been closed since, which it does report, or is
still open, which `open_for_writing` finds.
"""

import contextlib
import ctypes
import os
import re
import select
import stat
import struct
import threading
from dataclasses import dataclass, field
from typing import Final

from cloudless.host import linux

# CLOEXEC, NONBLOCK, UNLIMITED_QUEUE, REPORT_FID, REPORT_DIR_FID and REPORT_NAME; the last two need Linux 5.9.
_INIT: Final = 0x1 | 0x2 | 0x10 | 0x200 | 0x400 | 0x800
_ADD_FILESYSTEM: Final = 0x1 | 0x100
_WRITES: Final = 0x2 | 0x4 | 0x8  # MODIFY, ATTRIB, CLOSE_WRITE
_NAMES: Final = 0x40 | 0x80 | 0x100 | 0x200  # MOVED_FROM, MOVED_TO, CREATE, DELETE
_OPEN, _OVERFLOW, _ON_DIRECTORIES = 0x20, 0x4000, 0x4000_0000
_EVENT: Final = struct.Struct("=IBBHQii")
_INFO: Final = struct.Struct("=BxH8xIi")  # kind, length, and the size and type of a file handle
_OF_FILE, _OF_NAME = 1, 2
_INODE_OF: Final = {0x01: struct.Struct("=I"), 0x81: struct.Struct("=Q")}  # by the handle's type, on ext4 and XFS
_CHANGES_MAX: Final = 1_000_000
_DRAIN_INTERVAL_S: Final = 0.05
_SHARED_MAPPING: Final = re.compile(rb"s [0-9a-f]+ ([0-9a-f]+):([0-9a-f]+) ([0-9]+)")
_FD_INODE: Final = re.compile(rb"\nino:\t([0-9]+)")


@dataclass(slots=True)
class Changes:
    inodes: set[int] = field(default_factory=set)  # whose contents or metadata may differ
    names: set[tuple[int, bytes]] = field(default_factory=set)  # added to, or removed from, the directory's inode
    complete: bool = True  # False: anything may have changed


class Watch:
    """Watches the file system of the descriptor `top`. Raises OSError if the kernel cannot. Call `close`."""

    def __init__(self, top: int) -> None:
        """Starts watching the file system with fanotify, and a thread that drains its events."""
        self._top, self._changes = top, Changes()
        self._group = linux.checked(linux.libc.fanotify_init(_INIT, os.O_RDONLY))
        try:
            self._mark(_WRITES | _NAMES | _ON_DIRECTORIES)
        except OSError:
            os.close(self._group)
            raise
        self._lock, self._closed = threading.Lock(), threading.Event()
        self._drainer = threading.Thread(target=self._keep_draining, daemon=True)
        self._drainer.start()

    def close(self) -> None:
        self._closed.set()
        self._drainer.join()
        os.close(self._group)

    def include_opens(self) -> None:
        """From now on, a file also counts as changed when it is opened."""
        self._mark(_OPEN)

    def take(self) -> Changes:
        """Returns the changes since the last call."""
        with self._lock:
            self._drain()
            taken, self._changes = self._changes, Changes()
        return taken

    def _mark(self, events: int) -> None:
        """Adds a fanotify mark for these events on the whole file system."""
        linux.checked(linux.libc.fanotify_mark(self._group, _ADD_FILESYSTEM, ctypes.c_uint64(events), self._top, None))

    def _keep_draining(self) -> None:
        """Reads events periodically until it is closed. The kernel's queue has no limit, so it must not wait for an
        upload."""
        while not self._closed.wait(_DRAIN_INTERVAL_S):
            with self._lock:
                self._drain()

    def _drain(self) -> None:
        """Reads at least the events that exist when it begins."""
        waiting = select.poll()
        waiting.register(self._group)
        while waiting.poll(0):
            events = os.read(self._group, 2**20)
            self._parse(events)
            if len(self._changes.inodes) + len(self._changes.names) > _CHANGES_MAX:
                self._changes = Changes(complete=False)
            if len(events) < 2**19:
                return

    def _parse(self, events: bytes) -> None:
        """Adds the inodes and names in a buffer of fanotify events to the recorded changes."""
        changes, start = self._changes, 0
        while start < len(events):
            length, _, _, header, mask, _, _ = _EVENT.unpack_from(events, start)
            at, start = start + header, start + length
            if mask & _OVERFLOW:
                changes.complete = False
            while at < start:
                kind, size, handle_bytes, handle_type = _INFO.unpack_from(events, at)
                handle, at = at + _INFO.size, at + size
                if (layout := _INODE_OF.get(handle_type)) is None:
                    changes.complete = False
                    continue
                (inode,) = layout.unpack_from(events, handle)
                name = events[handle + handle_bytes : at].partition(b"\0")[0] if kind == _OF_NAME else b"."
                if name == b"." or kind == _OF_FILE:
                    changes.inodes.add(inode)
                elif mask & _NAMES:
                    changes.inodes.add(inode)
                    changes.names.add((inode, name))


def open_for_writing(device: int) -> set[int]:
    """Returns the inodes on this device that some process can write without opening them, and perhaps some others."""
    found: set[int] = set()
    wanted = os.major(device), os.minor(device)
    for process in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError), open(f"/proc/{process}/maps", "rb") as maps:  # it may have ended
            mapped = _SHARED_MAPPING.findall(maps.read())
            found.update(int(inode) for major, minor, inode in mapped if (int(major, 16), int(minor, 16)) == wanted)
            for descriptor in os.listdir(f"/proc/{process}/fd"):
                with contextlib.suppress(OSError):
                    found.update(_written_inode(process, descriptor))
    return found


def _written_inode(process: str, descriptor: str) -> list[int]:
    """Returns, in a list, the inode that a process's descriptor has open for writing, if any."""
    link = f"/proc/{process}/fd/{descriptor}"
    if not os.lstat(link).st_mode & stat.S_IWUSR or not os.readlink(link).startswith("/"):
        return []
    # `stat` would wait for a network file system that hangs, but only Linux 5.14 and later have this line.
    with open(f"/proc/{process}/fdinfo/{descriptor}", "rb", buffering=0) as info:
        named = _FD_INODE.search(info.read(4096))
    return [int(named[1]) if named else os.stat(link).st_ino]
