"""Extracts a tar stream into one open directory and never writes outside it.

Each path component is opened relative to its parent without following links, so neither the archive nor a concurrent
change to the directory can redirect a write. A file appears under its name only when it is complete.
"""

from __future__ import annotations

import enum
import errno
import os
import secrets
import shutil
import stat
from collections.abc import Callable
from contextlib import suppress
from dataclasses import KW_ONLY, dataclass
from typing import Final

from cloudless.archive import metadata
from cloudless.archive.report import Report
from cloudless.archive.tarstream import BadArchive, Decoder, Done, Entry, Kind, parts
from cloudless.host import portable

_FOLDER: Final = getattr(os, "O_PATH", os.O_RDONLY) | portable.O_DIRECTORY | portable.O_NOFOLLOW
_READABLE_FOLDER: Final = os.O_RDONLY | portable.O_DIRECTORY | portable.O_NOFOLLOW
_NEW: Final = os.O_RDWR | os.O_CREAT | os.O_EXCL | portable.O_NOFOLLOW
_PRESENT: Final = os.O_WRONLY | portable.O_NOFOLLOW | portable.O_NONBLOCK
_SHARED: Final = stat.S_ISGID | stat.S_IWGRP  # a shared directory, whose contents its group may write
_ITSELF: Final = getattr(os, "O_PATH", 0) | portable.O_NOFOLLOW
_PAGE_BYTES: Final = 4096
_COPY_BYTES: Final = 1 << 20
_CLOSED_FOLDERS_MAX: Final = 100_000
# Errors that affect a single entry: it is skipped, and the rest is copied.
_ENTRY_ERRORS: Final = frozenset(
    {
        errno.EACCES, errno.EPERM, errno.EROFS, errno.EEXIST, errno.EISDIR, errno.ENOTDIR, errno.ENOTEMPTY,
        errno.ELOOP, errno.ENAMETOOLONG, errno.EINVAL, errno.ETXTBSY, errno.EBUSY, errno.ENOENT, errno.ENXIO,
        errno.EXDEV, errno.EMLINK, errno.ENOTSUP, errno.ERANGE, errno.E2BIG,
    }
)  # fmt: skip


class Owners(enum.Enum):
    """Selects the owner of new files."""

    PROCESS = "process"
    ARCHIVE = "archive"  # the numeric ids in the archive
    DIRECTORY = "directory"  # the owner of the file that is replaced, or else of the directory


