"""The worker's loop against a scripted coordinator, on virtual time; its handlers' outcomes through `FakeTasks`."""

from __future__ import annotations

import asyncio
import json
import sys
import threading
from collections import defaultdict
from typing import Any

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider

from cloudless.api.v1 import task_pb2
from cloudless.client import AsyncWorker, BusinessError, FakeTasks, Task, TaskError, TaskOutcome, Worker
from cloudless.client._workers import handlers as _handlers
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound, PermissionDenied, Unavailable
from cloudless.testing import simloop


class Coordinator:
    """Hands out `count` tasks. `errors` holds what the next calls of a method raise."""

    def __init__(self, count: int, **errors: list[Exception]) -> None:
        self.queue = [
            task_pb2.WorkerTask(id={"run_id": number, "attempt": 1}, type="t", input_json=str(number))
            for number in range(1, count + 1)
        ]
        self.errors = errors
        self.calls: dict[str, list[tuple[float, Any]]] = defaultdict(list)

    async def __call__(self, method: str, request: Any) -> Any:
        self.calls[method].append((asyncio.get_running_loop().time(), request))
        if self.errors.get(method):
            raise self.errors[method].pop(0)
        if method == "PollTasks":
            await asyncio.sleep(0 if self.queue else request.wait_ms / 1000)
            return task_pb2.PollTasksResponse(tasks=self._take(request.limit))
        return task_pb2.CompleteTaskResponse(tasks=self._take(request.next.limit if method == "CompleteTask" else 0))

    def _take(self, limit: int) -> list[Any]:
        taken, self.queue = self.queue[:limit], self.queue[limit:]
        return taken

    def completed(self) -> list[int]:
        return [json.loads(request.output_json) for _, request in self.calls["CompleteTask"]]


def work(coordinator: Coordinator, seconds: float, *, stop_at: float, **settings: Any) -> tuple[float, list[str]]:
    """Runs handlers that take `seconds`. Returns when the worker ended, and what they noticed."""
    worker, noticed, running = AsyncWorker(**settings), [], set()

    @worker.handler("t")
    async def handle(task: Task) -> int:
        running.add(task.input)
        noticed.append(f"{len(running)} at once")
        try:
            await asyncio.sleep(seconds)
        except asyncio.CancelledError:
            noticed.append(f"cancelled {task.cancelled.is_set()}")
            raise
        finally:
            running.remove(task.input)
        return task.input

    async def main(loop: simloop.SimLoop) -> float:
        loop.call_later(stop_at, worker.stop)
        await worker._consume(coordinator, "default")
        assert asyncio.all_tasks() == {asyncio.current_task()}
        return loop.time()

    return simloop.run(main), noticed


def test_worker_fills_its_slots_and_takes_the_next_task_with_a_completion() -> None:
    coordinator = Coordinator(10)
    _, noticed = work(coordinator, 1, stop_at=5, concurrency=3)
    assert sorted(coordinator.completed()) == list(range(1, 11))
    assert max(noticed) == "3 at once"
    assert [request.limit for time, request in coordinator.calls["PollTasks"] if time < 3] == [3]


def test_a_lease_is_renewed_through_an_outage_and_a_report_is_repeated() -> None:
    down = {method: [Unavailable("down")] * 3 for method in ("PollTasks", "RenewTask", "CompleteTask")}
    coordinator = Coordinator(1, **down)
    work(coordinator, 100, stop_at=200, lease_s=30)
    times = [time for time, _ in coordinator.calls["RenewTask"]]
    reported = coordinator.calls["CompleteTask"][0][0]
    assert max(later - earlier for earlier, later in zip([0, *times], [*times, reported], strict=True)) < 15
    assert times[-1] <= reported
    assert coordinator.completed() == [1] * 4


def test_a_handler_is_cancelled_when_its_task_has_ended_and_its_slot_is_used_again() -> None:
    coordinator = Coordinator(2, RenewTask=[NotFound("ended")])
    _, noticed = work(coordinator, 15, stop_at=60, concurrency=1)
    assert noticed == ["1 at once", "cancelled True", "1 at once"]
    assert (coordinator.completed(), coordinator.calls["FailTask"]) == ([2], [])


def test_a_stop_finishes_running_tasks_and_takes_no_others() -> None:
    coordinator = Coordinator(5)
    ended, _ = work(coordinator, 5, stop_at=1, concurrency=2)
    assert (ended, sorted(coordinator.completed()), len(coordinator.queue)) == (5, [1, 2], 3)


