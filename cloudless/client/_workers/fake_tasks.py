"""Provides `FakeTasks`, which runs a worker's handlers in a test, without a fabric."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Literal

from cloudless.api.v1 import task_pb2
from cloudless.client._run_records import from_json
from cloudless.client._workers import handlers as _handlers
from cloudless.client._workers.handlers import Task
from cloudless.client._workers.worker import BaseWorker
from cloudless.errors import NotFound, ResourceExhausted
from cloudless.workflow.engine.values import json_values

_ATTEMPTS_MAX = 1000  # a handler can grant itself retries without end


@dataclass(frozen=True, slots=True)
class TaskOutcome:
    """Holds the outcome of a task as its step would see it. For a business error, `output` is the payload."""

    state: Literal["succeeded", "failed", "business_error"]
    attempts: int
    output: Any = None
    code: str = ""
    message: str = ""


class FakeTasks:
    """Runs a worker's handlers locally. Values pass through JSON with a fabric's limits, and retries start at once."""

    def __init__(self, worker: BaseWorker) -> None:
        self._worker = worker
        self._run_ids = itertools.count(1)

    def run(
        self, type: str, input: Any = None, *, retries: int = 0, key: str = "", headers: Mapping[str, str] | None = None
    ) -> TaskOutcome:
        """Runs the handler on one task, with retries, and returns the outcome; reuse `key` to redeliver."""
        return asyncio.run(self.run_async(type, input, retries=retries, key=key, headers=headers))

    async def run_async(
        self,
        type: str,
        input: object = None,
        *,
        retries: int = 0,
        key: str = "",
        headers: Mapping[str, str] | None = None,
    ) -> TaskOutcome:
        """Does one task to its end like `run`, but on the caller's event loop."""
        subscriptions = self._worker._subscriptions
        if type not in subscriptions:
            raise NotFound(f"the worker has no handler for {type!r}", remedy=f"it has: {', '.join(subscriptions)}")
        text, run_id = json_values.checked(input, "the input"), next(self._run_ids)
        key = key or f"fake-{run_id}/{type}/1"
        for attempt in range(1, _ATTEMPTS_MAX + 1):
            task = Task(type, from_json(text), key, attempt, retries, dict(headers or {}), run_id, "fake", type)
            report = await _handlers.attempt(subscriptions[type].handler, task)
            if isinstance(report, task_pb2.CompleteTaskRequest):
                return TaskOutcome("succeeded", attempt, from_json(report.output_json))
            if report.business:
                return TaskOutcome(
                    "business_error", attempt, from_json(report.payload_json), report.code, report.message
                )
            retries = (report.retries if report.HasField("retries") else retries) - 1
            if retries < 0:
                return TaskOutcome("failed", attempt, None, report.code, report.message)
        raise ResourceExhausted(f"the handler of {type!r} asked for more than {_ATTEMPTS_MAX} attempts")
