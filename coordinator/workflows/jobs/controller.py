"""Keeps one job for each running attempt of a `job` step, and no other. Runs on the leader.

It is level-triggered: a change only marks a run, whose plan is then made from the current state. Nodes send results
to `reports`, so this loop is not on the path from a result to its run.
"""

import asyncio
import contextlib
import functools
from collections import Counter, OrderedDict
from collections.abc import Collection, Iterator
from typing import Final

import structlog

from cloudless.coordinator.access.core.quotas import limits, writes
from cloudless.coordinator.core.commands import DeleteWorkload
from cloudless.coordinator.core.preconditions import DECIDED_BEFORE
from cloudless.coordinator.core.state import State, WorkloadKey
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.store.watch import Watch
from cloudless.coordinator.workflows.jobs import bucket, early, jobs, plan
from cloudless.coordinator.workflows.jobs.reports import end_attempt
from cloudless.coordinator.workflows.runs.committer import ACTOR
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.index import JOB, Entry
from cloudless.coordinator.workloads.core.records import retries
from cloudless.core import shares
from cloudless.errors import (
    CloudlessError,
    Compacted,
    Conflict,
    FailedPrecondition,
    InvalidArgument,
    NotFound,
    PermissionDenied,
    WatchLagged,
)
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.run import Failure
from cloudless.workflow.engine.values import json_values

log = structlog.get_logger(__name__)

IN_FLIGHT_MAX: Final = 64
RETRY_S: Final = 1.0
EARLY_JOBS_MAX: Final = 4  # of the fabric; with more runs at once, the nodes have no idle time to gain from
_EARLY_CHECK_S: Final = 5.0
_REFUSED: Final = ("QuotaNeedsLimit", "HostPortInUse")  # by the log, for as long as the job's spec is what it is

RunKey = tuple[str, int]
Action = plan.Action | early.StartEarly


