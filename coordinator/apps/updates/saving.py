"""Plans the restore point of a revision, as one step of all the workloads that it changes.

    a snapshot ahead -> the old versions stop -> the last snapshot -> the rollouts

The first two are left out if no old version has to stop. The one ahead proves that snapshots work, and keeps the last
one short. A new image is held back if either fails, and the old versions then run again.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from cloudless.coordinator.apps.core.history import SEQUENCE_SCHEMA
from cloudless.coordinator.apps.updates import health, volumes
from cloudless.coordinator.apps.updates.draft import TEXT_MAX
from cloudless.coordinator.apps.updates.revision_snapshots import SKIP, RevisionSnapshots, Step, preparation_of
from cloudless.coordinator.apps.updates.state import RESTARTING, SAVING, STOPPED_STEPS, STOPPING, AdvancePreparation
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.registry import Batch
from cloudless.coordinator.volumes.core.inventory import has_volumes
from cloudless.coordinator.workloads.core.preparation import (
    NO_SNAPSHOT,
    PULLING,
    SNAPSHOTTING,
    has_other_images,
    stops_first,
)
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.coordinator.workloads.core.records.rollouts import revision_of
from cloudless.coordinator.workloads.core.start_obstacles import start_obstacle
from cloudless.core.model import Preparation, WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.rules.image import references_of
from cloudless.core.spec import DependencyCondition, RolloutStrategy, WorkloadType
from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.resources.app.model import App
from cloudless.resources.app.updates import TIMEOUT_MS
from cloudless.wording import listed

STEPS: Final = (SNAPSHOTTING, SAVING, *STOPPED_STEPS)
_STOPPED: Final = {SNAPSHOTTING: STOPPING, SAVING: RESTARTING}
_RESUMED: Final = {stopped: step for step, stopped in _STOPPED.items()}
_RETRY_MS: Final = 300_000
_NAMED_MAX: Final = 5
_CAUSE_MIN: Final = 200  # characters


def advance(record: WorkloadRecord, after: Preparation | None, warning: str = "") -> AdvancePreparation:
    """Returns the command that replaces the workload's preparation. None ends it, and so starts the rollout."""
    namespace, name = record.metadata.namespace, record.metadata.name
    return AdvancePreparation(namespace, name, record.generation, record.preparation, after, warning[:TEXT_MAX])


def change(records: Iterable[WorkloadRecord], **fields: object) -> list[Command]:
    """Returns the commands that set these fields of the workloads' preparations, where that changes something."""
    changed = ((record, replace(preparation_of(record), **fields)) for record in records)
    return [advance(record, after) for record, after in changed if after != record.preparation]


