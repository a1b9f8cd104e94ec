"""Limits concurrent unauthenticated calls, in total and per client address."""

from collections import Counter
from typing import Any, Final

import structlog

from cloudless.coordinator.rpc.call import Call, Signature
from cloudless.coordinator.rpc.connections.sources import source_of
from cloudless.coordinator.rpc.interceptors.authentication import REFUSED
from cloudless.coordinator.rpc.pipeline import Proceed
from cloudless.errors import Unavailable

TOO_MANY_CALLS: Final = "TooManyCalls"

log = structlog.get_logger(__name__)


class ConcurrencyLimit:
    """Refuses excess calls with Unavailable (TooManyCalls), which devices retry automatically. Devices behind one
    router may all call at once after a power outage."""

    def __init__(self, *, per_address: int, total: int) -> None:
        self._per_address = per_address
        self._total = total
        self._open: Counter[str] = Counter()  # open calls by source; no zero counts
        self._logged: set[str] = set()  # sources with open calls whose limiting was already logged

    def __call__(self, method: Signature, proceed: Proceed) -> Proceed:
        """Returns a wrapper that refuses a call when too many are open, in total or from its address."""

        async def limit(call: Call, request: Any) -> Any:
            source = source_of(call.context.peer())
            if self._open[source] >= self._per_address or self._open.total() >= self._total:
                raise self._refusal(source)
            self._open[source] += 1
            try:
                return await proceed(call, request)
            finally:
                self._open[source] -= 1
                if not self._open[source]:
                    del self._open[source]
                    self._logged.discard(source)

        return limit

    def _refusal(self, source: str) -> Unavailable:
        """Counts and logs a refusal, and returns the error for too many concurrent calls."""
        REFUSED.labels(TOO_MANY_CALLS).inc()
        own = self._open[source]
        if own and source not in self._logged:
            self._logged.add(source)
            log.warning("security.calls_limited", source=source, calls=own)
        where = f"from {source}" if own >= self._per_address else "from everywhere"
        return Unavailable(
            f"too many calls {where} are in progress",
            reason=TOO_MANY_CALLS,
            remedy="try again in a moment; devices retry automatically",
        )