class StepJobController(LeaderLoop):
    def __init__(self, engine: RunEngine) -> None:
        super().__init__(engine.store, "step-jobs", prepare=engine.index.settle)
        self._engine, self._store = engine, engine.store
        self._listed = False  # whether the following were read from the state in this term
        self._jobs: dict[RunKey, dict[str, None]] = {}  # names
        self._runs: dict[WorkloadKey, RunKey] = {}
        self._dirty = shares.FairQueue[RunKey]()
        self._over_quota: dict[str, OrderedDict[RunKey, None]] = {}  # by namespace: runs that wait to create a job
        self._busy: dict[WorkloadKey, Action] = {}
        self._early: set[WorkloadKey] = set()
        self._unplaced: dict[str, set[str]] = {}  # by namespace: the replicas of begun attempts that wait for a node
        self._watch: Watch[State] | None = None  # open only while there is work, so that other fabrics pay nothing
        self._watching: asyncio.Task[None] | None = None
        self._in_doubt = False  # a failed proposal may still create a job, so the watch stays open
        engine.index.on_run.append(self._on_run)

    def _on_run(self, namespace: str, run_id: int, added: Collection[Entry]) -> None:
        """Marks the run dirty and wakes the loop if the run has jobs or needs a new one."""
        key = (namespace, run_id)
        if self._listed and (key in self._jobs or any(bucket == (JOB,) for bucket, _ in added)):
            self._dirty.add(namespace, key)
            self.wake()

    async def lead(self, term: int) -> float | None:
        """Catches up with state changes, starts reconciling the dirty runs, and returns the next delay."""
        if self._watching is not None:
            self._watching.cancel()
        self._catch_up()
        for key in sorted(self._early):  # they expire without any change
            self._dirty.add(key[0], self._runs[key])
        self._start(term)
        if not (self._jobs or self._busy or self._over_quota or self._in_doubt):
            self._close_watch()
        if self._watch is not None:
            self._watching = self.spawn(self._wake_on_change(self._watch))
        return _EARLY_CHECK_S if self._early else None

    async def _wake_on_change(self, watch: Watch[State]) -> None:
        """Waits until the watch has a change or fails, and then wakes the controller."""
        with contextlib.suppress(CloudlessError):  # `_catch_up` gets it again
            await watch.wait()
        self.wake()

    def end_term(self) -> None:
        """Closes the watch, and forgets the jobs, runs and queues of the leader's term."""
        self._close_watch()
        self._listed = False
        for collection in (self._jobs, self._runs, self._dirty, self._over_quota, self._early):
            collection.clear()

    def _close_watch(self) -> None:
        """Closes the state watch if it is open, and forgets the unplaced replicas."""
        if self._watch is not None:
            self._watch.close()
            self._watch = None
        self._unplaced.clear()

    def _catch_up(self) -> None:
        """Marks the runs that the watched changes affect as dirty, or all runs if there is no usable watch."""
        state = self._store.snapshot.state
        if self._listed:
            self._watch = self._watch or self._store.watch()
            with contextlib.suppress(Compacted, WatchLagged):
                while (batch := self._watch.ready()) is not None:
                    for change in batch.changes:
                        if change.kind == "workload":
                            self._note_workload(state, (change.namespace, change.key))
                        elif change.kind == "replica":
                            self._note_replica(state, change.key)
                            self._note_placement(state, change.namespace, change.key)
                        elif change.kind == "node":  # it may have paused, slept or returned
                            for replica_id in state.replicas_by_node.get(change.key, ()):
                                self._note_replica(state, replica_id)
                return
        self.end_term()
        self._listed, self._watch = True, self._store.watch()
        for key in sorted(key for key, record in state.workloads.items() if record.spec.step is not None):
            self._note_workload(state, key)
        for namespace, run_id, _ in self._engine.index.members((JOB,)):
            self._dirty.add(namespace, (namespace, run_id))

    def _note_workload(self, state: State, key: WorkloadKey) -> None:
        """Updates the index of step jobs after a workload changed, and marks its run dirty."""
        self._early.discard(key)
        if (run := self._runs.pop(key, None)) is not None:
            self._dirty.add(key[0], run)
            del self._jobs[run][key[1]]
            if not self._jobs[run]:
                del self._jobs[run]
        if (record := state.workloads.get(key)) is not None and record.spec.step is not None:
            run = self._runs[key] = (key[0], record.spec.step.run)
            self._dirty.add(key[0], run)
            self._jobs.setdefault(run, {})[key[1]] = None
            if retries.is_early(record):
                self._early.add(key)

    def _note_replica(self, state: State, replica_id: str) -> None:
        """Marks the run that owns the replica's job as dirty."""
        replica = state.replicas.get(replica_id)
        if replica is not None and (run := self._runs.get((replica.namespace, replica.workload))) is not None:
            self._dirty.add(replica.namespace, run)

    def _note_placement(self, state: State, namespace: str, replica_id: str) -> None:
        """Updates whether the replica counts as an unplaced step job in its namespace."""
        replica, unplaced = state.replicas.get(replica_id), self._unplaced.setdefault(namespace, set())
        job = replica and state.workloads.get((namespace, replica.workload))
        if replica and job and job.spec.step is not None and not replica.node_id and not retries.is_early(job):
            unplaced.add(replica_id)
        else:
            unplaced.discard(replica_id)
        if not unplaced:
            del self._unplaced[namespace]

    def _is_crowded(self, namespace: str) -> bool:
        """Returns whether a begun attempt of the namespace waits for a node."""
        return namespace in self._unplaced

    def _start(self, term: int) -> None:
        """Begins actions within each namespace's share of the slots. Runs that have waited for a quota come first."""
        state = self._store.snapshot.state
        creating = Counter(key[0] for key, action in self._busy.items() if isinstance(action, plan.Create))
        left = functools.cache(lambda namespace: limits.workloads_left(state, namespace))

        busy = Counter(key[0] for key in self._busy)
        has_slot = functools.partial(shares.has_room, IN_FLIGHT_MAX, busy)

        def has_quota(namespace: str) -> bool:
            return (allowed := left(namespace)) is None or creating[namespace] < allowed

        def begin(key: RunKey) -> None:
            """Starts the planned actions of one run, as far as slots and quota allow."""
            namespace = key[0]
            for action in self._actions(state, key):
                if not has_slot(namespace):
                    self._dirty.add(namespace, key)
                    return
                if (namespace, action.name) in self._busy:
                    continue
                if isinstance(action, plan.Create) and not has_quota(namespace):
                    self._over_quota.setdefault(namespace, OrderedDict())[key] = None
                    continue
                if isinstance(action, plan.Create):
                    creating[namespace] += 1
                self._busy[namespace, action.name] = action
                busy[namespace] += 1
                self.spawn(self._work(key, action, term), ends_with_term=False)

        for namespace, waiting in list(self._over_quota.items()):
            while waiting and has_quota(namespace) and has_slot(namespace):
                begin(waiting.popitem(last=False)[0])
            if not waiting:
                del self._over_quota[namespace]
        while run := self._dirty.pop_if(has_slot):
            begin(run)

    def _actions(self, state: State, key: RunKey) -> Iterator[Action]:
        """Yields the planned actions for the run's jobs, those for early starts first."""
        found, names = self._engine.live(*key), self._jobs.get(key, ())
        if found is not None:
            may_start = len(self._early) + len(self._busy) < EARLY_JOBS_MAX
            now_ms, is_crowded = self._store.now_ms(), self._is_crowded(key[0])
            yield from early.plan(state, *found, names, now_ms=now_ms, may_start=may_start, is_crowded=is_crowded)
        yield from plan.plan(state, key[0], None if found is None else (graph_of(found[0]), found[1]), names)

    async def _work(self, key: RunKey, action: Action, term: int) -> None:
        """Carries out one action, and then marks its run for another plan."""
        try:
            match action:
                case early.StartEarly():
                    await self._store.propose(action.put, actor=ACTOR, term=term)
                case plan.Create():
                    await self._create(key, action, term)
                case plan.GiveUp():
                    await end_attempt(self._engine, *key, action.event)
                case plan.Annotate():
                    await self._annotate(key, action, term)
                case plan.SetClock():
                    with contextlib.suppress(NotFound, FailedPrecondition):  # the attempt has ended
                        await self._engine.send(*key, action.event)
                case plan.Remove():
                    with contextlib.suppress(NotFound):
                        await self._store.propose(DeleteWorkload(key[0], action.name), actor=ACTOR, term=term)
        except CloudlessError as error:
            if error.reason not in (DECIDED_BEFORE, writes.REASON):
                log.warning("workflows.job_delayed", job=action.name, reason=error.reason, cause=error.message)
            self._in_doubt |= error.retryable
            await asyncio.sleep(RETRY_S)
        finally:
            del self._busy[key[0], action.name]
            self._dirty.add(key[0], key)
            self.wake()

    async def _annotate(self, key: RunKey, action: plan.Annotate, term: int) -> None:
        """Proposes an update of the job with the action's hints, and ignores conflicts."""
        state, found = self._store.snapshot.state, self._engine.live(*key)
        if found is not None and (job := state.workloads.get((key[0], action.name))) is not None:
            put = jobs.put_hints(state, found[0], job, action.hints, self._store.now_ms())
            with contextlib.suppress(Conflict, NotFound):  # the next plan sees the change
                await self._store.propose(put, actor=ACTOR, term=term)

    async def _create(self, key: RunKey, action: plan.Create, term: int) -> None:
        """Creates an attempt's job, or fails the attempt if the job is refused."""
        store, token, found = self._store, action.token, self._engine.live(*key)
        if found is None or found[1].tokens.get(token.id) != token:
            return
        try:
            if any(node.files for node in graph_of(found[0]).definition.nodes):  # otherwise only logs may be lost
                bucket.require(store.snapshot.state, found[0])
            put = jobs.put_job(store.snapshot.state, *found, token, now_ms=store.now_ms())
            await store.propose(put, actor=ACTOR, term=term)
        except CloudlessError as error:
            if not isinstance(error, InvalidArgument | PermissionDenied) and error.reason not in (
                *_REFUSED,
                bucket.MISSING,
            ):
                raise
            failure = Failure(error.reason, "; ".join(filter(None, (error.message, error.remedy))))
            info = json_values.encode({"job": action.name})
            retries_left = 0 if error.reason == bucket.MISSING else None
            event = events.Fail(token.id, token.attempt, failure, retries=retries_left, info=info)
            await end_attempt(self._engine, *key, event)
