"""What a process needs in order to run here, for users who come from Camunda."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.resources.workflow.bpmn.names import workflow_name
from cloudless.workflow import connectors
from cloudless.workflow.engine.model.graph import Definition, Executor, Language, Value
from cloudless.workflow.engine.values import json_values


def requirements(definition: Definition) -> Iterator[str]:
    """One line for each kind of requirement. The compiler's refusals and warnings say what must change."""
    work = [node.work for node in definition.nodes if node.work is not None and not node.hidden]
    waits = [node.wait for node in definition.nodes if node.wait] + [each.wait for each in definition.start_events]
    called = (each.type for each in work if each.executor is Executor.CALL and each.type)
    needed = {
        "run workers for the task types": [_shown(each.type) for each in work if each.executor is Executor.WORKER],
        "apply the called workflows": [
            workflow_name(_shown(each)) if each.language is Language.JSON else _shown(each) for each in called
        ],
        "publish the messages": [_shown(each.message) for each in waits if not each.signal],
        "broadcast the signals": [_shown(each.message) for each in waits if each.signal],
        "call the inbound webhooks": [f"/inbound/NAMESPACE/{each.id}" for each in definition.webhooks],
        f"give the secret {connectors.SECRET} the keys": secret_keys(definition),
        "create the users": [_shown(user) for each in work for user in (each.assignee, *each.candidates)],
        "put users into the groups": [_shown(group) for each in work for group in each.candidate_groups],
    }
    for what, names in needed.items():
        if any(names):
            yield f"{what}: {', '.join(sorted(set(filter(None, names))))}"


def secret_keys(definition: Definition) -> list[str]:
    """Those that its connectors read."""
    work = (node.work for node in definition.nodes if node.work is not None and not node.hidden)
    rest = (each for each in work if each.executor is Executor.BUILTIN and _shown(each.type) == connectors.REST_TASK)
    keys = {reference.partition("/")[2] for each in rest for reference in each.headers.values()}
    return sorted(
        keys.union(*(connectors.secret_keys(text) for hook in definition.webhooks for text in hook.credentials))
    )


def _shown(value: Value | None) -> str:
    if value is None:
        return ""
    return str(json_values.decode(value.text)) if value.language is Language.JSON else f"({value.text.strip()[:60]})"
