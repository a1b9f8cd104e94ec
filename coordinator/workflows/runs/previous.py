"""Keeps the last good output of the steps that read `previous`, for the workflow's next runs."""

from functools import lru_cache
from typing import Final

from cloudless.coordinator.workflows.core.records import WorkflowVersion, record_name, successor
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.history import Type
from cloudless.workflow.engine.model.run import Role, Run
from cloudless.workflow.engine.tokens.draft import Advanced
from cloudless.workflow.engine.values import json_values

KIND: Final = "previous"  # followed by a node's id; the data is the output
BYTES_MAX: Final = 256 * 2**10  # of a workflow, in equal shares: the entry that starts a run carries them all


@lru_cache(1024)
def nodes_of(graph: Graph) -> tuple[str, ...]:
    """Returns the ids of the steps that read `previous`."""
    nodes = graph.nodes.values()
    return tuple(node.id for node in nodes if node.uses_previous or any(check.needs_previous for check in node.checks))


def outputs(transaction: Transaction, version: WorkflowVersion) -> dict[str, str]:
    """Returns the stored previous outputs for a run of this version, by step."""
    nodes = nodes_of(graph_of(version))
    current = successor(transaction.state, version) if nodes else None
    if current is None:
        return {}
    found = {node: transaction.peek(current.namespace, record_name(current, KIND, node)) for node in nodes}
    return {node: text for node, text in found.items() if 0 < json_values.size(text) <= BYTES_MAX // len(nodes)}


def observe(transaction: Transaction, _graph: Graph, _before: Run | None, advanced: Advanced) -> None:
    """Stores the outputs of the steps that have just succeeded and read `previous`."""
    current = successor(transaction.state, transaction.runs[advanced.run.id].version)
    if current is None or not (nodes := nodes_of(graph_of(current))):
        return
    good = {}
    for record in advanced.history:
        if record.type == Type.STEP_SUCCEEDED and record.node in nodes:
            detail = json_values.decode(record.detail or "{}")
            # A caught error does not count. In a repeated step, `output` is that of one item, and so is `previous`.
            if "error" not in detail and detail.get("role") != Role.BODY:
                good[record.node] = json_values.encode(detail.get("output"))
    for node, text in good.items():
        if json_values.size(text) > (share := BYTES_MAX // len(nodes)):
            why = f"the output of step {node} in run {advanced.run.id} exceeds {share:,} bytes, so `previous` is null"
            transaction.emit(current, "workflow.previous_too_large", why, warning=True)
            text = ""
        transaction.put_record(current.namespace, record_name(current, KIND, node), text)