@dataclass(eq=False, repr=False)
class Unpacker:
    """Extracts an archive. Call `feed` with its data, then `finish`, or `abandon` to remove the partial file.

    With `rename`, all entries must share one first component, which is replaced by it; None keeps the names. If `only`
    is not empty, the first component must equal it. `mode_mask` selects the permission bits to keep. `inward` is for
    untrusted archives: it skips symbolic links that could point outside the extracted tree, and hard links, which could
    refer to any existing file. `exact`, for root on Linux, restores everything that a snapshot keeps.
    `in_place` is for a directory that nobody uses yet: a file is written under its name, and a crash leaves no other.
    With `continues`, the first file exists, and keeps the ranges that the archive lacks.
    `base` is an open directory, which the caller closes.
    """

    base: int
    _: KW_ONLY
    rename: str | None = None
    only: str = ""
    mode_mask: int = 0o7777
    inward: bool = False
    owners: Owners = Owners.PROCESS
    exact: bool = False
    in_place: bool = False
    continues: bool = False

    def __post_init__(self) -> None:
        self.report = Report()
        self._one_name = self.rename is not None or bool(self.only)  # entries share one top-level name
        self._unfinished: list[tuple[tuple[str, ...], Entry]] = []  # with `exact`: directories above the current entry
        self._decoder = Decoder(sparse=True)
        self._first = self.only
        self._file: _File | None = None
        self._held: tuple[tuple[str, ...], int] | None = None  # the last directory opened
        self._closed: list[tuple[tuple[str, ...], int]] = []  # directories that get their final mode at the end

    def feed(self, data: bytes) -> None:
        """Extracts the next bytes of the archive. Raises BadArchive, and OSError for errors that affect more than one
        entry, such as a full disk."""
        for item in self._decoder.feed(data):
            if isinstance(item, bytes):
                self._write(item)
            elif isinstance(item, Done):
                self._complete()
            else:
                self._begin(item)

    def finish(self) -> Report:
        """Sets the directories' final modes, and returns the report. Raises BadArchive if the archive is truncated."""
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
                self._skip_entry("/".join(path), error)
        self._release()
        return self.report

    def abandon(self) -> None:
        """Removes the partial file and closes the descriptors. Idempotent; safe to call at any time."""
        if self._file is not None:
            self._file.discard()
            self._file = None
        self._release()

    def _begin(self, entry: Entry) -> None:
        """Creates an entry, or opens its file for the content that follows. Skips it on an error of that entry."""
        path = self._renamed(parts(entry.path))
        self._finish_folders(path)
        if not path:  # the target directory itself
            self._unfinished += [(path, entry)] if self._updates_folder(entry) else []
            return
        try:
            if entry.kind is Kind.DIRECTORY:
                self._folder(path, entry)
            elif entry.kind is Kind.FILE:
                parent = self._open(path[:-1])
                self._file = _File(path[-1], entry, *self._access(parent, path[-1], entry), exact=self.exact)
                if self.in_place:
                    continues, self.continues = self.continues, False
                    self._file.open_in_place(parent, exists=continues)
                else:
                    self._file.open(parent)  # only now, so that `abandon` can find the file
            elif entry.kind is Kind.SYMLINK:
                self._symlink(path, entry)
            elif entry.kind is Kind.HARDLINK:
                self._hardlink(path, entry.target)
            elif self.exact and entry.special:
                self._special(path, entry)
            else:
                self.report.leave_out("/".join(path), "not a file, directory or link")
        except OSError as error:
            self._file = None
            self._skip_entry("/".join(path), error)

    def _updates_folder(self, entry: Entry) -> bool:
        """Returns whether an existing directory gets the entry's owner and mode. Only a backup does this, and is
        recognised by its access times; a plain `tar c .` must not take the volume away from its containers' user."""
        return self.exact and entry.kind is Kind.DIRECTORY and entry.atime_ns is not None

    def _finish_folders(self, following: tuple[str, ...] | None) -> None:
        """Sets a directory's times and default ACL once all its contents have been written."""
        while self._unfinished:
            path, entry = self._unfinished[-1]
            if following is not None and len(following) > len(path) and following[: len(path)] == path:
                return
            self._unfinished.pop()
            try:
                metadata.restore(self._open(path, make=False), entry)
            except OSError as error:
                self._skip_entry("/".join(path) or ".", error)

    def _special(self, path: tuple[str, ...], entry: Entry) -> None:
        """Creates a pipe, a socket or an overlayfs whiteout."""
        parent = self._open(path[:-1])

        def make(temporary: str) -> None:
            """Creates the special file under the temporary name, and restores its metadata."""
            os.mknod(temporary, entry.special | 0o600, 0, dir_fd=parent)
            _restore(parent, temporary, entry)

        _place(parent, path[-1], make)
        self.report.files += 1

    def _access(self, parent: int, name: str, entry: Entry) -> tuple[int, tuple[int, int] | None]:
        """Returns the mode and owner of a new entry. An owner of None means this process."""
        mode = entry.mode & self.mode_mask
        if self.owners is not Owners.DIRECTORY:
            return mode, (entry.uid, entry.gid) if self.owners is Owners.ARCHIVE else None
        model = os.fstat(parent)
        if model.st_mode & _SHARED == _SHARED:
            mode |= _SHARED | 0o050 if entry.kind is Kind.DIRECTORY else 0o060
        with suppress(FileNotFoundError):
            model = os.stat(name, dir_fd=parent, follow_symlinks=False)
        return mode, (model.st_uid, model.st_gid)

    def _renamed(self, path: tuple[str, ...]) -> tuple[str, ...]:
        """Applies `rename` to a path. Raises BadArchive for a second top-level name where only one is allowed."""
        if not self._one_name or not path:
            return path
        self._first = self._first or path[0]
        if path[0] != self._first:
            raise BadArchive(f"the archive has a second top-level entry, {path[0]!r}, besides {self._first!r}")
        return path if self.rename is None else (self.rename, *path[1:])

    def _write(self, data: bytes) -> None:
        """Writes the data to the current file, unless it is skipped; a failure discards the file."""
        if self._file is None:
            return  # the entry was skipped
        try:
            self._file.write(data)
        except OSError:
            self._file.discard()
            self._file = None
            raise

    def _complete(self) -> None:
        """Finishes the file being written and counts it, or records it as skipped if that fails."""
        file = self._file
        if file is None:
            return
        try:
            file.complete()
        except OSError as error:
            self._file = None
            self._skip_entry(file.name, error)
            return
        self._file = None
        self.report.files += 1
        self.report.bytes += file.size

    def _folder(self, path: tuple[str, ...], entry: Entry) -> None:
        """Creates a directory, unless it exists, and schedules its final mode and metadata."""
        parent = self._open(path[:-1])
        mode, owner = self._access(parent, path[-1], entry)
        try:
            os.mkdir(path[-1], 0o700, dir_fd=parent)
        except FileExistsError:
            os.close(os.open(path[-1], _FOLDER, dir_fd=parent))  # raises for a non-directory or a symlink
            self._unfinished += [(path, entry)] if self._updates_folder(entry) else []
            return
        self._unfinished += [(path, entry)] if self.exact else []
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
        """Creates the symbolic link, or reports it as left out if it must stay inside and does not."""
        target = entry.target
        if self.inward and not _stays_inside(path[1:] if self._one_name else path, target):
            self.report.leave_out("/".join(path), f"a link to {target!r}, which is outside the directory")
            return
        parent = self._open(path[:-1])
        _, owner = self._access(parent, path[-1], entry)
        _place(parent, path[-1], lambda temporary: os.symlink(target, temporary, dir_fd=parent))
        if self.exact:
            _restore(parent, path[-1], entry)
        elif owner is not None:
            os.chown(path[-1], *owner, dir_fd=parent, follow_symlinks=False)
        self.report.files += 1

    def _hardlink(self, path: tuple[str, ...], target: str) -> None:
        """Creates the hard link, or a copy where links are denied; with `inward` it is left out."""
        source = self._renamed(parts(target))
        if not source:
            raise BadArchive(f"invalid link target {target!r}")
        if self.inward:  # a hard link to a symlink at another depth could point outside
            self.report.leave_out("/".join(path), f"a hard link to {target!r}")
            return
        folder = os.dup(self._open(source[:-1], make=False))
        try:
            parent = self._open(path[:-1])

            def link(temporary: str) -> None:
                """Links the source to the temporary name, or copies it if the system denies links."""
                try:
                    os.link(source[-1], temporary, src_dir_fd=folder, dst_dir_fd=parent, follow_symlinks=False)
                except OSError as error:
                    if error.errno != errno.EACCES:  # Android's answer to every link
                        raise
                    _copy(source[-1], temporary, source_parent=folder, parent=parent)

            _place(parent, path[-1], link)
        finally:
            os.close(folder)
        self.report.files += 1

    def _open(self, path: tuple[str, ...], *, make: bool = True) -> int:
        """Opens a directory, creating missing ones if `make` is set. The descriptor is valid until the next call."""
        if self._held is not None and self._held[0] == path:
            return self._held[1]
        here = os.dup(self.base)
        try:
            for name in path:
                try:
                    below = os.open(name, _FOLDER, dir_fd=here)
                except FileNotFoundError:
                    if not make:
                        raise
                    os.mkdir(name, 0o755, dir_fd=here)
                    if self.owners is not Owners.PROCESS:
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
        """Closes the cached directory descriptor."""
        if self._held is not None:
            os.close(self._held[1])
            self._held = None

    def _skip_entry(self, path: str, error: OSError) -> None:
        """Records the entry as skipped if the error concerns only that entry, and otherwise raises it."""
        if error.errno not in _ENTRY_ERRORS:
            raise error
        why = "a link or a file of another type is in the way" if error.errno in (errno.ELOOP, errno.ENOTDIR) else ""
        self.report.leave_out(path, why or error.strerror or str(error))


