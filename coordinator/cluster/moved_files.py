"""Copies the files that the log does not contain to a successor. A transfer resumes, and is checked by its digest."""

import asyncio
import contextlib
import hashlib
import os
import re
import shutil
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

from cloudless.api.v1 import member_pb2 as pb
from cloudless.errors import DiskFull, InvalidArgument, Unavailable
from cloudless.host import disk_room
from cloudless.host.files import make_private_directory, put_in_place

DIRECTORIES: Final = ("artifacts", "releases")
PIECE_BYTES: Final = 512 * 2**10
# The name of an unfinished file starts with a dot.
_PATH: Final = re.compile(rf"(?:{'|'.join(DIRECTORIES)})(?:/[^./\0][^/\0]{{0,230}}){{1,4}}")
_SHA256: Final = re.compile(r"[0-9a-f]{64}")


class File(NamedTuple):
    """Identifies one version of a file. `path` is relative to the data directory."""

    path: str
    size_bytes: int
    written_ns: int


def listed(data_dir: Path) -> set[File]:
    """Lists the non-empty files that move with the coordinator. Blocks. Raises Unavailable (FileUnusable)."""

    def fail(error: OSError) -> None:
        """Raises an error of the directory walk, unless the file has vanished."""
        if not isinstance(error, FileNotFoundError):
            raise error

    found = set()
    with _explained():
        for directory, _, names in (walked for top in DIRECTORIES for walked in os.walk(data_dir / top, onerror=fail)):
            for file in (Path(directory, name) for name in names):
                with contextlib.suppress(FileNotFoundError):
                    status, path = file.stat(), file.relative_to(data_dir).as_posix()
                    if status.st_size and _PATH.fullmatch(path):
                        found.add(File(path, status.st_size, status.st_mtime_ns))
    return found


async def send(
    data_dir: Path, path: str, call: Callable[[pb.BequeathRequest], Awaitable[pb.BequeathResponse]]
) -> AsyncIterator[int]:
    """Sends a file in pieces, and yields the number of bytes that the successor has gained with each. Skips a file that
    was deleted. Raises CloudlessError."""
    with _explained(), contextlib.suppress(FileNotFoundError), (data_dir / path).open("rb") as file:
        piece = pb.FilePiece(path=path, sha256=await asyncio.to_thread(_digest, file), size_bytes=file.tell())
        while True:
            offset = (await call(pb.BequeathRequest(file=piece))).offset
            yield offset - piece.offset
            if offset >= piece.size_bytes:
                return
            piece.offset, piece.data = offset, await asyncio.to_thread(os.pread, file.fileno(), PIECE_BYTES, offset)


def receive(data_dir: Path, piece: pb.FilePiece) -> int:
    """Appends a piece, and puts the file in place once it is complete and matches its digest. Returns the offset of the
    next piece. Blocks. Raises InvalidArgument, DiskFull or Unavailable."""
    if not _PATH.fullmatch(piece.path) or not _SHA256.fullmatch(piece.sha256):
        raise InvalidArgument(f"{piece.path[:200]!r} is not a file that moves with a coordinator", reason="BadValue")
    path = data_dir / piece.path
    part = path.with_name(f".{path.name}.{piece.sha256[:12]}")
    with _explained():
        if not piece.data and _has_digest(path, piece.sha256):
            return piece.size_bytes
        offset = part.stat().st_size if part.exists() else 0
        usage = shutil.disk_usage(data_dir)
        if disk_room.nearly_full(free_bytes=usage.free - (piece.size_bytes - offset), total_bytes=usage.total):
            raise DiskFull(f"the new coordinator's disk has only {usage.free / 1e6:.0f} MB free")
        if offset == piece.offset and piece.data:
            make_private_directory(data_dir / Path(piece.path).parts[0])
            path.parent.mkdir(parents=True, exist_ok=True)
            with part.open("ab") as file:
                offset += file.write(piece.data)
        if offset < piece.size_bytes:
            return offset
        if not _has_digest(part, piece.sha256):
            part.unlink()
            raise Unavailable(f"{piece.path} was damaged on its way", reason="FileUnusable")
        put_in_place(part, path)
    return offset


def _digest(file: BinaryIO) -> str:
    return str(hashlib.file_digest(file, "sha256").hexdigest())  # type: ignore[call-overload]


def _has_digest(path: Path, sha256: str) -> bool:
    with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
        return _digest(file) == sha256
    return False


@contextlib.contextmanager
def _explained() -> Iterator[None]:
    """Turns an OSError into Unavailable (FileUnusable)."""
    try:
        yield
    except OSError as error:
        raise Unavailable(f"cannot move the coordinator's files: {error}", reason="FileUnusable") from error
