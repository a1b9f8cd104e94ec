"""Starts the work that accompanies a step, such as a notification or a lineage event."""

from __future__ import annotations

from typing import Final

from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model.graph import Node
from cloudless.workflow.engine.model.history import Type
from cloudless.workflow.engine.model.run import INPUT, ROOT_TOKEN, Failure, Role, Stage, Token, step_key
from cloudless.workflow.engine.tokens.draft import Blocked, RunDraft
from cloudless.workflow.engine.tokens.variables import Scope
from cloudless.workflow.engine.values import json_values

CHECKS = "checks"  # a value of a token: the outcome of its checks
UNDELIVERED_MAX: Final = 10
_MESSAGE_CHARS_MAX: Final = 300  # in the header, which every change of the run writes


def error_json(failure: Failure | None) -> str | None:
    """Returns the failure's code, message and step as JSON text, or None without a failure."""
    if failure is None:
        return None
    return json_values.encode({"code": failure.code, "message": failure.message, "step": failure.node})


def fire(draft: RunDraft, token: Token, event: str, failure: Failure | None = None) -> None:
    """Starts the node's hooks for an event. `offered` concerns each task and item; the others, the whole step."""
    if token.role in (Role.WATCH, Role.HOOK) or (token.role is Role.ITEM and event != "offered"):
        return
    if token.id == ROOT_TOKEN and draft.hidden_entry:
        return
    for hook in draft.node(token).hooks:
        if event in hook.on:
            try:
                _start(
                    draft, draft.graph.nodes[hook.node], Scope(draft, token, event=_fact(draft, token, event, failure))
                )
            except Blocked as blocked:
                failed(draft, token, draft.graph.nodes[hook.node], blocked.failure)


def failed(draft: RunDraft, token: Token, hook: Node, cause: Failure) -> None:
    """Records an abandoned hook. A notification's node id begins with its step's id."""
    failure = Failure(cause.code, cause.message[:_MESSAGE_CHARS_MAX], node=hook.id.rpartition(":")[0])
    draft.record(Type.HOOK_FAILED, token, error=error_json(failure))
    others = [earlier for earlier in draft.header.undelivered if earlier.node != failure.node]
    draft.set_header(warnings=draft.header.warnings + 1, undelivered=(*others, failure)[-UNDELIVERED_MAX:])


def _start(draft: RunDraft, node: Node, scope: Scope) -> None:
    """Spawns a hook's token with its evaluated task type and input, or raises Blocked at the limit."""
    assert node.work is not None
    # A cancellation fires the hooks of all steps at once, and must still fit into one log entry.
    if draft.hooks >= limits.HOOKS_MAX or draft.written_bytes > limits.CHANGE_BYTES_MAX // 2:
        raise Blocked("TooManyHooks", "too many notifications and events are waiting to be sent")
    task_type, text = scope.name(node.work.type, "task type"), scope.json(node.work.input, "input")
    draft.require_room([(0, INPUT, text)])
    token = draft.spawn(node.id, 0, role=Role.HOOK, stage=Stage.ATTEMPT, task_type=task_type)
    draft.update(token, visit=token.id, retries=node.retry.max_retries)
    draft.put(token.id, INPUT, text)


def _fact(draft: RunDraft, token: Token, event: str, failure: Failure | None) -> dict[str, object]:
    """Returns the `event` object that a hook's expressions read."""
    node = draft.node(token)
    return {
        "type": event,
        "step": node.id,
        "key": step_key(draft.origin, token),
        "token": token.id,
        "timeMs": draft.now_ms,
        "sinceMs": token.since_ms,
        "deadlineMs": token.deadline_ms,
        "assignees": [token.holder] if token.holder else list(token.candidates),
        "reads": list(node.reads),
        "writes": list(node.writes),
        "checks": json_values.decode(draft.values(token.id).get(CHECKS, json_values.NULL)),
        "error": json_values.decode(error_json(failure) or json_values.NULL),
    }
