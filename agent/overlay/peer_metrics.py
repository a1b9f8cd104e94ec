"""Periodically exports metrics on the mesh's peers: counts by path type, and round-trip times."""

import math
from collections import Counter
from collections.abc import Collection
from typing import Final

from cloudless.agent.overlay import metrics, quic
from cloudless.agent.overlay.peer_state import PeerState
from cloudless.core.overlay.paths import Kind

_RTT_S: Final = 10.0  # the interval of round-trip samples


class PeerMetrics:
    def __init__(self) -> None:
        self._measured_at = -math.inf

    def note(self, neighbours: Collection[PeerState], *, now: float) -> None:
        """Updates the path gauges, and samples round-trip times when that is due. `now` is in monotonic seconds."""
        found = Counter(neighbour.kind for neighbour in neighbours)
        for kind in Kind:
            metrics.PATHS.labels(kind.value).set(found[kind])
        metrics.UNREACHED.set(sum(bool(neighbour.unreachable) for neighbour in neighbours))
        if now - self._measured_at < _RTT_S:
            return
        self._measured_at = now
        for neighbour in neighbours:
            if neighbour.current is not None and (rtt_s := quic.rtt_s(neighbour.current.connection)):
                metrics.RTT.labels(neighbour.kind_of(neighbour.current).value).observe(rtt_s)
