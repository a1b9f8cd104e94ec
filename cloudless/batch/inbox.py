"""Keeps the results that nodes deliver to this machine until they are collected, as `GROUP/NAME.PART`.

They outlast the client, so a repeated command finds them. Their spans have digests, so a damaged one counts as lost.
"""

from __future__ import annotations

import contextlib
import os
import secrets
import shutil
from collections import Counter
from collections.abc import Iterable
from pathlib import Path

from cloudless.batch.core import artifacts
from cloudless.batch.core.artifacts import Span
from cloudless.host import disk_room
from cloudless.host.files import sync_directory


class Inbox:
    """Stores the parts of results in a directory. `is_durable` syncs each, for items that must not run again."""

    def __init__(self, directory: Path, *, is_durable: bool = False) -> None:
        self._directory, self._is_durable = directory.absolute(), is_durable
        self._released = Counter[Path]()  # bytes, of parts that several results share

    def put(self, name: str, part: int, data: bytes) -> bool:
        """Stores a part of a result unless the disk is nearly full, and returns whether it did. Thread-safe."""
        if not name.startswith(artifacts.NODE_GROUP_PREFIX):
            return False
        path = self._path(name, part)
        partial = path.with_name(f".{secrets.token_hex(8)}")
        try:
            self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            usage = shutil.disk_usage(self._directory)
            if disk_room.nearly_full(free_bytes=usage.free - len(data), total_bytes=usage.total):
                return False
            path.parent.mkdir(exist_ok=True)
            with partial.open("xb") as file:
                file.write(data)
                if self._is_durable:
                    file.flush()
                    os.fsync(file.fileno())
            partial.replace(path)
            for directory in (path.parent, self._directory, self._directory.parent) if self._is_durable else ():
                sync_directory(directory)
        except OSError:
            with contextlib.suppress(OSError):
                partial.unlink()
            return False
        return True

    def get(self, name: str, part: int) -> bytes | None:
        try:
            return self._path(name, part).read_bytes()
        except FileNotFoundError:
            return None

    def release(self, span: Span) -> None:
        """Deletes a collected span's parts if they hold nothing else, so that a batch does not take its space twice."""
        for part, _, length in span.ranges():
            self._released[path := self._path(span.name, part)] += length
            with contextlib.suppress(OSError):
                if self._released[path] < path.stat().st_size:
                    continue
                path.unlink()
            del self._released[path]

    def delete(self, groups: Iterable[str]) -> None:
        """Deletes the directory of each group with all its results, skipping invalid names and errors."""
        for group in filter(artifacts.GROUP.fullmatch, groups):
            shutil.rmtree(self._directory / group, ignore_errors=True)

    def remove(self) -> None:
        """Deletes the whole inbox directory, and its parent if that is then empty."""
        shutil.rmtree(self._directory, ignore_errors=True)
        with contextlib.suppress(OSError):
            self._directory.parent.rmdir()

    def _path(self, name: str, part: int) -> Path:
        return self._directory / f"{name}.{part}"
