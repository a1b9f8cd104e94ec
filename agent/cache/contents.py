"""Caches the files of batches at `content-cache/SPACE/DIGEST`, with `.shared` after the name of a file that all items
of a batch got. An unpacked environment is a directory with such a name.

A space belongs to one namespace of one fabric, so no other finds out what it holds. Nothing is synced, because readers
check the digest. The methods block, and any thread may call them.
"""

import contextlib
import hashlib
import os
import re
import secrets
import threading
from collections.abc import Callable, Collection, Iterator
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

from cloudless.host.files import make_private_directory
from cloudless.host.trees import remove_tree

UNUSED_S_MAX: Final = 7 * 86_400
_FILE_BYTES_MIN: Final = 16 * 2**10  # a file counts as this much, which limits their number
_SHARED: Final = ".shared"
_NAME: Final = re.compile(r"[0-9a-f]{32}(\.shared)?")


class Allowance(NamedTuple):
    """Holds the cache size that the owner allows, and the namespaces that may use it (all, if empty)."""

    size_bytes: int
    namespaces: Collection[str] = ()


class ContentCache:
    """Caches files and evicts the least recently used. `spare_bytes` returns the disk space that can be spared."""

    def __init__(
        self,
        root: Path,
        *,
        fabric: str,
        allowance: Callable[[], Allowance],
        spare_bytes: Callable[[], int],
        now_s: Callable[[], float],
    ) -> None:
        self._root, self._fabric, self._allowance = root, fabric, allowance
        self._spare_bytes, self._now_s = spare_bytes, now_s
        self._lock, self._is_loaded = threading.Lock(), False
        # Inputs, and shared files, with their sizes; the one that was used longest ago is first.
        self._kept: tuple[dict[Path, int], dict[Path, int]] = ({}, {})
        self._kept_bytes, self._coming_bytes = [0, 0], 0

    @contextlib.contextmanager
    def _locked(self) -> Iterator[None]:
        """Holds the lock. The first caller also indexes the directory, which may take seconds."""
        with self._lock:
            found = []
            for path in () if self._is_loaded else self._root.glob("*/*"):
                with contextlib.suppress(OSError):
                    if _NAME.fullmatch(path.name):
                        found.append((path.stat().st_mtime, path, _size_bytes(path)))
                    else:  # a download or a deletion that a restart has interrupted
                        self._remove(path)
            self._is_loaded = True
            for _, path, size_bytes in sorted(found):
                self._add(path, size_bytes)
            yield

    def open(self, namespace: str, digest: str) -> BinaryIO | None:
        """Opens a cached file, whose content may be damaged, and marks it as used. Returns None on a miss."""
        with self._locked():
            for path in self._paths(namespace, digest):
                if path in (kept := self._kept[path.suffix == _SHARED]):
                    kept[path] = kept.pop(path)
                    try:
                        os.utime(path, (self._now_s(),) * 2)
                        return path.open("rb", buffering=0)
                    except OSError:
                        self._remove(path)
        return None

    def drop(self, namespace: str, digest: str) -> None:
        """Deletes the namespace's cached content with this digest, under the cache's lock."""
        with self._locked():
            for path in self._paths(namespace, digest):
                self._remove(path)

    def begin(self, namespace: str, digest: str, size_bytes: int, *, is_shared: bool) -> Download | None:
        """Frees space for a file and starts its download, or returns None if it cannot be cached. An input displaces no
        shared file, which is used far more often."""
        counted_bytes, path = max(size_bytes, _FILE_BYTES_MIN), self._paths(namespace, digest)[is_shared]
        with self._locked():
            try:
                if not self._make_room(path, counted_bytes, spare_bytes=self._spare_bytes()):
                    return None
                download = Download(path, lambda is_whole: self._end(download, counted_bytes, is_whole=is_whole))
            except OSError:
                return None
            self._coming_bytes += counted_bytes
        return download

    def keep_tree(self, namespace: str, key: str, parent: int, name: str, *, size_bytes: int) -> None:
        """Moves a directory into the cache, if that has room and is on the same file system."""
        path = self._paths(namespace, key)[True]
        with self._locked(), contextlib.suppress(OSError):
            self._remove(path)
            if self._make_room(path, size_bytes, spare_bytes=self._spare_bytes() + size_bytes):
                os.rename(name, path, src_dir_fd=parent)
                self._add(path, size_bytes)
                os.utime(path, (self._now_s(),) * 2)

    def take_tree(self, namespace: str, key: str, parent: int, name: str) -> bool:
        """Moves a directory out of the cache, and returns whether it had one."""
        path = self._paths(namespace, key)[True]
        with self._locked(), contextlib.suppress(OSError):
            if path in self._kept[True]:
                os.rename(path, name, dst_dir_fd=parent)
                self._remove(path)
                return True
        return False

    def trim(self) -> int:
        """Deletes files that are old, no longer allowed by the owner, or beyond the space. Returns their number."""
        allowance, oldest_s = self._allowance(), self._now_s() - UNUSED_S_MAX
        allowed = set(map(self._namespace_directory, allowance.namespaces))
        with self._locked():
            before = sum(map(len, self._kept))
            for path in [file for kept in self._kept for file in kept if allowed and file.parent not in allowed]:
                self._remove(path)
            for kept in self._kept:
                while kept and _modified_s(path := next(iter(kept))) < oldest_s:
                    self._remove(path)
            room_bytes = min(allowance.size_bytes, sum(self._kept_bytes) + self._spare_bytes())
            self._evict_until(lambda: sum(self._kept_bytes) <= room_bytes)
            return before - sum(map(len, self._kept))

    def empty(self) -> None:
        """Deletes all entries. A reader keeps its open file, and a batch the environment that it has taken."""
        with self._locked():
            self._evict_until(lambda: False)

    def _end(self, download: Download, counted_bytes: int, *, is_whole: bool) -> None:
        """Releases a download's reserved space, and caches its file if it is whole or else deletes it."""
        with self._locked():
            self._coming_bytes -= counted_bytes
            with contextlib.suppress(OSError):
                if is_whole:
                    self._remove(download.path)
                    os.utime(download.partial, (self._now_s(),) * 2)
                    download.partial.rename(download.path)
                    self._add(download.path, counted_bytes)
            with contextlib.suppress(OSError):
                download.partial.unlink(missing_ok=True)

    def _make_room(self, path: Path, size_bytes: int, *, spare_bytes: int) -> bool:
        """Evicts entries until `size_bytes` fit at `path`. Returns False, evicting none, if they cannot fit."""
        room_bytes = min(self._allowance().size_bytes, sum(self._kept_bytes) + spare_bytes)
        room_bytes -= self._coming_bytes + size_bytes
        if room_bytes < (0 if path.suffix == _SHARED else self._kept_bytes[True]):
            return False
        self._evict_until(lambda: sum(self._kept_bytes) <= room_bytes)
        make_private_directory(self._root)
        path.parent.mkdir(exist_ok=True)
        return True

    def _evict_until(self, is_enough: Callable[[], bool]) -> None:
        """Deletes cache entries, queue by queue and in order, until `is_enough` returns true."""
        for kept in self._kept:
            while kept and not is_enough():
                self._remove(next(iter(kept)))

    def _add(self, path: Path, size_bytes: int) -> None:
        """Records an entry and its size as the most recently used."""
        is_shared = path.suffix == _SHARED
        self._kept[is_shared][path] = max(size_bytes, _FILE_BYTES_MIN)
        self._kept_bytes[is_shared] += self._kept[is_shared][path]

    def _remove(self, path: Path) -> None:
        """Deletes a cached file or directory, ignoring OS errors, and stops counting its bytes."""
        is_shared = path.suffix == _SHARED
        self._kept_bytes[is_shared] -= self._kept[is_shared].pop(path, 0)
        with contextlib.suppress(OSError):
            if path.is_dir():
                # First, so that a restart does not take the rest for a whole one.
                remove_tree(path.rename(path.with_name(f"old-{secrets.token_hex(8)}")), ignore_errors=True)
            else:
                path.unlink()

    def _namespace_directory(self, namespace: str) -> Path:
        return self._root / hashlib.sha256(f"{self._fabric}/{namespace}".encode()).hexdigest()[:32]

    def _paths(self, namespace: str, digest: str) -> tuple[Path, Path]:
        """Returns the two paths that a digest can have: as an input, and as a shared file."""
        return (space := self._namespace_directory(namespace)) / digest, space / f"{digest}{_SHARED}"


