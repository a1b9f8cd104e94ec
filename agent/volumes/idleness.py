"""Finds the volumes whose files do not change, so that their default standbys need no rounds.

A round costs two log entries and a process on each node. A listing in the agent costs far less.
"""

import hashlib
import os
import threading
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Final

INTERVAL_S: Final = 30.0
ENTRIES_MAX: Final = 20_000  # a larger volume gets its rounds
# A write to a mapped page changes no time stamp until the kernel has written that page back, after about 35 s.
QUIET_S: Final = 90.0
_TOO_LARGE_S: Final = 3600.0  # until a large volume is listed again


def fingerprint(directory: Path) -> int:
    """Returns a digest of the status of all files, or 0 if there are too many. Raises OSError."""
    digest, unvisited, entries = hashlib.blake2b(digest_size=7), [os.fsencode(directory)], 0
    digest.update(b"%d" % directory.stat().st_ctime_ns)
    while unvisited:
        with os.scandir(unvisited.pop()) as listing:
            for entry in listing:
                if (entries := entries + 1) > ENTRIES_MAX:
                    return 0
                status = entry.stat(follow_symlinks=False)
                digest.update(b" %d %d %d" % (status.st_ino, status.st_size, status.st_ctime_ns))
                if entry.is_dir(follow_symlinks=False):
                    unvisited.append(entry.path)
    return int.from_bytes(digest.digest()) + 1


class Idleness:
    """Lists the volumes in a thread, one after the other."""

    def __init__(self) -> None:
        self._seen: dict[str, tuple[int, float, float]] = {}  # by uid: fingerprint, and its first and last listing
        self._next_s = 0.0

    def fingerprint_of(self, uid: str) -> int:
        """Returns the volume's fingerprint if it has been unchanged for a while and was listed just now, or else 0."""
        found, first_s, last_s = self._seen.get(uid, (0, 0.0, 0.0))
        return found if last_s - first_s >= QUIET_S and time.monotonic() - last_s <= 2 * INTERVAL_S else 0

    def refresh(self, directories: Mapping[str, Path]) -> None:
        """Starts a listing of the `directories`, which are by uid, in a thread if one is due. Does not block."""
        if time.monotonic() >= self._next_s and (directories or self._seen):
            self._next_s = float("inf")
            threading.Thread(target=self._list, args=(directories,), name="volume-idleness", daemon=True).start()

    def _list(self, directories: Mapping[str, Path]) -> None:
        """Updates the fingerprint of each volume's files, and sets the time of the next listing."""
        began_s = time.monotonic()
        try:
            self._seen = {uid: seen for uid, seen in self._seen.items() if uid in directories}
            for uid, directory in directories.items():
                self._list_one(uid, directory)
        finally:
            self._next_s = max(began_s + INTERVAL_S, began_s + 10 * (time.monotonic() - began_s))

    def _list_one(self, uid: str, directory: Path) -> None:
        """Fingerprints a volume's files, and records since when they have been unchanged."""
        before, now_s = self._seen.get(uid), time.monotonic()
        if before is not None and not before[0] and now_s - before[2] < _TOO_LARGE_S:
            return
        try:
            found = fingerprint(directory)
        except OSError:  # as when a file was deleted meanwhile
            self._seen.pop(uid, None)
        else:
            self._seen[uid] = found, before[1] if before is not None and before[0] == found else now_s, now_s