class _File:
    """Extracts one file. It is written under a temporary name and renamed when complete. If only the file is writable,
    not its directory (a mounted file, for example), it is overwritten in place."""

    def __init__(
        self, name: str, entry: Entry, mode: int, owner: tuple[int, int] | None = None, *, exact: bool = False
    ) -> None:
        self._entry, self._exact = entry, exact
        self._ranges = iter(((0, entry.size),) if entry.sparse is None else entry.sparse.ranges)
        self._offset = self._left = 0  # in the current range
        # An archive without access times was not made by an exact packer, and has zeros where its files had holes.
        self._finds_holes = exact and entry.atime_ns is None
        self._owner = owner
        self.name = name
        self.size = entry.size
        self._mode = mode
        self._mtime_s = entry.mtime_s
        self._parent = -1
        self._temporary = ""
        self._is_in_place = False
        self._descriptor = -1

    def open(self, parent: int) -> None:
        """Opens a temporary file, or the file itself if its directory is not writable. Raises OSError after cleaning
        up. After any other exception, such as an interrupt, call `discard`."""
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

    def open_in_place(self, parent: int, *, exists: bool) -> None:
        """Opens the file under its final name, and keeps its content only if `exists` is set. Raises OSError."""
        if not exists:
            with suppress(FileNotFoundError):
                os.unlink(self.name, dir_fd=parent)
        self._descriptor = os.open(self.name, _PRESENT if exists else _NEW, 0o600, dir_fd=parent)
        self._is_in_place = True

    def write(self, data: bytes) -> None:
        """Writes the data into the file's next ranges, and skips runs of zeros if it finds holes."""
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
        """Sets the file's final size and metadata, renames it into place, and closes it."""
        try:
            if self._entry.sparse is not None or self._finds_holes:
                os.ftruncate(self._descriptor, self.size if self._entry.sparse is None else self._entry.sparse.size)
            if self._temporary or self._is_in_place:
                self._set_metadata()
            if self._temporary:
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
        """Removes the temporary file. Idempotent, even if an earlier call was interrupted."""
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
        """Copies the temporary file's content into the target, a mount point, which a rename cannot replace."""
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
    """Returns the length of the leading run of pages that are all holes or all data, and whether they are holes."""
    end = min(len(data), _PAGE_BYTES - offset % _PAGE_BYTES)
    is_hole = _is_zero(data[:end])
    while end < len(data) and _is_zero(data[end : end + _PAGE_BYTES]) is is_hole:
        end += _PAGE_BYTES
    return min(end, len(data)), is_hole


