"""Extracts a tar stream into one open directory and never writes outside it.

Each path component is opened relative to its parent without following links, so neither the archive nor a concurrent
change to the directory can redirect a write. A file appears under its name only when it is complete.
"""

from __future__ import annotations

import enum
import errno
import os
import secrets
import stat
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from cloudless.archive import metadata
from cloudless.archive.report import Report
from cloudless.archive.tarstream import BadArchive, Decoder, Done, Entry, Kind, parts

_FOLDER: Final = getattr(os, "O_PATH", os.O_RDONLY) | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
_READABLE_FOLDER: Final = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
_NEW: Final = os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC
_PRESENT: Final = os.O_WRONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
_SHARED: Final = stat.S_ISGID | stat.S_IWGRP  # a directory whose group may write all that is in it
_ITSELF: Final = getattr(os, "O_PATH", 0) | os.O_NOFOLLOW | os.O_CLOEXEC
_PAGE_BYTES: Final = 4096
_COPY_BYTES: Final = 1 << 20
_CLOSED_FOLDERS_MAX: Final = 100_000
# What concerns one name only: it is left out, and the rest is copied.
_OF_THE_NAME: Final = frozenset(
    {
        errno.EACCES, errno.EPERM, errno.EROFS, errno.EEXIST, errno.EISDIR, errno.ENOTDIR, errno.ENOTEMPTY,
        errno.ELOOP, errno.ENAMETOOLONG, errno.EINVAL, errno.ETXTBSY, errno.EBUSY, errno.ENOENT, errno.ENXIO,
        errno.EXDEV, errno.EMLINK, errno.ENOTSUP, errno.ERANGE, errno.E2BIG,
    }
)  # fmt: skip


class Owners(enum.Enum):
    """Who gets the new files."""

    PROCESS = "process"
    ARCHIVE = "archive"  # the numeric ids in the archive
    DIRECTORY = "directory"  # the owner of the file that is replaced, or else of the directory


