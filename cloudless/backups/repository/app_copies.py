"""Stores the copies of one app in a repository. Each is a root without files, whose note `app` is an AppBackup."""

import contextlib
from collections.abc import Container
from typing import Final

import msgspec
from google.protobuf.message import DecodeError

from cloudless.api.v1.app_backup_pb2 import AppBackup
from cloudless.backups.repository.about import About
from cloudless.backups.repository.manifest import damaged
from cloudless.backups.repository.repository import Reference, Repository, Root, SnapshotWriter
from cloudless.errors import Corrupt, NotFound

NOTE: Final = "app"
KEEP: Final = 60


def write(repository: Repository, data: bytes, about: About, *, spared: Container[Reference] | None = ()) -> Reference:
    """Writes a copy of an app, and deletes the oldest beyond KEEP, without counting the `spared` ones; None spares all.
    Blocks. Raises the errors of the repository."""
    earlier = repository.references()
    with contextlib.closing(
        SnapshotWriter(repository, max([about.taken_at_ms, *(reference.id + 1 for reference in earlier)]))
    ) as writer:
        written = writer.finish_list((), (), {NOTE: data}, about)
    repository.root(written)  # older copies go only when the bucket returns this one
    for old in [reference for reference in earlier if spared is not None and reference not in spared][: -KEEP + 1]:
        repository.objects.delete(old.object_name)
    return written


def read(root: Root) -> AppBackup:
    """Decodes the app in a copy's root. Raises Corrupt."""
    try:
        backup: AppBackup = AppBackup.FromString(root.notes[NOTE])
    except KeyError, DecodeError:
        raise damaged("it has no valid app") from None
    return backup


def read_back(repository: Repository, *, since_ms: int) -> tuple[AppBackup, About] | None:
    """Returns the latest copy if it is readable and not older than `since_ms`. Blocks. Raises the bucket's errors."""
    with contextlib.suppress(Corrupt, NotFound):
        for latest in repository.references()[-1:]:
            root = repository.root(latest)
            if root.about is not None and root.about.taken_at_ms >= since_ms:
                return read(root), root.about
    return None


def mark_inactive(repository: Repository, why: str, *, now_ms: int) -> None:
    """Repeats the latest copy with `About.inactive`. Blocks. Raises the errors of the repository."""
    for latest in repository.references()[-1:]:
        root = repository.root(latest)
        if root.about is not None and root.about.inactive != why:
            about = msgspec.structs.replace(root.about, inactive=why, taken_at_ms=now_ms)
            write(repository, root.notes[NOTE], about, spared=None)
