"""Defines and validates volume snapshots. Each class has the fields of its message in volumesnapshot.proto."""

from __future__ import annotations

from collections.abc import Iterator
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated, Final

from cloudless.core.quick import quick_frozen
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.since import Since, members_since
from cloudless.core.spec import Metadata
from cloudless.core.storage.volume_tasks import RepositoryKeeper, RestoreTest, SnapshotCheck
from cloudless.core.syntax.labels import is_dns_name
from cloudless.core.violations import Violation
from cloudless.resources.volume.policy import SnapshotDestination
from cloudless.resources.volume.transfer import TaskProgress

if TYPE_CHECKING:
    from cloudless.api.v1 import volumesnapshot_pb2

DATA_LOST: Final = "DataLost"  # the `reason` of a ready snapshot that cannot be restored in full
BACKUP_NOW: Final = "cloudless.dev/backup-now"  # label of the snapshots that `backup now` takes
BACKUP_NOW_KEPT: Final = 3  # of them, for each volume


@quick_frozen
class VolumeSnapshotSpec:
    volume: str = ""


class SnapshotPhase(StrEnum):
    PENDING = "Pending"  # waits for its volume, or for an earlier snapshot of it
    CAPTURING = "Capturing"
    READY = "Ready"
    FAILED = "Failed"


@members_since(17, "IMPORT")
class SnapshotTrigger(StrEnum):
    MANUAL = "Manual"
    SCHEDULE = "Schedule"
    MOVE = "Move"
    IMPORT = "Import"  # it was found in an external bucket


@quick_frozen
class SnapshotLoss:
    """Names an object that a snapshot needs, and that its bucket no longer has as it was written."""

    snapshot_id: int = 0
    object: str = ""
    altered: bool = False  # it has other bytes; otherwise it is missing, or has another size


@quick_frozen
class ReadFailure:
    since_ms: int = 0
    cause: str = ""


@quick_frozen
class SnapshotUpload:
    """Describes the copying of a snapshot from the fabric's object store to its destination."""

    id: int = 0  # the log index at which the running attempt began; 0: none is running
    node_id: str = ""  # of the running attempt
    repository: str = ""  # at the destination; empty before the first attempt
    parent: str = ""  # the snapshot there that the running attempt builds on
    failure: str = ""  # of the latest attempt that has ended
    failures: int = 0
    failed_at_ms: int = 0


@quick_frozen
class LocalSnapshot:
    """Locates a snapshot in the fabric's object store."""

    repository: str = ""
    root: str = ""


@quick_frozen
class SnapshotAuthor:
    """Names the revision that an app ran when a snapshot of one of its volumes was taken."""

    app: str = ""
    revision: int = 0


@quick_frozen
class VolumeSnapshotStatus:
    phase: SnapshotPhase | None = None
    trigger: SnapshotTrigger | None = None
    id: int = 0  # the log index at which its capture began; 0 while it is pending
    repository: str = ""
    root: str = ""  # the digest that its node reported
    parent: str = ""  # the snapshot that it is compared with while it is captured
    node_id: str = ""
    volume_uid: str = ""
    history: str = ""  # as in VolumeStatus
    volume_created_at_ms: int = 0  # distinguishes its volume from a later one of the same name
    volume_size_bytes: int = 0
    stopped: bool = False  # taken while no replica ran, for a move or the update of an app
    started_at_ms: int = 0  # it holds everything that was synced before this
    finished_at_ms: int = 0
    size_bytes: int = 0  # of its files
    files: int = 0
    transferred_bytes: int = 0  # that it added to the repository
    pause_ms: int = 0  # for which the replicas were frozen
    message: str = ""  # why it failed; while pending, what it waits for (computed when read)
    progress: TaskProgress | None = None  # while it is captured
    location: str = ""  # where it is stored; computed when read
    reason: Annotated[str, Since(18)] = ""  # why its node failed to capture it; when read, why it is unusable
    location_warning: Annotated[str, Since(18)] = ""  # the `warning` of its repository; computed when read
    retries: Annotated[int, Since(18)] = 0  # scheduled snapshots that failed in a row before it
    restored: Annotated[RestoreTest | None, Since(19)] = None  # the latest that it has passed
    unread: Annotated[ReadFailure | None, Since(19)] = None  # of its repository; computed when read
    held_by: Annotated[tuple[str, ...], Since(19)] = ()  # the keepers that have all of its chunks; computed when read
    upload: Annotated[SnapshotUpload | None, Since(20)] = None  # not None: it is only in the fabric so far
    local: Annotated[LocalSnapshot | None, Since(20)] = None  # beside `repository`, which is then at its destination
    authors: Annotated[tuple[SnapshotAuthor, ...], Since(20)] = ()
    same_as: Annotated[int, Since(20)] = 0  # the id of the first snapshot with the same files; 0: none is known


