"""Describes a part of this machine's file system, and builds the archive from which a node recreates it."""

from __future__ import annotations

import contextlib
import functools
import gzip
import hashlib
import os
import posixpath
import re
import stat
import zlib
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from cloudless.archive import tarstream
from cloudless.batch.core import artifacts, batch_files
from cloudless.batch.core.artifacts import Span
from cloudless.batch.files.paths import view_path
from cloudless.errors import InvalidArgument
from cloudless.host import portable

_TOOLS_OWN: Final = ("__pycache__", "node_modules")
_CREDENTIAL: Final = re.compile(
    r"^id_(rsa|dsa|ecdsa|ed25519)$|\.(env|key|pem|p12|pfx|jks|keystore|keytab|kdbx)$"
    r"|^\.(env|netrc|npmrc|pgpass|pypirc)|_history$"
    r"|passw|secret|credential|cookies|service.account|api.?key|token(?!iz|s)",
    re.IGNORECASE,
)
_SAMPLE_BYTES: Final = 16 * 2**10


@dataclass(slots=True)
class Tree:
    """Lists what a view holds. `files` are sent, by their paths in the view. The others are absolute paths here."""

    files: dict[str, str] = field(default_factory=dict)
    stand_ins: set[str] = field(default_factory=set)
    directories: set[str] = field(default_factory=set)
    links: dict[str, str] = field(default_factory=dict)  # with the real paths to which they lead

    def __bool__(self) -> bool:
        return bool(self.files or self.stand_ins or self.directories)

    def add(self, path: str) -> None:
        self.files[view_path(path)] = os.path.abspath(path)

    def add_listed(self, entries: Iterable[os.DirEntry[str]]) -> None:
        """Adds the listed entries to the tree; a directory is added without its contents."""
        for entry in entries:
            if entry.is_dir():
                self.directories.add(entry.path)
            else:
                self.add(entry.path)

    def add_contents(self, entries: Iterable[os.DirEntry[str]]) -> None:
        """Adds the entries below a directory of which nobody has named the files. What may be a credential, and what
        lies in a hidden or linked directory, goes as a stand-in."""
        withheld = set[str]()
        for entry in entries:
            is_withheld = os.path.dirname(entry.path) in withheld
            if entry.is_dir():
                self.directories.add(entry.path)
                if is_withheld or entry.is_symlink() or entry.name[0] == ".":
                    withheld.add(entry.path)
            elif is_withheld or is_credential(entry.path):
                self.stand_ins.add(entry.path)
            else:
                self.add(entry.path)

    def with_links(self) -> Tree:
        """Returns the tree with each entry at its real path, and with the symbolic links that lead there. In a view of
        that, `rm -r` and `find` stop at a link, as they do here."""
        found = Tree()

        @functools.cache
        def real(path: str) -> str:
            """Resolves the links in a path, and records each of them in the new tree."""
            parent, name = os.path.split(path)
            if name and os.path.islink(path := os.path.join(real(parent), name)):
                return found.links.setdefault(path, os.path.realpath(path))
            return path

        for path in self.files.values():
            found.add(real(path))
        found.stand_ins, found.directories = set(map(real, self.stand_ins)), set(map(real, self.directories))
        return found

    def size_bytes(self) -> int:
        return sum(map(os.path.getsize, self.files.values()))

    def archive(
        self, digests: Mapping[str, str] | None = None, supplied: Mapping[str, Span] | None = None
    ) -> Iterator[bytes]:
        """Yields a tar archive, which only names the content of the files in `supplied`. Raises InvalidArgument if
        another file changes meanwhile, or has lost its digest."""
        implied = (os.path.dirname(path) for name, path in self.files.items() if name == view_path(path))
        for path in sorted({*self.directories, *implied, *map(os.path.dirname, (*self.stand_ins, *self.links))}):
            with contextlib.suppress(FileNotFoundError):
                if name := view_path(path):
                    yield tarstream.header(_entry(name, os.stat(path)))
        for path in sorted(stand_in for stand_in in self.stand_ins if view_path(stand_in) not in self.files):
            with contextlib.suppress(FileNotFoundError):
                yield tarstream.header(_entry(view_path(path), os.stat(path), is_stand_in=True))
        for path, real in sorted(self.links.items()):
            target = posixpath.relpath(f"/{view_path(real)}", f"/{view_path(os.path.dirname(path))}")
            yield tarstream.header(tarstream.Entry(view_path(path), tarstream.Kind.SYMLINK, target=target))
        for name, path in sorted(self.files.items()):
            if span := (supplied or {}).get(path):
                content = ((batch_files.CONTENT, str(span).encode()),)
                yield tarstream.header(replace(_entry(name, os.stat(path)), size=0, xattrs=content))
            else:
                yield from _file(name, path, (digests or {}).get(path))
        yield tarstream.END


