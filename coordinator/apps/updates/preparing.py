"""Plans the steps between a workload's new generation and its rollout, whichever write made that generation.

    Pulling -> Snapshotting, or Waiting if its own images stay -> the rollout

Waiting is followed by Snapshotting of single volumes if the generation would replace uploaded files in them.

The workloads of one revision of an app take each step together. Nothing is stopped, and a later write is never
refused: it begins the preparation again.
"""

from typing import Final

from cloudless.coordinator.apps.core.members import workloads_of
from cloudless.coordinator.apps.updates.draft import TEXT_MAX
from cloudless.coordinator.apps.updates.revision_snapshots import RevisionSnapshots, Step
from cloudless.coordinator.apps.updates.state import AdvancePreparation
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.inventory import claims
from cloudless.coordinator.workloads.core import preparation
from cloudless.coordinator.workloads.core.preparation import NO_SNAPSHOT, PULLING, SNAPSHOTTING, WAITING
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.coordinator.workloads.core.records.rollouts import revision_of
from cloudless.coordinator.workloads.core.start_obstacles import UNPLACEABLE, Fetched, StartObstacle, start_obstacle
from cloudless.core.model import Preparation, WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.spec import WorkloadType
from cloudless.core.syntax.labels import APP, COMPOSE_PROJECT
from cloudless.resources.app.model import App
from cloudless.resources.volume.model import PersistentVolume, VolumePhase

_GRACE_MS: Final = 2_000  # for the other writes of the same command, such as a secret that follows its workload
_NAMED_MAX: Final = 5
_CAUSE_MIN: Final = 200  # characters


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
    def needs_comparison(self) -> bool:
        """Returns whether `plan` needs to know which uploaded files would be replaced."""
        return self._stored.step == WAITING and bool(preparation.uploads_at_stake(self._state, self._record))

    def plan(self, fetched: Fetched | None, *, progress: str = "") -> list[Command]:
        """Returns the commands of the preparation's next step. `fetched` is the nodes' answer, or None while there is
        none."""
        if self._stored.step != WAITING and (away := self._absent_node()):
            return self._change(reason="", message=f"waits for node {away}, which is unreachable")
        if self._stored.step == PULLING:
            return self._pulling(fetched if self.needs_images else Fetched(), progress)
        group = self._group()
        for name, other in self._siblings(group):
            if other.step == PULLING or (other.step, self._stored.step) == (SNAPSHOTTING, WAITING):
                return self._change(message=f"waits for the new version of workload {name}")
        if self._stored.step == WAITING:
            return self._compared(fetched if self.needs_comparison else Fetched())
        step = RevisionSnapshots(self._state, self._record, group, self._app).plan(self._index, self._deadlines)
        return [*step.commands, *self._after(step)]

    def _compared(self, fetched: Fetched | None) -> list[Command]:
        """Plans the step after the comparison of uploaded files: snapshots if any would be replaced, or else the
        rollout."""
        if fetched is None:
            return []
        if fetched.unanswered:
            return self._change(message=fetched.unanswered[:TEXT_MAX])
        if not fetched.replaced:
            return [self._advance(None)]
        return self._change(step=SNAPSHOTTING, since_ms=self._deadlines.now_ms, message="", volumes=fetched.replaced)

    def _after(self, step: Step) -> list[Command]:
        """Plans what follows a step of the snapshots: waiting, the rollout, or the failure of a commit that lacks
        one."""
        if step.waiting:  # a failure stands during the next attempt, or the revision would never get its verdict
            return [] if self._stored.reason else self._change(message=step.waiting)
        if not step.missed or self._app is None or not _is_unattended(self._app, self._record):
            return [self._advance(None, step.warning)]
        flags = " ".join(f"--exclude-volume {name}" for name in list(step.missed)[:_NAMED_MAX])
        policy = f"cloudlessctl app update-policy {self._app.metadata.name} -n {self._namespace} {flags}"
        remedy = f"; a commit needs one: fix that or run `{policy}`, and then `app sync`; or deploy it by hand"
        return self._fail(StartObstacle(NO_SNAPSHOT, step.warning[: max(_CAUSE_MIN, TEXT_MAX - len(remedy))] + remedy))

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
        planned = RevisionSnapshots(self._state, self._record, group, self._app)
        saves = self._has_other_images(fetched) and (planned.volumes or planned.uncovered)
        is_done = not saves and not preparation.uploads_at_stake(self._state, self._record)
        if is_done and all(other.step == WAITING for _, other in self._siblings(group)):
            return [self._advance(None)]
        return self._change(
            step=SNAPSHOTTING if saves else WAITING, since_ms=self._deadlines.now_ms, reason="", message=""
        )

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
        """Returns the command that sets these fields of the preparation, or none if that changes nothing."""
        after = replace(self._stored, **fields)
        return [] if after == self._stored else [self._advance(after)]

    def _advance(self, after: Preparation | None, warning: str = "") -> AdvancePreparation:
        """Returns the command that replaces the preparation with `after`. None ends it, and so starts the rollout."""
        name, generation = self._record.metadata.name, self._record.generation
        return AdvancePreparation(self._namespace, name, generation, self._stored, after, warning[:TEXT_MAX])


def _is_unattended(app: App, record: WorkloadRecord) -> bool:
    """Returns whether a commit made the newest generation, and no user has deployed the app since."""
    made_at_ms = record.history[-1].created_at_ms
    return app.current.unattended and any(
        revision.unattended and revision.created_at_ms == made_at_ms for revision in app.history
    )