def _is_zero(data: memoryview) -> bool:
    return bytes(data) == bytes(len(data))


def _restore(parent: int, name: str, entry: Entry) -> None:
    """Restores the metadata of a directory entry, without following a link."""
    itself = os.open(name, _ITSELF, dir_fd=parent)
    try:
        metadata.restore(itself, entry)
    finally:
        os.close(itself)


def _present(parent: int, name: str, otherwise: OSError) -> int:
    """Opens and truncates an existing regular file. Raises `otherwise` if there is no such writable file."""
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
    """Raises IsADirectoryError if a directory of this name exists in `parent`."""
    try:
        status = os.stat(name, dir_fd=parent, follow_symlinks=False)
    except OSError:
        return
    if stat.S_ISDIR(status.st_mode):
        raise IsADirectoryError(errno.EISDIR, "a directory exists at that path")


def _place(parent: int, name: str, make: Callable[[str], None]) -> None:
    """Calls `make` with a temporary name, then renames the result to `name`."""
    temporary = _temporary(name)
    try:
        make(temporary)
        os.rename(temporary, name, src_dir_fd=parent, dst_dir_fd=parent)
    finally:
        # If both names are links to one file, rename leaves both in place.
        with suppress(FileNotFoundError):
            os.unlink(temporary, dir_fd=parent)


def _copy(source: str, name: str, *, source_parent: int, parent: int) -> None:
    """Copies a regular file with its mode and times. Follows no link. Raises OSError."""
    flags = os.O_RDONLY | portable.O_NOFOLLOW | portable.O_NONBLOCK
    with open(os.open(source, flags, dir_fd=source_parent), "rb") as original:
        status = os.fstat(original.fileno())
        if not stat.S_ISREG(status.st_mode):
            raise OSError(errno.EACCES, os.strerror(errno.EACCES), source)
        with open(os.open(name, _NEW, 0o600, dir_fd=parent), "wb") as copy:
            shutil.copyfileobj(original, copy)
            copy.flush()
            os.fchmod(copy.fileno(), status.st_mode & 0o777)
            os.utime(copy.fileno(), ns=(status.st_atime_ns, status.st_mtime_ns))


def _temporary(name: str) -> str:
    """Returns a hidden, random temporary file name derived from `name`."""
    return f".{name.encode('utf-8', 'replace').decode()[:40]}.{secrets.token_hex(8)}.cloudless"


def _stays_inside(path: tuple[str, ...], target: str) -> bool:
    """Returns whether a symlink at `path` stays inside the target directory, given that all other links do. Its target
    may have `..` only at the start, where the parents are real directories, and never above the top. `path` is empty if
    the link would replace the target directory itself."""
    if target.startswith("/") or not path:
        return False
    names = [part for part in target.split("/") if part not in ("", ".")]
    up = 0
    while up < len(names) and names[up] == "..":
        up += 1
    return ".." not in names[up:] and up <= len(path) - 1
