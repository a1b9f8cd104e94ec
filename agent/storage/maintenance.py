"""Decides whether a holder has maintenance to do. The storage process stops, and is started, by this one rule."""

from typing import TYPE_CHECKING

import msgspec

if TYPE_CHECKING:
    from cloudless.api.v1.repair_pb2 import PollRepairResponse


class Schedule(msgspec.Struct, frozen=True, kw_only=True):
    """Records the maintenance that a repair worker has done."""

    batch: int  # the last finished one
    sweep: int  # the last compared one
    compare_at_s: float  # by the machine's monotonic clock
    scrub_request: int
    scrub_started_at_ms: int
    scrubbing: bool

    def due(self, orders: PollRepairResponse, *, now_ms: int, monotonic_s: float, resting: bool) -> str:
        """Names the work that is due, if any. Expired trash waits for the next start, at most until the comparison."""
        if orders.batch not in (0, self.batch):
            return "repair"
        if resting:
            return ""
        if orders.sweep != self.sweep or monotonic_s >= self.compare_at_s:
            return "comparison"
        expired = 0 < orders.scrub_interval_ms <= abs(now_ms - self.scrub_started_at_ms)
        return "scrub" if self.scrubbing or expired or orders.scrub > self.scrub_request else ""
