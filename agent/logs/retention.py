"""Retains the logs of removed replicas. `<directory>/<replica id>/` holds their files and `about`.

Retention is limited by size and age; the oldest logs are deleted first. All functions block; call them in a thread.
"""

import json
import os
import threading
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import structlog

from cloudless.agent.logs.files import base_of, index_of, rotated
from cloudless.agent.logs.run_index import runs_of
from cloudless.host.files import link_or_copy
from cloudless.host.trees import remove_tree

log = structlog.get_logger(__name__)

_ABOUT: Final = "about"
_MS_PER_HOUR: Final = 3_600_000
_BLOCK_BYTES: Final = 4096  # files take whole blocks, which dominate the size of short jobs' logs


@dataclass(frozen=True, slots=True)
class RetainedLog:
    """Describes a replica's retained logs. `containers` are in the order of the manifest."""

    namespace: str
    workload: str
    containers: tuple[str, ...]
    kept_at_ms: int
    redact: tuple[str, ...] = ()


class RetainedLogs:
    """Keeps the logs of removed replicas; nothing if `bytes_max` or `hours` is 0."""

    def __init__(self, folder: Path, *, bytes_max: int, hours: int) -> None:
        self._folder = folder
        self._bytes_max = bytes_max
        self._keep_ms = hours * _MS_PER_HOUR
        self._lock = threading.Lock()
        # Bytes by replica, oldest first, so that removing one replica does not rescan thousands of others. None until
        # the first scan.
        self._sizes: dict[str, int] | None = None
        self._taken_bytes = 0

    def keep(
        self,
        replica_id: str,
        *,
        namespace: str,
        workload: str,
        logs: Mapping[str, Path],
        now_ms: int,
        redact: Sequence[str] = (),
    ) -> None:
        """Retains the files as hard links, so that nothing is copied and late output is included. Where links are
        denied, it copies them. Idempotent. A log that cannot be retained is skipped."""
        if not self._bytes_max or not self._keep_ms:
            return
        own = self._folder / replica_id
        try:
            own.mkdir(mode=0o700, parents=True, exist_ok=True)
            for container, path in logs.items():
                for source, target in zip(_files(path), _files(own / f"{container}.log"), strict=True):
                    if source.exists() and not target.exists():
                        link_or_copy(source, target)
            about = {"namespace": namespace, "workload": workload, "containers": list(logs), "kept_at_ms": now_ms}
            (own / _ABOUT).write_text(json.dumps(about | {"redact": redact} if redact else about))
        except OSError as error:
            log.warning("log.not_kept", replica=replica_id, cause=str(error))
            remove_tree(own, ignore_errors=True)
            return
        with self._lock:
            looked = self._sizes is not None
            surplus = self._add(replica_id, _size(own)) if looked else []
        self._remove(surplus)
        if not looked:
            self.prune(now_ms=now_ms)

    def find(self, replica_id: str) -> RetainedLog | None:
        if not replica_id or "/" in replica_id or replica_id.startswith("."):
            return None
        return _about(self._folder / replica_id)

    def path(self, replica_id: str, container: str) -> Path:
        return self._folder / replica_id / f"{container}.log"

    def prune(self, *, now_ms: int) -> None:
        """Scans all logs. Deletes expired logs, then the oldest logs until the rest fit the size limit."""
        try:
            names = os.listdir(self._folder)
        except OSError:
            return
        found = sorted((about.kept_at_ms if (about := _about(self._folder / name)) else 0, name) for name in names)
        # A future timestamp comes from a wrong clock; only the size limit applies to such a log.
        gone = [name for kept_at_ms, name in found if now_ms - kept_at_ms >= self._keep_ms]
        sizes = {name: _size(self._folder / name) for _, name in found[len(gone) :]}
        with self._lock:
            # The next scan finds logs that were added meanwhile.
            self._sizes, self._taken_bytes = {}, 0
            for name, size in sizes.items():
                gone += self._add(name, size)
        self._remove(gone)

    def _add(self, name: str, size: int) -> list[str]:
        """Records a replica's size, and returns the replicas to delete to make room. Call with the lock held."""
        assert self._sizes is not None
        self._taken_bytes += size - self._sizes.pop(name, 0)
        self._sizes[name] = size
        gone = []
        while self._taken_bytes > self._bytes_max:
            oldest = next(iter(self._sizes))
            self._taken_bytes -= self._sizes.pop(oldest)
            gone.append(oldest)
        return gone

    def _remove(self, names: Sequence[str]) -> None:
        for name in names:
            remove_tree(self._folder / name, ignore_errors=True)


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def _files(path: Path) -> Sequence[Path]:
    """Returns the paths of a log, its rotated copy, and the sidecars of both."""
    old = rotated(path)
    return tuple(file for name in (path, old) for file in (name, index_of(name), runs_of(name), base_of(name)))


def _size(folder: Path) -> int:
    """Returns the directory's approximate disk usage."""
    try:
        with os.scandir(folder) as found:
            sizes = [entry.stat(follow_symlinks=False).st_size for entry in found]
            return _BLOCK_BYTES * (1 + sum(-(-size // _BLOCK_BYTES) for size in sizes))
    except OSError:
        return 0


def _about(folder: Path) -> RetainedLog | None:
    """Reads the `about` file of a replica's directory; None if it is missing or damaged."""
    try:
        values = json.loads((folder / _ABOUT).read_text())
        return RetainedLog(
            values["namespace"],
            values["workload"],
            tuple(values["containers"]),
            int(values["kept_at_ms"]),
            tuple(values.get("redact", ())),
        )
    except OSError, ValueError, LookupError, TypeError:
        return None
