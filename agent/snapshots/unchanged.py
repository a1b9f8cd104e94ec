"""Takes the snapshot of a volume in which nothing has changed, without a pause: it shares its parent's file list.

As in `file_cache`, equal times prove that only if they predate a freeze of this boot.
"""

from __future__ import annotations

import contextlib
import json
import operator
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from blake3 import blake3
from msgspec.structs import replace

from cloudless.agent.snapshots import notes
from cloudless.agent.snapshots.file_cache import boot_id, is_before
from cloudless.agent.snapshots.listing import Listing
from cloudless.backups.repository.about import About
from cloudless.backups.repository.repository import Reference, Repository, SnapshotWriter
from cloudless.errors import Corrupt
from cloudless.host.files import write_private

_FILE: Final = "snapshot-tree.json"
_STAMP: Final = operator.attrgetter("st_ino", "st_size", "st_atime_ns", "st_mtime_ns", "st_ctime_ns")


def remember(
    listing: Listing,
    own_files: Mapping[str, bytes],
    work: Path,
    snapshot: Reference,
    amounts: tuple[int, int],
    *,
    barrier_ns: int,
) -> None:
    """`amounts`: the snapshot's files and their bytes."""
    if all(is_before(status, barrier_ns) for status in listing.statuses.values()):
        _save(work, snapshot, _digest(listing, own_files), amounts)


def repeat(
    repository: Repository, writer: SnapshotWriter, listing: Listing, work: Path, parent: Reference, about: About | None
) -> tuple[Reference, int, int] | None:
    """The new snapshot, its files and their bytes; None if anything has changed, or if the parent is damaged."""
    try:
        root, boot, digest, files, size_bytes = json.loads((work / _FILE).read_bytes())
    except (OSError, ValueError, TypeError):
        return None
    if (root, boot) == (parent.root, boot_id()) and digest == _digest(listing, notes.read(listing.tree)):
        with contextlib.suppress(Corrupt):
            described = about and replace(about, files=files, size_bytes=size_bytes)
            snapshot = writer.repeat(repository.root(parent), described)
            _save(work, snapshot, digest, (files, size_bytes))
            return snapshot, files, size_bytes
    return None


def _save(work: Path, snapshot: Reference, digest: str, amounts: tuple[int, int]) -> None:
    with contextlib.suppress(OSError):
        write_private(work / _FILE, json.dumps([snapshot.root, boot_id(), digest, *amounts]).encode())


def _digest(listing: Listing, own_files: Mapping[str, bytes]) -> str:
    digest = blake3(repr(sorted(own_files.items())).encode())
    for path, status in listing.ordered():
        digest.update(b"%s\0%d %d %d %d %d\0" % (b"/".join(path), *_STAMP(status)))
    return digest.hexdigest()
