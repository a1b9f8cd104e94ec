"""Streams a file or directory tree as tar in chunks, holding only one open directory per level."""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Final

from cloudless.archive import metadata
from cloudless.archive.report import Report
from cloudless.archive.sparse import Range, Sparse, coalesced
from cloudless.archive.tarstream import END, BadArchive, Entry, Kind, header, padding
from cloudless.host import portable

DEPTH_MAX: Final = 256
_READ_BYTES: Final = 256 * 1024
_FILE: Final = os.O_RDONLY | portable.O_NOFOLLOW | portable.O_NONBLOCK
_FOLDER: Final = os.O_RDONLY | portable.O_NOFOLLOW | portable.O_DIRECTORY


class Packer:
    """Packs files into a tar stream. Unreadable entries and devices are skipped and listed in `report`; without
    `exact`, so are sockets and pipes. Symbolic links are stored, never followed."""

    def __init__(
        self,
        *,
        told: Callable[[int], None] = lambda count: None,
        owners: bool = False,
        exact: bool = False,
        strict: bool = False,
    ) -> None:
        """`told` is called with the byte count of each read. Without `owners`, everything belongs to root. `exact`, on
        Linux: the archive has all that a snapshot keeps. `strict`: an unreadable entry raises OSError with its path."""
        self._owners = owners or exact
        self._exact = exact
        self._no_atime = os.O_NOATIME if exact and not os.geteuid() else 0
        self._strict = strict
        # by inode: its first name, and the number of links left
        self._linked: dict[tuple[int, int], tuple[str, int]] = {}
        self.report = Report()
        self._told = told

    def stream(self, descriptor: int, name: str, *, contents: bool = False) -> Iterator[bytes]:
        """Archives an open file or directory under `name`; with `contents`, archives a directory's entries at the top
        level. Leaves the descriptor open. Raises OSError if the top entry itself cannot be read."""
        status = os.fstat(descriptor)
        if stat.S_ISREG(status.st_mode):
            yield from self._file(descriptor, name, status)
        elif stat.S_ISDIR(status.st_mode):
            prefix = "" if contents else f"{name}/"
            if self._exact or not contents:
                yield header(self._entry("." if contents else name, Kind.DIRECTORY, status, descriptor))
            yield from self._tree(descriptor, prefix)
        else:
            self.report.leave_out(name, "not a file or directory")
        yield END

    def _tree(self, descriptor: int, prefix: str) -> Iterator[bytes]:
        """Yields the tar data of everything below an open directory."""
        # Iterative: one directory is open per level, and no listing is held in memory.
        levels = [(os.dup(descriptor), prefix, os.scandir(descriptor))]
        try:
            while levels:
                folder, at, found = levels[-1]
                item = next(found, None)
                if item is None:
                    levels.pop()
                    os.close(folder)
                    continue
                path = at + item.name
                try:
                    status = os.stat(item.name, dir_fd=folder, follow_symlinks=False)
                    if not stat.S_ISDIR(status.st_mode):
                        yield from self._leaf(folder, item.name, path, status)
                    elif len(levels) >= DEPTH_MAX:
                        raise OSError(0, f"directories are nested more than {DEPTH_MAX} levels deep")
                    else:
                        head = header(self._entry(path, Kind.DIRECTORY, status, metadata.path_in(folder, item.name)))
                        below = os.open(item.name, _FOLDER | self._no_atime, dir_fd=folder)
                        try:
                            levels.append((below, f"{path}/", os.scandir(below)))
                        except OSError:
                            os.close(below)
                            raise
                        yield head
                except (OSError, BadArchive) as error:
                    self._unreadable(path, error)
        finally:
            for folder, _, found in levels:
                found.close()
                os.close(folder)

    def _leaf(self, folder: int, name: str, path: str, status: os.stat_result) -> Iterator[bytes]:
        """Yields the tar data of an entry that is not a directory, or reports it as skipped."""
        inode, place = (status.st_dev, status.st_ino), metadata.path_in(folder, name)
        first, left = self._linked.pop(inode, ("", status.st_nlink))
        before = self.report.files
        if first and status.st_nlink > 1:
            yield from self._bare(self._entry(path, Kind.HARDLINK, status, place, target=first))
        elif stat.S_ISLNK(status.st_mode):
            yield from self._bare(
                self._entry(path, Kind.SYMLINK, status, place, target=os.readlink(name, dir_fd=folder))
            )
        elif stat.S_ISREG(status.st_mode):
            file = os.open(name, _FILE | self._no_atime, dir_fd=folder)
            try:
                opened = os.fstat(file)
                if not stat.S_ISREG(opened.st_mode):
                    raise OSError(0, "was replaced while it was read")
                yield from self._file(file, path, opened)
            finally:
                os.close(file)
        elif self._exact and not status.st_rdev and not stat.S_ISBLK(status.st_mode):
            entry = self._entry(path, Kind.OTHER, status, place)
            yield from self._bare(replace(entry, special=stat.S_IFMT(status.st_mode)))
        else:
            self.report.leave_out(path, "not a file, directory or link")
        if self._exact and min(left, status.st_nlink) > 1 and self.report.files > before:
            self._linked[inode] = (first or path, left - 1)

    def _unreadable(self, path: str, error: OSError | BadArchive) -> None:
        """Reports an entry as skipped, or raises OSError in strict mode."""
        why = getattr(error, "strerror", "") or str(error)
        if self._strict:
            raise OSError(getattr(error, "errno", 0), why, path)
        self.report.leave_out(path, why)

    def _bare(self, entry: Entry) -> Iterator[bytes]:
        """Yields the header of an entry that has no content, and counts it as a file."""
        yield header(entry)
        self.report.files += 1

    def _file(self, file: int, path: str, status: os.stat_result) -> Iterator[bytes]:
        """Yields the header, content and padding of an open regular file."""
        if not status.st_size and os.read(file, 1):
            self.report.leave_out(path, "the file does not report its size; read it with `exec -- cat`")
            return
        entry = self._entry(path, Kind.FILE, status, file)
        ranges: tuple[Range, ...] = ((0, entry.size),)
        if self._exact and entry.size and (found := coalesced(metadata.data_ranges(file, entry.size))) != ranges:
            ranges, sparse = found, Sparse(entry.size, found)
            entry = replace(entry, size=sparse.stored_bytes, sparse=sparse)
        yield header(entry)
        left = entry.size
        try:
            for data in _read(file, ranges):
                left -= len(data)
                self.report.bytes += len(data)
                self._told(len(data))
                yield data
            self.report.files += 1
        except OSError as error:  # the header already gave the size, so pad the rest with zeros
            self._unreadable(path, error)
            for start in range(0, left, _READ_BYTES):
                yield bytes(min(_READ_BYTES, left - start))
        yield padding(entry.size)

    def _entry(self, path: str, kind: Kind, status: os.stat_result, place: int | str, *, target: str = "") -> Entry:
        """Builds the tar entry of a file. `place` is its descriptor or path."""
        entry = Entry(
            path,
            kind,
            mode=stat.S_IMODE(status.st_mode),
            size=status.st_size if kind is Kind.FILE else 0,
            mtime_s=int(status.st_mtime),
            target=target,
            uid=status.st_uid if self._owners else 0,
            gid=status.st_gid if self._owners else 0,
        )
        if not self._exact:
            return entry
        return replace(entry, mtime_ns=status.st_mtime_ns, atime_ns=status.st_atime_ns, xattrs=metadata.xattrs(place))


def _read(file: int, ranges: tuple[Range, ...]) -> Iterator[bytes]:
    """Yields the data of the file's ranges. Raises OSError if the file has shrunk."""
    for start, length in ranges:
        offset, end = start, start + length
        while offset < end:
            if not (data := os.pread(file, min(_READ_BYTES, end - offset), offset)):
                raise OSError(0, "shrank while it was read")
            offset += len(data)
            yield data
