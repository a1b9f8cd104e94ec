"""Plans the next log entry for the updates of one app: a step, or the schedule."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from cloudless.coordinator.apps.updates import advancing, starting
from cloudless.coordinator.apps.updates.draft import TEXT_MAX, Draft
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


class Question(NamedTuple):
    """Describes what the planner needs from the nodes. An answer is valid only for an equal question."""

    revision: int  # of the app
    update_id: int = 0  # pull the images of this update
    scheduled_until_ms: int = 0  # or look for new images


@dataclass(frozen=True, slots=True)
class Answer:
    digests: Mapping[str, str] = field(default_factory=dict)
    problems: Mapping[str, str] = field(default_factory=dict)  # by reference
    refusal: str = ""  # why the app must not be updated


def question_of(draft: Draft) -> Question | None:
    """Returns what the nodes must do now, a pull for the running update or a scheduled check, or None."""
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
    """Returns the latest update if it has just given up its new images, or else None."""
    update = draft.stored.running or next(reversed(draft.stored.updates), None)
    return update if update and update.phase in _ABANDONED and now_ms < update.phase_since_ms + _RECENT_MS else None


def plan(draft: Draft, answer: Answer | None, *, leading_since_ms: int) -> None:
    """Plans the app's next step in `draft`. `answer` is that to `question_of`; None while there is none."""
    if draft.stored.running is None:
        starting.blame_rolled_back(draft)
    if draft.stored.running is not None:
        problems = None if answer is None else answer.problems
        advancing.advance(draft, pull_problems=problems, leading_since_ms=leading_since_ms)
    elif answer is not None:
        _scheduled(draft, answer)
    else:
        if not _is_counting(draft):
            _restart_schedule(draft)
        starting.forget_outdated(draft)


def _schedule_of(draft: Draft) -> str:
    return f"{draft.policy.schedule} {draft.policy.time_zone}".strip()


def _is_counting(draft: Draft) -> bool:
    """Returns whether the stored schedule is current. A new or changed one counts from now, so it is not due at
    once."""
    stored = draft.stored
    return stored.schedule == _schedule_of(draft) and stored.scheduled_until_ms <= draft.deadlines.now_ms + AHEAD_MS


def _restart_schedule(draft: Draft) -> None:
    """Stores the policy's current schedule, counted from now, and clears the obstacle."""
    schedule = _schedule_of(draft)
    until_ms = draft.deadlines.now_ms if schedule else 0
    draft.stored = replace(draft.stored, schedule=schedule, scheduled_until_ms=until_ms, obstacle="")


def _scheduled(draft: Draft, answer: Answer) -> None:
    """Records a scheduled check, and begins an update or reports why not. Several missed checks become one."""
    before = draft.stored.obstacle
    _restart_schedule(draft)
    if answer.digests or not answer.refusal:
        starting.record_check(draft, starting.Found(answer.digests, answer.problems))
    why = answer.refusal
    if not why and draft.stored.available and not draft.policy.report_only:
        why = _begin(draft, answer)
    if why and why[:TEXT_MAX] != before:
        draft.emit("update_skipped", f"the scheduled update was skipped: {why}", Severity.WARNING)
    draft.stored = replace(draft.stored, obstacle=why[:TEXT_MAX])


def _begin(draft: Draft, answer: Answer) -> str:
    """Begins the scheduled update, or returns why not. An app's images are released together, so it takes all or
    none."""
    for image in draft.stored.available:
        if image.after in draft.stored.failed_digests:
            return f"the new {image.reference} has failed or was rolled back before"
        if image.after == draft.app.current.images.get(image.reference):  # as after `rollout undo` of one workload
            return f"a workload was given another {image.reference} by hand"
    if problems := [problem for problem in answer.problems.items() if problem[0] in draft.app.current.images]:
        return "cannot check {}: {}".format(*min(problems))
    try:
        starting.begin(draft, actor=ACTOR, restore_data=draft.policy.restore_data)
    except starting.UpdateImpossible as error:
        return error.why
    return ""
