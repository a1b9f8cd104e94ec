"""Finds how much each thin or plain volume takes, and whether a container has one mounted."""

import contextlib
import os
import threading
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from cloudless.host.commands import run_command

_MIB: Final = 2**20
_PAUSE_S_MIN, _PAUSE_FACTOR, _UNCHANGED_S = 2.0, 50, 600.0  # walks take at most 2 % of the time
_TIMEOUT_S: Final = 3600


class Usage:
    """Walks the volumes in a thread when `free_bytes` has changed. Not every kernel has project quotas."""

    def __init__(self, free_bytes: Callable[[], int]) -> None:
        self.used_bytes: dict[str, int] = {}  # by uid, in whole MiB
        self._read_free_bytes = free_bytes
        self._free_bytes = -_MIB
        self._next_s = 0.0

    def refresh(self, paths: Mapping[str, Path]) -> None:
        """Starts a new measurement of these directories, by uid, in a thread, if one is due. Does not block."""
        free_bytes, waited_s = self._read_free_bytes(), time.monotonic() - self._next_s
        if paths and waited_s >= (0 if abs(free_bytes - self._free_bytes) >= _MIB else _UNCHANGED_S):
            self._free_bytes, self._next_s = free_bytes, float("inf")
            threading.Thread(target=self._measure, args=(paths,), name="volume-usage", daemon=True).start()

    def _measure(self, paths: Mapping[str, Path]) -> None:
        """Measures each volume with `du`, and sets the time of the next measurement."""
        started_s = time.monotonic()
        try:
            uids = {str(path): uid for uid, path in paths.items()}
            with contextlib.suppress(OSError, ValueError):  # status 1: a file was deleted meanwhile
                lines = run_command("du", "-sk", *uids, timeout_s=_TIMEOUT_S, accepted=(0, 1)).splitlines()
                rows = (line.split("\t", 1) for line in lines)
                self.used_bytes = {uids[path]: _whole_mib(int(kib)) for kib, path in rows if path in uids}
        finally:
            now_s = time.monotonic()
            self._next_s = now_s + max(_PAUSE_S_MIN, _PAUSE_FACTOR * (now_s - started_s))


def _whole_mib(kib: int) -> int:
    """Converts KiB to bytes in whole MiB. Any data counts as 1 MiB, so that the volume does not look empty."""
    return max(kib // 1024, 1) * _MIB if kib else 0


def is_in_use(volume: Path) -> bool:
    """Returns whether a directory or file within this directory of the pool is mounted in any mount namespace."""
    device = volume.stat().st_dev
    wanted = f" {os.major(device)}:{os.minor(device)} /{volume.parent.name}/{volume.name}/".encode()
    # A pattern that goes below the process's directory would itself raise ESRCH for one that is exiting.
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # the process has ended
            if wanted in (process / "mountinfo").read_bytes():
                return True
    return False
