"""Manages the files of releases in a coordinator's data directory: `releases/NAME-DIGEST/FILE`.

A file gets its name only after its digest was checked. Until then it is `.FILE`, from which a transfer resumes.
"""

import asyncio
import contextlib
import fcntl
import hashlib
import os
import shutil
from collections.abc import AsyncIterator, Iterable, Iterator
from pathlib import Path
from typing import BinaryIO, Final

from cloudless.aio.waiting import run_to_completion
from cloudless.coordinator.releases.core.catalog import Release, ReleaseFile
from cloudless.errors import DiskFull, InvalidArgument, Unavailable
from cloudless.host import disk_room, file_errors
from cloudless.host.files import make_private_directory, put_in_place
from cloudless.release.metadata import TARGETS, ReleaseRefused

PIECE_BYTES: Final = 256 * 2**10
_SYNC_BYTES: Final = 4 * 2**20  # the log's syncs wait for all pending writes to the disk


class ReleaseFiles:
    """Reads and writes the files of releases. Methods that are not coroutines block. Errors of the disk are raised as
    CloudlessError."""

    def __init__(self, data_dir: Path) -> None:
        self._data_dir, self._root = data_dir, data_dir / "releases"

    def directory(self, release: Release) -> Path:
        return self._root / f"{release.id}-{release.file(TARGETS).sha256[:12]}"

    def path(self, release: Release, name: str) -> Path:
        """Returns the path of a stored file. Raises NotFound (ReleaseFileUnknown), Unavailable (ReleaseNotStored)."""
        path = self.directory(release) / release.file(name).name
        if not path.is_file():
            raise Unavailable(
                f"this coordinator does not have {name} of release {release.id}",
                reason="ReleaseNotStored",
                remedy="retry in a minute; if no coordinator has it, run `cloudlessctl upgrade`",
            )
        return path

    def missing(self, release: Release) -> list[tuple[ReleaseFile, int]]:
        """Returns the files that are not stored here, each with the offset at which its transfer resumes."""
        directory, found = self.directory(release), []
        with _explained():
            for file in release.files:
                if not (directory / file.name).is_file():
                    part = directory / f".{file.name}"
                    found.append((file, min(part.stat().st_size, file.size_bytes) if part.exists() else 0))
        return found

    def check_room(self, needed_bytes: int) -> None:
        """Raises DiskFull unless the log keeps its reserve after that many bytes."""
        usage = shutil.disk_usage(self._data_dir)
        if needed_bytes and disk_room.nearly_full(free_bytes=usage.free - needed_bytes, total_bytes=usage.total):
            reserve_bytes = disk_room.reserve_bytes(usage.total)
            raise DiskFull(
                f"the release needs {needed_bytes / 1e6:.0f} MB, the log reserves {reserve_bytes / 1e6:.0f} MB, "
                f"but the disk of {self._data_dir} has only {usage.free / 1e6:.0f} MB free",
                remedy="free space on the coordinator's disk",
            )

    async def read(self, release: Release, name: str, *, offset: int = 0, length: int = -1) -> AsyncIterator[bytes]:
        """Yields the file in pieces, to its end if `length` is negative. Raises as `path`, and InvalidArgument
        (BadOffset)."""
        size_bytes = release.file(name).size_bytes
        end = size_bytes if length < 0 else offset + length
        if not 0 <= offset <= end <= size_bytes:
            raise InvalidArgument(f"{name} has {size_bytes} bytes; the range is outside it", reason="BadOffset")

        def piece(start: int) -> bytes:
            with _explained(), self.path(release, name).open("rb") as file:
                return os.pread(file.fileno(), min(PIECE_BYTES, end - start), start)

        for start in range(offset, end, PIECE_BYTES):
            yield await asyncio.to_thread(piece, start)

    async def write(self, release: Release, file: ReleaseFile, offset: int, pieces: AsyncIterator[bytes]) -> None:
        """Writes the rest of the file from `pieces`, taking no more, then verifies it and puts it in place. Raises
        DiskFull, ReleaseRefused (ReleaseAltered), Unavailable (ReleaseIncomplete, ReleaseBusy)."""
        path = self.directory(release) / file.name
        part, unsynced_bytes = path.with_name(f".{file.name}"), 0
        with _explained(), await asyncio.to_thread(self._open, part, offset) as opened:
            while offset < file.size_bytes:
                if (data := await anext(pieces, None)) is None:
                    what = f"{file.name} ended after {offset} of {file.size_bytes} bytes"
                    raise Unavailable(what, reason="ReleaseIncomplete", remedy="retry; the transfer resumes")
                offset, unsynced_bytes = offset + len(data), unsynced_bytes + len(data)
                await run_to_completion(asyncio.to_thread(opened.write, data))
                if unsynced_bytes >= _SYNC_BYTES:
                    await run_to_completion(asyncio.to_thread(self._sync, opened, file.size_bytes - offset))
                    unsynced_bytes = 0
            await run_to_completion(asyncio.to_thread(_finish, opened, part, path, file))

    def discard_damaged(self, release: Release) -> list[str]:
        """Deletes the files that no longer have their digest, so that they are copied again. Returns their names."""
        directory = self.directory(release)
        with _explained():
            present = (file for file in release.files if (directory / file.name).is_file())
            damaged = [file.name for file in present if not _is_intact(directory / file.name, file)]
            for name in damaged:
                (directory / name).unlink(missing_ok=True)
        return damaged

    def prune(self, kept: Iterable[Release], *, spare_since_s: float | None = None) -> None:
        """Deletes all other releases, except those written since that wall-clock time: their upload may resume."""
        directories = {self.directory(release) for release in kept}
        with _explained():
            for directory in set(self._root.glob("*/")) - directories:
                with contextlib.suppress(FileNotFoundError):
                    written_s = max(path.stat().st_mtime for path in (directory, *directory.iterdir()))
                    if spare_since_s is None or written_s < spare_since_s:
                        shutil.rmtree(directory)

    def _open(self, part: Path, offset: int) -> BinaryIO:
        """Opens and locks a partial file, truncated to `offset`. Raises Unavailable (ReleaseBusy)."""
        make_private_directory(part.parent)
        opened = part.open("ab")
        try:
            fcntl.flock(opened, fcntl.LOCK_EX | fcntl.LOCK_NB)
            if os.fstat(opened.fileno()).st_size < offset:
                raise BlockingIOError
            opened.truncate(offset)
        except BlockingIOError:
            opened.close()
            what = f"this coordinator is receiving {part.name[1:]} from elsewhere"
            raise Unavailable(what, reason="ReleaseBusy", remedy="retry in a minute") from None
        return opened

    def _sync(self, opened: BinaryIO, left_bytes: int) -> None:
        """Syncs the file to disk, and raises DiskFull unless `left_bytes` still fit."""
        opened.flush()
        os.fdatasync(opened.fileno())
        self.check_room(max(left_bytes, 0))  # others write to the disk too


def _finish(opened: BinaryIO, part: Path, path: Path, file: ReleaseFile) -> None:
    """Puts a complete partial file in place, or deletes it and raises ReleaseRefused if its digest is wrong."""
    opened.flush()
    if not _is_intact(part, file):
        part.unlink()
        what = f"{file.name} does not have its signed size and SHA-256 digest"
        raise ReleaseRefused(what, reason="ReleaseAltered", remedy="build or download the release again")
    put_in_place(part, path)


def _is_intact(path: Path, file: ReleaseFile) -> bool:
    """Returns whether the file's SHA-256 matches, and raises if it cannot be opened."""
    with path.open("rb") as opened:
        return hashlib.file_digest(opened, "sha256").hexdigest() == file.sha256


@contextlib.contextmanager
def _explained() -> Iterator[None]:
    """Converts an OSError in the block to a CloudlessError."""
    try:
        yield
    except OSError as error:
        what = f"cannot use the coordinator's release files: {error}"
        raise file_errors.explained(error) or Unavailable(
            what, reason="FileUnusable", remedy="check its disk"
        ) from error
