"""Finds and signals the processes of a replica, whichever runtime started them. Blocks on small files in /proc."""

import contextlib
import os
import signal
import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

_POLL_S: Final = 0.001
_HAS_CHILDREN_FILES: Final = os.path.exists("/proc/thread-self/children")  # CONFIG_PROC_CHILDREN


def threads(pid: int) -> list[int]:
    """Returns the process's thread ids, or an empty list if it is gone."""
    try:
        return [int(name) for name in os.listdir(f"/proc/{pid}/task")]
    except OSError:
        return []


def children(pid: int) -> list[int]:
    """Returns the pids of the process's direct children."""
    return _children_in_files(pid) if _HAS_CHILDREN_FILES else _children_by_parent().get(pid, [])


def members(roots: Iterable[int]) -> list[int]:
    """Returns these processes and their descendants, each after its parent."""
    found = list(dict.fromkeys(roots))
    known = set(found)
    by_parent = None if _HAS_CHILDREN_FILES or not found else _children_by_parent()
    for pid in found:  # grows meanwhile
        more = set(_children_in_files(pid) if by_parent is None else by_parent.get(pid, ())) - known
        known |= more
        found += sorted(more)
    return found


def container_roots(pid: int) -> list[int]:
    """Returns a container's first process and its execs, which are its siblings in the same mount namespace."""
    fields, own = _stat(pid), _mount_namespace(pid)
    if not fields:
        return []
    if own in ("", _mount_namespace(os.getpid())):  # the siblings could then be any programs of the device
        return [pid]
    return [
        pid,
        *(sibling for sibling in children(int(fields[1])) if sibling != pid and _mount_namespace(sibling) == own),
    ]


def stop(pids: Sequence[int], *, patience_s: float) -> None:
    """Sends SIGSTOP to the processes, parents first: a tracer such as proot would restart its child, and a shell with
    job control would report it as stopped. A signal takes effect later, so this waits for such a shell, for at most
    `patience_s` in all."""
    deadline_s = time.monotonic() + patience_s
    for pid in pids:
        _, parent, group, session = _stat(pid) or [b""] * 4
        if group == b"%d" % pid != session and int(parent) in pids:  # a job of its parent
            while not is_stopped(int(parent)) and time.monotonic() < deadline_s:
                time.sleep(_POLL_S)
        _send([pid], signal.SIGSTOP)


def resume(pids: Sequence[int]) -> None:
    """Sends SIGCONT to the processes, children first, so that no tracer or shell sees a stopped child."""
    _send(reversed(pids), signal.SIGCONT)


def is_stopped(pid: int) -> bool:
    """Returns whether the process is stopped, or waits for its tracer."""
    return _stat(pid)[:1] in ([b"T"], [b"t"])


def _send(pids: Iterable[int], number: int) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def _children_in_files(pid: int) -> list[int]:
    """Returns the process's direct children, from the `children` file of each of its threads."""
    found: list[int] = []
    for thread in threads(pid):
        with contextlib.suppress(OSError):
            found += map(int, Path(f"/proc/{pid}/task/{thread}/children").read_bytes().split())
    return found


def _children_by_parent() -> dict[int, list[int]]:
    found: dict[int, list[int]] = {}
    for name in filter(str.isdigit, os.listdir("/proc")):
        if fields := _stat(name):
            found.setdefault(int(fields[1]), []).append(int(name))
    return found


def _stat(pid: int | str) -> list[bytes]:
    """Returns a process's state, parent, process group and session; empty if it is gone."""
    try:
        return Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[:4]
    except OSError:
        return []


def _mount_namespace(pid: int) -> str:
    """Returns the link text that identifies the process's mount namespace, or "" if it is unreadable."""
    try:
        return os.readlink(f"/proc/{pid}/ns/mnt")
    except OSError:
        return ""