@quick_frozen
class VolumeSnapshot:
    metadata: Metadata = Metadata()
    spec: VolumeSnapshotSpec = VolumeSnapshotSpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0
    status: VolumeSnapshotStatus = VolumeSnapshotStatus()
    deleting: bool = False  # until no capture, restore or clone needs it


@quick_frozen
class VolumeRepository:
    """Stores the snapshots of one volume. Its name is its id. It exists until its last snapshot's data is deleted."""

    metadata: Metadata = Metadata()
    destination: SnapshotDestination | None = None  # None: the fabric's object store
    revision: int = 0
    writer: str = ""  # the node of its latest capture
    horizon: int = 0  # the log index at which a snapshot was last deleted; 0: nothing is left to prune
    pruner: str = ""  # the node that has the prune task; empty: none
    prune_id: int = 0  # the log index at which it got the task
    failed_at_ms: int = 0  # of the latest prune that failed
    failures: int = 0  # consecutive failed prunes
    imported_from: Annotated[str, Since(17)] = ""  # not empty: it is only read, and has this id in the bucket
    include_deleted: Annotated[bool, Since(17)] = False  # nodes read the first version of each object
    known_at: Annotated[int, Since(17)] = 0  # a log index at which it held no wanted snapshot without a record
    check: Annotated[SnapshotCheck | None, Since(17)] = None
    reader: Annotated[str, Since(18)] = ""  # the node that may read it for a user who browses a snapshot; empty: none
    leased_at_ms: Annotated[int, Since(18)] = 0
    key_check: Annotated[str, Since(18)] = ""  # of the key that its snapshots need; empty: unknown
    stranded: Annotated[bool, Since(18)] = False  # its secret has another password now
    warning: Annotated[str, Since(18)] = ""  # why its latest prune freed no space
    losses: Annotated[tuple[SnapshotLoss, ...], Since(19)] = ()  # that its latest read-back found
    unread: Annotated[ReadFailure | None, Since(19)] = None  # None: its latest read-back got an answer
    keepers: Annotated[tuple[RepositoryKeeper, ...], Since(19)] = ()  # only these get its chunks; empty: any holder


def is_lost(snapshot: volumesnapshot_pb2.VolumeSnapshot) -> bool:
    """Returns whether a snapshot, as the API returns it, lacks objects. A damaged one only has unreadable chunks."""
    return bool(snapshot.status.reason == DATA_LOST and snapshot.status.message.startswith("lost:"))


def validate_snapshot(metadata: Metadata, spec: VolumeSnapshotSpec) -> Iterator[Violation]:
    yield from validate_metadata(metadata, dotted=True)
    if not is_dns_name(spec.volume):
        what = f"{spec.volume[:80]!r} is not a valid name" if spec.volume else "a volume is required"
        yield Violation("spec.volume", what, "name a Volume of the same namespace")


def local_remedy(node_id: str) -> str:
    """Returns what to do about local snapshots on a node that is to be removed."""
    return (
        f"`cloudlessctl drain {node_id}` moves them with their volume; if that is deleted or stays, keep one with "
        "`cloudlessctl -n NAMESPACE volume clone SNAPSHOT NAME --node OTHER`, and delete each with "
        "`cloudlessctl -n NAMESPACE delete volumesnapshot SNAPSHOT`"
    )
