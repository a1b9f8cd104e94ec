"""Sends replica output to the coordinators' log archive, while they ask for it."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from cloudless.agent.logs.chunks import LogChunk
from cloudless.agent.logs.follower import LogFollower
from cloudless.aio.tasks import cancel_all

DESTINATION: Final = "archive"


class ArchiveSender:
    """Sends output to the log archive, on the event loop only. `append` calls `AppendLogs`."""

    def __init__(self, follower: LogFollower, append: Callable[[object], Awaitable[object]]) -> None:
        self._follower, self._append = follower, append
        self._enabled: bool | None = None  # None: no coordinator has said yet
        self._changed = asyncio.Event()

    def learn(self, enabled: bool) -> None:
        """Notes whether the coordinators want output to be archived."""
        if enabled != self._enabled:
            self._enabled = enabled
            self._changed.set()

    async def run(self) -> None:
        """Delivers output while archiving is enabled, and discards its outbox while it is not, until cancelled."""
        await self._changed.wait()
        while True:
            self._changed.clear()
            if not self._enabled:
                await self._follower.close(DESTINATION)
                await self._changed.wait()
                continue
            sending = asyncio.create_task(self._follower.open(DESTINATION).deliver(self._send, interval_s=0))
            try:
                await self._changed.wait()
            finally:
                await cancel_all([sending])

    async def _send(self, chunks: Sequence[LogChunk]) -> None:
        from cloudless.api.v1.replica_log_pb2 import AppendLogsRequest  # most nodes never need it

        request = AppendLogsRequest()
        for chunk in chunks:
            request.blocks.add(
                namespace=chunk.source.namespace,
                workload=chunk.source.workload,
                replica_id=chunk.source.replica_id,
                container=chunk.source.container,
                time_ms=chunk.time_ns // 1_000_000,
                data=chunk.data,
                position=0 if chunk.skipped_bytes else chunk.position,
            )
        await self._append(request)
