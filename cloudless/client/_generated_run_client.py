"""Generated from `_async_run_client.py` by `make docs`; do not edit."""

from __future__ import annotations

import builtins
from collections.abc import Sequence
from typing import Any, Literal

from cloudless.client import _runs
from cloudless.client._calls.stream import Stream, run
from cloudless.client._calls.transport import Transport
from cloudless.client._run_records import HumanTask, WorkflowRun, WorkflowRunRecord


class Runs:
    """Starts, reads and controls the runs of workflows. Without `namespace`, a method uses the client's."""

    def __init__(self, transport: Transport, namespace: str) -> None:
        self._transport = transport
        self._namespace = namespace

    def start(self, workflow: str, input: Any = None, *, key: str = "", namespace: str | None = None) -> WorkflowRun:
        """Starts a run of the workflow and returns it. `input` is any JSON value. If a kept run of the workflow has
        `key`, returns that run and starts none."""
        return run(self._transport, _runs.start(namespace or self._namespace, workflow, input, key))

    def get(self, id: int, *, namespace: str | None = None) -> WorkflowRun:
        """Returns the run with this id. Raises NotFound."""
        return run(self._transport, _runs.unary("GetWorkflowRun", namespace or self._namespace, id))

    def list(
        self, *, workflow: str = "", phases: Sequence[str] = (), limit: int = 100, namespace: str | None = None
    ) -> builtins.list[WorkflowRun]:
        """Returns the newest `limit` runs, newest first."""
        return run(self._transport, _runs.items(namespace or self._namespace, workflow, phases, limit))

    def wait(self, id: int, *, check: bool = True, namespace: str | None = None, timeout_s: float = 300) -> WorkflowRun:
        """Waits until the run has finished, and returns it. With `check`, raises FailedPrecondition (RunFailed,
        RunCancelled) unless it succeeded. Raises DeadlineExceeded; the run then continues."""
        return run(self._transport, _runs.wait(namespace or self._namespace, id, timeout_s, check=check))

    def watch(self, id: int, *, namespace: str | None = None, timeout_s: float | None = None) -> Stream[WorkflowRun]:
        """Streams the run now and after changes, until it has finished. It resumes after a break, and may skip
        states."""
        return Stream(self._transport, _runs.watch(namespace or self._namespace, id, timeout_s))

    def history(self, id: int, *, step: str = "", namespace: str | None = None) -> builtins.list[WorkflowRunRecord]:
        """Returns the history records of the run or of one step, oldest first."""
        return run(self._transport, _runs.history(namespace or self._namespace, id, step))

    def logs(
        self, id: int, step: str, *, attempt: int = 0, follow: bool = False, namespace: str | None = None
    ) -> Stream[bytes]:
        """Streams chunks of a job step's output, by default of its last attempt. It does not resume after a break."""
        steps = _runs.logs(namespace or self._namespace, id, step, attempt=attempt, follow=follow)
        return Stream(self._transport, steps)

    def cancel(self, id: int, *, reason: str = "", namespace: str | None = None) -> WorkflowRun:
        """Cancels the run with its jobs and called runs. Raises FailedPrecondition if it has ended otherwise."""
        steps = _runs.unary("CancelWorkflowRun", namespace or self._namespace, id, reason=reason)
        return run(self._transport, steps)

    def rerun(
        self, id: int, steps: Sequence[str] = (), *, latest: bool = False, namespace: str | None = None
    ) -> WorkflowRun:
        """Runs these top-level steps and those after them again, in the same run. By default: those that failed.
        With `latest`, the run first moves to the current version of its workflow."""
        named = _runs.names(steps, "steps")
        return run(
            self._transport,
            _runs.unary("RerunWorkflowRun", namespace or self._namespace, id, steps=named, latest=latest),
        )

    def migrate(self, id: int, *, namespace: str | None = None) -> WorkflowRun:
        """Moves a live run to the current version of its workflow. Raises FailedPrecondition if it does not fit."""
        return run(self._transport, _runs.unary("MigrateWorkflowRun", namespace or self._namespace, id))

    def resolve(
        self,
        id: int,
        action: Literal["retry", "skip", "fail"] = "retry",
        *,
        step: str = "",
        namespace: str | None = None,
    ) -> WorkflowRun:
        """Ends the incidents of the run, or of one step."""
        steps = _runs.unary("ResolveIncident", namespace or self._namespace, id, step=step, action=action)
        return run(self._transport, steps)


class Tasks:
    """Handles the forms and approvals that wait for users. Only a task's assignee or candidates may act on it."""

    def __init__(self, transport: Transport, namespace: str) -> None:
        self._transport = transport
        self._namespace = namespace

    def list(
        self, *, workflow: str = "", run_id: int = 0, mine: bool = False, namespace: str | None = None
    ) -> builtins.list[HumanTask]:
        """Returns the open tasks, oldest run first. With `mine`, only those that the caller may complete."""
        return run(self._transport, _runs.tasks(namespace or self._namespace, workflow, run_id, mine=mine))

    def get(self, run_id: int, step: str = "", *, token: int = 0, namespace: str | None = None) -> HumanTask:
        """Returns the run's open task. `step` or `token` chooses among several. Raises NotFound."""
        return run(self._transport, _runs.find_task(namespace or self._namespace, run_id, step, token))

    def claim(self, task: HumanTask) -> HumanTask:
        """Makes the caller the task's assignee, so that nobody else can complete it."""
        return run(self._transport, _runs.task("ClaimHumanTask", task))

    def release(self, task: HumanTask) -> HumanTask:
        """Gives the task back to its candidates."""
        return run(self._transport, _runs.task("ReleaseHumanTask", task))

    def complete(self, task: HumanTask, output: object, *, comment: str = "") -> None:
        """Submits a form. Raises InvalidArgument if `output` does not match its schema; the task then stays open."""
        run(self._transport, _runs.complete(task, output, comment))

    def approve(self, task: HumanTask, *, comment: str = "") -> None:
        run(self._transport, _runs.decide(task, comment, approved=True))

    def reject(self, task: HumanTask, *, comment: str = "") -> None:
        run(self._transport, _runs.decide(task, comment, approved=False))
