"""What a compiled BPMN process needs from the fabric. Its spec, which is XML, shows none of that."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cloudless.coordinator.core import versions
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.workflows.builtin.tasks import secret_value
from cloudless.errors import FailedPrecondition
from cloudless.resources.workflow.bpmn.migration import secret_keys
from cloudless.workflow import connectors
from cloudless.workflow.engine.graph import Definition, Executor, Node

_EVENTS_SCHEMA: Final = 17
_KEYS_CHECKED_MAX: Final = 100


def refuse_newer_elements(state: State, definition: Definition) -> None:
    """An older coordinator would advance a run as if they were not there."""
    if versions.schema_of_all(state) >= _EVENTS_SCHEMA:
        return
    signals = any(each.wait.signal for each in definition.start_events)
    if signals or definition.webhooks or any(map(_is_newer, definition.nodes)):
        raise FailedPrecondition(
            "not every coordinator supports event subprocesses, signals, escalations, compensation and connectors",
            reason="UpgradeNotFinished",
            remedy="upgrade them first",
        )


def _is_newer(node: Node) -> bool:
    signal = any(each is not None and each.signal for each in (node.wait, node.publish))
    connector = node.work is not None and node.work.executor is Executor.BUILTIN and not node.hidden
    throws = node.escalation is not None or node.compensates is not None
    return signal or connector or throws or node.opens_scope or bool(node.caught_escalation or node.undone_by)


def missing_secrets(backend: Backend, namespace: str, definition: Definition) -> Iterator[str]:
    for key in secret_keys(definition)[:_KEYS_CHECKED_MAX]:
        try:
            secret_value(backend, namespace, f"{connectors.SECRET}/{key}")
        except FailedPrecondition as error:
            yield f"a connector cannot read secrets.{key}: {error}"
