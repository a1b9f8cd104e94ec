"""Plans the snapshots that precede a revision with other images or uploaded files, and their retention.

They are taken while the previous version runs. One that cannot be taken becomes a warning, because a full object store
must not keep a user from deploying a fix. Nobody would read that warning of a commit, so `preparing` holds it instead.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

from cloudless.coordinator.apps.updates import volumes
from cloudless.coordinator.apps.updates.draft import refusal_of
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.registry import Batch
from cloudless.coordinator.volumes.core.snapshots import is_usable, own_snapshots, snapshots_of
from cloudless.coordinator.volumes.core.writers import writable
from cloudless.coordinator.volumes.snapshots.captures import free_name
from cloudless.coordinator.volumes.snapshots.commands import DeleteVolumeSnapshot, FailVolumeSnapshot, PutVolumeSnapshot
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.coordinator.workloads.core.records.rollouts import revision_of
from cloudless.core.model import WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import BEFORE_UPLOAD, UPLOAD_SNAPSHOTS_KEPT
from cloudless.core.syntax.quantity import format_duration
from cloudless.resources.app.model import FAILED, HEALTHY, App
from cloudless.resources.app.updates import KEEP, TIMEOUT_MS
from cloudless.resources.volume.model import PersistentVolume, VolumePhase, is_external
from cloudless.resources.volumesnapshot.model import SnapshotPhase, VolumeSnapshot, VolumeSnapshotSpec
from cloudless.wording import listed

_STUCK_MS: Final = 20_000  # for which a capture may retry an error, as when the object store has too few nodes
_RETRIES: Final = ("-2", "-3")  # the ends of their names
_REPLACEMENT: Final = "replacement"
SKIP: Final = "cloudless.dev/snapshot-before-change"  # an annotation of a volume; "false" leaves it out


@dataclass(slots=True)
class Step:
    """Holds the commands of one snapshot step, what it waits for, and the volumes that get no snapshot."""

    new: str  # "image" or "files"
    commands: list[Command] = field(default_factory=list)
    waiting: str = ""  # empty: the rollout may begin
    missed: dict[str, str] = field(default_factory=dict)  # why, by volume
    uncovered: Sequence[str] = ()  # the user's own files, which are not meant to get one

    @property
    def warning(self) -> str:
        """Returns the warning about the volumes and paths that got no snapshot, or an empty string."""
        parts = [f"volume {name} got no snapshot before the new {self.new}: {why}" for name, why in self.missed.items()]
        if self.uncovered:
            parts.append(f"no snapshot before the new {self.new} covers {listed(self.uncovered)}")
        return "; ".join(parts)


class RevisionSnapshots:
    """Plans the snapshots for the preparation of `record`. The volumes are those that its `group` can write."""

    def __init__(self, state: State, record: WorkloadRecord, group: Sequence[WorkloadRecord], app: App | None) -> None:
        """Selects the written volumes to snapshot before the revision, and lists the data left out."""
        assert record.preparation is not None
        self._state, self._record, self._preparation, self._app = state, record, record.preparation, app or App()
        self._namespace, self._policy = record.metadata.namespace, volumes.policy_of(self._app)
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
            if not is_external(volume.spec) or any(map(is_usable, own_snapshots(state, volume)))
        ]
        paths = (volume.host_path for user in group for volume in writable(user.spec).volumes if volume.host_path)
        self.uncovered = [volumes.described(volume) for volume in wanted if volume not in self.volumes]
        if not self._preparation.volumes:
            self.uncovered += sorted({f"host path {path.path}" for path in paths if path.type.startswith("Directory")})

    def plan(self, index: int, deadlines: Deadlines) -> Step:
        """Returns the step that takes missing snapshots, notes failed ones, and deletes expired ones."""
        step = Step("files" if self._preparation.volumes else "image", uncovered=self.uncovered)
        for volume in self.volumes:
            name, (put, snapshot) = volume.metadata.name, self._attempt(volume, deadlines)
            if snapshot is not None and snapshot.status.phase is SnapshotPhase.READY:
                continue
            why = volumes.snapshot_obstacle(self._state, volume)
            if snapshot is not None:
                why = self._failure(snapshot, deadlines) or why
            elif not (why := why or refusal_of(self._state, Batch.of((put,)), index=index, now_ms=deadlines.now_ms)):
                step.commands.append(put)
            if why and snapshot is not None and snapshot.status.phase is not SnapshotPhase.FAILED:
                step.commands += self._give_up(snapshot, why)
            if why:
                step.missed[name] = why
            else:
                step.waiting = step.waiting or f"takes a snapshot of volume {name}"
        if not step.waiting:
            expired = (old for volume in self.volumes for old in self._expired(volume))
            step.commands += [DeleteVolumeSnapshot(self._namespace, old.metadata.name) for old in expired]
        return step

    def _attempt(
        self, volume: PersistentVolume, deadlines: Deadlines
    ) -> tuple[PutVolumeSnapshot, VolumeSnapshot | None]:
        """Returns the current snapshot request, with its snapshot if it has begun. Only one that fails soon is
        repeated."""
        snapshots, put = self._state.table(VolumeSnapshot), self._request(volume)
        snapshot = snapshots.get((self._namespace, put.metadata.name))
        for suffix in _RETRIES:
            if snapshot is None or snapshot.status.phase is not SnapshotPhase.FAILED:
                break
            again = self._request(volume, suffix)
            begun = snapshots.get((self._namespace, again.metadata.name))
            if begun is None and deadlines.passed(deadlines.since(snapshot.created_at_ms) + _STUCK_MS):
                break
            put, snapshot = again, begun
        return put, snapshot

    def _request(self, volume: PersistentVolume, suffix: str = "") -> PutVolumeSnapshot:
        """Returns the command for the volume's snapshot. The workloads of one revision get the same name, and so share
        it."""
        app, name = self._app, volume.metadata.name
        if self._preparation.volumes:
            metadata = free_name((), (self._namespace, name), f"before-upload-{self._preparation.id}{suffix}")
            return PutVolumeSnapshot(replace(metadata, labels={BEFORE_UPLOAD: _REPLACEMENT}), VolumeSnapshotSpec(name))
        outgoing = revision_of(self._record, self._preparation.previous)
        has_failed = bool(outgoing and outgoing.failure)
        labels = {volumes.OF_APP: app.metadata.name or self._record.metadata.name}
        if app.current.created_at_ms == self._record.history[-1].created_at_ms:
            labels[volumes.BEFORE_REVISION] = str(app.current.number)
            outcome = app.history[-2].outcome if app.history[:-1] else ""
            has_failed = outcome != HEALTHY and (has_failed or (outgoing is None and outcome == FAILED))
        has_failed |= (
            outgoing is None and not app.history[:-1] and any(version.failed for version in volume.status.left_by)
        )
        labels[volumes.PURPOSE] = volumes.INTERIM if has_failed else volumes.REVISION
        metadata = free_name((), (self._namespace, name), f"before-{self._preparation.id}{suffix}")
        return PutVolumeSnapshot(replace(metadata, labels=labels), VolumeSnapshotSpec(name))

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

    def _expired(self, volume: PersistentVolume) -> Iterator[VolumeSnapshot]:
        """Yields the volume's expired snapshots. A failed one stays until the next revision, or a sibling would ask for
        it again."""
        own = {self._request(volume, suffix).metadata.name for suffix in ("", *_RETRIES)}
        if self._preparation.volumes:
            taken = [
                snapshot
                for snapshot in own_snapshots(self._state, volume)
                if snapshot.metadata.labels.get(BEFORE_UPLOAD) == _REPLACEMENT
            ]
            yield from _beyond(taken, UPLOAD_SNAPSHOTS_KEPT, own)
            return
        named = snapshots_of(self._state, self._namespace, volume.metadata.name)
        former = (
            snapshot
            for snapshot in named
            if snapshot.status.id and snapshot.status.volume_created_at_ms != volume.created_at_ms
        )
        # Of deleted volumes with this name, the newest stay: they may be the only copies.
        yield from [snapshot for snapshot in former if _purpose(snapshot) in (volumes.REVISION, volumes.INTERIM)][
            : -KEEP - 1
        ]
        for purpose, keep in ((volumes.REVISION, self._policy.keep or KEEP), (volumes.INTERIM, 1)):
            taken = [snapshot for snapshot in own_snapshots(self._state, volume) if _purpose(snapshot) == purpose]
            yield from _beyond(taken, keep, own)


def _beyond(taken: Sequence[VolumeSnapshot], keep: int, own: Collection[str]) -> Iterator[VolumeSnapshot]:
    """Yields the usable snapshots apart from the newest `keep`, and the failed ones that are not in `own`."""
    yield from [snapshot for snapshot in taken if is_usable(snapshot)][:-keep]
    yield from (
        snapshot
        for snapshot in taken
        if snapshot.status.phase is SnapshotPhase.FAILED and snapshot.metadata.name not in own
    )


def taken_before(state: State, app: App, number: int, volume: PersistentVolume) -> VolumeSnapshot | None:
    """Returns the snapshot of the volume's data from before a revision of the app, unless a failed version had left
    it."""
    wanted = {
        volumes.OF_APP: app.metadata.name,
        volumes.BEFORE_REVISION: str(number),
        volumes.PURPOSE: volumes.REVISION,
    }
    found = (
        snapshot for snapshot in own_snapshots(state, volume) if wanted.items() <= snapshot.metadata.labels.items()
    )
    return next(
        (snapshot for snapshot in found if is_usable(snapshot) and snapshot.created_at_ms >= app.created_at_ms), None
    )


def _purpose(snapshot: VolumeSnapshot) -> str:
    """Returns the snapshot's purpose label if it belongs to an app, and otherwise ""."""
    labels = snapshot.metadata.labels
    return labels.get(volumes.PURPOSE, "") if volumes.OF_APP in labels else ""
