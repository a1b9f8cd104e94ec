"""Averages the ingress proxy's requests in flight over an interval, for autoscalers."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from typing import Final

from cloudless.agent.channels.stats import INTERVAL_MS_MAX
from cloudless.api.v1 import session_pb2 as pb
from cloudless.errors import Unavailable

_READINGS: Final = 10

type InFlight = Callable[[], Awaitable[Mapping[tuple[str, str], int]]]  # by namespace and service


async def averaged(read: InFlight, *, interval_ms: int) -> pb.RequestsInFlight:
    """Returns the mean number of requests in flight per service. Raises Unavailable if the proxy does not answer."""
    sums: Counter[tuple[str, str]] = Counter()
    for _ in range(_READINGS):
        await asyncio.sleep(min(interval_ms, INTERVAL_MS_MAX) / 1000 / _READINGS)
        try:
            sums.update(await read())
        except OSError as error:
            raise Unavailable(f"the ingress proxy does not answer: {error}") from None
    return pb.RequestsInFlight(millis={"/".join(key): 1000 * total // _READINGS for key, total in sums.items()})
