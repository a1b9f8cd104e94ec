"""Fans out level-triggered runtime events.

A listener holds at most one pending event per container, so a slow listener uses bounded memory and still learns of
every container that changed.
"""

import asyncio
from collections.abc import AsyncIterator

from cloudless.agent.runtime_api import RuntimeEvent


class _Listener:
    def __init__(self) -> None:
        self.pending: dict[tuple[str, str, str], RuntimeEvent] = {}
        self.wake = asyncio.Event()
        self.closed = False


class EventHub:
    """Delivers runtime events to all listeners. Event loop only."""

    def __init__(self) -> None:
        self._listeners: set[_Listener] = set()

    def publish(self, event: RuntimeEvent) -> None:
        """Queues the event for every listener, replacing a pending one for the same container and kind."""
        for listener in self._listeners:
            listener.pending[event.replica_id, event.container, event.kind] = event
            listener.wake.set()

    def close(self) -> None:
        """Ends the iteration of every current listener; new listeners are still accepted."""
        for listener in self._listeners:
            listener.closed = True
            listener.wake.set()
        self._listeners = set()

    def listen(self) -> AsyncIterator[RuntimeEvent]:
        """Yields the events published after this call (not after the first `anext`)."""
        listener = _Listener()
        self._listeners.add(listener)
        return self._iterate(listener)

    async def _iterate(self, listener: _Listener) -> AsyncIterator[RuntimeEvent]:
        """Yields the listener's pending events until it is closed, and then unregisters it."""
        try:
            while True:
                while listener.pending:
                    yield listener.pending.pop(next(iter(listener.pending)))
                if listener.closed:
                    return
                listener.wake.clear()
                await listener.wake.wait()
        finally:
            self._listeners.discard(listener)
