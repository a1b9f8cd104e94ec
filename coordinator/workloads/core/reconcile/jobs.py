"""Reconciles job and cron workloads, which run to completion.

A job has one run per generation and a cron one per due time (`cron`); users can also start runs manually. A run keeps
up to `parallelism` replicas active until `completions` have succeeded. A replica that still fails after its node has
restarted it in place is replaced with backoff. The run fails when it exceeds `maxRetries`, restarts included, or
`activeDeadline`. A lost node does not count as a failure: its replicas are rescheduled.

On a draining node, replicas run to completion; only NoExecute taints evict them. A paused device freezes them.
Terminated replicas hold no resources, and are kept for their logs until their run leaves the history.

Work may run twice: a replica that is frozen or unreachable for longer than `offlineGrace` is kept (`suspended`), and is
also started elsewhere. If it returns before that copy has succeeded, `onReconnect` selects the one that continues.

In an indexed run, each replica works on one index, lowest first, and its replacement keeps that index.

The job of a workflow's step has one replica, which is never replaced. Its node reports the result to the workflow
engine, which then deletes the job. Its run therefore ends here only if that replica is lost. While the replica is
suspended, the run's reason tells the engine whether another attempt could start.
"""

from collections import defaultdict
from collections.abc import Iterable
from itertools import chain, islice, repeat
from typing import Final

from cloudless.coordinator.core import versions
from cloudless.coordinator.core.state import spec_of_generation
from cloudless.coordinator.workloads.core import image_platforms
from cloudless.coordinator.workloads.core.reconcile import suspended
from cloudless.coordinator.workloads.core.reconcile.cron import SURE_MS, due_runs
from cloudless.coordinator.workloads.core.reconcile.plan_builder import ENTRIES_MAX, PlanBuilder
from cloudless.coordinator.workloads.core.reconcile.replica_groups import (
    Deadlines,
    evicts,
    is_frozen,
    is_past_grace,
    may_retry,
    next_attempt,
)
from cloudless.coordinator.workloads.core.records import indexes, retries, suspension
from cloudless.coordinator.workloads.core.records import runs as of_runs
from cloudless.coordinator.workloads.core.records.rollouts import revision_of
from cloudless.coordinator.workloads.core.scheduler.plan import Planner
from cloudless.core.model import JobRun, Node, NodeState, Replica, ReplicaPhase, RunPhase
from cloudless.core.nodes.platforms import PLATFORM_MISSING
from cloudless.core.ordinals import is_indexed
from cloudless.core.replacing import replace
from cloudless.core.spec import ConcurrencyPolicy, ReconnectRule, WorkloadType

RESULTS_KEPT: Final = 10  # the newest terminated replicas kept per run
_FAILURES_KEPT: Final = 32  # the newest entries of a run's `failed_on`
_ROOM_POLL_MS: Final = 5_000  # free capacity wakes only the workloads with pending replicas

_Start = tuple[int, int | None]  # a new replica's attempt number and index


def plan_runs(builder: PlanBuilder, deadlines: Deadlines) -> None:
    """Adds the next steps of a job's or cron's runs to the builder's plan."""
    _Runs(builder, deadlines).plan()


def _is_due(replica: Replica, todo: set[int] | None) -> bool:
    """Returns whether the replica's work is still needed. `todo` has the unfinished indexes, if its run has any."""
    return todo is None or replica.ordinal in todo


def _worth(result: Replica) -> tuple[bool, int, str]:
    """Returns a sort key by the value of a result's logs: the newest last, and after those the failures of indexes."""
    return result.ordinal is not None and result.status.phase is ReplicaPhase.FAILED, result.phase_since_ms, result.id


