"""Kills the processes that an exec started. containerd signals only the exec's own process.

The OCI runtime makes each exec a session leader. Its descendants are the members of that session and their children. A
daemon that has left both the session and its parent is not found.
"""

import contextlib
import os
import signal
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.agent.rootless import host as host_network

_REAP_S: Final = 0.5  # the time for parents to reap their killed children
_KILL_S: Final = 1.0  # the additional time for all remaining processes to exit
_PAUSE_S: Final = 0.005


@dataclass(frozen=True, slots=True)
class _Process:
    parent: int
    session: int
    is_zombie: bool


def kill_session(leader: int, *, container_id: str, first: int = 0) -> None:
    """Kills `leader` and its descendants, including those that start meanwhile. Signals no process outside the
    container's cgroup or, as a rootless container may have none, the mount namespace of its `first` process. Blocks for
    up to 1.5 s: call it in a thread.

    Children are killed before their parents, which then reap them. An orphan would pass to the container's first
    process, which often reaps nothing. Its zombie would then count against the pids limit permanently."""
    sessions = {leader}
    began = time.monotonic()
    while (elapsed_s := time.monotonic() - began) < _REAP_S + _KILL_S:
        family = _family(_processes(), sessions)
        sessions |= family.keys()  # a process that called setsid leads a session with its own id
        alive = {pid for pid, process in family.items() if not process.is_zombie and _is_in(pid, container_id, first)}
        parents = {process.parent for process in family.values()} & alive
        if not alive:
            return
        leaves = alive - parents
        _kill((leaves - {leader} or leaves) if elapsed_s < _REAP_S else alive)
        time.sleep(_PAUSE_S)


def _kill(pids: Iterable[int]) -> None:
    """Sends SIGKILL to each process, and ignores those that are gone or may not be signaled."""
    for pid in pids:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.kill(pid, signal.SIGKILL)


def _family(processes: Mapping[int, _Process], sessions: set[int]) -> dict[int, _Process]:
    """Returns the members of the sessions, and all their descendants."""
    family = {pid: process for pid, process in processes.items() if process.session in sessions}
    while children := {pid: child for pid, child in processes.items() if child.parent in family and pid not in family}:
        family |= children
    return family


def _processes() -> dict[int, _Process]:
    """Returns the parent, session and zombie state of every process in /proc, by pid."""
    found = {}
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError, ValueError):  # the process exited meanwhile
            state, parent, _, session, *_ = Path(f"/proc/{name}/stat").read_bytes().rpartition(b")")[2].split()
            found[int(name)] = _Process(int(parent), int(session), state == b"Z")
    return found


def _is_in(pid: int, container_id: str, first: int) -> bool:
    """Returns whether the process is in the container's cgroup, or if rootless, in the mount namespace of `first`."""
    try:
        if first and host_network.is_rootless():
            return os.path.samefile(f"/proc/{pid}/ns/mnt", f"/proc/{first}/ns/mnt")
        lines = Path(f"/proc/{pid}/cgroup").read_bytes().splitlines()
    except OSError:
        return False
    return any(container_id.encode() in line.split(b"/") for line in lines)
