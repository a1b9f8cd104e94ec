"""Keeps manifests and indexes on disk by digest, also those of failed pulls.

Docker Hub counts each GET of a manifest against a small limit that a whole network shares. A HEAD is free.
"""

import contextlib
import hashlib
import os
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import structlog

from cloudless.agent.images.documents import digest_of
from cloudless.agent.images.reference import Reference
from cloudless.host.files import write_atomic

log = structlog.get_logger(__name__)

DIRECTORY: Final = "manifests"
FILES_MAX: Final = 1024
BYTES_MAX: Final = 16 * 2**20


@dataclass(frozen=True, slots=True)
class ManifestCache:
    """Caches documents per repository, so that each sees only its own. Every method blocks, and treats a disk error as
    a miss."""

    directory: Path

    def knows(self, reference: Reference) -> bool:
        """Returns whether the cache has any document of the repository."""
        with contextlib.suppress(OSError):
            return any(name.startswith(_prefix(reference)) for name in os.listdir(self.directory))
        return False

    def get(self, reference: Reference, digest: str) -> bytes | None:
        """Returns the cached manifest and marks it as used; None if it is missing or has another digest."""
        path = self._path(reference, digest)
        try:
            data = path.read_bytes()
        except OSError:
            return None
        with contextlib.suppress(OSError):
            path.touch()
        return data if digest_of(data) == digest else None

    def put(self, reference: Reference, data: bytes) -> None:
        """Stores the manifest under its digest and evicts old ones; a failure is only logged."""
        try:
            self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            write_atomic(self._path(reference, digest_of(data)), data)
            self._evict()
        except OSError as error:
            log.info("image.manifest_not_cached", image=str(reference), cause=error.strerror)

    def _evict(self) -> None:
        """Deletes the least recently used files beyond the limits of count and size."""
        found = []
        for path in self.directory.iterdir():
            with contextlib.suppress(FileNotFoundError):  # another pull is writing or evicting
                status = path.stat()
                found.append((status.st_mtime_ns, status.st_size, path))
        total_bytes = 0
        for count, (_, size, path) in enumerate(sorted(found, reverse=True), 1):
            total_bytes += size
            if count > FILES_MAX or total_bytes > BYTES_MAX:
                path.unlink(missing_ok=True)

    def _path(self, reference: Reference, digest: str) -> Path:
        return self.directory / (_prefix(reference) + digest.removeprefix("sha256:"))


def _prefix(reference: Reference) -> str:
    return hashlib.sha256(f"{reference.registry}/{reference.repository}".encode()).hexdigest()[:32] + "-"
