"""Proposes entries to the engine, and retries while there is no leader or the outcome is unknown.

A retry has the same bytes and therefore the same request id. However often it is committed, the state machine applies
it once and returns the first response.
"""

import asyncio
from typing import Final

from prometheus_client import Counter

from cloudless.aio.backoff import Backoff
from cloudless.coordinator.engine.interface import Committed, ConsensusEngine
from cloudless.errors import CloudlessError, DiskFull, ResourceExhausted, Unavailable

PROPOSALS_REPEATED = Counter("cloudless_store_proposals_repeated_total", "Proposals retried by the store.")

PROPOSE_TIMEOUT_S: Final = 10.0
# Initial and maximum backoff before a proposal with an unknown outcome is retried. An election takes longer.
_BACKOFF_S, _BACKOFF_S_MAX = 0.01, 0.2


class Proposer:
    """Proposes one store's entries, and retries them for up to `timeout_s`. Event loop only."""

    def __init__(self, engine: ConsensusEngine, *, timeout_s: float) -> None:
        self._engine = engine
        self._timeout_s = timeout_s
        self._loop = asyncio.get_running_loop()
        self._closed = False

    async def propose(self, data: bytes, *, term: int | None) -> Committed:
        """Proposes an entry with retries, unless it has a `term`. Returns and raises as `ConsensusEngine.propose`."""
        loop = self._loop
        give_up_at, backoff = loop.time() + self._timeout_s, Backoff(first_s=_BACKOFF_S, max_s=_BACKOFF_S_MAX)
        unknown = False  # an earlier attempt may have been accepted, so a later refusal is not definite
        while True:
            if self._closed:
                raise Unavailable("the store is closed", reason="StoreClosed")
            try:
                return await self._engine.propose(data, term=term)
            except Unavailable as error:
                final = term is not None or error.reason == "StoreClosed" or self._engine.failure is not None
                if final or loop.time() + backoff.delay_s > give_up_at:
                    if unknown and error.reason == "NoLeader":
                        raise _repetition_refused(error) from error
                    raise
                unknown = unknown or error.reason != "NoLeader"
            except (DiskFull, ResourceExhausted) as error:
                if unknown:
                    raise _repetition_refused(error) from error
                raise
            PROPOSALS_REPEATED.inc()
            await asyncio.sleep(backoff.fail())

    def close(self) -> None:
        """Stops accepting and retrying proposals. Proposals that the engine already has may still be committed."""
        self._closed = True


def _repetition_refused(error: CloudlessError) -> Unavailable:
    """Returns the OutcomeUnknown error for a write whose retry was refused."""
    return Unavailable(
        f"the outcome of this write is unknown; its retry was refused: {error.message}",
        reason="OutcomeUnknown",
        remedy="retry with the same request id",
    )
