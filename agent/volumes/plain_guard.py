"""Pauses the containers of a plain volume on request, as a process of its own, and always lets them go on.

    python -m cloudless.agent.volumes.plain_guard DESCRIPTOR

It speaks the protocol of `snapshots.freeze_guard`, which freezes the file system of any other volume.
"""

import contextlib
import errno
import os
import re
import select
import signal
import sys
import time
from pathlib import Path
from typing import Final

from cloudless.agent.volumes import plain
from cloudless.host import linux, process_trees

_POLL_S: Final = 0.002
_STOPPING_S_MAX: Final = 30.0  # a process first finishes its system call
_SWITCHES: Final = re.compile(rb"ctxt_switches:\s+(\d+)")
_AT_REST: Final = re.compile(rb"State:\s+[TtZX]")


class _Pause:
    """Stops every process that can write to the volume. One that was stopped already is left as it is."""

    def __init__(self, mount: Path) -> None:
        self._mount = mount
        self._known: set[int] = set()  # the processes that are stopped, or were outside the containers at the start
        self._activity: dict[int, int] = {}  # by stopped process

    def begin(self) -> None:
        everyone = plain.all_processes()
        self._known = everyone - set(plain.users(self._mount, everyone))
        while self.stop_new():  # a process may fork between being listed and being stopped
            pass
        # Writing back also write-protects mapped pages, so that their next change sets the file's ctime.
        linux.sync_filesystem(str(self._mount))

    def stop_new(self) -> bool:
        """Stops the users that have appeared since the last call, as for a health check. Returns whether any had."""
        new = plain.users(self._mount, plain.all_processes() - self._known)
        if running := [pid for pid in new if not process_trees.is_stopped(pid)]:
            plain.note_paused(self._mount, running)
            process_trees.stop(running, patience_s=1.0)
        deadline_s = time.monotonic() + _STOPPING_S_MAX
        for pid in new:
            while not all(map(_AT_REST.search, _statuses(pid))):
                if time.monotonic() > deadline_s:
                    raise OSError(errno.EBUSY, "a process does not stop")
                time.sleep(_POLL_S)
        if new:
            time.sleep(_POLL_S)  # the last switch is counted after the state has changed
        self._activity |= {pid: _activity(pid) for pid in new}
        self._known.update(new)
        return bool(new)

    def has_held(self) -> bool:
        """Returns whether no stopped process has run since, as after another program's SIGCONT."""
        return all(_activity(pid) == before for pid, before in self._activity.items())


def _statuses(pid: int) -> list[bytes]:
    found = []
    for thread in process_trees.threads(pid):
        with contextlib.suppress(OSError):  # it has ended
            found.append(Path(f"/proc/{pid}/task/{thread}/status").read_bytes())
    return found


def _activity(pid: int) -> int:
    """Returns a number that changes whenever a thread of the process runs, or -1 while one does."""
    statuses = _statuses(pid)
    if not all(map(_AT_REST.search, statuses)):
        return -1
    return sum(int(count) for status in statuses for count in _SWITCHES.findall(status))


def _await_request(pause: _Pause, *, until_s: float) -> bool:
    """Keeps the pause until a line arrives, and returns whether one did in time."""
    while time.monotonic() < until_s:
        if select.select([0], [], [], _POLL_S)[0]:
            return True
        pause.stop_new()
    return False


def _serve(mount: Path) -> None:
    with open(0, "rb", buffering=0) as requests:  # unbuffered, so that `select` sees the next line
        while request := requests.readline():
            limit_s, started_s, pause = float(request) or float("inf"), time.monotonic(), _Pause(mount)
            try:
                try:
                    pause.begin()
                except OSError as error:
                    os.write(1, b"failed %d\n" % (error.errno or errno.EIO))
                    return
                os.write(1, b"frozen\n")
                held = _await_request(pause, until_s=started_s + limit_s) and pause.has_held()
            finally:
                plain.resume(mount)
            os.write(1, b"%s %f\n" % (b"held" if held else b"missed", time.monotonic() - started_s))
            requests.readline()


if __name__ == "__main__":
    for ignored in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(ignored, signal.SIG_IGN)
    with contextlib.suppress(BrokenPipeError):
        _serve(plain.mount_of(int(sys.argv[1])))
