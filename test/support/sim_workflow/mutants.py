"""Known bugs in the rules of joins, retries, timers and commits, which the checks must catch.

`python -m cloudless.testing.sim_workflow.mutants` prints the first seed that catches each. A mutant replaces text in
the source of a function, as in `cloudless.testing.sim_raft.mutants`.
"""

from __future__ import annotations

import sys
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from typing import Final

from cloudless.testing.sim_raft import mutants as texts
from cloudless.testing.sim_storage.scenario import Outcome
from cloudless.testing.sim_workflow.profile import Profile
from cloudless.testing.sim_workflow.scenario import run_seed

_CALM: Final = Profile(
    coordinators=1,
    faults=(),
    fault_phase_s=12.0,
    stalls=0.0,
    stall_s=0.0,
    start_pause_s=0.7,
    unreliable=0.6,
    operators=False,
    triggers=False,
)
_BPMN: Final = replace(_CALM, bpmn=True, unreliable=0.1, fault_phase_s=6.0)
_RACES: Final = replace(_CALM, coordinators=3, keys=1.0, unreliable=0.1, fault_phase_s=6.0)
_OPERATED: Final = replace(_CALM, operators=True)
_PIPELINES: Final = replace(_CALM, pipelines=True, start_pause_s=10.0, unreliable=0.1)
_DATAFLOW: Final = replace(_CALM, dataflow=True, start_pause_s=10.0, unreliable=0.4)
_DAGS: Final = replace(_CALM, dags=True, start_pause_s=10.0, unreliable=0.1)
SLEEPERS: Final = replace(_CALM, sleepers=0.7, unreliable=0.1)
_NEIGHBOURS: Final = replace(_RACES, neighbours=True, start_pause_s=10.0)


@dataclass(frozen=True, slots=True)
class Mutant:
    """`edit`: a function, a text in it, and the replacement. `found`: part of the violation. `first`: a seed that
    catches it."""

    name: str
    edit: tuple[str, str, str]
    found: str
    profile: Profile = _CALM
    first: int = 0


def applied(mutant: Mutant) -> AbstractContextManager[None]:
    function, old, new = mutant.edit
    return texts.applied(texts.Mutant(mutant.name, function, ((old, new),)))


def hunt(mutant: Mutant, *, seeds_max: int) -> Outcome:
    """The first run that has the expected violation, or else the last."""
    with applied(mutant):
        for seed in range(mutant.first, mutant.first + seeds_max):
            outcome = run_seed(seed, profile=mutant.profile)
            if mutant.found in outcome.violation:
                break
    return outcome


_CORE: Final = "workflow.engine."
_RUN: Final = "coordinator.workflows.runs."

