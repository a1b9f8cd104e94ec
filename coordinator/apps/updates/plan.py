"""Plans the next log entry for the updates of one app: a step, the schedule, or the retention of snapshots."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from cloudless.coordinator.apps.updates import advancing, starting, volumes
from cloudless.coordinator.apps.updates.draft import TEXT_MAX, Draft
from cloudless.coordinator.volumes.core.inventory import is_available
from cloudless.coordinator.workloads.core.reconcile.replica_groups import AHEAD_MS
from cloudless.core.model import Severity
from cloudless.core.replacing import replace
from cloudless.core.spec import Schedule
from cloudless.core.syntax import cron
from cloudless.resources.app.updates import AppUpdate, AppUpdatePhase

ACTOR: Final = "system/updates"
_ABANDONED: Final = (
    AppUpdatePhase.REVERTING,
    AppUpdatePhase.RESTORING,
    AppUpdatePhase.RECOVERING,
    AppUpdatePhase.ROLLED_BACK,
    AppUpdatePhase.ABORTED,
)
_RECENT_MS: Final = 60_000  # enough for an election
_UNAVAILABLE_POLL_MS: Final = 60_000  # the return of a volume marks no app


class Question(NamedTuple):
    """What the planner needs from the nodes. An answer is valid only for an equal question."""

    revision: int  # of the app
    update_id: int = 0  # pull the images of this update
    scheduled_until_ms: int = 0  # or look for new images


@dataclass(frozen=True, slots=True)
class Answer:
    digests: Mapping[str, str] = field(default_factory=dict)
    problems: Mapping[str, str] = field(default_factory=dict)  # by reference
    refusal: str = ""  # why the app must not be updated


def question_of(draft: Draft) -> Question | None:
    stored, policy, deadlines = draft.stored, draft.policy, draft.deadlines
    if stored.running is not None:
        is_pulling = stored.running.phase is AppUpdatePhase.PULLING
        return Question(draft.app.current.number, stored.running.id) if is_pulling else None
    if not policy.schedule or not _is_counting(draft):
        return None
    due_ms = cron.next_due(Schedule(cron=policy.schedule, time_zone=policy.time_zone), stored.scheduled_until_ms)
    is_due = due_ms is not None and deadlines.passed(due_ms)
    return Question(draft.app.current.number, 0, stored.scheduled_until_ms) if is_due else None


def just_abandoned(draft: Draft, now_ms: int) -> AppUpdate | None:
    """The latest update, if it has just given up its new images."""
    update = draft.stored.running or next(reversed(draft.stored.updates), None)
    return update if update and update.phase in _ABANDONED and now_ms < update.phase_since_ms + _RECENT_MS else None


def plan(draft: Draft, answer: Answer | None, *, leading_since_ms: int) -> None:
    """`answer` is that to `question_of`; None while there is none."""
    if draft.stored.running is None:
        starting.blame_rolled_back(draft)
    if draft.stored.running is not None:
        problems = None if answer is None else answer.problems
        advancing.advance(draft, pull_problems=problems, leading_since_ms=leading_since_ms)
    elif answer is not None:
        _scheduled(draft, answer)
    else:
        if not _is_counting(draft):
            _count_from_now(draft)
        starting.forget_outdated(draft)
        if draft.stored.updates:
            _prune(draft)


def _prune(draft: Draft) -> None:
    for each in volumes.expired_snapshots(draft.state, draft.app):
        draft.delete_snapshot(each.metadata.name)
    if not all(is_available(draft.state, each) for each in volumes.written_volumes(draft.state, draft.app)):
        draft.deadlines.passed(draft.deadlines.now_ms + _UNAVAILABLE_POLL_MS)


def _schedule_of(draft: Draft) -> str:
    return f"{draft.policy.schedule} {draft.policy.time_zone}".strip()


def _is_counting(draft: Draft) -> bool:
    """A new or changed schedule counts from now, so that it is not due at once."""
    stored = draft.stored
    return stored.schedule == _schedule_of(draft) and stored.scheduled_until_ms <= draft.deadlines.now_ms + AHEAD_MS


def _count_from_now(draft: Draft) -> None:
    schedule = _schedule_of(draft)
    until_ms = draft.deadlines.now_ms if schedule else 0
    draft.stored = replace(draft.stored, schedule=schedule, scheduled_until_ms=until_ms, obstacle="")


def _scheduled(draft: Draft, answer: Answer) -> None:
    """Several checks that were missed become one."""
    before = draft.stored.obstacle
    _count_from_now(draft)
    if answer.digests or not answer.refusal:
        starting.record_check(draft, starting.Found(answer.digests, answer.problems))
    why = answer.refusal
    if not why and draft.stored.available and not draft.policy.report_only:
        why = _begin(draft, answer)
    if why and why[:TEXT_MAX] != before:
        draft.emit("update_skipped", f"the scheduled update was skipped: {why}", Severity.WARNING)
    draft.stored = replace(draft.stored, obstacle=why[:TEXT_MAX])


def _begin(draft: Draft, answer: Answer) -> str:
    """Returns why it does not. An app's images are released together, so the schedule takes all or none."""
    for each in draft.stored.available:
        if each.after in draft.stored.failed_digests:
            return f"the new {each.reference} has failed or was rolled back before"
        if each.after == draft.app.current.images.get(each.reference):  # as after `rollout undo` of one workload
            return f"a workload was given another {each.reference} by hand"
    if problems := [each for each in answer.problems.items() if each[0] in draft.app.current.images]:
        return "cannot check {}: {}".format(*min(problems))
    try:
        starting.begin(draft, actor=ACTOR, restore_data=draft.policy.restore_data)
    except starting.UpdateImpossible as error:
        return error.why
    return ""
