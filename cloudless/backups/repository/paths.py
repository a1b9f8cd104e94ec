"""Finds one path in the file list of a snapshot: to list it, or to copy it. Links are not followed."""

import dataclasses
import posixpath
import stat
from collections.abc import Sequence
from typing import Final

from cloudless.api.v1.snapshot_files_pb2 import SnapshotFile
from cloudless.archive.tarstream import last_name
from cloudless.backups.repository.manifest import ROOT, Entry, Parents
from cloudless.errors import InvalidArgument, NotFound

_TYPES: Final = {stat.S_IFREG: "file", stat.S_IFDIR: "directory", stat.S_IFLNK: "link"}
_TIME_MS_MAX: Final = 2**47


def find(entries: Sequence[Entry], path: str) -> Entry:
    """Returns the entry at a path, for a hard link with its file's contents. Raises NotFound (PathNotFound)."""
    names = posixpath.normpath(f"/{path}").encode(errors="surrogateescape").split(b"/")
    wanted = (ROOT, *filter(None, names))
    for entry in entries:
        if entry.name == wanted[-1] and entry.path == wanted:
            return _resolved(entry, entries)
    raise NotFound(
        f"the snapshot has no {path[:300]!r}",
        reason="PathNotFound",
        remedy="a path begins at the volume's root, not at its mount point; list the directory above it",
    )


def listing(entries: Sequence[Entry], path: str) -> list[SnapshotFile]:
    """Returns the entries of a directory by name, or the file itself. Raises NotFound."""
    found = find(entries, path)
    below = found.path
    listed = [entry for entry in entries if entry.parents == below] if stat.S_ISDIR(found.mode) else [found]
    return [_described(_resolved(entry, entries)) for entry in sorted(listed, key=lambda child: child.name)]


def subtree(entries: Sequence[Entry], path: str, *, exact: bool) -> list[Entry]:
    """Returns the file list of a volume that has only this path, at its top. A path that ends in no name, such as `/`
    or `a/.`, stands for a directory's contents. Only with `exact` does the list have hard links, and then that
    directory itself. Raises NotFound, InvalidArgument."""
    top = find(entries, path)
    is_named, above = bool(last_name(path)), top.path
    if not is_named and not stat.S_ISDIR(top.mode):
        raise InvalidArgument(f"{path[:300]!r} is not a directory", reason="NotADirectory")
    base: Parents = (ROOT, top.name) if is_named else (ROOT,)
    found = [dataclasses.replace(top, parents=base[:-1], name=base[-1])] if is_named or exact else []
    firsts: dict[int, int] = {}  # from the index of a file in `entries` to that in `found`
    for index, entry in enumerate(entries):
        if entry.parents[: len(above)] == above:
            first = firsts.setdefault(index if entry.link is None else entry.link, len(found))
            is_link = exact and first < len(found)
            copied = dataclasses.replace(entry, link=first) if is_link else _resolved(entry, entries)
            found.append(dataclasses.replace(copied, parents=(*base, *entry.parents[len(above) :])))
    return found


def _resolved(entry: Entry, entries: Sequence[Entry]) -> Entry:
    """Returns a hard link's entry with the contents and metadata of its file, and any other entry unchanged."""
    if entry.link is None:
        return entry
    return dataclasses.replace(entries[entry.link], parents=entry.parents, name=entry.name)


def _described(entry: Entry) -> SnapshotFile:
    """Converts a manifest entry into a `SnapshotFile` for a listing."""
    return SnapshotFile(
        name=entry.name.decode(errors="backslashreplace"),
        type=_TYPES.get(stat.S_IFMT(entry.mode), "other"),
        size_bytes=entry.size,
        modified_at_ms=min(max(0, entry.mtime_ns // 10**6), _TIME_MS_MAX),
        mode=stat.S_IMODE(entry.mode),
        uid=entry.uid,
        gid=entry.gid,
        target=entry.target.decode(errors="backslashreplace"),
    )
