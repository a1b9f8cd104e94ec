"""Finds problems of workflows: runs that wait at an open incident, or for users who were not notified."""

from collections import defaultdict
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cloudless.problems.model import Facts, Problem, Severity
from cloudless.wording import counted

if TYPE_CHECKING:
    from cloudless.api.v1 import run_pb2, task_pb2

_MESSAGE_CHARACTERS_MAX: Final = 300


def problems(facts: Facts) -> Iterator[Problem]:
    yield from _incidents(facts)
    yield from _undelivered(facts)


def _incidents(facts: Facts) -> Iterator[Problem]:
    """Yields one error for each workflow with open incidents, naming its earliest run."""
    by_workflow: dict[tuple[str, str], list[run_pb2.Incident]] = defaultdict(list)
    for incident in facts.incidents:
        by_workflow[incident.namespace, incident.workflow].append(incident)
    for (namespace, workflow), incidents in by_workflow.items():
        first = min(incidents, key=lambda incident: incident.run_id)
        error = (first.error.message or first.error.code)[:_MESSAGE_CHARACTERS_MAX]
        cause = f"has {counted(len(incidents), 'open incident')}; run/{first.run_id} waits at {first.step}: {error}"
        step = f"`cloudlessctl describe run {first.run_id} -n {namespace}` shows how to resolve it"
        yield Problem(Severity.ERROR, "workflow", workflow, "Incidents", cause, step, namespace)


def _undelivered(facts: Facts) -> Iterator[Problem]:
    """Yields a problem for each workflow with open tasks whose notification was not delivered."""
    by_workflow: dict[tuple[str, str], list[task_pb2.HumanTask]] = defaultdict(list)
    for task in facts.tasks:
        if task.undelivered:
            by_workflow[task.namespace, task.workflow].append(task)
    for (namespace, workflow), tasks in by_workflow.items():
        first = min(tasks, key=lambda task: task.run_id)
        cause = (
            f"has {counted(len(tasks), 'open task')} whose notification was not delivered; "
            f"run/{first.run_id} waits at {first.step}: {first.undelivered}"
        )
        step = f"tell the assignees; `cloudlessctl describe run {first.run_id} -n {namespace}` shows the cause"
        yield Problem(Severity.ERROR, "workflow", workflow, "NotDelivered", cause, step, namespace)
