"""Streams an image archive to a temporary file for the runtime. The file never fills the disk and is always deleted."""

import asyncio
import os
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

from cloudless.agent.core import pressure
from cloudless.errors import ResourceExhausted

# An import must leave free the largest of: these two amounts, and the default disk pressure threshold.
_FREE_BYTES_MIN: Final = 256 * 2**20
_FREE_SHARE_MIN: Final = 0.03
_CHECK_EVERY_BYTES: Final = 16 * 2**20


@asynccontextmanager
async def receive_archive(data: AsyncIterator[bytes], spool: Path) -> AsyncIterator[tuple[Path, int]]:
    """Writes the data to a file under `spool` (created if necessary), and yields its path and size. The file is deleted
    at the end of the block. Raises ResourceExhausted (`DiskFull`) before the disk is full."""
    descriptor, path = _make_file(spool)
    try:
        size = 0
        unchecked = _CHECK_EVERY_BYTES
        with os.fdopen(descriptor, "wb", buffering=0) as file:
            async for piece in data:
                unchecked += len(piece)
                if unchecked >= _CHECK_EVERY_BYTES:
                    unchecked = 0
                    # Unpacking the archive takes at least the same space again.
                    check_space(spool, needed=_CHECK_EVERY_BYTES + size)
                try:
                    await asyncio.to_thread(file.write, piece)
                except OSError as error:
                    raise ResourceExhausted(f"cannot store the archive: {error.strerror}", reason="DiskFull") from None
                size += len(piece)
        yield path, size
    finally:
        os.unlink(path)


def _make_file(spool: Path) -> tuple[int, Path]:
    """Creates the spool and a temporary `.tar` file in it, and returns its descriptor and path."""
    spool.mkdir(mode=0o700, parents=True, exist_ok=True)
    descriptor, name = tempfile.mkstemp(prefix="import-", suffix=".tar", dir=spool)
    return descriptor, Path(name)


def check_space(spool: Path, *, needed: int) -> None:
    """Raises ResourceExhausted(DiskFull) if `needed` more bytes would leave the node too little free space."""
    status = os.statvfs(spool)
    free = status.f_bavail * status.f_frsize
    size = status.f_blocks * status.f_frsize
    reserve = max(_FREE_BYTES_MIN, int(size * _FREE_SHARE_MIN), pressure.automatic(0, of=size, at_most=2**30))
    if free < reserve + needed:
        raise ResourceExhausted(
            f"not enough space: {free >> 20} MiB free, {(reserve + needed) >> 20} MiB needed",
            reason="DiskFull",
            remedy="free disk space on the node, or use another node",
        )
