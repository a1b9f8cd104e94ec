"""Records denied egress connections as events, rate-limited so that no replica can fill the log."""

from typing import Final

from cloudless.aio.clock import Clock
from cloudless.api.v1.session_pb2 import EgressDenial
from cloudless.coordinator.core.commands import RecordEvent
from cloudless.coordinator.core.state import State
from cloudless.core.model import Severity

EVERY_MS: Final = 600_000  # minimum time between events per replica
_PLACES_MAX: Final = 5
_PLACE_LENGTH_MAX: Final = 64


class EgressDenials:
    """Collects the egress denials of one node's replicas."""

    def __init__(self, node_id: str, clock: Clock) -> None:
        self._node_id = node_id
        self._clock = clock
        self._told_ms: dict[str, int] = {}  # by replica; deleted replicas are pruned
        self._due: dict[str, RecordEvent] = {}

    def take(self, said: EgressDenial, state: State) -> bool:
        """Notes a denial, and returns whether there is an event to record."""
        replica, now_ms = state.replicas.get(said.replica_id), self._clock.monotonic_ms()
        if replica is None or replica.node_id != self._node_id:
            return False
        if now_ms - self._told_ms.get(replica.id, -EVERY_MS) < EVERY_MS:
            return False
        self._told_ms = {known: at_ms for known, at_ms in self._told_ms.items() if known in state.replicas}
        self._told_ms[replica.id] = now_ms
        places = ", ".join(place[:_PLACE_LENGTH_MAX] for place in said.to[:_PLACES_MAX])
        more = f" and {said.others} more" if said.others > 0 else ""
        self._due[replica.id] = RecordEvent(
            type="security.egress_denied",
            severity=Severity.WARNING,
            resource=f"replica/{replica.id}",
            namespace=replica.namespace,
            description=f"egress to {places}{more} was denied; "
            f"to allow it, change spec.egress of workload {replica.workload}",
            metadata={"node": self._node_id, "workload": replica.workload},
        )
        return True

    def next(self) -> RecordEvent | None:
        """Returns the next event to record, the same one until `recorded` is called."""
        return next(iter(self._due.values()), None)

    def recorded(self) -> None:
        """Drops the event that `next` returned, once it is recorded."""
        self._due.pop(next(iter(self._due)))