def _entry(name: str, status: os.stat_result, *, is_stand_in: bool = False) -> tarstream.Entry:
    """Returns the tar entry of a file or directory; a stand-in has its size in an attribute."""
    mode, mtime_ns = portable.mode_of(status), status.st_mtime_ns
    if stat.S_ISDIR(status.st_mode):
        return tarstream.Entry(name, tarstream.Kind.DIRECTORY, mode, mtime_ns=mtime_ns)
    if is_stand_in and status.st_size:
        size = ((batch_files.STAND_IN, b"%d" % status.st_size),)
        return tarstream.Entry(name, tarstream.Kind.FILE, mode, mtime_ns=mtime_ns, xattrs=size)
    return tarstream.Entry(name, tarstream.Kind.FILE, mode, status.st_size, mtime_ns=mtime_ns)


def _file(name: str, path: str, expected: str | None) -> Iterator[bytes]:
    """Yields one file's tar header, content and padding. Raises InvalidArgument if the file has changed."""
    with open(path, "rb") as file:
        entry, digest = _entry(name, os.fstat(file.fileno())), artifacts.Digest()
        yield tarstream.header(entry)
        left = entry.size
        while left and (data := file.read(min(left, artifacts.PART_BYTES))):
            left -= len(data)
            digest.update(data if expected else b"")
            yield data
    if left or (expected and expected != str(digest)):
        raise InvalidArgument(f"{path} changed during the batch", reason="BadInput", remedy="try again")
    yield tarstream.padding(entry.size)


def compressed(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Yields gzip members. A piece that hardly shrinks, as those of a model, is only stored, which is much quicker."""
    pending = bytearray()
    for piece in pieces:
        pending += piece
        if len(pending) >= artifacts.PART_BYTES:
            yield gzip.compress(pending, int(shrinks(pending)), mtime=0)
            pending.clear()
    yield gzip.compress(pending, int(shrinks(pending)), mtime=0)


def shrinks(data: bytes | bytearray) -> bool:
    """Returns whether the data is worth compressing, judged by a sample from the middle, past any header."""
    middle = len(data) // 2
    return len(data) <= 2 * _SAMPLE_BYTES or (
        len(zlib.compress(data[middle : middle + _SAMPLE_BYTES], 1)) < _SAMPLE_BYTES * 0.8
    )


def digest_of(path: str | Path) -> str:
    """Returns the first 32 hex digits of the SHA-256 of the file's contents."""
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()[:32]


def walk(
    tops: Iterable[str], is_wanted: Callable[[str], bool] = lambda _: True, *, whole: bool = False
) -> Iterator[os.DirEntry[str]]:
    """Yields the files and directories below these, level by level, and follows links. Unless `whole`, it leaves
    out hidden ones, which often hold credentials, and what tools keep for themselves."""
    todo = deque((os.path.abspath(top), frozenset[str]()) for top in tops)
    while todo:
        directory, above = todo.popleft()
        if (real := os.path.realpath(directory)) in above:  # a link to a directory that it is in
            continue
        try:
            with os.scandir(directory) as listing:
                entries = sorted(listing, key=lambda entry: entry.name)
        except (PermissionError, FileNotFoundError, NotADirectoryError):
            continue
        for entry in (found for found in entries if (whole or found.name[0] != ".") and is_wanted(found.path)):
            try:
                is_file, is_directory = entry.is_file(), entry.is_dir()
            except OSError:  # a link that leads to itself
                continue
            if is_directory and (whole or not (entry.name in _TOOLS_OWN or _is_environment(entry.path))):
                todo.append((entry.path, above | {real}))
                yield entry
            elif is_file:
                yield entry


def _is_environment(directory: str) -> bool:
    """Returns whether a directory is a virtualenv or a conda environment."""
    return any(os.path.exists(os.path.join(directory, name)) for name in ("pyvenv.cfg", "conda-meta"))


def is_credential(path: str) -> bool:
    """Returns whether a file may be a credential, judged by its name and that of the file that it links to."""
    real = Path(os.path.realpath(path))
    is_in_keys = not {".ssh", ".gnupg", ".aws", ".kube"}.isdisjoint(real.parts)
    return is_in_keys or any(map(_CREDENTIAL.search, (os.path.basename(path), real.name)))
