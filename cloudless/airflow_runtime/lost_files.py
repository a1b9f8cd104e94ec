"""Notices that the workspace has gone back to a time before a task that this one depends on had ended."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from typing import Any

from . import layout
from .names import step_name
from .task_api.masked import MASK
from .task_api.supervisor import Supervisor
from .workspace import Workspace

_LACKS = f"the volume {layout.VOLUME} no longer has the files of task"


def cause(own: Supervisor, task: Any, space: Workspace) -> str:
    """Returns why the task must not run: the workspace has lost files of a task that it depends on. Empty if it may."""
    for name in sorted(task.get_flat_relative_ids(upstream=True)):
        if step_name(name) in own.given["steps"] and space.lacks(_receipts(_ended(own, name).values())):
            first = (
                upstream.task_id
                for upstream in task.get_flat_relatives(upstream=True)
                if not upstream.upstream_task_ids
            )
            rerun = _rerun_command(own.given["run"]["id"], first)
            why = f"it was replaced or restored, or they were unused for {layout.KEPT_DAYS} days"
            return f"{_LACKS} {name}: {why}; clear the run from its first task: {rerun}"
    for event in _lost_triggers(own, space):
        producer = f"{event['source_task_id']} of DAG {event['source_dag_id']}, whose asset has started this run"
        return f"{_LACKS} {producer}: it was replaced or restored; run that DAG again"
    return ""


def _ended(own: Supervisor, name: str) -> dict[int, Any]:
    """Returns the outputs of a task of this run by map index, also if it has failed: it may have written files too."""
    if own.given["steps"][step_name(name)].get("state") == "failed":
        with contextlib.suppress(RuntimeError):  # the task has an account of its own, which may not read runs
            return own.left_by(name)
    return own.outputs(name)


def _receipts(outputs: Iterable[Mapping[str, Any]]) -> list[str]:
    """Returns the receipts in these outputs, except masked ones: that of a failure is not exempt from masking."""
    return [output["receipt"] for output in outputs if MASK not in output.get("receipt", MASK)]


def _lost_triggers(own: Supervisor, space: Workspace) -> Iterator[dict[str, object]]:
    """Yields the triggering events whose files the workspace lacks. An event does not count if an earlier run has
    consumed it, or if its receipt may just have expired."""
    for event in own.triggers:
        if space.lacks(_receipts([event])):
            from .task_api import other_runs

            consumed_s = max((past.run.created_ms / 1000 for past in other_runs.earlier(own)), default=0)
            expired_s = time.time() - (layout.KEPT_DAYS - 1) * 86_400
            if datetime.fromisoformat(event["timestamp"]).timestamp() > max(consumed_s, expired_s):
                yield event


def _rerun_command(run: int, tasks: Iterable[str]) -> str:
    """Returns, in backticks, the command line that reruns the run from these tasks."""
    steps = "".join(f" --from {step_name(task)}" for task in sorted(tasks))
    return f"`cloudlessctl -n {os.environ['CLOUDLESS_NAMESPACE']} workflow rerun run/{run}{steps}`"
