"""Chooses the fabric's heartbeat interval from its size and the coordinator's load, and derives each node's from it.

A coordinator has a budget of heartbeats per second. The fabric's interval is the smallest multiple of the configured
one that keeps all nodes within the budget. An overloaded coordinator halves its budget, at most three times. In a small
fabric heartbeats do not cause the load, so its detection time stays the same.
"""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from cloudless.core.model import NodeUsage

INTERVAL_MS_MAX: Final = 60_000
HALVINGS_MAX: Final = 3
# Median lateness of the event loop's timers within one window. A single long turn, such as a snapshot, is no overload.
OVERLOADED_MS: Final = 50
CALM_MS: Final = 10
CALM_WINDOWS: Final = 12  # consecutive windows without overload before the budget doubles again


class IntervalCause(StrEnum):
    CONFIGURED = "configured"
    NODES = "nodes"
    LOAD = "load"


@dataclass(frozen=True, slots=True)
class Load:
    """Counts how many times the budget was halved, and the windows without overload since."""

    halvings: int = 0
    calm_windows: int = 0

    def after(self, lateness_ms: int) -> Load:
        """Returns the load after one more window with this median lateness."""
        if lateness_ms >= OVERLOADED_MS:
            return Load(min(self.halvings + 1, HALVINGS_MAX))
        if lateness_ms > CALM_MS or not self.halvings:
            return Load(self.halvings)
        if self.calm_windows + 1 >= CALM_WINDOWS:
            return Load(self.halvings - 1)
        return Load(self.halvings, self.calm_windows + 1)


def fabric_interval(*, configured_ms: int, rate_max: int, nodes: int, load: Load) -> tuple[int, IntervalCause]:
    """Returns the fabric's heartbeat interval and its cause. `rate_max` is the heartbeat budget without overload. If it
    is 0, the configured interval always applies."""
    if not rate_max:
        return configured_ms, IntervalCause.CONFIGURED

    def within_budget(halvings: int) -> int:
        """Returns the shortest interval that fits the budget after it was halved so many times."""
        times = -(-(nodes * 1000 << halvings) // (rate_max * configured_ms))
        return max(configured_ms, min(times * configured_ms, INTERVAL_MS_MAX))

    for_size_ms, interval_ms = within_budget(0), within_budget(load.halvings)
    if interval_ms > for_size_ms:
        return interval_ms, IntervalCause.LOAD
    return interval_ms, IntervalCause.NODES if interval_ms > configured_ms else IntervalCause.CONFIGURED


def node_interval_ms(
    *,
    configured_ms: int,
    fabric_ms: int,
    battery_ms: int,
    usage: NodeUsage | None,
    renewal_ms: int | None,
    is_resting: bool = False,
) -> int:
    """Returns one node's heartbeat interval. `renewal_ms`: the renewal interval of its lease, which only a heartbeat
    response renews. `is_resting`: the node is a phone or laptop without replicas and volumes, so nothing waits for the
    detection of its loss."""
    interval_ms = fabric_ms
    if is_resting or (usage is not None and (usage.power_source == "battery" or usage.metered)):
        interval_ms = max(interval_ms, battery_ms)
    if renewal_ms is not None:
        interval_ms = min(interval_ms, renewal_ms // 2)
    return max(interval_ms, configured_ms)
