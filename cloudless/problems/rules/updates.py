"""Finds problems with the updates of apps."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cloudless.api.v1 import app_update_pb2 as pb
from cloudless.problems.model import Facts, Problem, Severity
from cloudless.resources.app.updates import TIMEOUT_MS, activity, is_running

if TYPE_CHECKING:
    from cloudless.api.v1 import app_pb2

_GOING_BACK: Final = (pb.APP_UPDATE_PHASE_REVERTING, pb.APP_UPDATE_PHASE_RESTORING)  # the app is stopped
_STOPPED_MS: Final = 300_000
_SLOW_MS: Final = 3_600_000  # beyond the timeout
_FAILURE_SHOWN_MS: Final = 7 * 86_400_000


def problems(facts: Facts) -> Iterator[Problem]:
    for app in facts.apps:
        namespace, name = app.metadata.namespace, app.metadata.name
        for severity, reason, cause, step in _of_app(app, facts.now_ms):
            step = step.format(f"{name} -n {namespace}")
            yield Problem(severity, "app", name, reason, " ".join(cause.split()), step, namespace)


def _of_app(app: app_pb2.App, now_ms: int) -> Iterator[tuple[Severity, str, str, str]]:
    """Yields at most one (severity, reason, cause, step) for a slow, failed, skipped or due update."""
    state, describe = app.update, "see `cloudlessctl describe app {}`"
    last = state.updates[-1] if state.updates else pb.AppUpdate(phase=pb.APP_UPDATE_PHASE_SUCCEEDED)
    age_ms = now_ms - last.phase_since_ms
    if is_running(last):
        is_down = last.phase in _GOING_BACK
        is_stuck = is_down and " is retried" in last.message
        if is_stuck or age_ms > (_STOPPED_MS if is_down else (app.spec.updates.timeout_ms or TIMEOUT_MS) + _SLOW_MS):
            step = "it continues when it can; to end it: `cloudlessctl app update {} --cancel`"
            yield Severity.ERROR if is_down else Severity.WARNING, "UpdateWaiting", activity(last), step
        return
    # A later revision is the user's answer to a failure.
    was_asked = last.undoes or last.undoes_revision or last.restores
    is_recent = age_ms < _FAILURE_SHOWN_MS and all(
        revision.created_at_ms <= last.phase_since_ms for revision in app.history
    )
    if last.phase == pb.APP_UPDATE_PHASE_FAILED and is_recent and app.status.phase not in ("Running", "Sleeping"):
        yield Severity.ERROR, "UpdateFailed", last.message, describe
    elif last.phase != pb.APP_UPDATE_PHASE_SUCCEEDED and not was_asked and is_recent:
        yield Severity.WARNING, "UpdateFailed", last.message, describe
    elif state.obstacle:
        yield Severity.WARNING, "UpdateSkipped", f"the scheduled update was skipped: {state.obstacle}", describe
    elif state.available and app.spec.updates.report_only:
        cause = f"has new images: {', '.join(image.reference for image in state.available)}"
        yield Severity.WARNING, "UpdateAvailable", cause, "`cloudlessctl app update {}`"
    elif state.unchecked and app.spec.updates.schedule:
        yield (
            Severity.WARNING,
            "UpdateCheckFailed",
            "cannot check {}: {}".format(*min(state.unchecked.items())),
            describe,
        )
