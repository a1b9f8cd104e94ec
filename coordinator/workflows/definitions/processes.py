"""Checks what a compiled BPMN process needs from the fabric. Its spec, which is XML, shows none of that."""

from collections.abc import Iterator
from typing import Final

from cloudless.api.v1 import convert, workflow_pb2
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.workflows.builtin.tasks import secret_value
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import engine_of
from cloudless.coordinator.workflows.runs.starts import version_in
from cloudless.coordinator.workflows.triggers import loop
from cloudless.core.spec import Metadata
from cloudless.errors import FailedPrecondition
from cloudless.resources.workflow.bpmn.migration import secret_keys
from cloudless.resources.workflow.model import WorkflowSpec
from cloudless.workflow import connectors
from cloudless.workflow.engine.model.graph import Definition, Webhook

_KEYS_CHECKED_MAX: Final = 100


def missing_secrets(backend: Backend, namespace: str, definition: Definition) -> Iterator[str]:
    """Yields a warning for each secret key that the definition's connectors cannot read."""
    for key in secret_keys(definition)[:_KEYS_CHECKED_MAX]:
        try:
            secret_value(backend, namespace, f"{connectors.SECRET}/{key}")
        except FailedPrecondition as error:
            yield f"a connector cannot read secrets.{key}: {error}"


def with_stored_links(spec: WorkflowSpec, stored: bytes) -> tuple[WorkflowSpec, list[str]]:
    """Returns the spec with the forms and decisions that it keeps from the stored version, and a warning for each."""
    from cloudless.resources.workflow.bpmn import document, links

    current = convert.from_proto(workflow_pb2.WorkflowSpec.FromString(stored), WorkflowSpec)
    try:
        kept = links.inherited(spec, current) if current.bpmn else {}
    except document.Unreadable:  # the compiler reports it
        kept = {}
    warnings = [
        f"it keeps the {kind} {name[:100]} of its current version; to change that, apply its file with the process"
        for kind, name in kept
    ]
    return links.attach(spec, kept, set(kept)) if kept else spec, warnings


async def shared_webhooks(backend: Backend, metadata: Metadata, definition: Definition) -> list[str]:
    """Returns a warning for each webhook that clashes with another workflow's, as after a changed process id has made a
    second workflow."""
    if not definition.webhooks:
        return []
    engine, namespace = engine_of(backend), metadata.namespace
    await engine.index.settle()
    warnings = []
    for hook in {webhook.id: webhook for webhook in definition.webhooks if not webhook.condition}.values():
        names = sorted(loop.catalog_of(engine).webhooks.get((namespace, hook.id), set()) - {metadata.name})
        for name in names[:1]:
            others = graph_of(version_in(backend.state, namespace, name)).definition.webhooks
            if any(_clash(hook, other) for other in others):
                warnings.append(
                    f"workflow {name} has the webhook {hook.id} too, so a request that fits both is refused;"
                    " delete one workflow, or give each webhook its own id or activation condition"
                )
    return warnings


def _clash(hook: Webhook, other: Webhook) -> bool:
    """Returns whether two webhooks share an id and a method without being for the same message."""
    same_method = hook.method == other.method or "" in (hook.method, other.method)
    return hook.id == other.id and same_method and not (hook.message and hook.message == other.message)
