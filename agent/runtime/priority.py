"""Gives processes the idle CPU and I/O priority, one by one. Their later threads and children inherit it.

The scheduler first divides a CPU among cgroups or, in the root cgroup, among sessions (autogroups, sched(7)).
SCHED_IDLE counts only within one of those, so the autogroup of each replica is lowered too.
"""

import contextlib
import os
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from cloudless.host import linux, process_trees

_NICEST: Final = 19
_IO_IDLE: Final = 3 << 13  # IOPRIO_CLASS_IDLE
_TIMEOUT_S: Final = 2.0
_MOUNT: Final = Path("/sys/fs/cgroup")


def lower(pids: Iterable[int], *, cpu: bool) -> bool:
    """Lowers the I/O priority, and with `cpu` that too, as far as permitted. Returns False if it must be called again:
    without privileges, the kernel changes only ten autogroups in a second."""
    done, own = True, _autogroup("self")
    for pid in pids:
        try:
            _lower_threads(pid, cpu=cpu)
        except PermissionError:
            _lower_as_its_user(pid, cpu=cpu)
        if cpu and (group := _autogroup(pid))[0] not in ("", own[0]) and group[-1] != str(_NICEST):
            try:
                Path(f"/proc/{pid}/autogroup").write_text(str(_NICEST))
            except OSError as error:
                done = done and not isinstance(error, BlockingIOError)
    return done


def _lower_threads(pid: int, *, cpu: bool) -> None:
    """Lowers the I/O priority of a process's threads, and with `cpu` that too. Raises PermissionError."""
    for thread in process_trees.threads(pid):
        try:
            if cpu and os.sched_getscheduler(thread) != os.SCHED_IDLE:
                os.setpriority(os.PRIO_PROCESS, thread, _NICEST)  # it stays if the thread leaves SCHED_IDLE
                os.sched_setscheduler(thread, os.SCHED_IDLE, os.sched_param(0))
            if linux.io_priority(thread) != _IO_IDLE:
                linux.set_io_priority(thread, _IO_IDLE)
        except PermissionError:
            raise
        except OSError:  # it has exited, or the kernel lacks the call
            continue


def _lower_as_its_user(pid: int, *, cpu: bool) -> None:
    """Lowers a process's priority by commands that run as its user. Root of a user namespace, as on a rootless node,
    may not change the scheduling of the namespace's other users."""
    commands = [["ionice", "--class", "idle", "--pid", *map(str, process_trees.threads(pid))]]
    if cpu:
        commands.append(["chrt", "--idle", "--all-tasks", "--pid", "0", str(pid)])
    for command in commands if os.geteuid() == 0 else ():
        with contextlib.suppress(OSError, IndexError, subprocess.TimeoutExpired):
            user = int(Path(f"/proc/{pid}/status").read_text().split("\nUid:")[1].split()[0])
            subprocess.run(
                command, user=user, env={"PATH": os.defpath}, capture_output=True, timeout=_TIMEOUT_S, check=False
            )


def restore_io(pids: Iterable[int]) -> None:
    """Restores the processes' default I/O priority. Their CPU priority stays low, because raising it needs
    privileges."""
    for pid in pids:
        for thread in process_trees.threads(pid):
            with contextlib.suppress(OSError):
                linux.set_io_priority(thread, 0)


def cpu_ticks() -> tuple[int, int]:
    """Returns the machine's CPU ticks in programs that are not niced, and in all. Both are 0 on Android, which hides
    them."""
    try:
        with open("/proc/stat", "rb") as file:
            user, *others = map(int, file.readline().split()[1:8])  # without the time that a hypervisor has taken
    except OSError, ValueError:
        return 0, 0
    return user, user + sum(others)


def cpu_cgroup(pid: int | str) -> str:
    """Returns the cgroup by which the scheduler groups the process: `/` if it does not; empty if the process is
    gone."""
    try:
        entries = [line.split(":", 2) for line in Path(f"/proc/{pid}/cgroup").read_text().splitlines()]
    except OSError:
        return ""
    for _, controllers, path in entries:
        if "cpu" in controllers.split(","):
            return path
    unified = Path(next((path for _, controllers, path in entries if not controllers), "/"))
    scheduled = (group for group in (unified, *unified.parents) if os.path.exists(f"{_MOUNT}{group}/cpu.weight"))
    return str(next(scheduled, "/"))


def _autogroup(pid: int | str) -> list[str]:
    """Returns the words of a process's autogroup: its name, `nice` and the value; only an empty name if it has none."""
    try:
        return Path(f"/proc/{pid}/autogroup").read_text().split() or [""]
    except OSError:
        return [""]
