"""Copies one checkpoint directory, of a job step or of a batch's item, to and from an artifact."""

import contextlib
import os
from collections.abc import Iterator, Sequence
from typing import Final

import structlog

from cloudless.agent.steps.artifacts import Artifacts, blocking
from cloudless.agent.steps.shared_files import entered, limited
from cloudless.archive.packing import Packer
from cloudless.batch.core.artifacts import Span
from cloudless.errors import NotFound

log = structlog.get_logger(__name__)

_KEPT: Final = 2  # the coordinators may not yet know of the newest


class Checkpoint:
    """Saves the directory at `path` below the descriptor `root`. `problem` says why the last save could not read it."""

    def __init__(self, store: Artifacts, root: int, path: Sequence[str]) -> None:
        self._store, self._root, self._path = store, root, path
        self._saved, self.problem = 0, ""
        self._spans: list[Span] = []

    async def restore(self, span: str) -> None:
        """Unpacks a checkpoint. If it is gone or damaged, the work begins again, as without one. Raises OSError."""
        try:
            await self._store.unpack(Span.parse(span), self._root, *self._path, compressed=False, writable=True)
        except (NotFound, ValueError) as error:
            log.warning("step.checkpoint_lost", checkpoint=span, cause=str(error))

    async def save(self, group: str) -> str:
        """Stores the directory and returns its span, or "" if nothing is new. A copy that changed while it was read is
        not used, as it may mix two states."""
        self.problem = ""
        with contextlib.suppress(OSError):
            if (version := await blocking(self._version)) in (0, self._saved):
                return ""
            (span,) = await self._store.write(group, [self._archive()])
            if not isinstance(span, str):
                log.warning("step.checkpoint_unreadable", group=group, cause=str(span))
                self.problem = str(span)
                return ""
            if await blocking(self._version) != version:
                await self._store.delete(Span.parse(span))
                return ""
            self._saved = version
            self._spans.append(Span.parse(span))
            if len(self._spans) > _KEPT:
                await self._store.delete(self._spans.pop(0))
            return span
        return ""

    def _version(self) -> int:
        """Returns a hash of the files' inodes, sizes and times, or 0 if the directory has none."""
        with entered(self._root, *self._path) as top:
            walked = os.fwalk(dir_fd=top)
            found = [os.stat(name, dir_fd=at, follow_symlinks=False) for _, _, files, at in walked for name in files]
        return hash(tuple((status.st_ino, status.st_size, status.st_mtime_ns) for status in found)) if found else 0

    def _archive(self) -> Iterator[bytes]:
        """Yields the checkpoint directory's contents as a tar stream, within the limits."""
        packer = Packer(strict=True)
        with entered(self._root, *self._path) as directory:
            yield from limited(packer, packer.stream(directory, "", contents=True))