class Unpacker:
    """Feed it the archive; then `finish`, or `abandon`, which removes the file that was under way.

    `rename`: all entries must be below one first component, which is replaced by this; None: names are taken as they
    are. `only`: that first component must be this one; empty: any. `mode_mask` is what of the permissions is kept.
    `inward`, for an archive of strangers: symbolic links that could lead out of what is unpacked are left out, and hard
    links, which could be to anything that was there before. `exact`, for root on Linux: restores all that a snapshot
    keeps.
    """

    def __init__(
        self,
        base: int,
        *,
        rename: str | None = None,
        only: str = "",
        mode_mask: int = 0o7777,
        inward: bool = False,
        owners: Owners = Owners.PROCESS,
        exact: bool = False,
    ) -> None:
        """`base`: an open folder, which stays open."""
        self.report = Report()
        self._base = base
        self._rename = rename
        self._one_name = rename is not None or bool(only)  # at the top
        self._mode_mask = mode_mask
        self._inward = inward
        self._owners = owners
        self._exact = exact
        self._unfinished: list[tuple[tuple[str, ...], Entry]] = []  # with `exact`: folders above the present entry
        self._decoder = Decoder(sparse=True)
        self._first = only
        self._file: _File | None = None
        self._held: tuple[tuple[str, ...], int] | None = None  # the last folder, open
        self._closed: list[tuple[tuple[str, ...], int]] = []  # folders that get their real permissions at the end

    def feed(self, data: bytes) -> None:
        """Raises BadArchive, and OSError for what concerns more than one name (no space)."""
        for item in self._decoder.feed(data):
            if isinstance(item, bytes):
                self._write(item)
            elif isinstance(item, Done):
                self._complete()
            else:
                self._begin(item)

    def finish(self) -> Report:
        """At the stream's end. Raises BadArchive where the archive is not whole."""
        if not self._decoder.ended:
            raise BadArchive("the archive ended too early")
        self._finish_folders(None)
        for path, mode in reversed(self._closed):
            try:
                folder = self._open(path, make=False)
                own = os.open(".", _READABLE_FOLDER, dir_fd=folder)
                os.fchmod(own, mode)
                os.close(own)
            except OSError as error:
                self._left_out("/".join(path), error)
        self._release()
        return self.report

    def abandon(self) -> None:
        """Safe to call at any time, also twice."""
        if self._file is not None:
            self._file.discard()
            self._file = None
        self._release()

    # one entry after the other

    def _begin(self, entry: Entry) -> None:
        path = self._renamed(parts(entry.path))
        self._finish_folders(path)
        if not path:  # the folder itself
            self._unfinished += [(path, entry)] if self._updates_folder(entry) else []
            return
        try:
            if entry.kind is Kind.DIRECTORY:
                self._folder(path, entry)
            elif entry.kind is Kind.FILE:
                parent = self._open(path[:-1])
                self._file = _File(path[-1], entry, *self._access(parent, path[-1], entry), exact=self._exact)
                self._file.open(parent)  # after `abandon` can find it
            elif entry.kind is Kind.SYMLINK:
                self._symlink(path, entry)
            elif entry.kind is Kind.HARDLINK:
                self._hardlink(path, entry.target)
            elif self._exact and entry.special:
                self._special(path, entry)
            else:
                self.report.leave_out("/".join(path), "not a file, directory or link")
        except OSError as error:
            self._file = None
            self._left_out("/".join(path), error)

    def _updates_folder(self, entry: Entry) -> bool:
        """Whether a folder that exists gets the entry's owner and mode. A backup has access times; a plain `tar c .`
        has none, and must not take the volume from the user of its containers."""
        return self._exact and entry.kind is Kind.DIRECTORY and entry.atime_ns is not None

    def _finish_folders(self, following: tuple[str, ...] | None) -> None:
        """A folder gets its times and its default ACL when all that is in it has been written."""
        while self._unfinished:
            path, entry = self._unfinished[-1]
            if following is not None and len(following) > len(path) and following[: len(path)] == path:
                return
            self._unfinished.pop()
            try:
                metadata.restore(self._open(path, make=False), entry)
            except OSError as error:
                self._left_out("/".join(path) or ".", error)

    def _special(self, path: tuple[str, ...], entry: Entry) -> None:
        parent = self._open(path[:-1])

        def make(temporary: str) -> None:
            os.mknod(temporary, entry.special | 0o600, 0, dir_fd=parent)
            _restore(parent, temporary, entry)

        _place(parent, path[-1], make)
        self.report.files += 1

    def _access(self, parent: int, name: str, entry: Entry) -> tuple[int, tuple[int, int] | None]:
        """The mode and the owner of a new entry; None: this process."""
        mode = entry.mode & self._mode_mask
        if self._owners is not Owners.DIRECTORY:
            return mode, (entry.uid, entry.gid) if self._owners is Owners.ARCHIVE else None
        model = os.fstat(parent)
        if model.st_mode & _SHARED == _SHARED:
            mode |= _SHARED | 0o050 if entry.kind is Kind.DIRECTORY else 0o060
        with suppress(FileNotFoundError):
            model = os.stat(name, dir_fd=parent, follow_symlinks=False)
        return mode, (model.st_uid, model.st_gid)

    def _renamed(self, path: tuple[str, ...]) -> tuple[str, ...]:
        if not self._one_name or not path:
            return path
        self._first = self._first or path[0]
        if path[0] != self._first:
            raise BadArchive(f"the archive has a second top-level entry, {path[0]!r}, besides {self._first!r}")
        return path if self._rename is None else (self._rename, *path[1:])

    def _write(self, data: bytes) -> None:
        if self._file is None:
            return  # left out
        try:
            self._file.write(data)
        except OSError:
            self._file.discard()
            self._file = None
            raise

    def _complete(self) -> None:
        file = self._file
        if file is None:
            return
        try:
            file.complete()
        except OSError as error:
            self._file = None
            self._left_out(file.name, error)
            return
        self._file = None
        self.report.files += 1
        self.report.bytes += file.size

    def _folder(self, path: tuple[str, ...], entry: Entry) -> None:
        parent = self._open(path[:-1])
        mode, owner = self._access(parent, path[-1], entry)
        try:
            os.mkdir(path[-1], 0o700, dir_fd=parent)
        except FileExistsError:
            os.close(os.open(path[-1], _FOLDER, dir_fd=parent))  # raises where it is none, or a link to one
            self._unfinished += [(path, entry)] if self._updates_folder(entry) else []
            return
        self._unfinished += [(path, entry)] if self._exact else []
        made = os.open(path[-1], _READABLE_FOLDER, dir_fd=parent)
        try:
            if owner is not None:
                os.fchown(made, *owner)
            os.fchmod(made, mode | 0o700)
        finally:
            os.close(made)
        if mode | 0o700 != mode and len(self._closed) < _CLOSED_FOLDERS_MAX:
            self._closed.append((path, mode))

    def _symlink(self, path: tuple[str, ...], entry: Entry) -> None:
        target = entry.target
        if self._inward and not _leads_inward(path[1:] if self._one_name else path, target):
            self.report.leave_out("/".join(path), f"a link to {target!r}, which is outside the directory")
            return
        parent = self._open(path[:-1])
        _, owner = self._access(parent, path[-1], entry)
        _place(parent, path[-1], lambda temporary: os.symlink(target, temporary, dir_fd=parent))
        if self._exact:
            _restore(parent, path[-1], entry)
        elif owner is not None:
            os.chown(path[-1], *owner, dir_fd=parent, follow_symlinks=False)
        self.report.files += 1

    def _hardlink(self, path: tuple[str, ...], target: str) -> None:
        source = self._renamed(parts(target))
        if not source:
            raise BadArchive(f"invalid link target {target!r}")
        if self._inward:  # a symbolic one, at another height, could lead out
            self.report.leave_out("/".join(path), f"a hard link to {target!r}")
            return
        folder = os.dup(self._open(source[:-1], make=False))
        try:
            parent = self._open(path[:-1])

            def link(temporary: str) -> None:
                os.link(source[-1], temporary, src_dir_fd=folder, dst_dir_fd=parent, follow_symlinks=False)

            _place(parent, path[-1], link)
        finally:
            os.close(folder)
        self.report.files += 1

    # folders

    def _open(self, path: tuple[str, ...], *, make: bool = True) -> int:
        """The folder, open until the next call. What is missing is made."""
        if self._held is not None and self._held[0] == path:
            return self._held[1]
        here = os.dup(self._base)
        try:
            for name in path:
                try:
                    below = os.open(name, _FOLDER, dir_fd=here)
                except FileNotFoundError:
                    if not make:
                        raise
                    os.mkdir(name, 0o755, dir_fd=here)
                    if self._owners is not Owners.PROCESS:
                        above = os.fstat(here)
                        os.chown(name, above.st_uid, above.st_gid, dir_fd=here, follow_symlinks=False)
                    below = os.open(name, _FOLDER, dir_fd=here)
                os.close(here)
                here = below
        except BaseException:
            os.close(here)
            raise
        self._release()
        self._held = (path, here)
        return here

    def _release(self) -> None:
        if self._held is not None:
            os.close(self._held[1])
            self._held = None

    def _left_out(self, path: str, error: OSError) -> None:
        if error.errno not in _OF_THE_NAME:
            raise error
        why = "a link or a file of another type is in the way" if error.errno in (errno.ELOOP, errno.ENOTDIR) else ""
        self.report.leave_out(path, why or error.strerror or str(error))


