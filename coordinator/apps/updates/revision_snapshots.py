"""Plans the snapshots that precede a revision, for the workloads that take that step together."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final

from cloudless.coordinator.apps.updates import health, retention, volumes
from cloudless.coordinator.apps.updates.draft import refusal_of
from cloudless.coordinator.apps.updates.state import RESTARTING, SAVING
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.registry import Batch
from cloudless.coordinator.volumes.core.snapshots import is_usable, own_snapshots
from cloudless.coordinator.volumes.core.writers import writable
from cloudless.coordinator.volumes.snapshots.captures import free_name
from cloudless.coordinator.volumes.snapshots.commands import DeleteVolumeSnapshot, FailVolumeSnapshot, PutVolumeSnapshot
from cloudless.coordinator.workloads.core.preparation import uploads_at_stake
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.coordinator.workloads.core.records.rollouts import revision_of
from cloudless.core.model import Preparation, WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import BEFORE_UPLOAD
from cloudless.core.syntax.quantity import format_duration
from cloudless.resources.app.model import FAILED, HEALTHY, App
from cloudless.resources.app.updates import TIMEOUT_MS
from cloudless.resources.volume.model import PersistentVolume, VolumePhase, is_external
from cloudless.resources.volumesnapshot.model import SnapshotPhase, VolumeSnapshot, VolumeSnapshotSpec

_STUCK_MS: Final = 20_000  # for which a capture may retry an error, as when the object store has too few nodes
_ATTEMPTS: Final = ("", "-2", "-3")  # the ends of their names
SKIP: Final = "cloudless.dev/snapshot-before-change"  # an annotation of a volume; "false" leaves it out


@dataclass(slots=True)
class Step:
    """Holds the commands of one round of snapshots, what it waits for, and the volumes that get none."""

    commands: list[Command] = field(default_factory=list)
    waiting: str = ""  # empty: the round has ended
    missed: dict[str, str] = field(default_factory=dict)  # why, by volume


def preparation_of(record: WorkloadRecord) -> Preparation:
    assert record.preparation is not None
    return record.preparation


class RevisionSnapshots:
    """Plans the snapshots for the preparation that `members` share. The volumes are those that their `group`, the
    whole app or project, can write."""

    def __init__(
        self, state: State, members: Sequence[WorkloadRecord], group: Sequence[WorkloadRecord], app: App | None
    ) -> None:
        self._state, self._members, self._group, self._app = state, members, group, app or App()
        self._preparation, self._namespace = preparation_of(members[0]), members[0].metadata.namespace
        self._policy = volumes.policy_of(self._app)
        wanted = [
            volume
            for volume in volumes.written_by(state, self._namespace, group)
            if volume.status.phase is VolumePhase.READY
            if not self._preparation.volumes or volume.metadata.name in self._preparation.volumes
            if volume.metadata.name not in self._policy.exclude_volumes
            and volume.metadata.annotations.get(SKIP) != "false"
        ]
        # The first snapshot of a library can take days, so an update only adds to those that it has.
        self.volumes = [
            volume
            for volume in wanted
            if not is_external(volume.spec)
            or (self.brings_images and any(map(is_usable, own_snapshots(state, volume))))
        ]
        paths = (volume.host_path for user in group for volume in writable(user.spec).volumes if volume.host_path)
        self.uncovered = [volumes.described(volume) for volume in wanted if volume not in self.volumes]
        if not self._preparation.volumes:
            self.uncovered += sorted({f"host path {path.path}" for path in paths if path.type.startswith("Directory")})

    @property
    def brings_images(self) -> bool:
        """Returns False if only settings change."""
        return any(preparation_of(member).step not in (SAVING, RESTARTING) for member in self._members)

    @cached_property
    def uploaded(self) -> frozenset[str]:
        """Returns the volumes in which new settings may replace files that no revision has."""
        uploads = (upload for member in self._members for upload in uploads_at_stake(self._state, member))
        return frozenset(() if self.brings_images else (upload.volume.metadata.name for upload in uploads))

    @property
    def purpose(self) -> str:
        if self._preparation.volumes:
            return retention.REPLACEMENT
        if any(map(self._follows_failure, self._members)):
            return volumes.INTERIM
        return volumes.REVISION if self.brings_images else volumes.SETTINGS

    def plan(self, index: int, deadlines: Deadlines, *, ahead: bool = False) -> Step:
        """Returns the step that takes missing snapshots, and notes failed ones. `ahead`: another round will follow."""
        step = Step()
        for volume in self.volumes:
            name, (put, snapshot) = volume.metadata.name, self._attempt(volume, deadlines, ahead=ahead)
            if snapshot is not None and snapshot.deleting:  # it is of an attempt that was discarded
                step.waiting = step.waiting or f"takes a snapshot of volume {name}"
                continue
            if snapshot is not None and snapshot.status.phase is SnapshotPhase.READY:
                continue
            why = volumes.snapshot_obstacle(self._state, volume)
            if snapshot is not None:
                why = self._failure(snapshot, deadlines) or why
            elif not why:
                together = Batch.of((*step.commands, put))  # a quota counts them all
                why = refusal_of(self._state, together, index=index, now_ms=deadlines.now_ms)
                step.commands += [] if why else [put]
            if why and snapshot is not None and snapshot.status.phase is not SnapshotPhase.FAILED:
                step.commands += self._give_up(snapshot, why)
            if why:
                step.missed[name] = why
            else:
                step.waiting = step.waiting or f"takes a snapshot of volume {name}"
        return step

    def attempts(self) -> list[VolumeSnapshot]:
        """Returns every snapshot that this preparation has requested."""
        names = (
            self._metadata(volume, suffix, ahead=ahead).name
            for volume in self.volumes
            for ahead in (True, False)
            for suffix in _ATTEMPTS
        )
        found = (self._state.table(VolumeSnapshot).get((self._namespace, name)) for name in dict.fromkeys(names))
        return [snapshot for snapshot in found if snapshot is not None and not snapshot.deleting]

    def pruning(self, *, with_attempts: bool = False) -> list[Command]:
        """Returns the commands that delete the expired snapshots."""
        expired = [old for volume in self.volumes for old in retention.expired(self._state, volume, self._policy)]
        expired += self.attempts() if with_attempts else []
        names = dict.fromkeys(old.metadata.name for old in expired if not old.deleting)
        return [DeleteVolumeSnapshot(self._namespace, name) for name in names]

    def _attempt(
        self, volume: PersistentVolume, deadlines: Deadlines, *, ahead: bool
    ) -> tuple[PutVolumeSnapshot, VolumeSnapshot | None]:
        """Returns the current snapshot request, with its snapshot if it has begun. Only one that fails soon is
        repeated."""
        snapshots = self._state.table(VolumeSnapshot)
        metadata, *retries = (self._metadata(volume, suffix, ahead=ahead) for suffix in _ATTEMPTS)
        snapshot = snapshots.get((self._namespace, metadata.name))
        for again in retries:
            if snapshot is None or snapshot.status.phase is not SnapshotPhase.FAILED:
                break
            begun = snapshots.get((self._namespace, again.name))
            if begun is None and deadlines.passed(deadlines.since(snapshot.created_at_ms) + _STUCK_MS):
                break
            metadata, snapshot = again, begun
        if snapshot is None:
            metadata = self._described(metadata, volume, ahead=ahead)
        return PutVolumeSnapshot(metadata, VolumeSnapshotSpec(volume.metadata.name)), snapshot

    def _metadata(self, volume: PersistentVolume, suffix: str, *, ahead: bool) -> Metadata:
        word = "before-upload" if self._preparation.volumes else "copy" if ahead else "before"
        return free_name((), (self._namespace, volume.metadata.name), f"{word}-{self._preparation.id}{suffix}")

    def _described(self, metadata: Metadata, volume: PersistentVolume, *, ahead: bool) -> Metadata:
        """Returns the metadata with the snapshot's app, purpose and revision, and the workloads that are at rest."""
        app, purpose = self._app, volumes.COPY if ahead else self.purpose
        if purpose == retention.REPLACEMENT:
            return replace(metadata, labels={BEFORE_UPLOAD: purpose})
        if not (ahead or app.history[:-1]) and self._is_first_start() and any(v.failed for v in volume.status.left_by):
            purpose = volumes.INTERIM
        labels = {volumes.OF_APP: app.metadata.name or self._members[0].metadata.name, volumes.PURPOSE: purpose}
        if not ahead and volume.metadata.name in self.uploaded:
            labels[BEFORE_UPLOAD] = retention.REPLACEMENT
        if ahead or not any(map(self._is_of_revision, self._members)):
            return replace(metadata, labels=labels)
        held = (record for record in self._group if record.preparation is not None and not record.preparation.serves)
        at_rest = (record.metadata.name for record in held if not health.still_running(self._state, [record]))
        labels[volumes.BEFORE_REVISION] = str(app.current.number)
        return replace(metadata, labels=labels, annotations={volumes.AT_REST: " ".join(at_rest)})

    def _is_first_start(self) -> bool:
        return all(revision_of(member, preparation_of(member).previous) is None for member in self._members)

    def _is_of_revision(self, record: WorkloadRecord) -> bool:
        return self._app.current.created_at_ms == record.history[-1].created_at_ms

    def _follows_failure(self, record: WorkloadRecord) -> bool:
        """Returns whether the version that the workload leaves has failed."""
        outgoing = revision_of(record, preparation_of(record).previous)
        has_failed = bool(outgoing and outgoing.failure)
        if not self._is_of_revision(record):
            return has_failed
        outcome = self._app.history[-2].outcome if self._app.history[:-1] else ""
        is_way_back = bool(self._app.current.returns_to) and outcome == FAILED
        return is_way_back or (outcome != HEALTHY and (has_failed or (outgoing is None and outcome == FAILED)))

    def _failure(self, snapshot: VolumeSnapshot, deadlines: Deadlines) -> str:
        """Returns why the snapshot has failed, is stuck or is overdue, or ""."""
        if snapshot.status.phase is SnapshotPhase.FAILED:
            return snapshot.status.message
        progress = snapshot.status.progress
        if progress and progress.message and deadlines.passed(deadlines.since(progress.advanced_at_ms) + _STUCK_MS):
            return progress.message
        timeout_ms = self._policy.timeout_ms or TIMEOUT_MS
        is_late = deadlines.passed(deadlines.since(snapshot.created_at_ms) + timeout_ms)
        return f"it took longer than {format_duration(timeout_ms)}" if is_late else ""

    def _give_up(self, snapshot: VolumeSnapshot, why: str) -> list[Command]:
        """Returns the command that fails or deletes an unfinished snapshot, which would hold what the new image
        writes."""
        if snapshot.status.phase is SnapshotPhase.CAPTURING:
            return [FailVolumeSnapshot(self._namespace, snapshot.metadata.name, snapshot.status.id, why)]
        return [DeleteVolumeSnapshot(self._namespace, snapshot.metadata.name)]


def taken_before(state: State, app: App, number: int, volume: PersistentVolume) -> VolumeSnapshot | None:
    """Returns the snapshot of the volume's data from before a revision of the app, unless a failed version had left
    it."""
    wanted = {volumes.OF_APP: app.metadata.name, volumes.BEFORE_REVISION: str(number)}
    for snapshot in reversed(own_snapshots(state, volume)):
        is_sound = snapshot.metadata.labels.get(volumes.PURPOSE) in (volumes.REVISION, volumes.SETTINGS)
        if (
            is_sound
            and is_usable(snapshot)
            and wanted.items() <= snapshot.metadata.labels.items()
            and snapshot.created_at_ms >= app.created_at_ms
        ):
            return snapshot
    return None
