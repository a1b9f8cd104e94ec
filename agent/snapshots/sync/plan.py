"""Computes and encodes the changes of names and metadata in one round. Pure.

A file is known by its inode on the source, so one that is renamed keeps its blocks on the target. Whenever the set of a
file's names changes, all old names are removed and all new ones created. That makes a plan safe to apply repeatedly.
"""

import stat
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from cloudless.agent.snapshots.sync.wire import Kind, Record, malformed
from cloudless.backups.repository import manifest
from cloudless.backups.repository.manifest import Entry, Parents


class Known(NamedTuple):
    kind: int  # S_IFMT
    inode: int  # on the source; negative if the file is only on the target
    target: bytes = b""  # of a symbolic link
    stamp: str = ""  # size and times, which change with every later write; empty: they may not

    @property
    def is_file(self) -> bool:
        return self.kind == stat.S_IFREG

    @property
    def identity(self) -> tuple[int, int, bytes] | None:
        """Returns the kind, inode and link target, or None for a directory, which is known by its path."""
        return None if self.kind == stat.S_IFDIR else self[:3]


Listing = Mapping[Parents, Known]  # by path, in the order of a manifest


@dataclass(slots=True)
class Plan:
    removed: list[Parents] = field(default_factory=list)  # with everything below them
    moved: dict[int, Parents] = field(default_factory=dict)  # by file: a removed path that has its blocks
    files: dict[Parents, int] = field(default_factory=dict)  # the inodes of what changed, and of the directories above
    created: set[Parents] = field(default_factory=set)
    entries: list[Entry] = field(default_factory=list)  # for each of `files`
    notes: dict[str, bytes] = field(default_factory=dict)


def compare(old: Listing, new: Listing, *, written: Collection[int] = ()) -> Plan:
    """Returns the plan from `old` to `new`, without entries and notes. `written`: the files with blocks at the
    target."""
    differing = {path for path, known in new.items() if not known.stamp or old.get(path) != known}
    replaced = {
        path
        for path in differing | (old.keys() - new.keys())
        if path not in old or path not in new or old[path].identity != new[path].identity
    }
    relinked = {side[path].identity for side in (old, new) for path in replaced if path in side} - {None}
    changed = ({new[path].identity for path in differing} | {(stat.S_IFREG, file, b"") for file in written}) - {None}
    removed = {path for path, known in old.items() if path in replaced or known.identity in relinked}
    plan = Plan(removed=sorted(path for path in removed if path[:-1] not in removed))
    plan.created = {path for path, known in new.items() if path in replaced or known.identity in relinked}
    wanted = {new[path].inode for path in plan.created if new[path].is_file}
    plan.moved = {old[path].inode: path for path in sorted(removed) if old[path].is_file and old[path].inode in wanted}
    listed = differing | plan.created | {path for path, known in new.items() if known.identity in changed}
    for path in [*listed, *plan.removed]:
        listed.update(path[:depth] for depth in range(1, len(path)))
    plan.files = {path: known.inode for path, known in new.items() if path in listed or len(path) == 1}
    return plan


def encode(plan: Plan) -> Iterator[Record]:
    """Yields the plan as records: removals, moves, entries and then notes."""
    yield from (Record(Kind.REMOVED, data=joined(path)) for path in plan.removed)
    yield from (Record(Kind.MOVED, file, data=joined(path)) for file, path in plan.moved.items())
    for entry, line in zip(plan.entries, manifest.encode(plan.entries, {}), strict=True):
        yield Record(Kind.ENTRY, plan.files[entry.path], int(entry.path in plan.created), line)
    yield from (Record(Kind.NOTE, data=name.encode() + b"\0" + data) for name, data in plan.notes.items())


def decode(records: Iterable[Record]) -> Plan:
    """Builds a plan from its records. Raises Corrupt."""
    plan, listed, size_bytes = Plan(), list[Record](), 0
    for record in records:
        data = bytes(record.data)
        if (size_bytes := size_bytes + len(data) + 16) > manifest.BYTES_MAX:
            raise malformed()
        if record.kind == Kind.REMOVED:
            plan.removed.append(checked(data))
        elif record.kind == Kind.MOVED:
            plan.moved[record.file] = checked(data)
        elif record.kind == Kind.ENTRY:
            listed.append(record._replace(data=data))
        elif record.kind == Kind.NOTE:
            name, _, contents = data.partition(b"\0")
            plan.notes[name.decode("latin-1")] = contents
        else:
            raise malformed()
    plan.entries = manifest.decode((bytes(record.data) for record in listed), {})
    for entry, record in zip(plan.entries, listed, strict=True):
        plan.files[entry.path] = record.file
        if record.offset and entry.parents:
            plan.created.add(entry.path)
    return plan


def joined(path: Parents) -> bytes:
    return b"/".join(path)


def split(path: bytes) -> Parents:
    return tuple(path.split(b"/"))


def checked(data: bytes) -> Parents:
    """Splits a path from the peer. Raises Corrupt unless it lies below the volume's root."""
    path = split(data)
    if path[0] != manifest.ROOT or len(path) < 2 or b"\0" in data or {b"", b".", b".."} & set(path):
        raise malformed()
    return path
