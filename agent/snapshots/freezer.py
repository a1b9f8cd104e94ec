"""Pauses every writer of a volume for a bounded time, by freezing its file system.

Freezing the cgroups of its replicas would miss `cp`, a replica that starts meanwhile and asynchronous writes, and would
fail their probes. A frozen file system has finished all writes, synced them and write-protected all mapped pages, and
it still serves reads. `freeze_guard` freezes. If it is killed, this module thaws; if both die, the agent does.
A plain volume has no file system of its own, so `plain_guard` stops its containers instead.
"""

import contextlib
import fcntl
import os
import select
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from cloudless.agent.snapshots import freeze_guard
from cloudless.agent.volumes import plain
from cloudless.agent.volumes.disk import images
from cloudless.errors import FailedPrecondition
from cloudless.host import linux
from cloudless.host.files import opened

PAUSE_MS_MAX: Final = 10_000  # the default, if a task sets no limit


def thaw(mount: Path) -> bool:
    """Thaws the volume at this path, and returns whether it was frozen. Raises OSError."""
    with opened(mount, os.O_DIRECTORY) as descriptor, turn(descriptor, mount.parent):
        if plain.is_plain(mount):
            return plain.resume(mount)
        return freeze_guard.is_mount_root(descriptor) and freeze_guard.thaw(descriptor)


@contextlib.contextmanager
def turn(top: int, directory: Path) -> Iterator[None]:
    """Holds the lock for freezing or thawing the file system, which thin volumes share. `directory` is the volume's."""
    shared, locked = directory.parent / images.POOL / images.MOUNT, directory
    with contextlib.suppress(FileNotFoundError):
        if shared.stat().st_dev == os.fstat(top).st_dev:
            locked = shared
    with opened(locked, os.O_DIRECTORY) as descriptor:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield


class Freezer:
    """Freezes the file system whose root is the descriptor `top`. `pause_ms_max` 0: no limit. Blocks; `close` it."""

    def __init__(self, top: int, *, pause_ms_max: int) -> None:
        """Starts the guard process for the file system, without freezing it yet."""
        self.longest_pause_ms = 0
        self._top = top
        self._pause_ms_max = pause_ms_max
        self._mount = plain.mount_of(top)
        guard = ("-m", f"{plain.__name__}_guard") if plain.is_plain(self._mount) else ("-S", freeze_guard.__file__)
        self._guard = subprocess.Popen(
            [sys.executable, "-I", *guard, str(top)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            bufsize=0,
            pass_fds=[top],
            start_new_session=True,
        )
        assert self._guard.stdin is not None
        assert self._guard.stdout is not None
        self._requests, self._answers = self._guard.stdin, self._guard.stdout

    def close(self) -> None:
        """Closes the guard process's input, and waits for it to exit."""
        self._requests.close()
        self._guard.wait()
        self._answers.close()

    def sync(self) -> None:
        """Flushes the file system. Call it before `frozen`, which otherwise syncs while the writers wait."""
        linux.sync_filesystem(f"/proc/self/fd/{self._top}")

    @contextlib.contextmanager
    def frozen(self) -> Iterator[Callable[[], None]]:
        """Freezes the file system during the block, and yields a check to call often, which ends the block once the
        volume has thawed. Raises FailedPrecondition (PauseExceeded) unless the volume was frozen throughout, and
        OSError."""
        status, value = self._ask(b"%f\n" % (self._pause_ms_max / 1000))
        if status == "failed":
            raise OSError(int(value), f"cannot freeze its file system: {os.strerror(int(value))}")

        answered = select.poll()
        answered.register(self._answers)

        def check() -> None:
            """Raises `_Thawed` if the guard has already ended the freeze."""
            if answered.poll(0):
                raise _Thawed

        try:
            with contextlib.suppress(_Thawed):
                yield check
        finally:
            status, value = self._ask(b"\n")
            self.longest_pause_ms = max(self.longest_pause_ms, 1, round(float(value) * 1000))
            if status != "held":  # replaces any error from the block, as files may have changed under it
                raise FailedPrecondition(
                    f"the changes could not be staged within the longest allowed pause of {self._pause_ms_max} ms; "
                    "writes have resumed",
                    reason="PauseExceeded",
                    remedy="raise maxPause, or take the snapshot when the workload writes less",
                )

    def _ask(self, request: bytes) -> tuple[str, str]:
        """Sends a request to the guard and returns its status and value; thaws and raises if it has died."""
        with contextlib.suppress(BrokenPipeError):
            self._requests.write(request)
        status, _, value = self._answers.readline().decode().strip().partition(" ")
        if not status:
            self._guard.wait()
            if plain.is_plain(self._mount):
                plain.resume(self._mount)
            elif freeze_guard.is_mount_root(self._top):
                freeze_guard.thaw(self._top)
            raise FailedPrecondition("the process that froze the volume was killed", reason="SnapshotInterrupted")
        return status, value


class _Thawed(Exception):
    pass
