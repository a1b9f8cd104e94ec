"""Defines a node's tasks for volume snapshots. Each class has the fields of its message in volume_task.proto."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated, Final

from cloudless.core.fields import quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since
from cloudless.core.storage.volume_damage import DamageReport, ScrubAction

CHECK_FEATURE: Final = "containerd.snapshot-checks"  # a node without it gets no `check`
FEATURE: Final = "containerd.volume-snapshots"  # a node without it gets no task
FILES_FEATURE: Final = "containerd.snapshot-files"  # a node without it lists and reads no path of a snapshot
LOCAL_FEATURE: Final = "containerd.local-snapshots"  # a node without it cannot keep chunks to itself
SYNC_FEATURE: Final = "containerd.volume-sync"  # a node without it gets no `send` or `receive`
PATHS_MAX: Final = 20  # of the damaged files that a restore reports
PATH_LENGTH_MAX: Final = 200


@quick_frozen
class SnapshotRef:
    id: int = 0  # the log index at which its capture began
    root: str = ""  # the digest that its node reported; empty while it is captured


@quick_frozen
class SnapshotHook:
    """Describes a command that runs in a replica before each snapshot."""

    container: str = ""
    command: tuple[str, ...] = ()
    timeout_ms: int = quantity("duration", key="timeout")


@quick_frozen
class CaptureTask:
    snapshot_id: int = 0
    parent: SnapshotRef | None = None
    epoch: int = 0  # the volume's current epoch
    max_pause_ms: int = 0  # 0: the node's default
    hook: SnapshotHook | None = None
    stopped: bool = False  # the last step of a move: wait until nothing uses the volume; no pause limit applies
    ahead: bool = False  # the advance copy of a move: it need not be consistent, so nothing is frozen
    has_fallback: bool = False  # if the repository does not answer, the snapshot is taken into another, so fail early


@quick_frozen
class UploadTask:
    """Copies a snapshot from the fabric's object store into the task's repository, under the same id."""

    source: str = ""  # the repository that has the snapshot
    snapshot: SnapshotRef = SnapshotRef()
    parent: SnapshotRef | None = None  # in the task's repository
    source_parent: SnapshotRef | None = None  # the same snapshot in the source; None: that no longer has it


@quick_frozen
class RestoreTask:
    snapshot: SnapshotRef = SnapshotRef()
    partial: bool = False  # damaged files do not fail it; its result names them


@quick_frozen
class PruneTask:
    """Deletes the objects that snapshots with an id below `horizon` wrote, unless a kept snapshot uses them."""

    horizon: int = 0
    keep: tuple[SnapshotRef, ...] = ()


@quick_frozen
class SendTask:
    """Sends one round of a volume's changes to a copy on another node. Only the receiver reports success."""

    round: int = 0  # the log index at which the round began
    to_node: str = ""
    to_uid: str = ""
    epoch: int = 0  # the volume's current epoch
    max_pause_ms: int = 0  # 0: the node's default
    stopped: bool = False  # the last round of a move: wait until nothing uses the volume; no pause limit applies
    ahead: bool = False  # an earlier round of a move: it need not be consistent
    damage: str = (
        ""  # the id of the report that the coordinators have; the round fails on another. Empty: they keep none
    )
    moving: bool = False  # the copy is to replace the volume, so it must have the good version of every damaged block
    repair: bool = False  # first mend the volume's damaged files from the copy


@quick_frozen
class ReceiveTask:
    round: int = 0
    from_node: str = ""  # empty: receive nothing, and bring the copy to its last complete round
    from_uid: str = ""
    verify: int = 0  # the id of a move: read back all that has not been for it


@quick_frozen
class ScrubTask:
    id: int = 0
    action: ScrubAction | None = None
    urgent: bool = False  # a user waits for it, so it does not rest
    standby: bool = False  # the copy is one that rounds fill
    snapshot: SnapshotRef | None = None  # the source of a repair


@quick_frozen
class CheckScope:
    """Specifies what a check reads, beside the file list of its snapshot."""

    older: tuple[SnapshotRef, ...] = ()  # the repository's other snapshots
    part: int = 0  # of a large repository, it reads this part of so many
    parts: int = 0
    urgent: bool = False


