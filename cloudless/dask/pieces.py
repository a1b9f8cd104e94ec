"""Turns changed files into messages, and those into files again, in both directions between caller and workers."""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Collection, Iterable, Iterator
from typing import Final, NamedTuple

BATCH_BYTES: Final = 4 * 2**20
BYTECODE: Final = "__pycache__"  # each machine has its own
DIRECTORY: Final = (0,)  # the stamp of each
_PIECE_BYTES: Final = 256  # besides its data


class Piece(NamedTuple):
    """Holds a part of a file, a link's target, or a directory. The path is relative, and a mode of 0 deletes it."""

    path: bytes
    mode: int = 0
    mtime_ns: int = 0
    data: bytes = b""
    offset: int = 0
    is_last: bool = True


def stamp_of(path: str) -> tuple[int, ...]:
    """Returns a value that changes with a file. It is empty if the path is absent."""
    try:
        status = os.lstat(path)
    except OSError:
        return ()
    return DIRECTORY if stat.S_ISDIR(status.st_mode) else (status.st_size, status.st_mtime_ns, status.st_ino)


def pieces_of(path: str, source: str) -> Iterator[Piece]:
    """Yields the pieces for `path` of what is at `source`."""
    name = os.fsencode(path)
    if not os.path.lexists(source):
        yield Piece(name)
    elif stat.S_ISDIR(mode := (status := os.lstat(source)).st_mode):
        yield Piece(name, mode)
    elif stat.S_ISLNK(mode):
        yield Piece(name, mode, data=os.fsencode(os.readlink(source)))
    elif stat.S_ISREG(mode):
        with open(source, "rb") as file:
            offset, is_last = 0, False
            while not is_last:
                is_last = len(data := file.read(BATCH_BYTES)) < BATCH_BYTES
                yield Piece(name, mode, status.st_mtime_ns, data, offset, is_last)
                offset += len(data)


def batches_of(root: str, paths: Iterable[str], removed: Collection[str] = ()) -> Iterator[list[tuple[object, ...]]]:
    """Yields messages with the paths' pieces. Deletions come first, and those of directories after their entries."""
    present = {path: path not in removed and os.path.lexists(os.path.join(root, path)) for path in paths}
    deleted = sorted((path for path in present if not present[path]), reverse=True)
    batch, size_bytes = list[tuple[object, ...]](), 0
    for path in (*deleted, *sorted(filter(present.get, present))):
        for piece in pieces_of(path, os.path.join(root, path) if present[path] else ""):
            batch.append(tuple(piece))
            if (size_bytes := size_bytes + len(piece.data) + _PIECE_BYTES) >= BATCH_BYTES:
                yield batch
                batch, size_bytes = [], 0
    if batch:
        yield batch


def write(piece: Piece, target: str, sender: str) -> None:
    """Applies a piece to `target`. A file appears whole with its last piece. Raises OSError."""
    directory = os.path.dirname(target)
    partial = os.path.join(directory, f".cloudless-{sender}")
    if not piece.mode and stamp_of(target) == DIRECTORY:
        with contextlib.suppress(OSError):  # it has other files here
            os.rmdir(target)
    elif not piece.mode:
        with contextlib.suppress(FileNotFoundError, NotADirectoryError):
            os.unlink(target)
    elif stat.S_ISDIR(piece.mode):
        os.makedirs(target, piece.mode & 0o777 | 0o700, exist_ok=True)
    elif stat.S_ISLNK(piece.mode):
        os.makedirs(directory, exist_ok=True)
        os.symlink(os.fsdecode(piece.data), partial)
        os.replace(partial, target)
    else:
        os.makedirs(directory, exist_ok=True)
        if not piece.offset and os.path.lexists(partial):
            os.unlink(partial)
        with open(partial, "ab", opener=lambda path, flags: os.open(path, flags, piece.mode & 0o777 | 0o600)) as file:
            file.write(piece.data)
        if piece.is_last:
            os.utime(partial, ns=(piece.mtime_ns, piece.mtime_ns))
            os.replace(partial, target)
