"""Runs replicas: steps each one with the pure core, passes the effects to `executor`, and feeds the results back.

Level-triggered: a runtime event only marks a replica for `resync`. There is no task per replica. An event steps the
replica immediately, and only work in progress runs as a task.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

import structlog

from cloudless.agent.core import model as m
from cloudless.agent.core import plan, replica
from cloudless.agent.core.leases import LEASE_EXPIRED
from cloudless.agent.core.reducer import is_evicted, is_frozen
from cloudless.agent.runtime_api import Runtime, SandboxView
from cloudless.agent.state.journal import Journal
from cloudless.agent.state.signed_assignments import Renewal, VerifiedAssignments
from cloudless.agent.state.status import StatusReports
from cloudless.agent.supervisor.events import count_containers, labels_of
from cloudless.agent.supervisor.executor import EffectExecutor, LocalReplica
from cloudless.agent.supervisor.freezing import Freezer
from cloudless.agent.supervisor.host_ports import HostPortRouter
from cloudless.agent.supervisor.kept_files import FileSweeper
from cloudless.agent.supervisor.leases import LeaseTracker
from cloudless.agent.supervisor.operations import BeforeRemoval, OperationRunner, RunRecorder
from cloudless.agent.supervisor.probes import Prober
from cloudless.agent.supervisor.resync import Resyncer
from cloudless.agent.supervisor.rollbacks import RollbackGuard
from cloudless.agent.supervisor.tracing import TraceParents
from cloudless.agent.supervisor.volumes import VolumeDisk, Volumes
from cloudless.aio.clock import Clock
from cloudless.backups.control_plane import histories
from cloudless.core.batch import is_batch
from cloudless.core.containers.container_stops import PAUSED_BY_USER
from cloudless.core.model import Assignment, ReplicaPhase
from cloudless.core.spec import WorkloadSpec, all_containers

log = structlog.get_logger(__name__)

RESYNC_INTERVAL_S: Final = 30.0
_REMOVALS_MAX: Final = 8  # after this many failed removals (a few minutes), eviction stops waiting for the space


@dataclass(frozen=True, slots=True)
class _Hold:
    """Holds why the replicas that `only` selects may not run for now."""

    reason: str
    message: str
    only: Callable[[Assignment], bool] | None  # None: all replicas


class Supervisor:
    """Runs the node's replicas; one per agent. `ready` is set once all of them are known; `reports` holds their status.

    `runtime_name` names the runtime of a spec, for the reports. `jitter` returns numbers in [0, 1). `withdrawn` waits,
    with a timeout, until services route no new connections to a replica. `routed` waits, with a timeout, until
    this node routes by its present service catalog.
    """

    def __init__(
        self,
        runtime: Runtime,
        journal: Journal,
        clock: Clock,
        prober: Prober,
        *,
        jitter: Callable[[], float],
        runtime_name: Callable[[WorkloadSpec], str] | None = None,
        lease_tracker: LeaseTracker | None = None,
        log_recorder: RunRecorder | None = None,
        before_removal: BeforeRemoval | None = None,
        withdrawn: Callable[[str], Awaitable[None]] | None = None,
        routed: Callable[[], Awaitable[None]] | None = None,
        volume_disk: VolumeDisk | None = None,
        guard: RollbackGuard | None = None,
        on_assigned: Callable[[], None] = lambda: None,
        operations_at_once: int = 4,
        resync_interval_s: float = RESYNC_INTERVAL_S,
    ) -> None:
        self.reports = StatusReports(self._trace_of)
        self.ready = asyncio.Event()
        self.revision = 0
        self.causes = TraceParents()
        self._journal = journal
        self._clock = clock
        self._jitter = jitter
        self._port_router = HostPortRouter(runtime)
        self._resyncer = Resyncer(
            runtime,
            resync_interval_s=resync_interval_s,
            post=self._post,
            operations_ended=self._operations_ended,
            listed_all=self._listed_all,
            resyncing=self._resyncing,
        )
        self._replicas: dict[str, LocalReplica] = {}
        self.volumes = Volumes(
            volume_disk,
            replicas=lambda: (local.state for local in self._replicas.values()),
            epochs_changed=self._apply_hold,
            guard=guard,
        )
        self._freezer = Freezer(
            runtime,
            state_of=lambda replica_id: local.state if (local := self._replicas.get(replica_id)) else None,
            refused=self._not_frozen,
        )
        self._effects = EffectExecutor(
            self._replicas,
            runner=OperationRunner(
                runtime, operations_at_once=operations_at_once, log_recorder=log_recorder, before_removal=before_removal
            ),
            prober=prober,
            freezer=self._freezer,
            resyncer=self._resyncer,
            port_router=self._port_router,
            reports=self.reports,
            runtime_name=runtime_name or (lambda _spec: runtime.name),
            withdrawn=withdrawn,
            routed=routed,
            post=self._post,
            remember=self._remember,
            drop=self._drop,
            volumes=self.volumes,
        )
        self._sweeper = FileSweeper(runtime, in_use=self._files_in_use)
        self._facts: dict[str, tuple[m.ContainerFacts, ...]] = {}
        self._assignments: dict[str, Assignment] | None = None
        self._unclaimed: frozenset[str] = frozenset()  # sandboxes found before any assignments were known
        self._inbox: deque[tuple[str, m.Event]] = deque()
        self._stepping = False
        self._assigning = asyncio.Lock()
        self._hold: _Hold | None = None
        self._freeze: m.Held | None = None
        self._on_assigned = on_assigned
        self._lease_tracker = lease_tracker or LeaseTracker(clock)

    def load(self) -> None:
        """Reads the journal. Call once, before any other method. Raises OSError if its directory is unusable."""
        journaled = self._journal.load()
        self._facts = dict(journaled.facts)
        self.revision = journaled.revision
        if journaled.assignments is not None:
            self._assignments = {item.replica_id: item for item in journaled.assignments}
        self.volumes.assign(journaled.volumes)
        self._lease_tracker.resume(journaled.lease, journaled.time)
        assigned = None if self._assignments is None else len(self._assignments)
        log.info("supervisor.loaded", revision=self.revision, assignments=assigned)

    async def run(self) -> None:
        """Supervises until cancelled. Containers keep running afterwards."""
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._journal.run())
                group.create_task(self._resyncer.run())
                group.create_task(self._port_router.run(self.ready))
                group.create_task(self.volumes.run(self.ready))
                group.create_task(self.volumes.run_guard())
                group.create_task(self._sweeper.run(self.ready))
                group.create_task(
                    self._lease_tracker.run(
                        lambda: (self._assignments or {}).values(), self._apply_hold, self._journal.save_time
                    )
                )
        finally:
            for local in self._replicas.values():
                if local.timer is not None:
                    local.timer.cancel()
                local.trace.end("AgentStopped")
            await self._effects.close()
            await self._journal.close()

    async def assign(
        self, revision: int, assignments: Sequence[Assignment], granted: VerifiedAssignments | None = None
    ) -> bool:
        """Journals a new assignment set, then acts on it. Returns False for an older set, which is ignored. `granted`
        is the same set as signed by a coordinator; without it, the set does not survive an agent restart.

        If the journal cannot be written (a full disk), the node still acts on the set, and writes it later.
        """
        async with self._assigning:
            if revision < self.revision:
                log.warning("assignments.stale", revision=revision, known=self.revision)
                return False
            wanted = {item.replica_id: item for item in assignments}
            recovered = histories.superseded(self.revision, by=revision)  # the journaled revision is the fence
            if wanted == self._assignments and self._lease_tracker.covers(granted) and not recovered:
                self.revision = revision
                if granted is not None:
                    self.volumes.assign_tasks(granted.volume_tasks)  # a restarted agent has not resumed these tasks
                    self._sweeper.keep(granted.kept_files)
                    await self._take_renewal(Renewal(granted.lease, granted.message.lease))
                return True
            self._lease_tracker.saved(None)  # a broken link cancels this call, but the write continues
            try:
                await self._journal.save_assignments(revision, assignments, granted)
                self._lease_tracker.saved(granted.lease if granted else None)
            except OSError as error:
                log.error("journal.write_failed", file="assignments", revision=revision, cause=str(error))
            self.revision = revision
            self._assignments = wanted
            self.causes.accept()
            self.volumes.assign(granted.volumes if granted else ())
            self.volumes.assign_tasks(granted.volume_tasks if granted else ())
            self._sweeper.keep(granted.kept_files if granted else ())
            self._lease_tracker.take(granted.lease if granted else None)
            log.info("assignments.received", revision=revision, assignments=len(wanted))
            self._on_assigned()
            if self.ready.is_set():
                self._reconcile(self._unclaimed)
                self._unclaimed = frozenset()
                if granted is not None and granted.volumes:
                    self._apply_hold()
            return True

    @property
    def signed_lease(self) -> bytes:
        """Returns a coordinator's signature of `revision`, or empty bytes if there is none."""
        return lease.signed if (lease := self._lease_tracker.lease) is not None else b""

    async def renew(self, renewal: Renewal) -> bool:
        """Extends the current set's lease, and journals it if possible. False: the renewal is for another set."""
        async with self._assigning:
            if not self._lease_tracker.renewed_by(renewal.lease):
                log.debug("lease.of_another_set", revision=renewal.lease.revision, known=self.revision)
                return False
            await self._take_renewal(renewal)
            return True

    async def _take_renewal(self, renewal: Renewal) -> None:
        """Adopts a renewed lease, and first saves it to the journal if that is worthwhile."""
        if self._lease_tracker.worth_saving(renewal.lease, (self._assignments or {}).values()):
            try:
                await self._journal.save_lease(renewal)
                self._lease_tracker.saved(renewal.lease)
            except OSError as error:
                log.error("journal.write_failed", file="lease", cause=str(error))
        self._lease_tracker.take(renewal.lease)

    def evict(self, replica_id: str, reason: str, message: str) -> bool:
        """Evicts a replica permanently, even across an agent restart. It is Failed immediately with this reason
        (CamelCase, such as `Evicted`), its containers get their grace period, and the coordinator replaces it.
        Idempotent.

        Returns False if it is not on this node, has already ended, or is stopping.
        """
        local = self._replicas.get(replica_id)
        if local is None or local.state.phase in (ReplicaPhase.SUCCEEDED, ReplicaPhase.FAILED, ReplicaPhase.STOPPING):
            return False
        self._post(replica_id, m.Evicted(reason, message))
        return self.phase(replica_id) is ReplicaPhase.FAILED

    def clear_evicted(self) -> bool:
        """Removes the sandboxes of evicted replicas once they have stopped, without a coordinator. Their status is
        kept, and so are their logs for a while. Idempotent.

        Returns False if no sandbox is left, or its removal keeps failing; the removal is still retried.
        """
        holding = False
        for replica_id, local in sorted(self._replicas.items()):
            if is_evicted(local.state) and local.state.sandbox not in (m.SandboxStage.ABSENT, m.SandboxStage.GONE):
                holding |= local.state.sandbox_failures < _REMOVALS_MAX
                self._post(replica_id, m.SpaceNeeded())
        return holding

    def hold(self, reason: str, message: str, *, only: Callable[[Assignment], bool] | None = None) -> None:
        """Stops the assigned replicas gracefully and starts none until `release`. `only` selects the replicas, and is
        called once for each.

        A held replica waits with this reason (CamelCase, such as `OwnerTerms`) and resumes afterwards. A replica with
        the restart policy Never fails with this reason instead. A hold is not journaled: call this before `run` to hold
        the replicas found after a restart. Idempotent; each call replaces the previous hold.
        """
        before, self._hold = self._hold, _Hold(reason, message, only)
        if only is None:  # selective holds are not logged: most devices always have one
            log.info("supervisor.held", reason=reason, message=message)
        elif before is not None and before.only is None:
            log.info("supervisor.released")
        self._apply_hold()

    def release(self) -> None:
        """Ends the hold, so that the assigned replicas start. Idempotent."""
        if self._hold is not None:
            self._hold = None
            log.info("supervisor.released")
            self._apply_hold()

    def freeze(self, reason: str, message: str) -> None:
        """Freezes batch work (`cloudless.core.batch`) until `thaw`, and starts none. A `hold` does not stop it
        meanwhile. Like a hold, it is not journaled. Idempotent."""
        self._freeze = m.Held(reason, message, freeze=True)
        self._apply_hold()

    def thaw(self) -> None:
        """Ends the freeze of batch work. Idempotent."""
        if self._freeze is not None:
            self._freeze = None
            self._apply_hold()

    def is_frozen(self, replica_id: str) -> bool:
        """Returns whether the replica is frozen, or is about to be. Each change is also a change of `reports`, in which
        a frozen replica has the reason `FROZEN`."""
        local = self._replicas.get(replica_id)
        return local is not None and is_frozen(local.state)

    def _not_frozen(self, replica_id: str, cause: str) -> None:
        """Evicts a replica that cannot be frozen, because the owner's pause comes first. That is not its failure."""
        self.evict(replica_id, "Evicted", f"the device is paused: {cause}")

    def _apply_hold(self) -> None:
        """Posts the current hold state to each replica that is held or should be."""
        for replica_id, local in sorted(self._replicas.items()):
            wanted = self._hold_on(local.state.assignment)
            if isinstance(wanted, m.Held) or local.state.held:
                self._post(replica_id, wanted)

    def _hold_on(self, assignment: Assignment | None) -> m.Held | m.Released:
        """Returns the hold that a lease, a volume, a freeze or `hold` puts on the replica, or Released."""
        hold = self._hold
        batch = assignment is not None and is_batch(assignment.spec, assignment.labels)
        if assignment is not None and self._lease_tracker.expired(assignment):
            # After a long sleep the renewal is seconds away. A volume's lease, however, is its fence.
            freeze = batch and not assignment.volumes
            return m.Held(LEASE_EXPIRED, "no coordinator has renewed its lease in time", freeze)
        if assignment is not None and assignment.volumes:
            # Use the newest set, which raises the epochs of a volume and of its remaining holders together.
            fenced = self.volumes.hold_on((self._assignments or {}).get(assignment.replica_id, assignment))
            if fenced is not None:
                return fenced
        if batch and self._freeze is not None:
            return self._freeze
        if assignment is not None and hold is not None and (hold.only is None or hold.only(assignment)):
            return m.Held(hold.reason, hold.message)
        if assignment is not None and assignment.paused:
            return m.Held(PAUSED_BY_USER, "paused by a user", freeze=True)
        return m.Released()

    def mounting(self, volume_uid: str) -> list[str]:
        """Returns the replicas that have the persistent volume."""
        assigned = filter(None, (local.state.assignment for local in self._replicas.values()))
        return [each.replica_id for each in assigned if any(volume.uid == volume_uid for volume in each.volumes)]

    def assignment(self, replica_id: str) -> Assignment | None:
        """Returns the replica's assignment, or None if it is not on this node."""
        local = self._replicas.get(replica_id)
        return local.state.assignment if local else None

    def phase(self, replica_id: str) -> ReplicaPhase | None:
        """Returns the replica's phase, or None if it is not on this node."""
        local = self._replicas.get(replica_id)
        return local.state.phase if local else None

    def address(self, replica_id: str) -> str:
        """Returns the replica's IP address, or "" if it has none yet or is not on this node."""
        local = self._replicas.get(replica_id)
        return local.state.address if local else ""

    def namespace(self, replica_id: str) -> str:
        """Returns the replica's namespace, or "" if it is not assigned to this node."""
        assignment = self.assignment(replica_id)
        return assignment.namespace if assignment is not None else ""

    def running(self) -> Mapping[str, Assignment]:
        """Returns the assignment of every assigned replica on this node, by id, whatever its phase."""
        return {
            key: local.state.assignment for key, local in self._replicas.items() if local.state.assignment is not None
        }

    @property
    def is_empty(self) -> bool:
        return not self._replicas

    async def until_occupied(self) -> None:
        """Waits until the node has a replica. A loop that only concerns replicas waits here, to save power."""
        while self.is_empty:
            await self.reports.wait_beyond(self.reports.version)

    def assigned(self) -> Collection[Assignment]:
        """Returns the latest assignments, including those of replicas that have not been observed yet."""
        return (self._assignments or {}).values()

    def images(self) -> frozenset[str]:
        """Returns the images and modules of all assigned replicas, as their specs name them, even if not yet
        observed."""
        assigned = (*(self._assignments or {}).values(), *self.running().values())
        specs = [assignment.spec for assignment in assigned]
        names = (
            name
            for spec in specs
            for container in all_containers(spec)
            for name in (container.image, container.module)
            if name
        )
        pinned = (f"{tag}@{digest}" for item in assigned for tag, digest in item.image_digests.items())
        return frozenset((*names, *pinned))

    def _reconcile(self, found: frozenset[str], views: Mapping[str, SandboxView] | None = None) -> None:
        """Reconciles the assigned, known and found replicas. `views`, if given, are current."""
        known = {key: local.state.assignment if local.assigned else None for key, local in self._replicas.items()}
        causes = self.causes.take()
        for decision in plan.plan(assignments=self._assignments, known=known, found=found):
            match decision:
                case plan.Start(assignment):
                    cause = None if causes is None else causes.get(assignment.replica_id, "")
                    self._begin(assignment, m.Observed(None), cause)
                case plan.Adopt(assignment):
                    view = views.get(assignment.replica_id) if views else None
                    log.info("replica.adopted", **labels_of(assignment.replica_id, assignment))
                    self._freezer.adopt(assignment.replica_id)
                    self._begin(assignment, m.Observed(view) if view else m.MarkedDirty())
                case plan.Update(assignment):
                    local = self._replicas[assignment.replica_id]
                    local.assigned = True
                    if causes and assignment.replica_id in causes:
                        local.trace.begin(assignment, causes[assignment.replica_id])
                    self.reports.set_assigned(assignment.replica_id, True)
                    self._post(assignment.replica_id, m.AssignmentChanged(assignment))
                    if local.state.held or assignment.paused or self._freeze is not None:  # it may be batch work now
                        self._post(assignment.replica_id, self._hold_on(assignment))
                case plan.Stop(replica_id):
                    self._release(replica_id)
                case plan.RemoveUnknown(replica_id):
                    log.warning("replica.unknown", replica=replica_id)
                    self._freezer.adopt(replica_id)
                    state = replica.unknown(replica_id, wall_ms=self._clock.now_ms())
                    self._replicas[replica_id] = LocalReplica(state, assigned=False)
                    self._post(replica_id, m.MarkedDirty())
                case plan.LeaveAlone(replica_id):
                    self._unclaimed |= {replica_id}
        for replica_id in sorted(set(self._facts) - set(self._assignments or ()) - set(self._replicas)):
            if self._assignments is not None:
                self._forget_facts(replica_id)

    def _begin(self, assignment: Assignment, first: m.Event, cause: str | None = None) -> None:
        """Starts tracking an assigned replica, and posts its hold, if any, and its `first` event."""
        state = replica.assigned(
            assignment,
            self._facts.get(assignment.replica_id, ()),
            now_ms=self._clock.monotonic_ms(),
            wall_ms=self._clock.now_ms(),
            rebooted=self._lease_tracker.rebooted,
        )
        local = self._replicas[assignment.replica_id] = LocalReplica(state, assigned=True)
        if cause is not None:
            local.trace.begin(assignment, cause)
        hold = self._hold_on(assignment)
        if isinstance(hold, m.Held):
            self._post(assignment.replica_id, hold)
        self._post(assignment.replica_id, first)

    def _release(self, replica_id: str) -> None:
        """Marks a replica as unassigned, and stops it, or drops it if its sandbox is gone."""
        local = self._replicas[replica_id]
        local.assigned = False
        self.reports.set_assigned(replica_id, False)
        if local.state.sandbox is m.SandboxStage.GONE:
            self._drop(replica_id)
        else:
            self._post(replica_id, m.Unassigned("Unassigned"))

    def _drop(self, replica_id: str) -> None:
        """Forgets the replica: ends its trace, cancels its timer and deletes its saved facts."""
        local = self._replicas.pop(replica_id)
        local.trace.end("Gone")
        if local.timer is not None:
            local.timer.cancel()
        self._forget_facts(replica_id)
        self._sweeper.wake()
        count_containers(local.state for local in self._replicas.values())

    def _files_in_use(self) -> Iterator[str]:
        """Yields the names of the files of the assigned replicas, and of those that are still being removed."""
        yield from self._replicas
        for assignment in (*self.assigned(), *self.running().values()):
            yield assignment.files_id or assignment.replica_id

    def _forget_facts(self, replica_id: str) -> None:
        """Deletes the replica's saved facts from memory and from the journal."""
        self._facts.pop(replica_id, None)
        self._journal.forget(replica_id)

    def _post(self, replica_id: str, event: m.Event) -> None:
        """Steps the replica. An event posted during a step waits until that step is done."""
        self._inbox.append((replica_id, event))
        if self._stepping:
            return
        self._stepping = True
        try:
            while self._inbox:
                self._step(*self._inbox.popleft())
        finally:
            self._stepping = False
        self.volumes.replicas_changed()

    def _step(self, replica_id: str, event: m.Event) -> None:
        """Advances the replica's state machine by one event, executes the effects and resets its timer."""
        local = self._replicas.get(replica_id)
        if local is None:
            return
        now_ms = self._clock.monotonic_ms()
        try:
            local.state, effects = replica.step(
                local.state, event, now_ms=now_ms, wall_ms=self._clock.now_ms(), jitter=self._jitter()
            )
        except Exception:  # a bug in one replica's step must not stop the others; its state stays as it was
            log.exception("replica.step_failed", replica=replica_id, cause=repr(event)[:500])
            return
        self._effects.carry_out(replica_id, local, effects)
        if replica_id in self._replicas:
            self._arm(replica_id, local, now_ms)

    def _arm(self, replica_id: str, local: LocalReplica, now_ms: int) -> None:
        """Sets the replica's timer for the next time at which its state needs a step."""
        if local.timer is not None:
            local.timer.cancel()
            local.timer = None
        wake_at_ms = replica.wake_at_ms(local.state)
        if wake_at_ms is not None:
            delay_s = max(1, wake_at_ms - now_ms) / 1000
            local.timer = asyncio.get_running_loop().call_later(delay_s, self._post, replica_id, m.TimerFired())

    def _trace_of(self, replica_id: str) -> str | None:
        """Returns the trace parent of the replica, or None if it is not known here."""
        local = self._replicas.get(replica_id)
        return local.trace.parent if local else None

    def _remember(self, replica_id: str, facts: tuple[m.ContainerFacts, ...]) -> None:
        """Stores the replica's container facts in memory and in the journal."""
        self._facts[replica_id] = facts
        self._journal.remember(replica_id, facts)

    def _resyncing(self) -> None:
        """Refreshes the host port routing, and marks every replica dirty."""
        self._port_router.refresh()
        for replica_id in list(self._replicas):
            self._post(replica_id, m.MarkedDirty())

    def _operations_ended(self, replica_id: str) -> int | None:
        """Returns how many of the replica's operations have ended, or `None` if it is unknown."""
        local = self._replicas.get(replica_id)
        return local.operations_ended if local else None

    def _listed_all(self, views: Mapping[str, SandboxView], gone: frozenset[str]) -> None:
        """Reconciles the replicas with a full runtime listing, and marks the supervisor ready."""
        self._unclaimed = frozenset()
        self._reconcile(frozenset(views) - gone, views)
        if not self.ready.is_set():
            log.info("supervisor.ready", found=len(views), replicas=len(self._replicas))
            self.ready.set()
