"""Links the work for a replica to the trace that caused its assignment.

The coordinator sends the trace context with the assignment. Until the replica is ready, has terminated or is removed,
all work for it is recorded under one span of that trace; later events are not part of it. If the replica reaches none
of these states, the span ends after `SPAN_S_MAX`, so that the trace can be inspected.
"""

import asyncio
from collections.abc import Mapping
from typing import Final

from opentelemetry import trace

from cloudless.core.model import Assignment, ReplicaPhase
from cloudless.observe import tracing

SPAN_S_MAX: Final = 120.0
_tracer = trace.get_tracer("cloudless.agent")
_ENDS: Final = (ReplicaPhase.READY, ReplicaPhase.SUCCEEDED, ReplicaPhase.FAILED)


class ReplicaTrace:
    """Holds the trace span of one replica on this node. Event loop only."""

    def __init__(self) -> None:
        self.parent: str | None = None  # the traceparent of the replica's operations, for `tracing.span`
        self._span: trace.Span | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._stopping = False

    def begin(self, assignment: Assignment, cause: str) -> None:
        """Starts the replica's span under `cause`, the traceparent of the assignment, which is empty if it is not
        traced."""
        self.end("Superseded")
        self._stopping = assignment.stopping
        name = "replica.stop" if assignment.stopping else "replica.start"
        known = {"replica": assignment.replica_id, "workload": assignment.workload, "namespace": assignment.namespace}
        self._span = tracing.begin(_tracer, name, known, parent=cause)
        self.parent = tracing.traceparent(self._span) if self._span is not None else ""
        self._timer = asyncio.get_running_loop().call_later(SPAN_S_MAX, self.end, "TakesLong")

    def reported(self, phase: ReplicaPhase | None) -> None:
        """Ends the span of a starting replica once it is reported as ready, succeeded or failed."""
        if phase in _ENDS and not self._stopping:
            self.end(str(phase))

    def end(self, outcome: str) -> None:
        """Ends the span with this outcome. Idempotent."""
        if self._timer is not None:
            self._timer.cancel()
        if self._span is not None:
            self._span.set_attribute("outcome", outcome)
            self._span.end()
        self.parent = self._span = self._timer = None


class TraceParents:
    """Keeps the traceparents of the newest assignments until the assignments are acted on."""

    def __init__(self) -> None:
        self._announced: Mapping[str, str] | None = None
        self._known: Mapping[str, str] | None = None

    def learn(self, traceparents: Mapping[str, str]) -> None:
        self._announced = traceparents

    def accept(self) -> None:
        """Makes the learnt traceparents available to `take`. Call it only once the assignments are journaled."""
        self._known, self._announced = self._announced, None

    def take(self) -> Mapping[str, str] | None:
        """Returns and clears the traceparents; None if none were received."""
        known, self._known = self._known, None
        return known
