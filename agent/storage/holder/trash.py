"""Keeps discarded chunks for a while, because a restored backup of the coordinators may refer to them again.

Each hour has a directory, so the oldest go first without an index. Blocking; safe to use from several threads.
"""

import contextlib
import os
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from cloudless.agent.storage.holder.chunk_file import occupied

_HOUR_MS: Final = 3_600_000


class Trash:
    def __init__(self, root: Path) -> None:
        self._root = root
        self._lock = threading.Lock()
        self.sizes = {int(name): 0 for name in os.listdir(root) if name.isascii() and name.isdigit()}

    @property
    def size_bytes(self) -> int:
        return sum(list(self.sizes.values()))

    @property
    def empty(self) -> bool:
        return not self.sizes

    def recount(self) -> None:
        """Measures the size of each known hour's files again."""
        for hour in self._hours():
            with self._lock:
                if hour in self.sizes:
                    self.sizes[hour] = sum(size for _, size in self._files(hour))

    def add(self, path: str, size: int, now_ms: int) -> None:
        """Moves the file into the current hour's trash directory, and counts its size."""
        hour = now_ms // _HOUR_MS
        with self._lock:
            directory = self._root / str(hour)
            directory.mkdir(mode=0o700, exist_ok=True)
            self.sizes.setdefault(hour, 0)
            target = directory / os.path.basename(path)
            again = target.exists()
            os.rename(path, target)
            self.sizes[hour] += 0 if again else size

    def paths(self, name: bytes) -> Iterator[str]:
        """Yields the paths at which a chunk may be, newest first."""
        return (f"{self._root}/{hour}/{name.hex()}" for hour in reversed(self._hours()))

    def purge(self, size: int) -> None:
        """Deletes at least `size` bytes, or everything."""
        for hour in self._hours():
            if size > 0:
                size -= self._delete(hour, size)

    def purge_before(self, before_ms: int) -> None:
        """Deletes the trash of every hour that ended by this time."""
        for hour in self._hours():
            while (hour + 1) * _HOUR_MS <= before_ms and self._delete(hour, 64 * 2**20):
                pass  # purges in steps, so that a write that needs space can take the lock

    def _hours(self) -> list[int]:
        return sorted(self.sizes)

    def _delete(self, hour: int, size: int) -> int:
        """Deletes an hour's files until at least `size` bytes are freed, and returns the bytes freed."""
        freed = 0
        with self._lock:
            for path, taken in self._files(hour):
                os.unlink(path)
                freed += taken
                if freed >= size:
                    self.sizes[hour] = max(0, self.sizes[hour] - freed)
                    return freed
            self.sizes.pop(hour, None)
            with contextlib.suppress(FileNotFoundError):
                os.rmdir(self._root / str(hour))
        return freed

    def _files(self, hour: int) -> Iterator[tuple[str, int]]:
        """Yields the path and the occupied bytes of each file in the hour's directory."""
        with contextlib.suppress(FileNotFoundError), os.scandir(self._root / str(hour)) as entries:
            for entry in entries:
                yield entry.path, occupied(entry.stat().st_size)
