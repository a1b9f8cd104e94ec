"""Streams a file or directory tree as tar in chunks, holding only one open directory per level."""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Iterator
from typing import Final

from cloudless.archive.report import Report
from cloudless.archive.tarstream import END, BadArchive, Entry, Kind, header, padding

DEPTH_MAX: Final = 256
_READ_BYTES: Final = 256 * 1024
_FILE: Final = os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK
_FOLDER: Final = os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW | os.O_DIRECTORY


class Packer:
    """`stream` yields the archive. What cannot be read is left out and named in `report`; so are sockets, pipes and
    devices. Links are stored as links, never followed."""

    def __init__(self, *, told: Callable[[int], None] = lambda count: None, owners: bool = False) -> None:
        """`told` hears of content as it is read, in bytes. Without `owners`, everything belongs to root."""
        self._owners = owners
        self.report = Report()
        self._told = told

    def stream(self, descriptor: int, name: str, *, contents: bool = False) -> Iterator[bytes]:
        """Of an open file or folder, under `name`; with `contents` what is in a folder, under no name. Keeps the
        descriptor open. Raises OSError where not even that can be read."""
        status = os.fstat(descriptor)
        if stat.S_ISREG(status.st_mode):
            yield from self._file(descriptor, name, status)
        elif stat.S_ISDIR(status.st_mode):
            prefix = "" if contents else f"{name}/"
            if not contents:
                yield header(self._entry(name, Kind.DIRECTORY, status))
            yield from self._tree(descriptor, prefix)
        else:
            self.report.leave_out(name, "not a file or directory")
        yield END

    def _tree(self, descriptor: int, prefix: str) -> Iterator[bytes]:
        # Not recursive: as many folders are open as the tree is deep, and no list is kept of any.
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
                        self.report.leave_out(path, f"directories are nested more than {DEPTH_MAX} levels deep")
                    else:
                        head = header(self._entry(path, Kind.DIRECTORY, status))
                        below = os.open(item.name, _FOLDER, dir_fd=folder)
                        try:
                            levels.append((below, f"{path}/", os.scandir(below)))
                        except OSError:
                            os.close(below)
                            raise
                        yield head
                except (OSError, BadArchive) as error:
                    self.report.leave_out(path, getattr(error, "strerror", "") or str(error))
        finally:
            for folder, _, found in levels:
                found.close()
                os.close(folder)

    def _leaf(self, folder: int, name: str, path: str, status: os.stat_result) -> Iterator[bytes]:
        if stat.S_ISLNK(status.st_mode):
            entry = self._entry(path, Kind.SYMLINK, status, target=os.readlink(name, dir_fd=folder))
            yield header(entry)
            self.report.files += 1
        elif stat.S_ISREG(status.st_mode):
            file = os.open(name, _FILE, dir_fd=folder)
            try:
                opened = os.fstat(file)
                if not stat.S_ISREG(opened.st_mode):
                    raise OSError(0, "was replaced while it was read")
                yield from self._file(file, path, opened)
            finally:
                os.close(file)
        else:
            self.report.leave_out(path, "not a file, directory or link")

    def _file(self, file: int, path: str, status: os.stat_result) -> Iterator[bytes]:
        if not status.st_size and os.read(file, 1):
            self.report.leave_out(path, "the file does not report its size; read it with `exec -- cat`")
            return
        yield header(self._entry(path, Kind.FILE, status))
        left = status.st_size
        while left:
            try:
                data = os.read(file, min(_READ_BYTES, left))
                cause = "shrank while it was read"
            except OSError as error:
                data, cause = b"", error.strerror or str(error)
            if not data:  # its header says how long it is: the rest is filled up
                self.report.leave_out(path, cause)
                while left:
                    yield bytes(min(_READ_BYTES, left))
                    left -= min(_READ_BYTES, left)
                break
            left -= len(data)
            self.report.bytes += len(data)
            self._told(len(data))
            yield data
        else:
            self.report.files += 1
        yield padding(status.st_size)

    def _entry(self, path: str, kind: Kind, status: os.stat_result, *, target: str = "") -> Entry:
        return Entry(
            path,
            kind,
            mode=stat.S_IMODE(status.st_mode),
            size=status.st_size if kind is Kind.FILE else 0,
            mtime_s=int(status.st_mtime),
            target=target,
            uid=status.st_uid if self._owners else 0,
            gid=status.st_gid if self._owners else 0,
        )
