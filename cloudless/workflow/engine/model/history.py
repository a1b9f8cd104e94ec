"""Defines the records of what happened to a run. They are kept on disk, and no decision of `advance` needs them."""

from __future__ import annotations

from enum import StrEnum

from cloudless.core.quick import quick_frozen


class Type(StrEnum):
    """Names the kinds of records. The comments name the fields of `detail`. A record about a repeated node has `role`
    too: body or item."""

    RUN_QUEUED = "run.queued"
    RUN_STARTED = "run.started"
    RUN_SUCCEEDED = "run.succeeded"
    RUN_FAILED = "run.failed"  # error
    RUN_CANCELLED = "run.cancelled"  # error
    RUN_RERUN = "run.rerun"  # nodes
    RUN_MOVED = "run.moved"  # cancelled, started
    RUN_MIGRATED = "run.migrated"  # source, target: generations
    STEP_STARTED = "step.started"  # key
    STEP_SUCCEEDED = "step.succeeded"  # output, and error if one was caught
    STEP_FAILED = "step.failed"  # error
    STEP_SKIPPED = "step.skipped"  # state: skipped or upstreamFailed
    STEP_CANCELLED = "step.cancelled"  # countsAs: see `marking`. A step may be cancelled before its start.
    ITEMS_KEPT = "items.kept"  # count, tokens: the earlier bodies whose finished items a rerun does not repeat
    ATTEMPT_STARTED = "attempt.started"  # type; for a human task, holder and candidates
    ATTEMPT_SUCCEEDED = "attempt.succeeded"  # holder, info; the attempt whose result counts
    ATTEMPT_FAILED = "attempt.failed"  # holder, info, error
    ATTEMPT_LOST = "attempt.lost"  # holder, info, error
    TASK_ASSIGNED = "task.assigned"  # holder
    CHILD_STARTED = "child.started"  # run
    MESSAGE_RECEIVED = "message.received"  # name, key
    CHECKS_EVALUATED = "checks.evaluated"  # passed, warned, failed: the names of checks
    INCIDENT_RAISED = "incident.raised"  # error
    INCIDENT_RESOLVED = "incident.resolved"  # action, incident
    VARIABLES_SET = "variables.set"  # names
    HOOK_FAILED = "hook.failed"  # error, whose step is empty for a lineage event


@quick_frozen
class HistoryRecord:
    sequence: int = 0  # from 1 in each run
    time_ms: int = 0
    type: str = ""
    node: str = ""
    token: int = 0
    parent: int = 0  # the token's
    index: int = 0  # of an item
    attempt: int = 0
    since_ms: int = 0  # when the attempt began, in a record of an attempt; else when the step did
    actor: str = ""  # of the event that led to it; empty: the engine
    detail: str = ""  # a JSON object, or empty
