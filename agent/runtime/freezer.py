"""Freezes and thaws a replica's processes: by the freezer of their cgroup (v1 or v2) if it is theirs, else by signals.

The kernel holds the state, so it outlasts the agent. Every function blocks: call it in a thread.
"""

import contextlib
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from cloudless.errors import Unavailable
from cloudless.host import process_trees

_MOUNT: Final = Path("/sys/fs/cgroup")
_WORDS: Final = {"freezer.state": ("THAWED", "FROZEN"), "cgroup.freeze": ("0", "1")}
_PATIENCE_S: Final = 2.0
_ROUNDS_MAX: Final = 20  # a process may fork between being listed and being stopped


def set_frozen(replica_id: str, roots: Sequence[int], frozen: bool) -> None:
    """Freezes or thaws the process trees of `roots`, as from `Runtime.processes`. Idempotent. Raises Unavailable."""
    try:
        switches = {pid: _switch_of(pid, replica_id) for pid in roots}
        for switch in set(filter(None, switches.values())):
            with contextlib.suppress(FileNotFoundError):  # the container has exited
                thaw_word, freeze_word = _WORDS[switch.name]
                switch.write_text(freeze_word if frozen else thaw_word)
        if frozen:
            _stop([pid for pid in roots if switches[pid] is None])
        elif any(map(process_trees.is_stopped, pids := process_trees.members(roots))):
            process_trees.resume(pids)
    except OSError as error:
        verb = "freeze" if frozen else "thaw"
        raise Unavailable(f"cannot {verb} replica {replica_id}: {error}", reason="FreezeFailed") from error


def thaw_cgroups(prefix: str) -> None:
    """Thaws all v1 cgroups under `prefix`. A purge needs that, as a process in a frozen one does not even die of
    SIGKILL."""
    for switch in (_MOUNT / "freezer" / prefix.strip("/")).glob("*/freezer.state"):
        with contextlib.suppress(OSError):
            switch.write_text("THAWED")


def _stop(roots: Sequence[int]) -> None:
    """Stops the process trees with signals, repeating until no new process appears."""
    stopped: set[int] = set()
    for _ in range(_ROUNDS_MAX):
        fresh = [pid for pid in process_trees.members(roots) if pid not in stopped]
        if not fresh:
            return
        process_trees.stop(fresh, patience_s=_PATIENCE_S)
        stopped.update(fresh)


def _switch_of(pid: int, replica_id: str) -> Path | None:
    """Returns the file that freezes the process's own cgroup, or None. Both runtimes name that cgroup after the
    replica."""
    try:
        lines = Path(f"/proc/{pid}/cgroup").read_text().splitlines()
        shared = Path("/proc/self/cgroup").read_text().splitlines()
    except OSError:
        return None
    for line in lines:
        _, controllers, path = line.split(":", 2)
        parts = Path(path).parts[1:]
        depth = next((at for at, part in enumerate(parts, 1) if part.startswith(f"{replica_id}.")), 0)
        if line in shared or not depth or controllers not in ("freezer", ""):
            continue
        switch = _MOUNT.joinpath(controllers, *parts[:depth], "freezer.state" if controllers else "cgroup.freeze")
        if os.access(switch, os.W_OK):
            return switch
    return None
