"""Plans the steps between a workload's new generation and its rollout, whichever write made that generation.

    Pulling -> its restore point (`saving`), or Waiting if only its siblings need one -> the rollout

Waiting is followed by Snapshotting of single volumes if the generation would replace uploaded files in them.

The workloads of one revision of an app take each step together. A later write is never refused: it begins the
preparation again.
"""

from typing import Final

from cloudless.coordinator.apps.core.history import SEQUENCE_SCHEMA
from cloudless.coordinator.apps.core.members import workloads_of
from cloudless.coordinator.apps.updates import saving
from cloudless.coordinator.apps.updates.draft import TEXT_MAX
from cloudless.coordinator.apps.updates.revision_snapshots import RevisionSnapshots
from cloudless.coordinator.apps.updates.state import SAVING
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.inventory import claims, has_volumes
from cloudless.coordinator.volumes.core.writers import writable
from cloudless.coordinator.workloads.core import preparation
from cloudless.coordinator.workloads.core.preparation import PULLING, SNAPSHOTTING, WAITING
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.coordinator.workloads.core.records.resources import template_of
from cloudless.coordinator.workloads.core.records.rollouts import revision_of
from cloudless.coordinator.workloads.core.start_obstacles import UNPLACEABLE, Fetched, StartObstacle, start_obstacle
from cloudless.core.model import Preparation, WorkloadRecord, WorkloadRevision
from cloudless.core.replacing import replace
from cloudless.core.spec import WorkloadType, all_containers
from cloudless.core.syntax.labels import APP, COMPOSE_PROJECT
from cloudless.resources.app.model import App
from cloudless.resources.volume.model import PersistentVolume, VolumePhase

_GRACE_MS: Final = 2_000  # for the other writes of the same command, such as a secret that follows its workload


