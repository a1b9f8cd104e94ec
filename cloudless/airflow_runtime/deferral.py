"""Runs the trigger of a deferred task in the task's own container."""

from __future__ import annotations

import asyncio
import importlib
import traceback
from typing import Any

from airflow.sdk import serde
from airflow.sdk.bases.operator import TRIGGER_FAIL_REPR, TriggerFailureReason


def resume(deferred: Any, ti: Any) -> str | None:
    """Waits for the trigger's event, and prepares `ti` to continue. Returns a state if the event ends the task."""
    server = ti._ti_context_from_server
    timeout_s = deferred.trigger_timeout.total_seconds() if deferred.trigger_timeout else None
    try:
        event = asyncio.run(asyncio.wait_for(_first_event(deferred, ti), timeout_s))
    except Exception as error:  # the operator decides what a failed trigger means
        expired = isinstance(error, TimeoutError)
        reason = TriggerFailureReason.TRIGGER_TIMEOUT if expired else TriggerFailureReason.TRIGGER_FAILURE
        server.next_method = TRIGGER_FAIL_REPR
        server.next_kwargs = {"error": reason.value, "traceback": traceback.format_exception(error)}
        return None
    if hasattr(event, "task_instance_state"):
        for key, value in (event.xcoms or {}).items():
            ti.xcom_push(key, value)
        return str(event.task_instance_state.value)
    server.next_method = deferred.next_method
    server.next_kwargs = {**(deferred.next_kwargs or {}), "event": serde.serialize(event.payload)}
    return None


async def _first_event(deferred: Any, ti: Any) -> Any:
    module, _, name = deferred.classpath.rpartition(".")
    trigger = getattr(importlib.import_module(module), name)(**serde.deserialize(deferred.trigger_kwargs))
    trigger.task_instance = ti
    try:
        return await anext(trigger.run())
    finally:
        await trigger.cleanup()
