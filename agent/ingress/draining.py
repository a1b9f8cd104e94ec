"""Reads the counters of replaced HAProxy processes until their last connection has closed.

A scale-up may reload the proxy. If the requests in the replaced process did not count, the autoscaler would undo it.
"""

import asyncio
import contextlib
import time
from typing import Final

from cloudless.agent.ingress import metrics, request_counts
from cloudless.agent.ingress.processes import Activity, Predecessor

_POLL_INTERVAL_S_MIN: Final = 0.5
_POLL_INTERVAL_S_MAX: Final = 30.0  # HAProxy closes an idle admin connection after 5 min
_REST_FACTOR: Final = 20  # with many routes and processes, reading takes a twentieth of a core


class DrainingProcesses:
    """Polls the replaced processes that still have clients. Event loop only."""

    def __init__(self, routes: metrics.RouteMetrics, requests: request_counts.RequestCounts) -> None:
        self._routes, self._requests = routes, requests
        self._connections: dict[int, Predecessor] = {}  # by process id
        self._read_at: dict[int, Activity] = {}
        self._added = asyncio.Event()

    async def add(self, pid: int, connection: Predecessor) -> None:
        """Starts to follow a replaced process, and takes over `connection`. Returns when the process accepts no more
        connections and has been read."""
        with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
            stack.callback(self._release, pid, connection)
            await connection.wait_for_handover()
            if await self._read(pid, connection):
                stack.pop_all()
                self._connections[pid] = connection
                self._added.set()

    def predecessors(self) -> list[Predecessor]:
        return list(self._connections.values())

    async def run(self) -> None:
        """Polls the replaced processes at a rate that limits CPU use, and releases all when cancelled."""
        try:
            while await self._added.wait():
                self._added.clear()
                while self._connections:
                    began_s = time.thread_time()
                    await self._poll()
                    rest_s = _REST_FACTOR * (time.thread_time() - began_s)
                    await asyncio.sleep(min(_POLL_INTERVAL_S_MIN + rest_s, _POLL_INTERVAL_S_MAX))
        finally:
            while self._connections:
                self._release(*self._connections.popitem())

    async def _poll(self) -> None:
        """Reads each replaced process's counters once, and releases those that are done or fail."""
        for pid, connection in list(self._connections.items()):
            with contextlib.suppress(OSError):
                if await self._read(pid, connection):
                    continue
            self._release(pid, self._connections.pop(pid))

    async def _read(self, pid: int, connection: Predecessor) -> bool:
        """Reads a process's counters if they have changed. Returns whether it still has clients. Raises OSError."""
        activity = await connection.activity()
        if activity != self._read_at.get(pid):  # a WebSocket may stay open for weeks
            self._read_at[pid] = activity
            self._routes.read(pid, await connection.ask(metrics.QUESTION))
            self._requests.read(pid, await connection.ask(request_counts.QUESTION))
        return activity.connections > 0

    def _release(self, pid: int, connection: Predecessor) -> None:
        """Closes the connection to an old process, and tells the counters that it has ended."""
        connection.close()
        self._read_at.pop(pid, None)
        self._routes.ended(pid)
        self._requests.ended(pid)