class _File:
    """A file that is being written: beside its place, and moved there when it is whole. Where the folder cannot be
    written but the file can (it is mounted, say), in its place."""

    def __init__(
        self, name: str, entry: Entry, mode: int, owner: tuple[int, int] | None = None, *, exact: bool = False
    ) -> None:
        self._entry, self._exact = entry, exact
        self._ranges = iter(((0, entry.size),) if entry.sparse is None else entry.sparse.ranges)
        self._offset = self._left = 0  # in the present range
        # An archive without access times was not made by an exact packer, and has zeros where its files had holes.
        self._finds_holes = exact and entry.sparse is None and entry.atime_ns is None
        self._owner = owner
        self.name = name
        self.size = entry.size
        self._mode = mode
        self._mtime_s = entry.mtime_s
        self._parent = -1
        self._temporary = ""
        self._descriptor = -1

    def open(self, parent: int) -> None:
        """Raises OSError, and has left nothing then. After any other exception, such as an interrupt, `discard`."""
        _refuse_folder(parent, self.name)
        self._parent = os.dup(parent)
        self._temporary = _temporary(self.name)
        try:
            try:
                self._descriptor = os.open(self._temporary, _NEW, 0o600, dir_fd=parent)
            except OSError as error:
                self._temporary = ""
                if error.errno not in (errno.EACCES, errno.EPERM, errno.EROFS):
                    raise
                self._descriptor = _present(parent, self.name, error)
        except OSError:
            self.discard()
            raise

    def write(self, data: bytes) -> None:
        view = memoryview(data)
        while view:
            while not self._left:
                self._offset, self._left = next(self._ranges)
            count = min(len(view), self._left)
            is_hole = False
            if self._finds_holes:
                count, is_hole = _run(view[:count], self._offset)
            if not is_hole:
                count = os.pwrite(self._descriptor, view[:count], self._offset)
            view, self._offset, self._left = view[count:], self._offset + count, self._left - count

    def complete(self) -> None:
        try:
            if self._entry.sparse is not None or self._finds_holes:
                os.ftruncate(self._descriptor, self.size if self._entry.sparse is None else self._entry.sparse.size)
            if self._temporary:
                self._set_metadata()
                try:
                    os.rename(self._temporary, self.name, src_dir_fd=self._parent, dst_dir_fd=self._parent)
                except OSError as error:
                    if error.errno != errno.EBUSY:
                        raise
                    self._into_place(error)
                self._temporary = ""
        finally:
            self.discard()

    def discard(self) -> None:
        """Safe to call at any time, also twice, and where an earlier call was interrupted."""
        if self._temporary:
            with suppress(OSError):
                os.unlink(self._temporary, dir_fd=self._parent)
            self._temporary = ""
        descriptors = self._descriptor, self._parent
        self._descriptor = self._parent = -1
        for descriptor in descriptors:
            if descriptor >= 0:
                os.close(descriptor)

    def _set_metadata(self) -> None:
        if self._exact:
            metadata.restore(self._descriptor, self._entry)
            return
        if self._owner is not None:
            os.fchown(self._descriptor, *self._owner)
        os.fchmod(self._descriptor, self._mode)
        os.utime(self._descriptor, (self._mtime_s, self._mtime_s))

    def _into_place(self, busy: OSError) -> None:
        """Something is mounted on the name: its content is replaced instead."""
        target = _present(self._parent, self.name, busy)
        try:
            os.lseek(self._descriptor, 0, os.SEEK_SET)
            while data := os.read(self._descriptor, _COPY_BYTES):
                view = memoryview(data)
                while view:
                    view = view[os.write(target, view) :]
        finally:
            os.close(target)
        os.unlink(self._temporary, dir_fd=self._parent)


