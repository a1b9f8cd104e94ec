"""Starts, follows and changes the runs of workflows, and acts on their human tasks."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from cloudless.api.v1 import run_pb2, step_job_pb2, task_pb2
from cloudless.client._calls.resuming import PAGE_SIZE, Pages
from cloudless.client._calls.rpcs import call
from cloudless.client._calls.steps import Call, Emit, Feed, Open, Receive, Steps, all_pages, time_limit
from cloudless.client._run_records import FINISHED, HumanTask, WorkflowRun, WorkflowRunRecord, decode
from cloudless.errors import DeadlineExceeded, FailedPrecondition, InvalidArgument, Unavailable
from cloudless.workflow.engine.values import json_values

_SERVICE: Final = "WorkflowRun"


def start(namespace: str, workflow: str, input: Any, key: str) -> Steps[WorkflowRun]:
    """Yields the call that starts a run with this input and key, and returns the run without waiting."""
    text = json_values.checked(input, "the input")
    request = run_pb2.StartWorkflowRunRequest(namespace=namespace, workflow=workflow, input_json=text, key=key)
    return decode((yield Call(_SERVICE, "StartWorkflowRun", request, write=True)).run, WorkflowRun)


def unary(method: str, namespace: str, id: int, **fields: object) -> Steps[WorkflowRun]:
    """Calls an RPC that names a run and returns it."""
    return decode((yield call(method, namespace=namespace, id=id, **fields)).run, WorkflowRun)


def names(given: Sequence[str], what: str) -> Sequence[str]:
    """Returns the list of names unchanged. Raises InvalidArgument if it is a single string."""
    if isinstance(given, str):
        raise InvalidArgument(f"{what} is one string", remedy="give a list of names")
    return given


def items(namespace: str, workflow: str, phases: Sequence[str], limit: int) -> Steps[list[WorkflowRun]]:
    """Yields calls for pages of runs until it has `limit`, and returns those runs."""
    if limit < 1:
        raise InvalidArgument(f"limit is {limit}", remedy="give a number above 0")
    request = run_pb2.ListWorkflowRunsRequest(
        namespace=namespace, workflow=workflow, phases=names(phases, "phases"), page_size=min(limit, PAGE_SIZE)
    )
    pages = Pages(request, "runs")
    while not pages.complete and len(pages.items) < limit:
        pages.add((yield Call(_SERVICE, "ListWorkflowRuns", request)))
    return [decode(run, WorkflowRun) for run in pages.items[:limit]]


def history(namespace: str, id: int, step: str) -> Steps[list[WorkflowRunRecord]]:
    request = run_pb2.ListWorkflowRunHistoryRequest(namespace=namespace, id=id, step=step)
    records = yield from all_pages(_SERVICE, "ListWorkflowRunHistory", request, "records")
    return [decode(record, WorkflowRunRecord) for record in records]


def watch(namespace: str, id: int, timeout_s: float | None) -> Steps[None]:
    """Emits the run each time it changes, until it has finished."""
    feed = _feed(run_pb2.WatchWorkflowRunRequest(namespace=namespace, id=id), time_limit(timeout_s), revision=0)
    latest = None
    while latest is None or not latest.finished:
        message = yield from feed.next()
        if message is not None and (run := decode(message.run, WorkflowRun)) != latest:
            latest = run
            yield Emit(run)


def wait(namespace: str, id: int, timeout_s: float, *, check: bool) -> Steps[WorkflowRun]:
    """Returns the run once it has finished; with `check`, raises unless it succeeded."""
    try:
        run = decode((yield from _outcome(namespace, id, time_limit(timeout_s))), WorkflowRun)
    except DeadlineExceeded:
        raise DeadlineExceeded(
            f"run/{id} has not finished after {timeout_s:g} s",
            reason="RunNotFinished",
            remedy=f"it continues; `cloudlessctl describe run/{id} -n {namespace}` shows what it waits for",
        ) from None
    if check and run.phase != "Succeeded":
        error = run.error
        where = f" at step {error.step}" if error and error.step else ""
        cause = f": {error.message or error.code}" if error else ""
        outcome = "failed" if run.phase == "Failed" else "was cancelled"
        message = "".join(char if char.isprintable() else " " for char in f"run/{id} {outcome}{where}{cause}")
        raise FailedPrecondition(message, reason=f"Run{run.phase}")
    return run


def _outcome(namespace: str, id: int, left_ms: Callable[[], int] | None) -> Steps[Any]:
    """Waits until the run has finished, across broken streams, and returns its message."""
    request = run_pb2.WatchWorkflowRunRequest(namespace=namespace, id=id, outcome_only=True)
    while True:
        try:
            # This stream is silent until the end, so a break before its first message is no sign of a wrong address.
            message = yield from _feed(request, left_ms, revision=1).next()
        except Unavailable:  # many breaks in a long wait: it goes on if a coordinator answers now
            message = yield call("GetWorkflowRun", namespace=namespace, id=id)
        if message is not None and message.run.phase in FINISHED:
            return message.run


def _feed(request: run_pb2.WatchWorkflowRunRequest, left_ms: Callable[[], int] | None, *, revision: int) -> Feed:
    """Returns a feed of a run's states. Each stream begins with the whole run, so there is no position to resume
    from."""
    return Feed(
        _SERVICE, "WatchWorkflowRun", lambda _: request, left_ms=left_ms, revision=revision, revision_of=lambda _: 1
    )


def logs(namespace: str, id: int, step: str, *, attempt: int, follow: bool) -> Steps[None]:
    """Opens the log stream of a step's attempt, and emits each chunk of bytes."""
    request = step_job_pb2.GetStepLogsRequest(namespace=namespace, run=id, step=step, attempt=attempt, follow=follow)
    yield Open("StepJob", "GetStepLogs", request)
    while (message := (yield Receive())) is not None:
        if message.data:
            yield Emit(message.data)


def tasks(namespace: str, workflow: str, run_id: int, *, mine: bool) -> Steps[list[HumanTask]]:
    request = task_pb2.ListHumanTasksRequest(namespace=namespace, workflow=workflow, run_id=run_id, mine=mine)
    return [decode(task, HumanTask) for task in (yield from all_pages("HumanTask", "ListHumanTasks", request, "tasks"))]


def task(method: str, task: HumanTask) -> Steps[HumanTask]:
    """Calls an RPC that names a task and returns it."""
    return decode((yield _task_call(method, task)).task, HumanTask)


def find_task(namespace: str, run_id: int, step: str, token: int) -> Steps[HumanTask]:
    response = yield call("GetHumanTask", namespace=namespace, run_id=run_id, step=step, token=token)
    return decode(response.task, HumanTask)


def complete(task: HumanTask, output: object, comment: str) -> Steps[None]:
    yield _task_call("CompleteHumanTask", task, output_json=json_values.checked(output, "the output"), comment=comment)


def decide(task: HumanTask, comment: str, *, approved: bool) -> Steps[None]:
    yield _task_call("DecideHumanTask", task, approved=approved, comment=comment)


def _task_call(method: str, task: HumanTask, **fields: object) -> Call:
    """Returns the call of `method` whose request identifies the human task."""
    # The key keeps an old object from naming another task, after a restore has used the numbers again.
    return call(method, namespace=task.namespace, run_id=task.run_id, token=task.token, key=task.key, **fields)