class Preparing:
    """Plans one step of one workload's preparation. `index` is the log index of `state`."""

    def __init__(self, state: State, record: WorkloadRecord, *, index: int, deadlines: Deadlines) -> None:
        """Looks up the workload's app, and what would keep it from starting if it must stop first."""
        assert record.preparation is not None
        self._state, self._record, self._index, self._deadlines = state, record, index, deadlines
        self._stored, self._namespace = record.preparation, record.metadata.namespace
        self._app = state.table(App).get((self._namespace, record.metadata.labels.get(APP, "")))
        is_scaled_to_zero = record.spec.type in (WorkloadType.SERVICE, None) and not record.spec.replicas
        self._guards = self._stored.step == PULLING and self._stored.serves and not is_scaled_to_zero
        would_stop = self._guards and preparation.stops_first(record.spec)
        self._obstacle = start_obstacle(state, record, now_ms=deadlines.now_ms) if would_stop else None

    @property
    def needs_images(self) -> bool:
        """Returns whether `plan` needs the answer of the nodes. If nothing runs, the new replicas pull for
        themselves."""
        return self._guards and self._obstacle is None

    @property
    def _is_held(self) -> bool:
        return self._stored.step in saving.STEPS and bool(self._stored.reason)

    @property
    def needs_comparison(self) -> bool:
        """Returns whether `plan` needs to know which uploaded files would be replaced."""
        return self._stored.step == WAITING and bool(preparation.uploads_at_stake(self._state, self._record))

    def plan(self, fetched: Fetched | None, *, progress: str = "") -> list[Command]:
        """Returns the commands of the preparation's next step. `fetched` is the nodes' answer, or None while there is
        none."""
        if self._stored.step != WAITING and not self._is_held and (away := self._absent_node()):
            return self._change(reason="", message=f"waits for node {away}, which is unreachable")
        if self._stored.step == PULLING:
            return self._pulling(fetched if self.needs_images else Fetched(), progress)
        group = self._group()
        siblings = self._siblings(group)
        for name, other in siblings:
            if other.step == PULLING or (other.step in saving.STEPS and self._stored.step == WAITING):
                return [] if self._is_held else self._change(message=f"waits for the new version of workload {name}")
        if self._stored.step == WAITING:
            return self._compared(fetched if self.needs_comparison else Fetched())
        others = {name for name, other in siblings if other.step in saving.STEPS and not other.volumes}
        members = [record for record in group if record.metadata.name in others and not self._stored.volumes]
        if any(member.metadata.name < self._record.metadata.name for member in members):
            return []  # the first one plans for all
        arguments = self._state, [self._record, *members], group, self._app
        return saving.Saving(*arguments, index=self._index, deadlines=self._deadlines).plan()

    def _compared(self, fetched: Fetched | None) -> list[Command]:
        """Plans the step after the comparison of uploaded files: snapshots if any would be replaced, or else the
        rollout."""
        if fetched is None:
            return []
        if fetched.unanswered:
            return self._change(message=fetched.unanswered[:TEXT_MAX])
        if not fetched.replaced:
            return [saving.advance(self._record, None)]
        return self._enter(SNAPSHOTTING, volumes=fetched.replaced)

    def _enter(self, step: str, *, volumes: tuple[str, ...] = ()) -> list[Command]:
        """Begins a step. The snapshots of an earlier attempt at it go, because the previous version has run since."""
        after = replace(
            self._stored, step=step, since_ms=self._deadlines.now_ms, reason="", message="", volumes=volumes
        )
        planned = RevisionSnapshots(self._state, [replace(self._record, preparation=after)], self._group(), self._app)
        return [*(planned.pruning(with_attempts=True) if step != WAITING else ()), saving.advance(self._record, after)]

    def _pulling(self, fetched: Fetched | None, progress: str) -> list[Command]:
        """Plans the step Pulling: reports its progress or failure, or moves on once the nodes have the images."""
        if self._obstacle is not None:
            is_certain = self._deadlines.passed(self._deadlines.since(self._stored.since_ms) + _GRACE_MS)
            return self._fail(self._obstacle) if is_certain else self._change(message=self._obstacle.message)
        if fetched is None:
            return self._change(reason="", message=progress[:TEXT_MAX]) if progress else []
        if fetched.obstacle is not None:
            return self._fail(fetched.obstacle)
        if fetched.unanswered:
            return self._change(reason="", message=fetched.unanswered[:TEXT_MAX])
        group = self._group()
        planned = RevisionSnapshots(self._state, [self._record], group, self._app)
        if self._has_other_images(fetched) and (planned.volumes or planned.uncovered):
            return self._enter(SNAPSHOTTING)
        if planned.volumes and self._may_treat_data_otherwise():
            return self._enter(SAVING)
        is_done = not preparation.uploads_at_stake(self._state, self._record)
        if is_done and all(other.step == WAITING for _, other in self._siblings(group)):
            return [saving.advance(self._record, None)]
        return self._enter(WAITING)

    def _may_treat_data_otherwise(self) -> bool:
        """Returns whether an app's new settings need a restore point, although its images stay."""
        is_possible = self._app is not None and versions.schema_of_all(self._state) >= SEQUENCE_SCHEMA
        old = revision_of(self._record, self._stored.previous)
        return is_possible and old is not None and may_treat_data_otherwise(old, self._record.history[-1])

    def _has_other_images(self, fetched: Fetched) -> bool:
        """Returns whether the new generation has other images than those that run. Only the nodes know whether a tag
        has moved, or was imported again."""
        record, new = self._record, self._record.history[-1]
        if preparation.has_other_images(revision_of(record, self._stored.previous), new):
            return True
        replicas = preparation.live_replicas(self._state, record)
        running = {container.image_digest for replica in replicas for container in replica.status.containers} - {""}
        return not fetched.digests <= running if running and fetched.digests else bool(preparation.moving_tags(new))

    def _absent_node(self) -> str:
        """Returns an unreachable node that the workload cannot do without, or "". Its replica must not be told to stop
        when it returns."""
        state, record = self._state, self._record
        names = (name for _, name in claims(record.metadata.name, record.spec, None))
        held = (state.table(PersistentVolume).get((self._namespace, name)) for name in names)
        nodes = [volume.status.node_id for volume in held if volume and volume.status.phase is VolumePhase.READY]
        if self._obstacle is not None and self._obstacle.reason == UNPLACEABLE:
            nodes += [replica.node_id for replica in preparation.live_replicas(state, record)]
        return next((node for node in nodes if not state.is_ready(node)), "")

    def _group(self) -> list[WorkloadRecord]:
        """Returns the workloads of the same app or Compose project, whose data a new image can change, as by a
        migration."""
        if self._app is not None:
            return workloads_of(self._state, self._app.metadata)
        if (project := self._record.metadata.labels.get(COMPOSE_PROJECT)) is None:
            return [self._record]
        keys = sorted(key for key in self._state.workloads if key[0] == self._namespace)
        records = (self._state.workloads[key] for key in keys)
        return [
            record
            for record in records
            if record.metadata.labels.get(COMPOSE_PROJECT) == project and not record.deleting
        ]

    def _siblings(self, group: list[WorkloadRecord]) -> list[tuple[str, Preparation]]:
        """Returns the name and preparation of each other workload that is part of the same preparation."""
        others = ((record.metadata.name, record.preparation) for record in group if record is not self._record)
        return [(name, other) for name, other in others if other is not None and other.id == self._stored.id]

    def _fail(self, obstacle: StartObstacle) -> list[Command]:
        """Returns the commands that record an obstacle as the preparation's failure."""
        return self._change(reason=obstacle.reason[:63], message=obstacle.message[:TEXT_MAX])

    def _change(self, **fields: object) -> list[Command]:
        return saving.change([self._record], **fields)


def may_treat_data_otherwise(old: WorkloadRevision, new: WorkloadRevision) -> bool:
    """Returns whether a workload gets another command, or any other setting while it can write a volume."""
    if has_volumes(writable(new.spec)):
        return template_of(old.spec) != template_of(new.spec)
    before, after = ([(each.command, each.args) for each in all_containers(side.spec)] for side in (old, new))
    return before != after
