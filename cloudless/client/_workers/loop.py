"""Polls for the tasks of one type, runs their handler, renews their leases and reports their results."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from cloudless.api.v1 import task_pb2
from cloudless.client._calls.resuming import reconnect_delay_ms
from cloudless.client._calls.routing import can_fail_over
from cloudless.client._run_records import from_json
from cloudless.client._workers import handlers as _handlers
from cloudless.client._workers.handlers import Handler, Report, Task, log
from cloudless.errors import CloudlessError, FailedPrecondition, Internal, InvalidArgument, NotFound

if TYPE_CHECKING:
    from google.protobuf.message import Message

POLL_LIMIT_MAX: Final = 1000  # of the API
POLL_WAIT_MS: Final = 20_000
_RENEWALS_PER_LEASE: Final = 3  # so that a lease outlasts a failed renewal, or an election
_RETURN_TIMEOUT_S: Final = 2.0
_REFUSED: Final = "ResultRefused"  # the code of a step whose report was invalid; else it would run again and again

Call = Callable[[str, Any], Awaitable[Any]]  # a method of WorkerService, and its request


@dataclass(frozen=True, slots=True)
class Subscription:
    type: str
    handler: Handler
    concurrency: int
    lease_ms: int


class Consumer:
    """Works on the tasks of one type. It asks only for as many as it has free slots, so none waits here needlessly."""

    def __init__(self, subscription: Subscription, call: Call, *, namespace: str, worker: str) -> None:
        self._subscription, self._call = subscription, call
        self._namespace, self._worker = namespace, worker
        self.slots: set[asyncio.Task[None]] = set()
        self._freed = asyncio.Event()
        self._polling = True

    async def poll(self) -> None:
        """Polls for tasks and starts them until it is cancelled. Raises a refusal that no retry can change."""
        try:
            while True:
                while (free := self._subscription.concurrency - len(self.slots)) <= 0:
                    self._freed.clear()
                    await self._freed.wait()
                request = self._poll_request(min(free, POLL_LIMIT_MAX))
                request.namespace, request.wait_ms = self._namespace, POLL_WAIT_MS
                for leased in (await self._until_answered("PollTasks", request)).tasks:
                    slot = asyncio.create_task(self._work(leased))
                    self.slots.add(slot)
                    slot.add_done_callback(self._free)
        finally:
            self._polling = False

    def _free(self, slot: asyncio.Task[None]) -> None:
        """Removes the finished task from the slots, and signals that one is free."""
        self.slots.remove(slot)
        self._freed.set()

    def _poll_request(self, limit: int) -> task_pb2.PollTasksRequest:
        own = self._subscription
        return task_pb2.PollTasksRequest(type=own.type, worker=self._worker, limit=limit, lease_ms=own.lease_ms)

    async def _until_answered(self, method: str, request: Message) -> Any:
        """Calls the RPC and returns its response, retrying transient errors with backoff without a limit."""
        failures = 0
        while True:
            try:
                return await self._call(method, request)
            except CloudlessError as error:
                passes = isinstance(error, Internal) or error.reason == "UpgradeNotFinished"
                if not (error.retryable or can_fail_over(error) or passes):
                    raise
                log.warning("%s for %s failed, and is retried: %s", method, self._subscription.type, error.message)
            await asyncio.sleep(reconnect_delay_ms(failures) / 1000)
            failures += 1

    async def _work(self, leased: Any) -> None:
        """Runs and reports a task, and keeps its slot for as long as each completion brings another task."""
        while leased is not None:
            report = await self._attempt(leased)
            leased = None if report is None else await self._report(leased.id, report)

    async def _attempt(self, leased: task_pb2.WorkerTask) -> Report | None:
        """Runs the handler while renewing the lease, and returns its report, or None if that is no longer wanted."""
        task, handler = _task_of(leased), self._subscription.handler
        running = asyncio.create_task(_handlers.attempt(handler, task))
        renewal = asyncio.create_task(self._renew(leased.id, task, running))
        try:
            await asyncio.wait((running,))
        except asyncio.CancelledError:  # the worker's grace period has ended
            renewal.cancel()
            task.cancelled.set()
            running.cancel()
            await asyncio.gather(self._give_back(leased.id), asyncio.wait((running,), timeout=_RETURN_TIMEOUT_S))
            raise
        renewal.cancel()
        if task.cancelled.is_set():
            return None
        if running.cancelled():  # by something that the handler awaited
            return _handlers.failure(asyncio.CancelledError("the handler was cancelled"), task)
        return running.result()

    async def _renew(self, id: task_pb2.TaskAttempt, task: Task, running: asyncio.Task[Report]) -> None:
        """Renews the lease periodically, and cancels the task once it is no longer wanted."""
        lease_ms = self._subscription.lease_ms
        while True:
            await asyncio.sleep(lease_ms / _RENEWALS_PER_LEASE / 1000)
            try:
                await self._until_answered("RenewTask", self._renewal(id, lease_ms))
            except (NotFound, FailedPrecondition) as error:
                log.warning("%s of run/%d is no longer wanted: %s", task.type, task.run_id, error.message)
                if not running.done():
                    task.cancelled.set()
                    if not _handlers.is_blocking(self._subscription.handler):  # a thread keeps its slot until it ends
                        running.cancel()
                return
            except CloudlessError as error:
                log.warning("the lease of %s in run/%d was not renewed: %s", task.type, task.run_id, error)

    def _renewal(self, id: task_pb2.TaskAttempt, lease_ms: int) -> task_pb2.RenewTaskRequest:
        return task_pb2.RenewTaskRequest(namespace=self._namespace, id=id, lease_ms=lease_ms)

    async def _give_back(self, id: task_pb2.TaskAttempt) -> None:
        """Ends the lease now, so that another worker gets the task without using a retry."""
        try:
            await asyncio.wait_for(self._call("RenewTask", self._renewal(id, 1)), _RETURN_TIMEOUT_S)
        except (CloudlessError, TimeoutError):
            log.warning("a task of run/%d is offered again only when its lease ends", id.run_id)

    async def _report(self, id: task_pb2.TaskAttempt, report: Report) -> Any | None:
        """Sends a report until it is answered, and returns the next task if the coordinator had one ready."""
        report.namespace = self._namespace
        report.id.CopyFrom(id)
        try:
            if isinstance(report, task_pb2.FailTaskRequest):
                await self._until_answered("FailTask", report)
                return None
            if self._polling:
                report.next.CopyFrom(self._poll_request(1))
            response = await self._until_answered("CompleteTask", report)
            if response.rejection:
                log.warning(
                    "the result of %s in run/%d failed: %s", self._subscription.type, id.run_id, response.rejection
                )
            return next(iter(response.tasks), None)
        except CloudlessError as error:
            log.warning("the result of %s in run/%d was refused: %s", self._subscription.type, id.run_id, error)
            if isinstance(error, InvalidArgument) and not _is_refusal(report):
                await self._report(id, task_pb2.FailTaskRequest(code=_REFUSED, message=error.message, retries=0))
            return None


def _is_refusal(report: Report) -> bool:
    """Returns whether the report is a failure with the code `_REFUSED`."""
    return isinstance(report, task_pb2.FailTaskRequest) and report.code == _REFUSED


def _task_of(leased: task_pb2.WorkerTask) -> Task:
    return Task(
        leased.type,
        from_json(leased.input_json),
        leased.id.key,
        attempt=leased.id.attempt,
        retries=leased.retries,
        headers=dict(leased.headers),
        run_id=leased.id.run_id,
        workflow=leased.workflow,
        step=leased.step,
        deadline_ms=leased.deadline_ms,
        traceparent=leased.traceparent,
    )
