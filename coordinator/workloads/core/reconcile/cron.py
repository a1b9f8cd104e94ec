"""Decides which runs of a cron workload are due, and how missed runs are handled.

Each due time is decided once; the record's `scheduled_until_ms` is the last one decided. A due time counts as on time
for `ON_TIME_MS`. An older one was missed, because there was no leader or the fabric was down. `missed` is applied
first, then `concurrency` if another run is unfinished:

    missed       Skip      missed runs are skipped; an on-time run starts
                 RunOnce   one run, for the newest due time, replaces all of them
                 RunAll    one run per due time, oldest first, for at most the newest hundred
    concurrency  Allow     the run starts alongside the others
                 Forbid    the run is skipped; while RunAll catches up, each run waits for the previous one
                 Replace   the others are terminated, and the run starts once they are gone

A decided time that is further in the future than clock skew can explain came from a wrong clock. The current clock is
trusted once it has run for `SURE_MS` without a jump, and due times count from then. Before that, the current clock may
be the wrong one, and trusting it would repeat past runs.
"""

from typing import Final

from cloudless.coordinator.core.fabric_time import FAR_MS
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.coordinator.workloads.core.records import runs
from cloudless.core.model import JobRun, RunPhase, WorkloadRecord
from cloudless.core.spec import ConcurrencyPolicy, MissedRuns, Schedule
from cloudless.core.syntax.cron import due_between, next_due

ON_TIME_MS: Final = 60_000
SURE_MS: Final = 10 * 60_000


def due_runs(record: WorkloadRecord, deadlines: Deadlines) -> tuple[list[JobRun], int]:
    """Returns the new runs, including skipped ones, and the last due time that they decide. That time is 0 if nothing
    is due; for a negative value, see `ApplyPlan.scheduled_until_ms`.

    Registers the next due time with `deadlines`. If the clock went back a little, waits until it has caught up.
    """
    schedule = record.spec.schedule
    if schedule is None or schedule.suspend:
        return [], 0
    since_ms = record.scheduled_until_ms or record.created_at_ms
    stable_since_ms = deadlines.clock_stability.since_ms
    if since_ms > deadlines.now_ms + FAR_MS and stable_since_ms and deadlines.passed(stable_since_ms + SURE_MS):
        return [], -deadlines.now_ms
    due = due_between(schedule, since_ms, deadlines.now_ms, runs.UNFINISHED_MAX)
    coming_ms = next_due(schedule, max(since_ms, deadlines.now_ms))
    if coming_ms is not None:
        deadlines.passed(coming_ms)
    if not due:
        return [], 0
    return _decide(record, schedule, due, deadlines.now_ms), due[-1]


def choose(
    schedule: Schedule, due: tuple[int, ...], *, unfinished: int, now_ms: int, behind: bool = False
) -> tuple[list[int], list[tuple[int, str]]]:
    """Returns the due times that get a run, and the latest skipped times with their reasons. Workflows use it too.

    `behind`: earlier due times are still being made up.
    """
    newest = due[-1]
    missed = due[:-1] if now_ms - newest <= ON_TIME_MS else due
    made_up = schedule.missed is MissedRuns.RUN_ALL and schedule.concurrency is not ConcurrencyPolicy.REPLACE
    skipped: list[tuple[int, str]] = []
    if made_up:
        starting = list(due)
    elif schedule.missed is MissedRuns.SKIP:
        skipped = [(at_ms, "Missed") for at_ms in missed[-runs.HISTORY_KEPT :]]
        starting = [at_ms for at_ms in due if at_ms not in missed]
    else:
        starting = [newest]
    waits = made_up and (behind or bool(missed))
    if unfinished and schedule.concurrency in (None, ConcurrencyPolicy.FORBID) and not waits:
        skipped += [(at_ms, "Forbidden") for at_ms in starting]
        starting = []
    room = max(0, runs.UNFINISHED_MAX - unfinished)
    if len(starting) > room:
        over = starting[: len(starting) - room]
        skipped += [(at_ms, "TooManyRuns") for at_ms in over[-runs.HISTORY_KEPT :]]
        starting = starting[len(over) :]
    return starting, skipped


def _decide(record: WorkloadRecord, schedule: Schedule, due: tuple[int, ...], now_ms: int) -> list[JobRun]:
    """Returns a new run, started or skipped, for each due time that `choose` selects."""
    unfinished = list(filter(runs.is_unfinished, record.runs))
    behind = any(0 < run.scheduled_at_ms < (run.started_at_ms or now_ms) - ON_TIME_MS for run in unfinished)
    starting, skipped = choose(schedule, due, unfinished=len(unfinished), now_ms=now_ms, behind=behind)
    decided = sorted([*skipped, *((at_ms, "") for at_ms in starting)])
    return [
        JobRun(
            number=record.last_run + position,
            generation=record.generation,
            scheduled_at_ms=at_ms,
            finished_at_ms=now_ms if reason else 0,
            phase=RunPhase.SKIPPED if reason else RunPhase.RUNNING,
            reason=reason,
        )
        for position, (at_ms, reason) in enumerate(decided, 1)
    ]