def _run(data: memoryview, offset: int) -> tuple[int, bool]:
    """How many of the first bytes are in pages of one kind, and whether that kind has only zeros."""
    end = min(len(data), _PAGE_BYTES - offset % _PAGE_BYTES)
    is_hole = _is_zero(data[:end])
    while end < len(data) and _is_zero(data[end : end + _PAGE_BYTES]) is is_hole:
        end += _PAGE_BYTES
    return min(end, len(data)), is_hole


def _is_zero(data: memoryview) -> bool:
    return bytes(data) == bytes(len(data))


def _restore(parent: int, name: str, entry: Entry) -> None:
    itself = os.open(name, _ITSELF, dir_fd=parent)
    try:
        metadata.restore(itself, entry)
    finally:
        os.close(itself)


def _present(parent: int, name: str, otherwise: OSError) -> int:
    """A regular file that is there, emptied. Raises `otherwise` where there is none that can be written."""
    try:
        found = os.open(name, _PRESENT, dir_fd=parent)
    except OSError:
        raise otherwise from None
    if not stat.S_ISREG(os.fstat(found).st_mode):
        os.close(found)
        raise otherwise
    os.ftruncate(found, 0)
    return found


def _refuse_folder(parent: int, name: str) -> None:
    try:
        status = os.stat(name, dir_fd=parent, follow_symlinks=False)
    except OSError:
        return
    if stat.S_ISDIR(status.st_mode):
        raise IsADirectoryError(errno.EISDIR, "a directory exists at that path")


def _place(parent: int, name: str, make: Callable[[str], None]) -> None:
    """What `make` makes under the name that it is given stands in the place of `name` then."""
    temporary = _temporary(name)
    try:
        make(temporary)
        os.rename(temporary, name, src_dir_fd=parent, dst_dir_fd=parent)
    finally:
        # Of two names of one file, renaming one to the other leaves both.
        with suppress(FileNotFoundError):
            os.unlink(temporary, dir_fd=parent)


def _temporary(name: str) -> str:
    return f".{name.encode('utf-8', 'replace').decode()[:40]}.{secrets.token_hex(8)}.cloudless"


def _leads_inward(path: tuple[str, ...], target: str) -> bool:
    """Whether a link at `path` stays below the folder whatever other links there are that do: upwards only at its
    beginning, where its own real folders are, and never above the top. `path` is empty for a link in the folder's
    place."""
    if target.startswith("/") or not path:
        return False
    names = [part for part in target.split("/") if part not in ("", ".")]
    up = 0
    while up < len(names) and names[up] == "..":
        up += 1
    return ".." not in names[up:] and up <= len(path) - 1