@quick_frozen
class VolumeTask:
    """Describes a node's task on a volume. Exactly one kind is set. A task that is no longer assigned is cancelled."""

    id: str = ""  # stays the same while the task is listed, although `capture.epoch` and `prune.keep` may change
    repository: str = ""
    volume_uid: str = ""  # empty for a prune and an upload
    capture: CaptureTask | None = None
    restore: RestoreTask | None = None
    prune: PruneTask | None = None
    check: RestoreTask | None = None  # reads the repository, and mends it from the volume
    send: SendTask | None = None
    receive: ReceiveTask | None = None
    scrub: ScrubTask | None = None
    scope: CheckScope | None = None  # with `check`
    upload: UploadTask | None = None

    @property
    def kind(self) -> str:
        """Returns the name of the kind of task that is set; empty for a task of a newer release."""
        kinds = ("capture", "restore", "prune", "check", "send", "receive", "scrub", "upload")
        return next((kind for kind in kinds if getattr(self, kind, None) is not None), "")

    @property
    def fills(self) -> bool:
        """Returns whether the task overwrites the volume."""
        return self.restore is not None or self.receive is not None

    @property
    def ends_move(self) -> bool:
        """Returns whether the task reads the volume for the last time, so that a later write would be lost."""
        reading = self.capture or self.send
        return reading is not None and reading.stopped


@quick_frozen
class RestoreTest:
    """Describes a restore into scratch space that matched the snapshot's record."""

    at_ms: int = 0
    percent: int = 0  # of the snapshot's data; 100: all of it


@quick_frozen
class RepositoryKeeper:
    """A node that holds the chunks of a repository in a fabric with one stable machine."""

    node_id: str = ""
    snapshot_id: int = 0  # it has all chunks of the snapshots up to this id; 0: of none
    full: bool = False  # it keeps its chunks, but gets no further ones


@quick_frozen
class SnapshotCheck:
    """Holds the latest restore check of a repository, and the latest result."""

    id: int = 0  # the log index at which it began
    snapshot: str = ""
    node_id: str = ""  # empty: it has ended
    volume_uid: str = ""
    started_at_ms: int = 0
    finished_at_ms: int = 0  # of the latest result; 0: there is none
    failure: str = ""  # empty: it passed
    damaged: bool = False  # a check has found missing or wrong data, so the next snapshot goes to a new repository
    size_bytes: int = 0  # that it read
    files: int = 0  # that were also compared with the volume
    urgent: Annotated[bool, Since(18)] = False  # a user asked for it, and it reads everything
    count: Annotated[int, Since(18)] = 0  # of results; it selects the part that the next check reads
    repaired: Annotated[int, Since(18)] = 0  # chunks that it wrote again
    damaged_snapshots: Annotated[tuple[str, ...], Since(18)] = ()  # older ones that it could not mend
    restored: Annotated[RestoreTest | None, Since(19)] = None  # the latest that has passed


class VolumeTaskState(StrEnum):
    RUNNING = "Running"
    DONE = "Done"
    FAILED = "Failed"  # final for this task id


@quick_frozen
class VolumeTaskStatus:
    task_id: str = ""
    state: VolumeTaskState | None = None
    step: str = ""  # a few words, such as "uploading"
    done_bytes: int = 0
    total_bytes: int = 0
    transferred_bytes: int = 0  # sent to or read from the repository
    size_bytes: int = 0  # the size of the snapshot's files
    files: int = 0
    pause_ms: int = 0  # how long the replicas were frozen
    root: str = ""  # the digest of a finished capture
    reason: str = ""  # the CamelCase reason of a failure
    message: str = ""  # describes a failure, or an error that the node retries
    epoch: int = 0  # the node's current value of `capture.epoch`
    damaged_files: Annotated[int, Since(18)] = 0  # that a `partial` restore could not read in full
    damaged_paths: Annotated[tuple[str, ...], Since(18)] = ()  # the first of them
    damage: Annotated[DamageReport | None, Since(18)] = None  # of the task's copy, in a result; None: unknown
    repaired: Annotated[int, Since(18)] = 0  # chunks that a check has written again
    damaged_snapshots: Annotated[tuple[int, ...], Since(18)] = ()  # the ids of older snapshots that it could not mend
    restored_percent: Annotated[int, Since(19)] = 0  # of the snapshot's data that a check restored into scratch space
    unchanged: Annotated[bool, Since(20)] = False  # a capture has found every file as its parent has it
