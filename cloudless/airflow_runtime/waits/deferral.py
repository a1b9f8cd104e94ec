"""Runs the trigger of a deferred task. While the trigger sleeps, the task has no container.

Airflow may restart a trigger at any time. Here that happens at each sleep, so a trigger that counts its polls or times
itself would never end. It shows by the numbers in its variables, and stays in its container.
"""

from __future__ import annotations

import asyncio
import importlib
import itertools
import math
import sys
import time
import traceback
from datetime import date
from typing import Any

from airflow.sdk import serde
from airflow.sdk._shared.secrets_masker import redact
from airflow.sdk.bases.operator import TRIGGER_FAIL_REPR, TriggerFailureReason

from .waiting import HOLD_S, Wait

_TIMER = "airflow.providers.standard.triggers.temporal.DateTimeTrigger"
_sleep = asyncio.sleep
_abandoned: list[Any] = []  # never cancelled or collected: some triggers would stop the remote job that they watch


def record(message: Any) -> dict[str, object]:
    """Returns the fields of a task's deferral message that a later container needs, with its deadline."""
    timeout = message.trigger_timeout
    fields = {name: getattr(message, name) for name in ("classpath", "trigger_kwargs", "next_method", "next_kwargs")}
    return fields | {"deadline": time.time() + timeout.total_seconds() if timeout else None}


def resume(deferred: dict[str, Any], ti: Any, wait: Wait, xcom: dict[str, Any]) -> str | None:
    """Prepares `ti` to continue with the trigger's event. Returns a state if it ends instead, or stays `deferred`."""
    server = ti._ti_context_from_server
    try:
        event = _Watch(deferred, wait, xcom).event(ti)
    except Exception as error:  # the operator decides what a failed trigger means
        expired = isinstance(error, TimeoutError)
        reason = TriggerFailureReason.TRIGGER_TIMEOUT if expired else TriggerFailureReason.TRIGGER_FAILURE
        server.next_method = TRIGGER_FAIL_REPR
        server.next_kwargs = {"error": reason.value, "traceback": traceback.format_exception(error)}
        return None
    if wait.is_leaving:
        return "deferred"
    if hasattr(event, "task_instance_state"):
        for key, value in (event.xcoms or {}).items():
            ti.xcom_push(key, value)
        return str(event.task_instance_state.value)
    server.next_method = deferred["next_method"]
    server.next_kwargs = {**(deferred["next_kwargs"] or {}), "event": serde.serialize(event.payload)}
    return None


class _Watch:
    def __init__(self, deferred: dict[str, Any], wait: Wait, xcom: dict[str, object]) -> None:
        self._deferred, self._wait, self._xcom = deferred, wait, xcom
        self._deadline: float = deferred["deadline"] or math.inf
        self._position: dict[str, str] | None = deferred.get("position")  # at the trigger's first sleep
        self._has_slept: bool = deferred.get("slept", False)  # between the last container and this one
        arguments = [deferred["trigger_kwargs"], deferred["next_kwargs"]]
        self._stays = redact(arguments, max_depth=32) != arguments  # a checkpoint is not encrypted
        self._loop = asyncio.new_event_loop()

    def event(self, ti: Any) -> Any:
        """Runs the trigger, and returns its first event, or None if the task leaves its container."""
        module, _, name = self._deferred["classpath"].rpartition(".")
        arguments = serde.deserialize(self._deferred["trigger_kwargs"])
        self._trigger = getattr(importlib.import_module(module), name)(**arguments)
        self._trigger.task_instance = ti
        if self._deferred["classpath"] == _TIMER:
            due = self._trigger.moment.timestamp()
            if min(due, self._deadline) > time.time() + HOLD_S and self._leave(due, slept=due <= self._deadline):
                return None
            self._stays = True
        # What was due before the deadline still counts if this container has started late.
        left_s = max(self._deadline - time.time(), HOLD_S if self._has_slept else 0)
        task = self._loop.create_task(asyncio.wait_for(self._first_event(), None if left_s == math.inf else left_s))
        task.add_done_callback(lambda _: self._loop.stop())
        asyncio.sleep = self._sleep
        try:
            self._loop.run_forever()
        finally:
            asyncio.sleep = _sleep
        _abandoned.append((self, task))
        return None if self._wait.is_leaving else task.result()

    async def _first_event(self) -> object:
        """Runs the trigger until its first event and returns that, always cleaning the trigger up."""
        try:
            return await anext(self._trigger.run())
        finally:
            self._stays = True
            await self._trigger.cleanup()

    def _leave(self, due: float, *, slept: bool) -> bool:
        """Tries to leave the container until `due`, with the trigger's state saved. Returns whether it does."""
        deferred = self._deferred | {"position": self._position, "slept": slept}
        return not self._stays and self._wait.leave(min(due, self._deadline), deferred=deferred, xcom=self._xcom)

    async def _sleep(self, delay: float, result: Any = None) -> Any:
        """Replaces `asyncio.sleep`: leaves the container for a long sleep, and skips the one that has passed
        meanwhile."""
        if delay > 0 and not self._stays and (position := self._position_of(sys._getframe(1))):
            self._position = self._position or position
            self._stays = not self._position.items() <= position.items()
            if self._has_slept and not self._stays:
                self._has_slept = False
                return result
            is_long = not self._wait.is_short(delay) and self._deadline > time.time() + HOLD_S
            if is_long and self._leave(self._wait.next_look(delay), slept=time.time() + delay <= self._deadline):
                self._loop.stop()
                delay = math.inf
        return await _sleep(delay, result)

    def _position_of(self, caller: Any) -> dict[str, str]:
        """Returns the lines, numbers and times in the sleeping trigger's frames. Empty if another coroutine sleeps."""
        stack = [frame for frame, _ in traceback.walk_stack(caller)]
        frames = list(itertools.takewhile(lambda frame: frame.f_code is not _Watch._first_event.__code__, stack))
        scopes = [vars(self._trigger), *({**frame.f_locals, "": frame.f_lineno} for frame in frames)]
        return {
            f"{depth}.{name}": str(len(value) if isinstance(value, list | set) else value)
            for depth, scope in enumerate(scopes if len(frames) < len(stack) else ())
            for name, value in scope.items()
            if isinstance(value, int | float | date | list | set)
        }
