"""Decides whether an available workload has run long enough for `--wait` to report success.

A container without a probe is ready as soon as it starts, even if it exits a second later.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from cloudless.api.v1 import types_pb2

STABLE_MS: Final = 5_000
STABLE_VARIABLE: Final = "CLOUDLESS_WAIT_STABLE"
_RECHECK_MS: Final = 200
_UP: Final = (types_pb2.REPLICA_PHASE_READY, types_pb2.REPLICA_PHASE_SUCCEEDED)


@dataclass(frozen=True, slots=True)
class StabilityWindow:
    runs: frozenset[tuple[str, int]]  # each replica's id and restart count
    until_ms: int  # monotonic
    disturbed: bool  # a replica was down, restarted or replaced since the workload was first seen available


def hold(
    before: StabilityWindow | None, replicas: Sequence[types_pb2.Replica], *, stable_ms: int, now_ms: int, wall_ms: int
) -> StabilityWindow:
    """Computes how long to keep watching. `before` is the workload's previous result; `now_ms` is monotonic."""
    present = [replica for replica in replicas if not replica.stopping]
    runs = frozenset((replica.id, replica.status.restart_count) for replica in present)
    if any(replica.status.phase not in _UP for replica in present):
        return StabilityWindow(frozenset(), now_ms + _RECHECK_MS, disturbed=True)
    if before is not None and before.runs == runs:
        return before  # also if a node's clock is ahead, which makes its containers look new
    starts_ms = [
        container.started_at_ms
        for replica in present
        for container in replica.status.containers
        if container.state == "running"
    ]
    age_ms = max(0, wall_ms - max(starts_ms, default=0))
    return StabilityWindow(runs, now_ms + stable_ms - age_ms, disturbed=before is not None)
