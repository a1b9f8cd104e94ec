"""Lists what a process needs in order to run here, for users who come from Camunda."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.resources.workflow.bpmn.names import workflow_name
from cloudless.workflow import connectors
from cloudless.workflow.engine.model.graph import Definition, Executor, Language, Value
from cloudless.workflow.engine.values import json_values


def requirements(definition: Definition) -> Iterator[str]:
    """Yields one line for each kind of requirement. The compiler's refusals and warnings say what must change."""
    work = [node.work for node in definition.nodes if node.work is not None and not node.hidden]
    waits = [node.wait for node in definition.nodes if node.wait] + [start.wait for start in definition.start_events]
    called = (task.type for task in work if task.executor is Executor.CALL and task.type)
    needed = {
        "run workers for the task types": [_shown(task.type) for task in work if task.executor is Executor.WORKER],
        "apply the called workflows": [
            workflow_name(_shown(callee)) if callee.language is Language.JSON else _shown(callee) for callee in called
        ],
        "publish the messages": [_shown(wait.message) for wait in waits if not wait.signal],
        "broadcast the signals": [_shown(wait.message) for wait in waits if wait.signal],
        "call the inbound webhooks": [f"/inbound/NAMESPACE/{hook.id}" for hook in definition.webhooks],
        f"give the secret {connectors.SECRET} the keys": secret_keys(definition),
        "create the users": [_shown(user) for task in work for user in (task.assignee, *task.candidates)],
        "put users into the groups": [_shown(group) for task in work for group in task.candidate_groups],
    }
    for what, names in needed.items():
        if any(names):
            yield f"{what}: {', '.join(sorted(set(filter(None, names))))}"


def secret_keys(definition: Definition) -> list[str]:
    """Returns the keys of the secrets that the process's REST connectors and webhooks read."""
    work = (node.work for node in definition.nodes if node.work is not None and not node.hidden)
    rest = (task for task in work if task.executor is Executor.BUILTIN and _shown(task.type) == connectors.REST_TASK)
    keys = {reference.partition("/")[2] for task in rest for reference in task.headers.values()}
    return sorted(
        keys.union(*(connectors.secret_keys(text) for hook in definition.webhooks for text in hook.credentials))
    )


def _shown(value: Value | None) -> str:
    """Formats a value for users: a constant as it is, and an expression in parentheses."""
    if value is None:
        return ""
    return str(json_values.decode(value.text)) if value.language is Language.JSON else f"({value.text.strip()[:60]})"
