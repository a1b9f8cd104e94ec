"""Finds the restore points in an external bucket: the copy of an app, and the snapshots that belong with it.

A copy names its snapshots. One that does not, such as that of an earlier release, is paired with them by time."""

import contextlib
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from cloudless.api.v1.app_backup_pb2 import AppBackupSnapshot, AppBackupVolume
from cloudless.backups.repository import app_copies, catalog
from cloudless.backups.repository.about import APP, VOLUME
from cloudless.backups.repository.catalog import Stored
from cloudless.backups.repository.repository import Reference
from cloudless.errors import Corrupt, NotFound


class Paired(NamedTuple):
    snapshot: Stored | None
    warning: str = ""  # how it differs from what the user asked for


def as_of(found: Sequence[Stored], at_ms: int) -> list[Stored]:
    """Returns what the bucket had at this time. A snapshot is stamped with its start, so one that only a later point
    names may hold later writes."""

    def named(copies: Iterator[Stored]) -> set[Reference]:
        """Returns the snapshots that these copies of apps name as their parts."""
        return {Reference(part.id, part.root) for copy in copies for part in copy.parts}

    earlier = [stored for stored in found if stored.about.taken_at_ms <= at_ms]
    unfinished = named(stored for stored in found if stored.about.taken_at_ms > at_ms) - named(iter(earlier))
    return [stored for stored in earlier if stored.reference not in unfinished]


def named_by(found: Sequence[Stored], copy: Stored) -> Iterator[tuple[AppBackupSnapshot, Stored | None]]:
    """Yields each part of a point with its snapshot, or with None if the bucket does not have that."""
    for part in copy.parts:
        yield part, next((stored for stored in found if stored.reference == (part.id, part.root)), None)


def expired_volumes(found: Sequence[Stored], copy: Stored) -> list[str]:
    """Returns the volumes that have snapshots in this bucket, but no longer the one of this point."""
    sources = {stored.source for stored in found}
    missing = (part.volume for part, snapshot in named_by(found, copy) if snapshot is None)
    return [name for name in missing if f"{VOLUME}/{copy.about.namespace}/{name}" in sources]


def newest_whole(found: Sequence[Stored], copy: Stored) -> Stored:
    """Returns the newest copy of the app, up to this one, that still has its snapshots; if none has, this one."""
    earlier = (stored for stored in found if stored.history == copy.history and stored.reference <= copy.reference)
    ordered = sorted(earlier, key=lambda stored: stored.reference, reverse=True)
    whole = (stored for stored in ordered if not stored.problem and not expired_volumes(found, stored))
    return next(
        (stored for stored in whole if all(_has_list(snapshot) for _, snapshot in named_by(found, stored) if snapshot)),
        copy,
    )


def _has_list(snapshot: Stored) -> bool:
    """Returns whether its file list is readable, without which nothing of it can be restored. Blocks."""
    with contextlib.suppress(Corrupt):
        snapshot.repository.lines(snapshot.root())
        return True
    return False


def data_of(found: Sequence[Stored], copy: Stored, source: str, *, created_at_ms: int, is_exact: bool) -> Paired:
    """Returns the snapshot of a volume or bucket that belongs with this copy of its app. `source` is KIND/NAME, and
    `created_at_ms` is 0 if it is unknown. Unless `is_exact`, a snapshot that is later than the newest copy wins,
    because the fabric may have ended before it could record another point. Raises as `catalog.choose`."""
    kind, _, name = source.partition("/")
    own = [
        stored
        for stored in found
        if stored.source == f"{kind}/{copy.about.namespace}/{name}"
        if created_at_ms in (0, stored.about.source_created_at_ms)
    ]
    part = next((named_part for named_part in copy.parts if (VOLUME, named_part.volume) == (kind, name)), None)
    later = [
        stored
        for stored in own
        if stored.about.taken_at_ms > copy.about.taken_at_ms
        or (part is not None and stored.reference.id > part.newest_id)
    ]
    named = [stored for stored in own if part is not None and stored.reference == (part.id, part.root)]
    earlier = [stored for stored in own if stored not in later and (part is None or stored.reference.id < part.id)]
    is_exact |= any(stored.history == copy.history and stored.reference > copy.reference for stored in found)
    if later and not is_exact and named and not _has_list(later[-1]):
        warning = f"the later snapshot {later[-1].id} of {source} is damaged, so that of the restore point is used"
        return Paired(catalog.only(found, named, source), warning)
    if fitting := ([] if is_exact else later) or (earlier if part is None else named):
        return Paired(catalog.only(found, fitting, source))
    if earlier:
        warning = f"the bucket no longer has this point's snapshot of {source}, so an older one is used"
        return Paired(catalog.only(found, earlier, source), warning)
    if later and part is not None:
        raise NotFound(
            f"the bucket has only snapshots of {source} that are later than copy {copy.id}; nothing was changed",
            reason="SnapshotNotFound",
            remedy=f"choose a newer copy from `cloudlessctl backup list`, or {APP}/{copy.about.source} for the newest",
        )
    if later:
        warning = f"{source} had no snapshot when copy {copy.id} was made, so its first later one is used"
        return Paired(catalog.only(found, later[:1], source), warning)
    return Paired(None)


def real_size(volume: AppBackupVolume, source: Stored | None) -> int:
    """Returns the size that a restored volume needs, or 0 if it grows as it fills. A deployment states the size of its
    files again, although a volume that was resized keeps its space."""
    if not volume.spec.size_bytes:
        return 0
    return max(volume.spec.size_bytes, volume.size_bytes, source.about.volume_size_bytes if source else 0)


def lacking(found: Sequence[Stored], copy: Stored, *, is_exact: bool) -> list[str]:
    """Returns the volumes of an app whose data is meant to be in this bucket, and is not. Blocks. Raises Corrupt."""
    backup, names = app_copies.read(copy.root()), []
    gone = {part.volume for part, snapshot in named_by(found, copy) if snapshot is None}
    for volume in backup.volumes:
        if volume.has_snapshots and backup.location in ("", volume.location):
            source = f"{VOLUME}/{copy.about.namespace}/{(name := volume.metadata.name)}"
            own = [stored for stored in found if stored.source == source]
            own = [stored for stored in own if volume.created_at_ms in (0, stored.about.source_created_at_ms)]
            has_later = not is_exact and any(stored.about.taken_at_ms > copy.about.taken_at_ms for stored in own)
            is_unnamed = bool(copy.parts) and all(part.volume != name for part in copy.parts)
            names += [name] if not own or ((name in gone or is_unnamed) and not has_later) else []
    return names
