"""Reads the log of one container from its node, as lines."""

import functools
from collections.abc import AsyncGenerator, Awaitable, Callable
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from cloudless.api.v1 import session_pb2
from cloudless.coordinator.rpc.services.channels import frames
from cloudless.coordinator.sessions.channels import Channel
from cloudless.coordinator.storage.logs import segments
from cloudless.coordinator.storage.logs.segments import Line
from cloudless.coordinator.storage.logs.selection import Log

OpenChannel = Callable[[str, session_pb2.OpenChannel], Awaitable[Channel]]

_STAMP_BYTES: Final = len("2026-01-01T00:00:00.000Z ")
_POSITION_MAX: Final = 2**63 - 1


@dataclass(eq=False)
class NodeLog:
    """Reads one container's log from its node. Each `read` continues where the last one ended."""

    open_channel: OpenChannel
    namespace: str
    log: Log
    since_ms: int = 0
    position: int = 0  # 0: nothing was read, or the agent reports no positions
    _counted: int = 0  # stands in for the positions of such an agent

    async def read(self, *, tail_lines: int = -1, follow: bool = False) -> AsyncGenerator[list[Line]]:
        """Yields batches of lines. Raises CloudlessError."""
        opening = session_pb2.LogsOpen(
            namespace=self.namespace,
            replica_id=self.log.replica_id,
            container=self.log.container,
            follow=follow,
            tail_lines=tail_lines,
            since_ms=self.since_ms,
            timestamps=True,
            from_position=self.position,
        )
        async with await self.open_channel(self.log.node_id, session_pb2.OpenChannel(logs=opening)) as channel:
            async for frame in frames(channel):
                self.position = frame.ready.log_position or frame.log.position or self.position
                if lines := self._parse(frame.log.data):
                    self.since_ms = lines[-1].time_ms + 1  # only for an agent that ignores `from_position`
                    yield lines

    def _parse(self, data: bytes) -> list[Line]:
        """Parses a chunk into lines. The chunk ends at `position`, and its last line may lack a newline."""
        workload, replica, container, node = self.log
        raw = data.removesuffix(b"\n").split(b"\n") if data else []
        position, lines = self.position - len(data) + _STAMP_BYTES * len(raw), []
        if not self.position:
            position = self._counted
        for line in raw:
            position = min(position + len(line) + 1 - _STAMP_BYTES, self.position or _POSITION_MAX)
            text = segments.cut(line[_STAMP_BYTES:].decode(errors="replace"))
            time_ms = _time_ms(line[: _STAMP_BYTES - 1])
            lines.append(Line(time_ms, replica, container, max(position, 0), self.namespace, workload, node, text))
        self._counted = position
        return lines


@functools.lru_cache(maxsize=16)
def _time_ms(stamp: bytes) -> int:
    """Parses an ISO timestamp to Unix time within the segments' range, or returns 0 if it is invalid."""
    try:
        return min(max(0, round(datetime.fromisoformat(stamp.decode()).timestamp() * 1000)), segments.TIME_MS_MAX)
    except ValueError, OverflowError:
        return 0
