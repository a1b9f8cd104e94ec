"""Estimates from a replica's last items how long the next one takes, and how many to fetch ahead. Pure."""

import statistics
from collections import deque
from typing import Final, NamedTuple

AHEAD_S: Final = 1.0  # short items are fetched this far ahead, so that no slot waits, and an exchange carries several
AHEAD_BYTES: Final = 8 * 2**20  # for each slot: their inputs and results, which another node might move sooner
STALL_S: Final = 2.0  # once every slot has had its item for this long, those that were fetched ahead are returned
_AHEAD_ITEMS_MAX: Final = 96  # for each slot
_GATHERING_S_MAX: Final = 0.5
_SAMPLES: Final = 9


class Cost(NamedTuple):
    """Holds what the transfers of an item took, and how it ended."""

    seconds: float
    input_bytes: int
    result_bytes: int
    has_succeeded: bool


class Typical(NamedTuple):
    """Holds the figures by which a coordinator decides whether this node would finish a slow item sooner."""

    duration_ms: int
    transfer_ms: int
    input_bytes: int


class Estimates:
    """Keeps recent samples. Add an item's duration when it ends, and its cost when its result is delivered."""

    def __init__(self) -> None:
        self._durations_s: deque[float] = deque(maxlen=_SAMPLES)
        self._costs: deque[Cost] = deque(maxlen=_SAMPLES)

    def add_duration(self, seconds: float) -> None:
        self._durations_s.append(seconds)

    def add_cost(self, cost: Cost) -> None:
        self._costs.append(cost)

    @property
    def awaits_first_cost(self) -> bool:
        """Returns whether an item has ended, but no result is delivered yet."""
        return bool(self._durations_s) and not self._costs

    def typical(self) -> Typical | None:
        """Returns an item's typical duration, transfer time and input size, or None until a result is delivered."""
        if not self._costs:
            return None
        return Typical(
            max(1, round(statistics.median(self._durations_s) * 1000)),
            round(statistics.fmean(cost.seconds for cost in self._costs) * 1000),
            round(statistics.fmean(cost.input_bytes for cost in self._costs)),
        )

    def gathering_s(self, *, waiting: int, slots: int) -> float:
        """Returns how long to wait for more results to store together. It ends well before the waiting items do."""
        busy_s = statistics.median(self._durations_s) * waiting / max(slots, 1) if self._durations_s else 0.0
        return min(busy_s / 2, _GATHERING_S_MAX)

    def items_ahead(self, slots: int) -> int:
        """Returns how many items to hold beyond those that run."""
        if not self._costs:
            return 0
        typical_s = max(statistics.median(self._durations_s), 1e-4)
        if typical_s > STALL_S / 2:  # they would be returned
            return 0
        # A broken node fails quickly, and would use up a retry of each item that it has fetched.
        lead_s = AHEAD_S if any(cost.has_succeeded for cost in self._costs) else AHEAD_S / 4
        lead_s += min(self._costs[-1].seconds, typical_s)
        size_bytes = max(cost.input_bytes + cost.result_bytes for cost in self._costs)
        return min(int(slots * lead_s / typical_s), slots * _AHEAD_ITEMS_MAX, slots * AHEAD_BYTES // (size_bytes + 1))