class Saving:
    """`members` are the workloads in one of STEPS, and `group` is their whole app or project."""

    def __init__(
        self,
        state: State,
        members: Sequence[WorkloadRecord],
        group: Sequence[WorkloadRecord],
        app: App | None,
        *,
        index: int,
        deadlines: Deadlines,
    ) -> None:
        self._state, self._members, self._app, self._index, self._deadlines = state, members, app, index, deadlines
        self._snapshots = RevisionSnapshots(state, members, group, app)
        self._stopped = [member for member in members if preparation_of(member).step in STOPPED_STEPS]

    def plan(self) -> list[Command]:
        """Returns the next commands. The members change together, or one could start while another is held back."""
        if any(preparation_of(member).reason for member in self._members):
            return self._held()
        if running := health.still_running(self._state, self._stopped):
            return self._await_stop(health.not_stopped(self._state, running))
        to_stop = [] if self._stopped else self._to_stop()
        step = self._snapshots.plan(self._index, self._deadlines, ahead=bool(to_stop))
        if step.waiting and not (step.missed and self._stopped and self._needs_snapshots(step)):
            return [*step.commands, *_together(change(self._members, message=step.waiting))]
        if step.missed and self._needs_snapshots(step):
            return [*step.commands, *self._hold(self._missing(step) + self._remedy(step))]
        if to_stop and not step.missed:
            return self._stop(to_stop)
        ends = (advance(member, None, self._warning(step)) for member in self._members)
        return [*step.commands, *_together([*ends, *self._snapshots.pruning()])]

    def _held(self) -> list[Command]:
        """Begins again when no snapshot is missing any more, as after an exclusion, and otherwise at intervals."""
        rounds = [self._snapshots.plan(self._index, self._deadlines, ahead=ahead) for ahead in (True, False)]
        attempts = self._snapshots.attempts()
        times = [self._deadlines.since(max(each.created_at_ms, each.status.finished_at_ms)) for each in attempts]
        is_due = bool(times) and self._deadlines.passed(max(times) + _RETRY_MS)
        return self._begin_again() if is_due or not any(step.missed for step in rounds) else []

    def _begin_again(self) -> list[Command]:
        return _together(change(self._members, step=PULLING, since_ms=self._deadlines.now_ms, volumes=()))

    def _hold(self, message: str) -> list[Command]:
        """Records the failure, and lets the versions that were stopped run again."""
        commands = []
        for member in self._members:
            step = preparation_of(member).step
            resumed = {"step": _RESUMED[step], "serves": True} if step in _RESUMED else {}
            commands += change([member], reason=NO_SNAPSHOT, message=message[:TEXT_MAX], **resumed)
        return _together(commands)

    def _stop(self, records: Sequence[WorkloadRecord]) -> list[Command]:
        """Stops the old versions, unless something has been lost meanwhile that a new one needs."""
        now_ms = self._deadlines.now_ms
        if any(start_obstacle(self._state, record, now_ms=now_ms) for record in records):
            return self._begin_again()
        fields = {"serves": False, "since_ms": now_ms, "message": "stops for its snapshots"}
        steps = (change([record], step=_STOPPED[preparation_of(record).step], **fields) for record in records)
        return _together([command for commands in steps for command in commands])

    def _await_stop(self, running: str) -> list[Command]:
        timeout_ms = volumes.policy_of(self._app or App()).timeout_ms or TIMEOUT_MS
        grace_ms = max(record.spec.termination.grace_period_ms for record in self._stopped)
        began_ms = self._deadlines.since(preparation_of(self._stopped[0]).since_ms)
        if self._deadlines.passed(began_ms + grace_ms + timeout_ms):
            return self._hold(f"no snapshot could be taken, because {running}")
        return _together(change(self._members, message=running))

    def _to_stop(self) -> list[WorkloadRecord]:
        """Returns the old versions whose last writes the snapshots must have. Only an app can return to them."""
        is_worth_it = self._snapshots.volumes and self._snapshots.purpose in (volumes.REVISION, volumes.SETTINGS)
        if self._app is None or not is_worth_it or versions.schema_of_all(self._state) < SEQUENCE_SCHEMA:
            return []
        if any(map(self._waits_for_another, self._members)):  # it might stay stopped for ever
            return []
        return [member for member in self._members if preparation_of(member).serves and self._is_interrupted(member)]

    def _is_interrupted(self, record: WorkloadRecord) -> bool:
        """Returns whether all replicas of the old version stop before the new version starts."""
        spec, is_paused = record.spec, record.rollout is not None and record.rollout.paused
        if spec.type not in (WorkloadType.SERVICE, None) or is_paused or spec.rollout.on_delete:
            return False
        if spec.ordinals is not None and spec.ordinals.partition:
            return False
        is_recreated = has_volumes(spec) or spec.rollout.strategy is RolloutStrategy.RECREATE
        if spec.replicas == 1 if spec.ordinals is not None else is_recreated:
            return True
        running = self._app.update.running if self._app and self._app.update else None
        is_due = (running is not None and bool(running.images)) or self._follows_migration(record)
        return is_due and (stops_first(spec) or not start_obstacle(self._state, record, now_ms=self._deadlines.now_ms))

    def _follows_migration(self, record: WorkloadRecord) -> bool:
        """Returns whether a Compose service waits for a changed one-shot whose images are known to be there. As in
        Docker, its old version does not run on the data that is being migrated."""
        awaited = {need.workload for need in record.spec.depends_on if need.condition is DependencyCondition.COMPLETED}
        for one_shot in (member for member in self._members if member.metadata.name in awaited):
            previous = revision_of(one_shot, preparation_of(one_shot).previous)
            is_pulled = references_of(one_shot.spec) <= references_of(record.spec)
            if is_pulled or not has_other_images(previous, one_shot.history[-1]):
                return COMPOSE_SERVICE in record.metadata.labels
        return False

    def _waits_for_another(self, record: WorkloadRecord) -> bool:
        """Returns whether the workload needs one that does not work, and that this revision does not replace."""
        for need in (need for need in record.spec.depends_on if not need.optional):
            other = self._state.workloads.get((record.metadata.namespace, need.workload))
            if other is None or (other.preparation is None and health.finding_of(self._state, other, "") is not None):
                return True
        return False

    def _needs_snapshots(self, step: Step) -> bool:
        """Returns whether the revision is held back without the missed ones. A way back is not, and an edit of settings
        only if it may replace files."""
        if self._app is not None and self._app.current.returns_to:
            return False
        if not self._snapshots.uploaded.isdisjoint(step.missed):
            return True
        return self._snapshots.brings_images and not all(map(_returns_to_known_images, self._members))

    def _missing(self, step: Step) -> str:
        new = "files" if preparation_of(self._members[0]).volumes or self._snapshots.uploaded else "image"
        text = "; ".join(
            f"volume {name} got no snapshot before the new {new}: {why}" for name, why in step.missed.items()
        )
        return text[: max(_CAUSE_MIN, TEXT_MAX - len(self._remedy(step)))]

    def _remedy(self, step: Step) -> str:
        if self._app is None:
            return f'; fix that and apply it again, or give the volume the annotation {SKIP}: "false"'
        flags = " ".join(f"--exclude-volume {name}" for name in list(step.missed)[:_NAMED_MAX])
        name, namespace = self._app.metadata.name, self._app.metadata.namespace
        return f"; fix that or run `cloudlessctl app update-policy {name} -n {namespace} {flags}`, and deploy it again"

    def _warning(self, step: Step) -> str:
        """Names the data that other images meet without a snapshot."""
        if not self._snapshots.brings_images:
            return ""
        parts = [self._missing(step)] if step.missed else []
        if self._snapshots.uncovered:
            new = "files" if preparation_of(self._members[0]).volumes else "image"
            parts.append(f"no snapshot before the new {new} covers {listed(self._snapshots.uncovered)}")
        return "; ".join(parts)


def _returns_to_known_images(record: WorkloadRecord) -> bool:
    """Returns whether the workload goes back to the images of an earlier generation that worked, as in an undo."""
    previous, new = revision_of(record, preparation_of(record).previous), record.history[-1]
    if previous is None or not has_other_images(previous, new):
        return False
    earlier = (old for old in record.history if old.generation < previous.generation and old.completed_at_ms)
    return any(not old.failure and not has_other_images(old, new) for old in earlier)


def _together(commands: list[Command]) -> list[Command]:
    return [Batch.of(commands)] if commands[1:] else commands