class _Runs:
    """Plans a workload's runs, on a working copy of them."""

    def __init__(self, builder: PlanBuilder, deadlines: Deadlines) -> None:
        self._builder, self._deadlines = builder, deadlines
        self._state, self._record, self._now_ms = builder.state, builder.record, builder.now_ms
        self._spec = builder.record.spec
        self._completion = of_runs.completion_of(self._spec)
        self._ends_with_its_time = self._spec.type is WorkloadType.JOB and self._completion.ttl_after_finished_ms > 0
        self._runs: dict[int, JobRun] = {run.number: self._restamped(run) for run in builder.record.runs}
        self._until_ms = 0
        # The replicas that stay or await placement, by run.
        self._held: defaultdict[int, list[Replica]] = defaultdict(list)
        self._stopping: list[Replica] = []  # stopped earlier or by this plan
        self._stops = 0
        self._planners: dict[int, Planner] = {}  # by generation

    def plan(self) -> None:
        """Adds to the plan the runs to begin, supersede, advance and clear, with their changes."""
        self._sort()
        self._begin()
        self._supersede()
        for number in sorted(self._runs):
            run = self._runs[number]
            if of_runs.is_unfinished(run) and (run.started_at_ms or self._may_start(run)):
                run = self._runs[number] = replace(run, started_at_ms=run.started_at_ms or self._now_ms)
                self._advance(run)
        for number in sorted(self._runs):
            if not of_runs.is_unfinished(self._runs[number]):
                self._clear(number)
        before = {run.number: run for run in self._record.runs}
        changed = [run for number, run in sorted(self._runs.items()) if run != before.get(number)]
        self._builder.note_runs(changed, scheduled_until_ms=self._until_ms, expired=not changed and self._expired())

    def _restamped(self, run: JobRun) -> JobRun:
        """Returns the run with corrected start and end times, if a wrong clock wrote them and a deadline depends on
        them. The correction waits until this leader's clock has been stable for a while, because that clock may be
        wrong too."""
        of_interest = of_runs.is_unfinished(run) or self._ends_with_its_time
        if not of_interest or not versions.correct_times(self._state):
            return run
        ended_ms = self._deadlines.restamped(run.finished_at_ms)
        started_ms = min(run.started_at_ms, ended_ms) if ended_ms else self._deadlines.restamped(run.started_at_ms)
        mended = replace(run, started_at_ms=started_ms, finished_at_ms=ended_ms)
        stable_since_ms = self._deadlines.clock_stability.since_ms
        if mended == run or not stable_since_ms or not self._deadlines.passed(stable_since_ms + SURE_MS):
            return run
        return mended

    def _sort(self) -> None:
        """Groups the replicas by run, and stops those of a forgotten run, an outdated pending one or another mode."""
        for replica in self._state.replicas_of(self._record.metadata.namespace, self._record.metadata.name):
            if replica.status.phase is ReplicaPhase.LOST:
                continue
            if replica.stopping:
                self._stopping.append(replica)
            elif replica.run not in self._runs:
                self._stop(replica, "RunForgotten")
            elif (
                not replica.node_id and replica.generation != self._generation_of(replica.run)
            ) or self._is_of_other_mode(replica):
                self._stop(replica, "Replaced")
            else:
                self._held[replica.run].append(replica)

    def _generation_of(self, number: int) -> int:
        """Returns the generation of the run's replicas: the run's own if that is still kept, else the current one."""
        generation = self._runs[number].generation
        known = versions.keep_runs(self._state) and spec_of_generation(self._record, generation) is not None
        return generation if known else self._record.generation

    def _is_indexed(self, number: int) -> bool:
        return is_indexed(spec_of_generation(self._record, self._generation_of(number)) or self._spec)

    def _is_of_other_mode(self, replica: Replica) -> bool:
        """Returns whether the replica's run has outlived its generation, and the current one differs in having
        indexes."""
        is_active = of_runs.is_unfinished(self._runs[replica.run])
        return is_active and (replica.ordinal is not None) != self._is_indexed(replica.run)

    def _stop(self, replica: Replica, reason: str) -> bool:
        """Plans a stop. Returns False if this plan is full."""
        if self._stops >= ENTRIES_MAX:
            return False
        self._stops += 1
        self._builder.stop(replica, reason)
        if replica.node_id:
            self._stopping.append(replica)
        if replica in self._held[replica.run]:
            self._held[replica.run].remove(replica)
        return True

    def _forget(self, run: JobRun, replica: Replica, reason: str) -> JobRun:
        """Stops a terminated replica, and adds its result to its run."""
        if not self._stop(replica, reason) or not of_runs.is_unfinished(run):
            return run
        succeeded = replica.status.phase is ReplicaPhase.SUCCEEDED
        run = of_runs.counted(run, (replica,), self._spec)
        failed_on = tuple(node_id for node_id in run.failed_on if not succeeded or node_id != replica.node_id)
        if retries.blames_node(replica):
            failed_on = (*failed_on, replica.node_id)[-_FAILURES_KEPT:]
        return replace(run, failed=run.failed - of_runs.pauses_of(replica), failed_on=failed_on)

    def _tally(self, run: JobRun) -> tuple[int, int]:
        """Returns the run's numbers of successes and failures, including its present replicas and excluding pauses."""
        held = self._held[run.number]
        succeeded, failed = of_runs.tally(run, held)
        return succeeded, failed - sum(map(of_runs.pauses_of, held))

    def _counted(self, run: JobRun) -> JobRun:
        """Returns the run with the results of its present replicas added."""
        return of_runs.counted(run, self._held[run.number], self._spec)

    def _node_of(self, replica: Replica) -> Node | None:
        return self._state.nodes.get(replica.node_id)

    def _is_away(self, replica: Replica) -> bool:
        """Returns whether the replica's node is lost, or unreachable for longer than the grace period."""
        node = self._node_of(replica)
        if node is None or node.state is NodeState.LOST:
            return True
        if node.state is NodeState.READY:
            return False
        return is_past_grace(node, self._state, self._spec, self._deadlines)

    def _is_long_frozen(self, replica: Replica) -> bool:
        return suspended.is_long_frozen(self._state, self._record, replica, self._deadlines)

    def _may_run(self, replica: Replica) -> bool:
        """Returns whether the replica may still be running: it is placed, has not ended, and its node is not away."""
        return replica.status.phase not in of_runs.ENDED and bool(replica.node_id) and not self._is_away(replica)

    def _begin(self) -> None:
        """Adds the new runs: those that are due for a cron, or one for a job's new generation."""
        record = self._record
        if record.spec.type is WorkloadType.CRON:
            begun, self._until_ms = due_runs(record, self._deadlines)
            self._runs.update((run.number, run) for run in begun)
        elif not record.runs or record.runs[-1].generation != record.generation:
            number = record.last_run + 1
            self._runs[number] = JobRun(number, record.generation, phase=RunPhase.RUNNING)

    def _supersede(self) -> None:
        """Ends superseded runs: a job's older generations, or with Replace all but the newest."""
        unfinished = [run for _, run in sorted(self._runs.items()) if of_runs.is_unfinished(run)]
        if self._spec.type is WorkloadType.JOB:
            over = [run for run in unfinished if run.generation != self._record.generation]
        elif self._spec.schedule and self._spec.schedule.concurrency is ConcurrencyPolicy.REPLACE:
            over = unfinished[:-1]
        else:
            over = []
        for run in over:
            self._finish(run, RunPhase.FAILED, "Replaced")

    def _may_start(self, run: JobRun) -> bool:
        """Returns whether the run may start: concurrency is allowed, or no other run can still be running."""
        schedule = self._spec.schedule
        if self._spec.type is WorkloadType.CRON and schedule and schedule.concurrency is ConcurrencyPolicy.ALLOW:
            return True
        if any(of_runs.is_unfinished(other) for number, other in self._runs.items() if number < run.number):
            return False
        others = [replica for number, held in sorted(self._held.items()) if number != run.number for replica in held]
        others += [replica for replica in self._stopping if replica.run != run.number]
        return not any(self._may_run(replica) for replica in others)

    def _finish(self, run: JobRun, phase: RunPhase, reason: str = "") -> None:
        """Records the run in the plan as ended now, with its phase, reason and final counts."""
        succeeded, failed = self._tally(run)
        run = self._counted(run)
        self._runs[run.number] = replace(
            run, phase=phase, reason=reason, succeeded=succeeded, failed=failed, finished_at_ms=self._now_ms
        )

    def _expired(self) -> bool:
        """Returns whether the job's `ttlAfterFinished` has passed, so that it must be deleted."""
        if not self._ends_with_its_time or not self._runs:
            return False
        if any(map(of_runs.is_unfinished, self._runs.values())):
            return False
        ended_ms = max(run.finished_at_ms for run in self._runs.values())
        ended_ms = max(ended_ms, self._deadlines.since(ended_ms))
        return self._deadlines.passed(ended_ms + self._completion.ttl_after_finished_ms)

    def _advance(self, run: JobRun) -> None:
        """Finishes a run that has succeeded or failed, or else plans its retries, stops and new replicas."""
        if self._spec.step is not None:
            return self._advance_step(run)
        number, completion = run.number, self._completion
        succeeded, failed = self._tally(run)
        left, todo, failure = completion.completions - succeeded, None, ""
        if self._is_indexed(number):
            so_far = self._counted(run)
            todo = indexes.unfinished(so_far, completion.completions)
            failure = indexes.failure_reason(so_far, completion.completions, completion.max_failed_indexes)
            left = len(todo)
        if left <= 0 and not failure:
            return self._finish(run, RunPhase.SUCCEEDED)
        if failed > of_runs.retries_of(self._spec):
            return self._finish(run, RunPhase.FAILED, "BackoffLimitExceeded")
        if failure:
            return self._finish(run, RunPhase.FAILED, failure)
        limit_ms = completion.active_deadline_ms
        started_ms = self._deadlines.since(run.started_at_ms, unknown_ms=self._now_ms)
        if limit_ms > 0:
            run = suspended.timed(self._state, run, self._held[number], self._deadlines)
            if not run.suspended_at_ms and self._deadlines.passed(started_ms + run.suspended_ms + limit_ms):
                return self._finish(run, RunPhase.FAILED, "DeadlineExceeded")
        run, retried = self._retry(self._release(run, todo), todo)
        self._runs[number] = run
        for replica in list(self._held[number]):
            if replica.status.phase not in of_runs.ENDED and self._must_stop(replica):
                self._stop(replica, "Evicted")
        if todo is not None:
            self._remove_needless(number, todo)
        wanted = min(completion.parallelism, left)
        held = [replica for replica in self._held[number] if self._takes_a_place(replica) and _is_due(replica, todo)]
        if len(held) > wanted:
            self._remove_surplus(held, len(held) - wanted)
        self._place(number, self._starts(number, retried, todo), wanted=wanted, held=len(held))
        return None

    def _advance_step(self, run: JobRun) -> None:
        """Advances the run of a workflow's step: places its one replica, and fails the run if that is lost or
        evicted."""
        held = self._held[run.number]
        placed = [replica for replica in held if replica.node_id]
        if not held and any(stored.number == run.number for stored in self._record.runs):
            reasons = [replica.stop_reason for replica in self._stopping]
            self._finish(run, RunPhase.FAILED, next(filter(None, reasons), "NodeLost"))
        elif any(self._is_away(r) and not suspended.may_wake(self._builder, r, self._deadlines) for r in placed):
            self._finish(run, RunPhase.FAILED, "NodeLost")
        elif any(replica.status.phase not in of_runs.ENDED and self._must_stop(replica) for replica in placed):
            self._finish(run, RunPhase.FAILED, "Evicted")
        elif stuck := image_platforms.misplaced(self._state, self._record, placed):
            if self._stop(stuck[0], PLATFORM_MISSING):  # it has not begun, so this is still the same attempt
                self._builder.place_new(self._planner_for(self._record.generation).place(), 0, run=run.number)
        elif placed:
            self._runs[run.number] = replace(run, reason=self._suspension_of(run, placed[0]))
        else:
            if (original := suspended.awake_original(self._state, self._record)) is not None:
                why = f"not needed while the earlier attempt goes on, on node {original.node_id}"
                self._planner_for(self._generation_of(run.number)).deny(why)
            self._place(run.number, [(0, None)], wanted=1, held=0)

    def _suspension_of(self, run: JobRun, replica: Replica) -> str:
        """Returns the reason of a step's unfinished run: whether its suspended replica can be replaced; else ""."""
        if not (self._is_away(replica) or self._is_long_frozen(replica)):
            return ""
        if run.reason == suspension.REPLACEABLE or self._fits_elsewhere(replica):
            return suspension.REPLACEABLE
        self._deadlines.passed(self._now_ms + _ROOM_POLL_MS)
        return suspension.WAITS_FOR_NODE

    def _fits_elsewhere(self, replica: Replica) -> bool:
        """Returns whether another node has capacity for a copy of the replica, and the quota allows one."""
        planner = self._planner_for(self._generation_of(replica.run))
        return planner.has_room_besides(replica.node_id) and self._builder.has_quota_for_copy(replica)

    def _release(self, run: JobRun, todo: set[int] | None) -> JobRun:
        """Removes the results that exceed RESULTS_KEPT or must leave their node: the succeeded replicas, and the failed
        ones that get no retry."""
        ended = (r for r in self._held[run.number] if r.status.phase in of_runs.ENDED)
        done = [r for r in ended if r.status.phase is ReplicaPhase.SUCCEEDED or not _is_due(r, todo)]
        done.sort(key=_worth, reverse=True)
        for position, replica in enumerate(done):
            if position >= RESULTS_KEPT:
                run = self._forget(run, replica, "RunGoesOn")
            elif self._is_leaving(replica):
                run = self._forget(run, replica, "NodeDraining")
        return run

    def _retry(self, run: JobRun, todo: set[int] | None) -> tuple[JobRun, list[_Start]]:
        """Removes the failed replicas whose backoff has passed. Returns the run and their replacements."""
        attempts: list[_Start] = []
        for replica in [r for r in self._held[run.number] if r.status.phase is ReplicaPhase.FAILED]:
            if _is_due(replica, todo) and may_retry(replica, self._record, self._deadlines):
                run = self._forget(run, replica, "Failed")
                attempts.append((next_attempt(replica, self._record), replica.ordinal))
        for replica in [r for r in self._held[run.number] if retries.is_crashing(r)]:
            if self._may_move(run, replica):
                run = self._forget(run, replica, "Failed")
                run = replace(run, failed=run.failed + 1)  # the exit that no restart has counted yet
                attempts.append((next_attempt(replica, self._record), replica.ordinal))
        return run, sorted(attempts, key=lambda start: -start[0])

    def _remove_needless(self, number: int, todo: set[int]) -> None:
        """Stops the attempts on indexes that have ended, and all but one of the active attempts on each other index."""
        by_index: defaultdict[int | None, list[Replica]] = defaultdict(list)
        for replica in list(self._held[number]):
            if _is_due(replica, todo):
                by_index[replica.ordinal].append(replica)
            elif replica.status.phase not in of_runs.ENDED:
                self._runs[number] = self._forget(self._runs[number], replica, "Surplus")
        for attempts in by_index.values():
            active = [replica for replica in attempts if self._takes_a_place(replica)]
            if len(active) > 1:
                self._remove_surplus(active, len(active) - 1)
            for replica in [attempt for attempt in attempts if not attempt.node_id][0 if active else 1 :]:
                self._stop(replica, "Surplus")

    def _starts(self, number: int, retried: list[_Start], todo: set[int] | None) -> Iterable[_Start]:
        """Returns the attempt number and index of each new replica that the run could start, retries first."""
        if todo is None:
            return chain(retried, repeat((0, None)))
        busy = {r.ordinal for r in self._held[number] if not r.node_id or self._takes_a_place(r)}
        busy |= {r.ordinal for r in self._stopping if r.run == number and self._may_run(r)}
        attempts = {index: attempt for attempt, index in retried}
        free = sorted((index for index in todo if index not in busy), key=lambda index: (index not in attempts, index))
        return ((attempts.get(index, 0), index) for index in free)

    def _may_move(self, run: JobRun, crashing: Replica) -> bool:
        """Returns whether a replica that keeps crashing may be retried on another node. One with volumes may not."""
        if self._spec.volumes or self._stops >= ENTRIES_MAX:
            return False
        if self._tally(run)[1] >= of_runs.retries_of(self._spec):
            return False
        return self._planner_for(self._generation_of(run.number)).has_room_besides(crashing.node_id, *run.failed_on)

    def _must_stop(self, replica: Replica) -> bool:
        """Returns whether the replica's node evicts it. A drain alone lets it run to completion, and a pause takes only
        one that has nothing to lose."""
        if (node := self._node_of(replica)) is None:
            return False
        frozen = is_frozen(self._record, node)
        if frozen and not suspension.has_progress(replica):
            return True
        return evicts(node, self._state.spec_of(replica) or self._spec, frozen=frozen)

    def _is_leaving(self, replica: Replica) -> bool:
        """Returns whether the replica's node is gone, lost or draining, or the replica must stop."""
        node = self._node_of(replica)
        return node is None or node.state is NodeState.LOST or node.draining or self._must_stop(replica)

    def _takes_a_place(self, replica: Replica) -> bool:
        """Returns whether a replica counts towards the parallelism: it is presumably running, or waits for a retry."""
        if not replica.node_id or replica.status.phase is ReplicaPhase.SUCCEEDED:
            return False
        if replica.status.phase is ReplicaPhase.FAILED:
            return True
        # Such a job waits for the end of a pause.
        runs_once = not of_runs.retries_of(self._spec) or self._completion.max_retries_per_index == 0
        return not self._is_away(replica) and (runs_once or not self._is_long_frozen(replica))

    def _remove_surplus(self, held: list[Replica], surplus: int) -> None:
        """Stops surplus replicas. They arise when a node returns with replaced replicas, or when fewer are needed."""
        nodes = self._state.nodes
        if any(r.id in self._builder.groups.unsettled and nodes[r.node_id].state is NodeState.READY for r in held):
            return  # its next report may show that it has finished
        keep_newest = self._spec.disruption.on_reconnect is ReconnectRule.KEEP_NEWEST

        def usefulness(replica: Replica) -> tuple[bool, bool, int, str]:
            """Returns a sort key that is higher for the copies that are more worth keeping."""
            age = replica.assigned_at_ms if keep_newest else -replica.assigned_at_ms
            reachable = nodes[replica.node_id].state is NodeState.READY
            return replica.status.phase is not ReplicaPhase.FAILED, reachable, age, replica.id

        for replica in sorted(held, key=usefulness)[:surplus]:
            self._runs[replica.run] = self._forget(self._runs[replica.run], replica, "Surplus")

    def _place(self, number: int, starts: Iterable[_Start], *, wanted: int, held: int) -> None:
        """Places the missing replicas. A stopping replica counts towards the parallelism until it is gone."""
        pending = sorted((r for r in self._held[number] if not r.node_id), key=lambda r: (r.created_at_ms, r.id))
        for replica in pending[max(0, wanted - held) :]:
            self._stop(replica, "Surplus")
        pending = pending[: max(0, wanted - held)]
        still = sum(r.run == number and self._may_run(r) for r in self._stopping)
        free = wanted - held - still
        generation = self._generation_of(number)
        for replica in pending[: max(0, free)]:
            if self._builder.room <= 0:
                return
            self._builder.place_pending(replica, self._planner_for(generation).place())
        missing = max(0, free - len(pending))
        for attempt, index in islice(starts, missing):
            if self._builder.room <= 0:
                return
            decision = self._planner_for(generation).place()
            self._builder.place_new(decision, attempt, generation=generation, run=number, ordinal=index)

    def _planner_for(self, generation: int) -> Planner:
        if generation not in self._planners:
            earlier = None if generation == self._record.generation else revision_of(self._record, generation)
            self._planners[generation] = self._builder.planner_for(earlier, ())
        return self._planners[generation]

    def _clear(self, number: int) -> None:
        """Stops a finished run's remaining replicas, except for its results."""
        run = self._runs[number]
        held = sorted(self._held[number], key=_worth, reverse=True)
        results = [replica for replica in held if of_runs.is_result(replica)]
        for replica in held:
            if replica not in results:
                self._stop(replica, run.reason or "RunEnded")
        for position, replica in enumerate(results):
            if position >= RESULTS_KEPT:
                self._stop(replica, "RunEnded")
            elif self._is_leaving(replica):
                self._stop(replica, "NodeDraining")
