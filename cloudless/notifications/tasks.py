"""The message that a workflow sends about a task, or about the failure of a run."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from cloudless.workflow.engine.ai.inference import as_text


class TaskMessage(NamedTuple):
    subject: str
    text: str
    facts: dict[str, Any]  # for webhooks


def task_message(given: Mapping[str, Any]) -> TaskMessage:
    """Takes the input of a notification's task."""
    run, event = given["run"], given["event"]
    if event.get("type") == "failed":
        return _failure_message(given)
    subject = f"Step {event['step']} of workflow {run['namespace']}/{run['workflow']} is waiting (run {run['id']})"
    text = as_text(given.get("message")) or f"{subject}.\nSee: cloudlessctl task list -n {run['namespace']}"
    facts = {"run": run["id"], "namespace": run["namespace"], "workflow": run["workflow"]}
    facts |= {name: event[name] for name in ("step", "token", "key", "assignees", "deadlineMs")}
    return TaskMessage(subject, text, facts)


def _failure_message(given: Mapping[str, Any]) -> TaskMessage:
    """It leaves out the error's text, which may quote personal data."""
    run, error = given["run"], given["event"]["error"]
    where = f" at step {error['step']}" if error["step"] else ""
    subject = f"Run {run['id']} of workflow {run['namespace']}/{run['workflow']} failed{where}: {error['code']}"
    advice = f"See: cloudlessctl describe run/{run['id']} -n {run['namespace']}"
    facts = {"run": run["id"], "namespace": run["namespace"], "workflow": run["workflow"]}
    facts |= {"step": error["step"], "code": error["code"]}
    return TaskMessage(subject, as_text(given.get("message")) or f"{subject}.\n{advice}", facts)
