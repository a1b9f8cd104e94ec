"""Defines what a worker's handler gets and may raise, and turns its outcome into a report to the coordinator."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import inspect
import logging
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cache
from typing import Any, Final, TypeAlias

from cloudless.api.v1 import task_pb2
from cloudless.client._calls.steps import milliseconds
from cloudless.errors import InvalidArgument
from cloudless.workflow.engine.limits import MESSAGE_CHARS_MAX, NAME_CHARS_MAX
from cloudless.workflow.engine.values import json_values

log: Final = logging.getLogger("cloudless.worker")


@dataclass(frozen=True, slots=True)
class Task:
    """Is one attempt of a `worker` step. A step runs at least once: use `key` to make its effects happen only once."""

    type: str
    input: Any = field(repr=False)
    key: str  # the same for all attempts of this step, and for nothing else
    attempt: int = 1
    retries: int = 0  # that are left after this attempt
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    run_id: int = 0
    workflow: str = ""
    step: str = ""
    deadline_ms: int = 0  # of the step's timeout, since the epoch; 0: none
    traceparent: str = ""
    # Set when the result is no longer wanted. A blocking handler cannot be interrupted, so a long one should check it.
    cancelled: threading.Event = field(default_factory=threading.Event, repr=False, compare=False)


class TaskError(Exception):
    """Fails the attempt. `retries` replaces the number of attempts that are left, and `delay_s` the step's backoff."""

    def __init__(
        self, message: str, *, code: str = "WorkerError", retries: int | None = None, delay_s: float | None = None
    ) -> None:
        """Stores the failure's code, retries and delay, and raises InvalidArgument for bad retries."""
        super().__init__(message)
        if retries is not None and not 0 <= retries < 2**31:
            raise InvalidArgument(f"retries is {retries}", remedy="give a count from 0")
        self.message, self.code, self.retries = message, code, retries
        self.delay_ms = None if delay_s is None else milliseconds(delay_s, "delay_s") if delay_s else 0


class BusinessError(Exception):
    """Signals an outcome that the workflow expects, and catches by its `code`. It is never retried. `payload` becomes
    the output of the step that catches it."""

    def __init__(self, code: str, message: str = "", *, payload: object = None) -> None:
        super().__init__(f"{code}: {message}" if message else code)
        self.code, self.message, self.payload = code, message, payload


Handler: TypeAlias = Callable[[Task], Any]
Report: TypeAlias = task_pb2.CompleteTaskRequest | task_pb2.FailTaskRequest


async def attempt(handler: Handler, task: Task) -> Report:
    """Runs a handler, and returns the report of its result or failure, which does not name its task yet."""
    try:
        with _span(task):
            output = handler(task) if inspect.iscoroutinefunction(handler) else await _in_thread(handler, task)
            if inspect.isawaitable(output):
                output = await output
    except (Exception, SystemExit) as error:  # a handler's `sys.exit` ends its attempt, not the worker
        return failure(error, task)
    try:
        return task_pb2.CompleteTaskRequest(output_json=json_values.checked(output, "the handler's result"))
    except InvalidArgument as error:
        return _unusable(error)


def failure(error: BaseException, task: Task) -> task_pb2.FailTaskRequest:
    """Converts a handler's exception to a failure report, logging it if it is unexpected."""
    if isinstance(error, BusinessError):
        try:
            payload = json_values.checked(error.payload, "the business error's payload")
        except InvalidArgument as unusable:
            return _unusable(unusable)
        return _failed(error.code, error.message, business=True, payload_json=payload)
    if isinstance(error, TaskError):
        return _failed(error.code, error.message, retries=error.retries, delay_ms=error.delay_ms)
    log.error("the handler of %s failed in run/%d, attempt %d", task.type, task.run_id, task.attempt, exc_info=error)
    return _failed(type(error).__name__, str(error))


def _unusable(error: InvalidArgument) -> task_pb2.FailTaskRequest:
    """Reports an unusable result as a failure without retries: the handler had its effects, and would repeat it."""
    return _failed(error.reason, str(error), retries=0)


def _failed(code: object, message: object, **fields: Any) -> task_pb2.FailTaskRequest:
    """Builds a FailTask request whose code and message are truncated and valid UTF-8."""

    def text(value: object, limit: int) -> str:
        return str(value)[:limit].encode(errors="replace").decode()  # protobuf refuses lone surrogates

    return task_pb2.FailTaskRequest(code=text(code, NAME_CHARS_MAX), message=text(message, MESSAGE_CHARS_MAX), **fields)


async def _in_thread(handler: Handler, task: Task) -> Any:
    """Runs a handler in a daemon thread. One of a pool would keep the process from exiting after the grace period."""
    loop = asyncio.get_running_loop()
    ended: asyncio.Future[tuple[Any, BaseException | None]] = loop.create_future()

    def work() -> None:
        """Calls the handler, and passes its result or exception to the event loop's future."""
        outcome: tuple[Any, BaseException | None]
        try:
            outcome = handler(task), None
        except BaseException as error:
            outcome = None, error
        with contextlib.suppress(RuntimeError):  # the loop has closed
            loop.call_soon_threadsafe(lambda: None if ended.done() else ended.set_result(outcome))

    threading.Thread(target=contextvars.copy_context().run, args=(work,), name=task.type, daemon=True).start()
    output, error = await ended
    if error is not None:
        raise error
    return output


def is_blocking(handler: Handler) -> bool:
    """Returns whether the handler is a plain function rather than a coroutine function."""
    return not inspect.iscoroutinefunction(handler)


def _span(task: Task) -> contextlib.AbstractContextManager[object]:
    """Returns a span of the program's tracer provider below that of the attempt, or a no-op without tracing."""
    if not task.traceparent or (found := _opentelemetry()) is None:
        return contextlib.nullcontext()
    trace, propagator = found
    span: contextlib.AbstractContextManager[object] = trace.get_tracer(log.name).start_as_current_span(
        f"process {task.type}",
        propagator.extract({"traceparent": task.traceparent}),
        trace.SpanKind.CONSUMER,
        {"cloudless.run": task.run_id, "cloudless.step": task.step, "cloudless.attempt": task.attempt},
    )
    return span


@cache
def _opentelemetry() -> tuple[Any, Any] | None:
    """Returns OpenTelemetry's trace module and a propagator, or None if it is not installed."""
    try:
        from opentelemetry import trace
        from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
    except ImportError:  # the base package does not depend on it
        return None
    return trace, TraceContextTextMapPropagator()
