"""Waits for a condition on the replicated state, without polling an idle store."""

import asyncio
from collections.abc import Callable
from contextlib import closing, suppress
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.store import Store
from cloudless.errors import Compacted, WatchLagged

_POLL_INTERVAL_S: Final = 0.25  # bounds the cost under many writes


async def until(store: Store[State], condition: Callable[[], bool], timeout_s: float) -> None:
    """Waits until the condition holds or the time is up. Raises Unavailable if the store is closed."""
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            while not condition():
                with suppress(WatchLagged, Compacted), closing(store.watch()) as batches:
                    await anext(batches, None)
                if not condition():
                    await asyncio.sleep(_POLL_INTERVAL_S)
