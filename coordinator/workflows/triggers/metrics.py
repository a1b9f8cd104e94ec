"""Defines the metrics of triggers. Every coordinator reports the same gauges; each counts what it has committed
itself."""

import contextlib
from typing import Final

from prometheus_client import Counter, Gauge

from cloudless.coordinator.workflows.triggers import records
from cloudless.observe.counters import from_zero

_LABELS: Final = ["namespace", "workflow"]
_BY_KIND: Final = {
    records.OVERDUE: Gauge("cloudless_workflow_runs_overdue", "Unfinished runs that are past their `due`.", _LABELS),
    records.STALE: Gauge("cloudless_workflow_datasets_stale", "Datasets that are past their `freshness`.", _LABELS),
}
BUFFERED = Gauge("cloudless_workflow_messages_buffered", "Messages that are kept for later subscriptions.")
BUFFERED_BYTES = Gauge("cloudless_workflow_messages_buffered_bytes", "The payloads of the buffered messages.")
PUBLISHED = from_zero(
    Counter("cloudless_workflow_messages_total", "Messages that clients published, by outcome.", ["outcome"]),
    *("delivered", "buffered", "dropped", "duplicate"),
)


def count_records(kind: str, namespace: str, workflow: str, count: int) -> None:
    """Sets a workflow's gauge of overdue runs or stale datasets. A series exists only while it is above zero, so
    deleted workflows leave none behind."""
    if kind in _BY_KIND and count:
        _BY_KIND[kind].labels(namespace, workflow).set(count)
    elif kind in _BY_KIND:
        with contextlib.suppress(KeyError):
            _BY_KIND[kind].remove(namespace, workflow)
