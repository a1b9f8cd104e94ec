"""Decides whether a namespace may start a run, and how far its runs may grow: by its quota, and by its share of the
fabric's live runs (`core.shares`). Pure.

New runs stop at a smaller share than growth does, so that the runs which were admitted can finish.
"""

from collections import Counter
from collections.abc import Iterable
from typing import Final, NamedTuple

from cloudless.coordinator.access.core.quotas.limits import Limit, run_excess
from cloudless.coordinator.access.core.quotas.writes import REASON
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.workflows.core.records import RUNS, LiveRun
from cloudless.core import shares
from cloudless.errors import ResourceExhausted
from cloudless.workflow.engine import limits

GROWTH_FACTOR: Final = 7  # a namespace that is alone may grow to seven eighths of the pool
# Divisors of the pool's bytes: a namespace's guaranteed shares for starting runs and for growing them.
_START_FLOOR: Final = 256
_GROWTH_FLOOR: Final = 32


class RunCounts:
    """Counts the live runs and their bytes, by namespace."""

    def __init__(self, live_runs: Iterable[LiveRun] = ()) -> None:
        """Counts the given live runs and their bytes by namespace."""
        self.runs: Counter[str] = Counter()  # only namespaces that have some
        self.bytes: Counter[str] = Counter()
        self._sizes: dict[Key, int] = {}
        for live in live_runs:
            self.update(RUNS.key(live), live)

    def update(self, key: Key, live: LiveRun | None) -> None:
        """Updates the namespace's run count and bytes for a changed run, or a removed one if `None`."""
        namespace = key[0]
        self.runs[namespace] += (live is not None) - (key in self._sizes)
        self.bytes[namespace] -= self._sizes.pop(key, 0)
        if live is not None:
            self._sizes[key] = live.size_bytes
            self.bytes[namespace] += live.size_bytes
        elif not self.runs[namespace]:
            del self.runs[namespace], self.bytes[namespace]


class RunUsage(NamedTuple):
    """Holds the number and size of the fabric's live runs, and of one namespace's among them."""

    namespace: str
    own_runs: int
    own_bytes: int
    runs: int
    bytes: int
    namespaces: int  # that have live runs, with this one


def refusal(use: RunUsage, quota: Limit | None, *, called: bool = False) -> ResourceExhausted | None:
    """Returns the error that refuses the namespace one more run, or None. A `called` one counts as the growth of a run
    that was admitted."""
    namespace = use.namespace
    remedy = f"retry when some have finished, or cancel runs that wait; see `cloudlessctl get runs -n {namespace}`"
    if quota and (why := run_excess(quota, live=use.own_runs)):
        remedy += ", or ask an administrator to raise the quota"
        return ResourceExhausted(f"a new run {why}", reason=REASON, remedy=remedy)
    factor = GROWTH_FACTOR if called else shares.FACTOR
    if not shares.room(limits.LIVE_RUNS_MAX, used=use.runs, own=use.own_runs, factor=factor):
        held = f"{use.own_runs:,} of {limits.LIVE_RUNS_MAX:,}, and other namespaces {use.runs - use.own_runs:,}"
    elif not growth_bytes(use) if called else is_crowded(use):
        own, others, pool = (size >> 20 for size in (use.own_bytes, use.bytes - use.own_bytes, limits.LIVE_BYTES_MAX))
        held = f"{own} of {pool} MiB, and other namespaces {others} MiB"
    else:
        return None
    message = f"namespace {namespace} has reached its share of the fabric's limit of live runs: it holds {held}"
    return ResourceExhausted(message, reason="TooManyRuns", remedy=remedy)


def is_crowded(use: RunUsage) -> bool:
    """Returns whether the namespace's runs are too large for it to start more."""
    pool = limits.LIVE_BYTES_MAX
    return use.own_bytes >= pool // _START_FLOOR and not shares.room(pool, used=use.bytes, own=use.own_bytes)


def growth_bytes(use: RunUsage) -> int:
    """Returns how much the namespace's runs may grow. An equal share of the pool is guaranteed whatever others hold, so
    the pool can be exceeded until their runs finish."""
    pool = limits.LIVE_BYTES_MAX
    assured = pool // min(max(use.namespaces, 2), _GROWTH_FLOOR)
    return max(assured - use.own_bytes, shares.room(pool, used=use.bytes, own=use.own_bytes, factor=GROWTH_FACTOR))
