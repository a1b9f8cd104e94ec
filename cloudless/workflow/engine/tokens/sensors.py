"""Implements sensors: tasks that are repeated until they are ready. Between attempts a sensor is only a timer."""

from __future__ import annotations

from typing import Final

from cloudless.workflow.engine.model.graph import Node, Sensor
from cloudless.workflow.engine.model.run import CHECKPOINT, Failure, Status, Token
from cloudless.workflow.engine.tokens import outcomes
from cloudless.workflow.engine.tokens.draft import Blocked, RunDraft
from cloudless.workflow.engine.tokens.variables import Scope
from cloudless.workflow.engine.values import json_values, large

NOT_READY: Final = "NotReady"
EVERY_MS_MIN: Final = 1000


def rejection(draft: RunDraft, token: Token, output: str) -> Failure | None:
    """Returns why an attempt's output does not end the sensor's step, or None if it does."""
    sensor = draft.node(token).sensor
    if sensor is None or sensor.until is None:
        return None
    try:
        ready = Scope(draft, token, output=large.decode(output)).holds(sensor.until, "sensor.until")
    except Blocked as cause:
        return cause.failure
    return None if ready else Failure(NOT_READY, f"waiting until {sensor.until.text}")


def keep_checkpoint(draft: RunDraft, token: Token, payload: str) -> bool:
    """Keeps the payload's checkpoint for the next attempt. Returns False, after an incident, if it does not fit."""
    match json_values.decode(payload):
        case {"error": {"checkpoint": checkpoint}}:
            text = json_values.encode(checkpoint)
            try:
                draft.require_room([(token.id, CHECKPOINT, text)])
            except Blocked as cause:
                outcomes.blocked(draft, token, cause)
                return False
            draft.put(token.id, CHECKPOINT, text)
    return True


def wait(draft: RunDraft, token: Token, sensor: Sensor, failure: Failure, delay_ms: int | None) -> None:
    """Schedules the next attempt, which uses no retry. The last one is at the sensor's timeout."""
    end_ms = token.since_ms + sensor.timeout_ms
    if draft.now_ms >= end_ms:
        message = f"it was not ready within {sensor.timeout_ms / 1000:g} s: {failure.message}".removesuffix(": ")
        outcomes.fail_attempt(draft, token, Failure("SensorTimeout", message, business=True))
        return
    due_ms = min(draft.now_ms + max(delay_ms or sensor.every_ms, EVERY_MS_MIN), end_ms)
    draft.update(outcomes.stop_attempt(draft, token), status=Status.BACKOFF, due_ms=due_ms, failure=failure)


def is_waiting(node: Node, token: Token) -> bool:
    """Returns whether a sensor's token is waiting between attempts after a not-ready result."""
    not_ready = token.failure is not None and token.failure.code == NOT_READY
    return not_ready and node.sensor is not None and token.status is Status.BACKOFF
