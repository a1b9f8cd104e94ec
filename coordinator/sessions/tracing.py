"""Adds a node's assignments, and its reports on them, to the traces that caused them."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager

from opentelemetry import trace

from cloudless.coordinator.core.commands import ReportedReplica
from cloudless.coordinator.core.state import State
from cloudless.core.model import Assignment, ReplicaPhase
from cloudless.observe import tracing

tracer = trace.get_tracer("cloudless.sessions")

_NEW = (None, ReplicaPhase.PENDING, ReplicaPhase.ASSIGNED)  # the node has not reported on it yet


@contextmanager
def assigning(
    state: State,
    node_id: str,
    *,
    before: Iterable[Assignment],
    now: Iterable[Assignment],
    traceparent_at: Callable[[int], str],
) -> Iterator[Mapping[str, str]]:
    """Opens a span, for the duration of the block, for each replica that the node is newly told to start or stop.
    Yields their traceparents by replica id. `traceparent_at` returns the traceparent of the entry at an index."""
    spans: dict[str, trace.Span] = {}
    if tracing.on():
        known = {assignment.replica_id: assignment.stopping for assignment in before}
        for assignment in now:
            if known.get(assignment.replica_id) is assignment.stopping:
                continue
            replica = state.replicas[assignment.replica_id]
            if replica.stopping or replica.status.phase in _NEW:
                told = {"replica": replica.id, "node": node_id, "stopping": str(replica.stopping).lower()}
                span = tracing.begin(tracer, "session.assign", told, parent=traceparent_at(replica.revision))
                if span is not None:
                    spans[replica.id] = span
    try:
        yield {replica_id: tracing.traceparent(span) for replica_id, span in spans.items()}
    finally:
        for span in spans.values():
            span.end()


@contextmanager
def reporting(node_id: str, reports: Sequence[ReportedReplica], traceparents: Mapping[str, str]) -> Iterator[None]:
    """Opens a span while reports are written to the log. A batch is one entry, which joins the trace of the first
    report that has one."""
    if not tracing.on():
        yield
        return
    known = [traceparents.get(report.replica_id) for report in reports]
    parent = next(filter(None, known), None if None in known else "")
    first = reports[0]
    phase = "Gone" if first.gone else str(first.status.phase)
    said: tracing.Attributes = {
        "node": node_id,
        "replica": first.replica_id,
        "phase": phase,
        "replicas": len(reports),
    }
    with tracing.span(tracer, "session.report_replicas", said, parent=parent):
        yield
