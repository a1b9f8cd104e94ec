"""Applies the two limits of an attempt: one while it waits for a node or a worker, and one while it runs."""

from __future__ import annotations

from typing import Final

from cloudless.workflow.engine.model.graph import Executor, Node
from cloudless.workflow.engine.model.run import Failure, Token
from cloudless.workflow.engine.tokens.draft import RunDraft

JOB_WAIT_MS: Final = 3_600_000  # long enough for a busy fabric; a job that can never start still ends
_WAITS_FOR: Final = {
    Executor.JOB: "node",
    Executor.BATCH: "node",
    Executor.WORKER: "worker",
    Executor.BUILTIN: "worker",
}


def _wait_ms(node: Node) -> int:
    """Returns how long an attempt may wait to begin, or 0 if the node's attempts do not wait or have no limit."""
    if node.work is None or node.work.executor not in _WAITS_FOR:
        return 0
    least_ms = JOB_WAIT_MS if node.timeout_ms and node.work.executor is Executor.JOB else 0
    return node.start_timeout_ms or max(node.timeout_ms, least_ms)


def offered(draft: RunDraft, token: Token) -> Token:
    """Sets the deadline of an offered attempt: for its start if it has to wait, and otherwise for its end."""
    if wait_ms := _wait_ms(draft.node(token)):
        return draft.update(token, pending=True, remaining_ms=0, deadline_ms=draft.now_ms + wait_ms)
    return began(draft, token)


def began(draft: RunDraft, token: Token) -> Token:
    """Sets the deadline of an attempt that has begun to run."""
    timeout_ms = draft.node(token).timeout_ms
    since_ms = max(draft.now_ms, token.attempt_ms)  # this clock may be far behind the one that offered the attempt
    return draft.update(token, pending=False, remaining_ms=0, deadline_ms=since_ms + timeout_ms if timeout_ms else 0)


def suspend(draft: RunDraft, token: Token) -> None:
    """Pauses a token's timeout, and stores the time that remains."""
    if token.deadline_ms:
        draft.update(token, deadline_ms=0, remaining_ms=max(1, token.deadline_ms - draft.now_ms))


def resume(draft: RunDraft, token: Token) -> None:
    """Restarts a paused timeout with the time that remained."""
    if token.remaining_ms:
        draft.update(token, deadline_ms=draft.now_ms + token.remaining_ms, remaining_ms=0)


def failure_of(node: Node, token: Token) -> Failure:
    """Returns the Timeout failure for an attempt that did not start or finish in time."""
    message = f"it did not finish within {node.timeout_ms / 1000:g} s"
    if token.pending and node.work is not None:
        waited_s = (token.deadline_ms - token.attempt_ms) / 1000
        message = f"no {_WAITS_FOR[node.work.executor]} started it within {waited_s:g} s; startTimeout sets this limit"
    return Failure("Timeout", message, node=token.node)
