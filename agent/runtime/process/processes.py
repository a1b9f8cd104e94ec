"""Identifies host processes by pid and start time, because pids are reused.

If /proc is mounted with `hidepid`, other users' processes are invisible and the agent treats them as absent.
"""

import asyncio
import contextlib
import os
from dataclasses import dataclass

from cloudless.agent.runtime.process.records import start_time, stat_fields
from cloudless.agent.runtime_api import ContainerStats
from cloudless.aio.waiting import ready
from cloudless.host import linux

_TICKS_PER_S = os.sysconf("SC_CLK_TCK")
_PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")
_POLL_S = 0.2


@dataclass(frozen=True, slots=True)
class Process:
    pid: int
    start: int  # clock ticks since boot

    def alive(self) -> bool:
        """Returns whether this very process still runs; False for a zombie, even if it is never reaped."""
        fields = stat_fields(self.pid)
        return bool(fields) and int(fields[19]) == self.start and fields[0] not in (b"Z", b"X")

    def send(self, number: int) -> None:
        """Signals this process, and never another that reuses its pid. No effect if it is gone."""
        try:
            descriptor = linux.open_process(self.pid)
            try:
                if start_time(self.pid) == self.start:
                    linux.send_signal(descriptor, number)
            finally:
                os.close(descriptor)
            return
        except ProcessLookupError:
            return
        except OSError:  # a kernel or filter without pidfds
            pass
        if start_time(self.pid) == self.start:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    async def ended(self) -> None:
        """Returns once the process has exited. Without pidfds, polls every 200 ms."""
        try:
            descriptor = linux.open_process(self.pid)
        except ProcessLookupError:
            return
        except OSError:
            while self.alive():  # noqa: ASYNC110 (there is no event to wait for)
                await asyncio.sleep(_POLL_S)
            return
        try:
            if start_time(self.pid) == self.start:
                await ready(descriptor)
        finally:
            os.close(descriptor)


def descendants(pid: int) -> list[int]:
    """Returns the pids of all living descendants of a process, without its own."""
    parents: dict[int, list[int]] = {}
    for name in os.listdir("/proc"):
        if name.isdigit() and (fields := stat_fields(name)):
            parents.setdefault(int(fields[1]), []).append(int(name))
    found: list[int] = []
    pending = [pid]
    while pending:
        children = parents.get(pending.pop(), [])
        found += children
        pending += children
    return found


def tree_usage(pid: int) -> ContainerStats:
    """Returns the usage of a process's living descendants. An exited one counts towards the parent that reaped it."""
    cpu_ticks = pages = count = 0
    for member in descendants(pid):
        if not (fields := stat_fields(member)):
            continue
        try:
            with open(f"/proc/{member}/statm", "rb") as file:
                pages += int(file.read().split()[1])
        except FileNotFoundError, ProcessLookupError, PermissionError:
            continue
        cpu_ticks += sum(map(int, fields[11:15]))
        count += 1
    return ContainerStats(cpu_ticks * 1_000_000 // _TICKS_PER_S, pages * _PAGE_BYTES, count)


def tasks_of_user(uid: int) -> int:
    """Returns the number of threads that count against RLIMIT_NPROC of this user now."""
    total = 0
    for name in os.listdir("/proc"):
        if name.isdigit():
            try:
                if os.stat(f"/proc/{name}").st_uid == uid:
                    total += len(os.listdir(f"/proc/{name}/task"))
            except FileNotFoundError, ProcessLookupError, PermissionError:
                continue
    return total
