"""Reads the archive of an item's result. A node wrote it, so nothing in it decides where this module writes."""

from __future__ import annotations

import contextlib
import hashlib
import os
import posixpath
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

from cloudless.archive import tarstream
from cloudless.batch.core import artifacts, batch_files, batches
from cloudless.batch.files import paths
from cloudless.batch.files.project import Project
from cloudless.batch.outputs.path_states import encoded
from cloudless.host import portable
from cloudless.host.file_errors import writing

ENTRIES_MAX: Final = 200_000
_NOT_ON_WINDOWS: Final = re.compile(r'[\\:*?"<>|\x00-\x1f]')


class Written(NamedTuple):
    """Describes an entry that an item has made or changed. `parts` is its path from the working directory."""

    parts: tuple[str, ...]
    entry: tarstream.Entry
    content: Path  # of a file
    digest: artifacts.Digest


@dataclass(slots=True)
class Received:
    """Holds a result whose contents lie in `directory`, under names of their own."""

    directory: Path
    streams: dict[str, Path] = field(default_factory=dict)  # stdout and stderr, unless they are empty
    written: list[Written] = field(default_factory=list)
    read: dict[str, str] = field(default_factory=dict)  # the part of `notes.seen` that a repeat has to check
    notes: batch_files.Notes = field(default_factory=batch_files.Notes)


def gist_of(received: Received, *, without: re.Pattern[bytes] | None = None) -> dict[str, str]:
    """Returns what two runs of an item have in common if they did the same: digests of its output, of the names that
    it has changed, and of each text file. A binary file may record its time."""

    def digest(lines: Iterable[bytes]) -> str:
        whole = hashlib.sha256()
        for line in lines:
            whole.update(without.sub(b"", line) if without else line)
        return whole.hexdigest()[:32]

    def content(path: Path | None) -> str:
        if path is None or not path.is_file():
            return ""
        with path.open("rb") as file:
            is_binary = b"\0" in file.read(2**16)
            file.seek(0)
            return "" if is_binary else digest(iter(lambda: file.readline(2**20), b""))

    files = {
        encoded(file.entry.path): content(file.content)
        for file in received.written
        if file.entry.kind is not tarstream.Kind.DIRECTORY
        and (file.entry.size or not os.path.lexists(os.path.join(*file.parts)))  # a second run may leave that alone
    }
    # A second run may write the same content again, which gives only a new date, and find nothing left to delete.
    rewritten = {name: Path(*parts_of(name)) for name in received.notes.dated}
    files |= {
        encoded(name): content(path) for name, path in rewritten.items() if path.is_file() and path.stat().st_size
    }
    deleted = {encoded(name) for name in received.notes.deleted if os.path.lexists(Path(*parts_of(name)))}
    names = (*sorted(files), "", *sorted(deleted))
    changed = digest(f"{name}\n".encode() for name in names)
    return files | {"names": changed, batches.STDOUT: content(received.streams.get(batches.STDOUT))}


def listed_by(received: Received) -> set[str]:
    """Returns the directories that an item has listed, without those in which Python has looked for its modules."""
    with_modules = {posixpath.dirname(path) for path in received.notes.seen if path.endswith(".py")}
    return {paths.local(path) for path in received.notes.listed if path not in with_modules and path[-2:] != "/."}


def unwatched_by(received: Received) -> list[str]:
    """Returns the directories that an item may have looked into unnoticed, if it is known to have used no network."""
    return [paths.local(path[:-2]) for path in received.notes.listed if path[-2:] == "/."]


def rewritten_by(received: Received, project: Project) -> Iterator[Written]:
    """Yields copies of the user's files that an item has written with the same content, of which its node sends only
    the date. The digest that it has seen proves that it had the file."""
    for number, (name, mtime_ns) in enumerate(received.notes.dated.items()):
        path = paths.in_view(Path(*(parts := parts_of(name))))
        try:
            entry, content = project.content(path)
        except FileNotFoundError:
            raise tarstream.BadArchive(f"{name[:200]!r} is gone") from None
        if received.notes.seen.get(path) != content.digest:
            raise tarstream.BadArchive(f"it has not read {name[:200]!r}")
        received.directory.mkdir(exist_ok=True)
        with open(copy := received.directory / f"same-{number}", "xb", opener=_opener(entry.mode & 0o777)) as file:
            file.writelines(content.parts())
        header = tarstream.Entry(name, tarstream.Kind.FILE, size=entry.size, mtime_ns=mtime_ns)
        yield Written(parts, header, copy, artifacts.Digest())


def parts_of(name: str) -> tuple[str, ...]:
    """Returns the path that a result names, from the working directory. Raises BadArchive."""
    parts = batch_files.relative_parts(name)
    if not portable.POSIX and any(map(_NOT_ON_WINDOWS.search, parts)):
        raise tarstream.BadArchive(f"Windows does not allow the name {name[:200]!r}")
    return parts


def receive(archive: Iterable[bytes], directory: Path) -> Received:
    """Unpacks a result archive into `directory`, which it makes only if there is content. Raises BadArchive."""
    received, decoder, digest = Received(directory), tarstream.Decoder(), artifacts.Digest()
    with contextlib.ExitStack() as stack:
        file: BinaryIO | None = None
        for part in (piece for data in archive for piece in decoder.feed(data)):
            if isinstance(part, bytes) and file is not None:
                file.write(part)
                digest.update(part)
            elif isinstance(part, tarstream.Done):
                stack.close()
            elif isinstance(part, tarstream.Entry):
                file, digest = None, artifacts.Digest()
                path = _note(received, part, digest)
                if part.kind is tarstream.Kind.FILE:
                    directory.mkdir(exist_ok=True)
                    mode = (part.mode if part.mtime_ns is not None else 0o777 if part.mode & 0o100 else 0o666) & 0o777
                    stack.enter_context(writing(directory))
                    file = stack.enter_context(open(path, "xb", opener=_opener(mode | 0o600)))
    if (notes := received.streams.pop(batch_files.NOTES, None)) is not None:
        received.notes = batch_files.notes_of(notes.read_bytes())
    return received


def _note(received: Received, entry: tarstream.Entry, digest: artifacts.Digest) -> Path:
    """Records an archive entry in `received`, and returns where its content goes. Raises BadArchive."""
    if entry.path in (batches.STDOUT, batches.STDERR, batch_files.NOTES) and entry.kind is tarstream.Kind.FILE:
        if entry.path == batch_files.NOTES and entry.size > batch_files.NOTES_BYTES_MAX:
            raise tarstream.BadArchive("the notes of the result are too long")
        received.streams[entry.path] = received.directory / entry.path
        return received.streams[entry.path]
    if len(received.written) >= ENTRIES_MAX:
        raise tarstream.BadArchive(f"the result has more than {ENTRIES_MAX:,} entries")
    content = received.directory / str(len(received.written))
    if (parts := parts_of(entry.path)) and parts[-1] != "..":
        received.written.append(Written(parts, entry, content, digest))
    elif entry.kind is not tarstream.Kind.DIRECTORY:
        raise tarstream.BadArchive(f"the entry {entry.path[:200]!r} has no name")
    return content


def _opener(mode: int) -> Callable[[str, int], int]:
    """Returns an opener for `open` that creates files with the given permissions."""
    return lambda path, flags: os.open(path, flags, mode)


def set_date(written: Written) -> None:
    """Sets a written file's timestamps to the modification time of its archive entry."""
    if (mtime_ns := written.entry.mtime_ns) is not None:
        with contextlib.suppress(OSError, OverflowError):
            os.utime(written.content, ns=(mtime_ns, mtime_ns))
