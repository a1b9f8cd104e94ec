"""Handles the volumes of a node without root, which are plain directories: such a node has no loop devices.

A plain volume has the layout of any other (`store`), but nothing is mounted. So the kernel limits no size, and cannot
freeze it. For a snapshot, its containers are stopped by signals instead (`plain_guard`). Every function blocks.
"""

import contextlib
import os
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from cloudless.host import process_trees

MARKER: Final = "plain"  # beside `mount`; any other volume's unmounted `mount` must never pass for its files
_PAUSED: Final = "paused"  # lists the processes that a guard has stopped


def is_plain(mount: Path) -> bool:
    return (mount.parent / MARKER).exists()


def mount_of(top: int) -> Path:
    """Returns the path of an open `mount` directory."""
    return Path(os.readlink(f"/proc/self/fd/{top}"))


def all_processes() -> set[int]:
    return {int(name) for name in os.listdir("/proc") if name.isdigit()}


def users(mount: Path, among: Iterable[int]) -> list[int]:
    """Returns those of the processes that are in a container which mounts the volume."""
    wanted, own = f"/{mount.parent.name}/{mount.name}/data".encode(), os.readlink("/proc/self/ns/mnt")
    mounts_it, found = {own: False}, []
    for pid in sorted(among):
        with contextlib.suppress(OSError):  # it has ended, or is another user's
            namespace = os.readlink(f"/proc/{pid}/ns/mnt")
            if namespace not in mounts_it:
                mounts_it[namespace] = wanted in Path(f"/proc/{pid}/mountinfo").read_bytes()
            if mounts_it[namespace]:
                found.append(pid)
    return found


def note_paused(mount: Path, pids: Iterable[int]) -> None:
    """Records processes before they are stopped, so that `resume` finds them even if the guard is killed."""
    with (mount.parent / _PAUSED).open("a") as file:
        file.write("".join(f"{pid}\n" for pid in pids))


def resume(mount: Path) -> bool:
    """Lets the recorded processes go on, and returns whether any were recorded. Raises OSError."""
    record = mount.parent / _PAUSED
    try:
        pids = [int(word) for word in record.read_text().split() if word.isdigit()]
    except FileNotFoundError:
        return False
    process_trees.resume(users(mount, pids))  # after a reboot, other programs have these ids
    record.unlink(missing_ok=True)
    return True