class Download:
    """Writes a file for the cache, at `partial` until it is whole. After a disk error the file is not kept."""

    def __init__(self, path: Path, on_end: Callable[[bool], None]) -> None:
        self.path, self.partial, self._on_end = path, path.with_name(f"new-{secrets.token_hex(8)}"), on_end
        self._file, self._has_failed = self.partial.open("xb", buffering=0), False

    def write(self, data: bytes) -> None:
        """Writes data to the file, and records an error or a short write instead of raising."""
        try:
            self._has_failed = self._has_failed or self._file.write(data) != len(data)
        except OSError:
            self._has_failed = True

    def end(self, *, is_whole: bool) -> None:
        """Closes the file, which enters the cache if it is whole and every write succeeded."""
        with contextlib.suppress(OSError):
            self._file.close()
        self._on_end(is_whole and not self._has_failed)


def _modified_s(path: Path) -> float:
    """Returns the path's modification time in epoch seconds, or 0 if it cannot be read."""
    try:
        return path.stat().st_mtime
    except OSError:
        return 0.0


def _size_bytes(path: Path) -> int:
    """Returns the path's own size plus the allocated bytes of all files below it."""
    below = (os.lstat(os.path.join(at, name)) for at, _, names in os.walk(path) for name in names)
    return path.stat().st_size + sum(512 * stat.st_blocks for stat in below)
