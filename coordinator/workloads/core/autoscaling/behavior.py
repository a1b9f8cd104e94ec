"""Stabilizes recommended replica counts over time, and limits how fast the count changes."""

from dataclasses import dataclass
from typing import Final

from cloudless.resources.autoscaler.model import PERIOD_MS_MAX, AutoscalerSpec, ScalingPolicy, ScalingRules

_UP: Final = ScalingRules(
    0, (ScalingPolicy(replicas=4, period_ms=15_000), ScalingPolicy(percent=100, period_ms=15_000))
)
_DOWN: Final = ScalingRules(300, (ScalingPolicy(percent=100, period_ms=15_000),))


@dataclass(frozen=True, slots=True)
class History:
    """Holds one autoscaler's recent recommendations and changes, by the leader's monotonic clock. A new leader starts
    with the present count as its only recommendation, so it waits a whole window before it scales down."""

    recommendations: tuple[tuple[int, int], ...] = ()  # (time, replicas)
    changes: tuple[tuple[int, int], ...] = ()  # (time, replicas added, or removed if negative)

    def with_change(self, change: int, *, now_ms: int) -> History:
        """Returns the history with the change in replicas added and expired changes dropped."""
        recent = (entry for entry in self.changes if entry[0] > now_ms - PERIOD_MS_MAX)
        return History(self.recommendations, (*recent, (now_ms, change)))


def stabilized(
    spec: AutoscalerSpec, history: History, *, current: int, recommended: int, now_ms: int
) -> tuple[int, History]:
    """Returns the count nearest to `current` that the stabilization windows allow, and the updated history."""
    up_ms, down_ms = _window_ms(spec.scale_up, _UP), _window_ms(spec.scale_down, _DOWN)
    past = history.recommendations or ((now_ms, current),)
    at_least = min([recommended, *(count for at_ms, count in past if at_ms > now_ms - up_ms)])
    at_most = max([recommended, *(count for at_ms, count in past if at_ms > now_ms - down_ms)])
    kept = (entry for entry in past if entry[0] > now_ms - max(up_ms, down_ms))
    return min(max(current, at_least), at_most), History((*kept, (now_ms, recommended)), history.changes)


def rate_limited(spec: AutoscalerSpec, history: History, *, current: int, wanted: int, now_ms: int) -> int:
    """Returns the count as far from `current` towards `wanted` as the policies of that direction allow."""
    sign, stated, default = (1, spec.scale_up, _UP) if wanted > current else (-1, spec.scale_down, _DOWN)
    rules = stated or default
    if rules.select == "Disabled":
        return current
    steps = []
    for policy in rules.policies or default.policies:
        start = current - sum(change for at_ms, change in history.changes if at_ms > now_ms - policy.period_ms)
        allowed = policy.replicas or -(-start * policy.percent // 100)  # rounded up, so that small counts can change
        steps.append(allowed + sign * (start - current))
    step = min(steps) if rules.select == "Min" else max(steps)
    return current + sign * max(0, min(step, abs(wanted - current)))


def _window_ms(stated: ScalingRules | None, default: ScalingRules) -> int:
    seconds = None if stated is None else stated.stabilization_seconds
    return 1000 * ((default.stabilization_seconds or 0) if seconds is None else seconds)
