"""The golden log of workflows. Apply reads neither a spec nor a graph, so any bytes stand for them."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.workflows.definitions.state import DeleteWorkflow, PutWorkflow
from cloudless.core.spec import Metadata


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, orders, labelled = "user/alice", Metadata("orders", "shop"), Metadata("orders", "shop", {"team": "sales"})
    yield alice, PutWorkflow(orders, b"first spec", 0, b"first graph")
    yield alice, PutWorkflow(orders, b"second spec", 0, b"second graph")  # rejected: it exists
    yield alice, PutWorkflow(orders, b"first spec", None, b"first graph")  # unchanged
    yield alice, PutWorkflow(labelled, b"first spec", None, b"first graph")  # no new version
    yield alice, PutWorkflow(labelled, b"second spec", None, b"second graph", "operator")
    yield alice, PutWorkflow(Metadata("reports", "shop"), b"first spec", None, b"first graph")
    yield alice, DeleteWorkflow("shop", "reports")
    yield alice, DeleteWorkflow("shop", "reports")  # rejected: it is gone