MUTANTS: Final = (
    Mutant(
        "one success meets allSucceeded",
        (_CORE + "tokens.joins:triggered", "succeeded == len(states)", "succeeded"),
        "starts against its trigger rule",
        first=4,
    ),
    Mutant(
        "a trigger rule does not wait for running steps",
        (_CORE + "tokens.joins:triggered", "(None, StepState.RUNNING)", "(None,)"),
        "skipped too soon",
        first=1,
    ),
    Mutant(
        "the job of a sleeping attempt is removed",
        ("coordinator.workflows.jobs.plan:plan", " and attempt not in surviving", ""),
        "is discarded, though nothing has finished",
        SLEEPERS,
        first=1,
    ),
    Mutant(
        "an early job is kept for whichever step gets its token",
        (
            "coordinator.workflows.jobs.early:plan",
            "is_crowded or _is_overdue(job, now_ms):\n            yield Remove(name)",
            "is_crowded or _is_overdue(job, now_ms):\n            yield Annotate(name, {})",
        ),
        "runs another step",
        replace(_CALM, early_starts=True, start_pause_s=10.0),
    ),
    Mutant(
        "the result of a woken attempt is refused",
        (_CORE + "transitions.handlers:complete", ", any_attempt=True", ""),
        "of the woken attempt",
        SLEEPERS,
        first=1,
    ),
    Mutant(
        "the result of a woken attempt leaves its replacement running",
        (
            _CORE + "transitions.handlers:complete",
            "    token = draft.update(token, settled=",
            "    if not current and token.survivors:\n        draft.update(token, survivors=())\n        return\n"
            "    token = draft.update(token, settled=",
        ),
        "a step completes twice",
        SLEEPERS,
        first=1,
    ),
    Mutant(
        "a parallel join does not wait",
        (_CORE + "tokens.joins:joined", "return []\n    # BPMN", "missing = []\n    # BPMN"),
        "a join passes without",
        _BPMN,
    ),
    Mutant(
        "an inclusive join does not wait",
        (_CORE + "tokens.joins:joined", "siblings if missing else ()", "()"),
        "a join passes without",
    ),
    Mutant(
        "a rerun repeats finished items",
        (_CORE + "tokens.repetition:_fan_out", "done >> body.count", "0"),
        "an item that has succeeded runs again",
        _OPERATED,
        first=1,
    ),
    Mutant(
        "a failed run leaves out its exit steps",
        (_CORE + "tokens.outcomes:end_run", "if ending is None and", "if ending is None and not failure and"),
        "without its exit steps",
    ),
    Mutant(
        "apply leaves a migrated run on its old version",
        (_RUN + "apply:_change_run", "before is not None and change.migrated", "False"),
        "a run has two versions",
        _OPERATED,
        first=2,
    ),
    Mutant(
        "a retry is not counted",
        (_CORE + "tokens.outcomes:fail_attempt", "token.retries - 1", "token.retries"),
        "retried too often",
    ),
    Mutant(
        "the last retry is left out",
        (_CORE + "tokens.outcomes:may_retry", "token.retries > 0", "token.retries > 1"),
        "gives up with retries left",
    ),
    Mutant(
        "the backoff does not grow",
        (_CORE + "tokens.outcomes:backoff_ms", "min(failures - 1, 64)", "0"),
        "before its backoff",
    ),
    Mutant(
        "a tick fires timers that are not due",
        (_CORE + "transitions.handlers:tick", "is_due(time_ms, draft.now_ms)", "is_due(time_ms, draft.now_ms + 5000)"),
        "a timer fires early",
    ),
    Mutant(
        "a timeout does not wake its run",
        (_CORE + "tokens.draft:RunDraft.finish", "(token.due_ms, token.deadline_ms)", "(token.due_ms,)"),
        "a timer would be",
    ),
    Mutant(
        "the index keeps a timer that has moved",
        (_RUN + "index:RunIndex._set_timer", "wake_ms != before_ms", "not before_ms"),
        "a timer is dropped",
    ),
    Mutant(
        "apply ignores the revision of a run",
        (_RUN + "apply:_expects", "change.expected_revision in (ANY_REVISION, run.revision)", "True"),
        "is overwritten",
        _RACES,
        first=20,
    ),
    Mutant(
        "a guard ignores changes since the lookup",
        (_RUN + "transaction:Transaction.guard", "raise Outdated", "pass"),
        "a start key gives two runs",
        _RACES,
    ),
    Mutant(
        "a pool forgets its running tasks",
        ("coordinator.workflows.triggers.pools:used_slots", "return used", "return 0"),
        "a pool is exceeded",
        _PIPELINES,
    ),
    Mutant(
        "a change of a dataset wakes nobody",
        ("coordinator.workflows.triggers.catalog:Catalog._on_dataset", "if records.CONSUMED in", "if None in"),
        "is stuck",
        _PIPELINES,
    ),
    Mutant(
        "one dataset completes a partition",
        ("coordinator.workflows.triggers.data.partitions:_arrive", "complete.issuperset", "complete.intersection"),
        "too early or twice",
        _PIPELINES,
    ),
    Mutant(
        "a rerun forgets the files of finished items",
        (_RUN + "inputs:files_of", "dict(parts[earlier[-1]])", "{}"),
        "a job gets wrong files",
        _DATAFLOW,
    ),
    Mutant(
        "a large list lacks the items from before a rerun",
        (_CORE + "tokens.items:reference", "(*tally.earlier, body.id)", "(body.id,)"),
        "a job gets wrong outputs",
        _DATAFLOW,
    ),
    Mutant(
        "a pause loses the intervals of a DAG",
        ("coordinator.workflows.triggers.schedules:set_paused", "dag_schedules.keeps_cursor(current)", "False"),
        "is stuck",
        _DAGS,
    ),
    Mutant(
        "a step gets one attempt more than its limit",
        ("coordinator.workflows.triggers.pools:_Limits.allow", "< pool.step_limit", "<= pool.step_limit"),
        "exceeds max",
        _DAGS,
    ),
    Mutant(
        "a data interval follows the clock instead of the date",
        (
            _RUN + "starts:start",
            "_interval_ms(version, date_ms)",
            "_interval_ms(version, transaction.now_ms)",
        ),
        "a wrong data interval",
        _DATAFLOW,
    ),
    Mutant(
        "a rerun has no event",
        (_RUN + "summaries:events", "in _EVENTS:", "in _EVENTS.keys() - {Type.RUN_RERUN}:"),
        "has wrong events",
        _DATAFLOW,
    ),
    Mutant(
        "each change reports a wait again",
        (_RUN + "summaries:_new_waits", "old.status is token.status", "False"),
        "a wait is reported twice",
        first=2,
    ),
    Mutant(
        "a mark stops the teardowns",
        (_CORE + "transitions.marking:mark", "with_teardowns and", "False and"),
        "a teardown is wrong",
        _DAGS,
        first=4,
    ),
    Mutant(
        "a namespace may take all live runs",
        (_RUN + "admission:refusal", "own=use.own_runs", "own=0"),
        "has taken all live runs",
        _NEIGHBOURS,
    ),
    Mutant(
        "coordinators count a quota apart",
        (_RUN + "transaction:Transaction.admit", 'self.record("", name)', "pass"),
        "a quota of 4 runs is exceeded",
        _NEIGHBOURS,
    ),
)


def main() -> int:
    missed = 0
    for mutant in MUTANTS:
        if sys.argv[1:] and not any(word in mutant.name for word in sys.argv[1:]):
            continue
        outcome = hunt(replace(mutant, first=0), seeds_max=30)
        caught = mutant.found in outcome.violation
        missed += not caught
        verdict = f"seed {outcome.seed}" if caught else "NOT CAUGHT"
        print(f"{mutant.name}: {verdict}: {outcome.violation[:200]}", flush=True)
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