def test_after_the_grace_period_a_task_is_given_back() -> None:
    coordinator = Coordinator(1)
    ended, noticed = work(coordinator, 100, stop_at=1, grace_s=3)
    assert (ended, noticed[-1], coordinator.completed()) == (4, "cancelled True", [])
    assert [request.lease_ms for _, request in coordinator.calls["RenewTask"]] == [1]


def test_a_refused_poll_ends_the_worker() -> None:
    with pytest.raises(PermissionDenied):
        work(Coordinator(1, PollTasks=[PermissionDenied("no")]), 1, stop_at=100)


def test_a_late_result_is_dropped_and_an_invalid_one_fails_its_step() -> None:
    errors = {"CompleteTask": [FailedPrecondition("ended"), InvalidArgument("odd")], "FailTask": [InvalidArgument("x")]}
    coordinator = Coordinator(3, **errors)
    work(coordinator, 1, stop_at=10, concurrency=1)
    assert coordinator.completed() == [1, 2, 3]
    assert [(request.id.run_id, request.code) for _, request in coordinator.calls["FailTask"]] == [(2, "ResultRefused")]


def raising(error: BaseException) -> Any:
    def handle(_task: Task) -> None:
        raise error

    return handle


@pytest.mark.parametrize(
    ("handler", "state", "attempts", "code", "output"),
    [
        (lambda task: (task.input, task.headers), "succeeded", 1, "", [{"1": 2}, {"h": "v"}]),
        (lambda task: asyncio.sleep(0, "awaited"), "succeeded", 1, "", "awaited"),
        (lambda task: 1 // (task.attempt - 1), "succeeded", 2, "", 1),
        (raising(KeyError("\ud800" * 5000)), "failed", 3, "KeyError", None),
        (raising(StopIteration()), "failed", 3, "RuntimeError", None),
        (lambda task: sys.exit(3), "failed", 3, "SystemExit", None),
        (raising(TaskError("\ud800", code="Gone", retries=0)), "failed", 1, "Gone", None),
        (raising(BusinessError("Declined", payload={"by": "bank"})), "business_error", 1, "Declined", {"by": "bank"}),
        (raising(BusinessError("Declined", payload={1})), "failed", 1, "InvalidJson", None),
        (lambda task: float("nan"), "failed", 1, "InvalidJson", None),
        (lambda task: "x" * 2**18, "failed", 1, "ValueTooLarge", None),
    ],
)
def test_a_handlers_result_or_error_decides_the_outcome(
    handler: Any, state: str, attempts: int, code: str, output: Any
) -> None:
    worker = Worker()
    worker.handler("t")(handler)
    outcome = FakeTasks(worker).run("t", {1: 2}, retries=2, headers={"h": "v"})
    assert outcome == TaskOutcome(state, attempts, output, code, outcome.message)


def test_attempts_share_a_key_and_a_blocking_handler_has_a_thread() -> None:
    worker, seen = Worker(), []

    @worker.handler("t")
    def handle(task: Task) -> None:
        seen.append((task.key, task.retries, threading.current_thread() is threading.main_thread()))
        raise TaskError("again")

    fake = FakeTasks(worker)
    fake.run("t", retries=1)
    fake.run("t")
    assert seen == [("fake-1/t/1", 1, False), ("fake-1/t/1", 0, False), ("fake-2/t/1", 0, False)]


async def test_a_handler_runs_in_the_trace_of_its_run(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(trace, "get_tracer", TracerProvider().get_tracer)
    task = Task("t", None, "k", traceparent=f"00-{7:032x}-{9:016x}-01")
    report = await _handlers.attempt(
        lambda _: [(span := trace.get_current_span()).context.trace_id, span.parent.span_id], task
    )
    assert report.output_json == "[7,9]"


@pytest.mark.parametrize(
    ("attempt", "message"),
    [
        (lambda worker: worker.handler(print), "the task type is missing"),
        (lambda worker: worker.handler("t", concurrency=0), "concurrency is 0"),
        (lambda worker: worker.handler("t", lease_s=0), "lease_s is 0"),
        (lambda worker: [worker.handler("t")(print) for _ in range(2)], "has a handler already"),
        (lambda worker: worker.run(), "has no handler"),
    ],
)
def test_wrong_use_is_explained(attempt: Any, message: str) -> None:
    with pytest.raises(InvalidArgument, match=message):
        attempt(Worker())
