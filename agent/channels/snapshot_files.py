"""Serves a listing or a path of a snapshot over a channel. A process of its own does the reading."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from cloudless.agent import parts
from cloudless.agent.channels import cp
from cloudless.agent.channels.frames import Stream
from cloudless.api.v1.snapshot_files_pb2 import SnapshotFilesOpen
from cloudless.errors import ResourceExhausted
from cloudless.release.parts import AWS

READERS_MAX: Final = 4  # each holds the file list of its snapshot in memory


class SnapshotFiles:
    """Runs a limited number of snapshot readers. `gateway` returns the URL of this node's S3 gateway. Event loop
    only."""

    def __init__(self, gateway: Callable[[], Awaitable[str]]) -> None:
        self._gateway = gateway
        self._readers = asyncio.Semaphore(READERS_MAX)

    async def serve(self, asked: SnapshotFilesOpen, stream: Stream) -> None:
        """Runs a reader and sends its output. Raises the reader's error, and those of the channel."""
        if self._readers.locked():
            raise ResourceExhausted(
                f"the node is reading {READERS_MAX} snapshots already", reason="TooManyReads", remedy="try again later"
            )
        async with self._readers:
            asked.repository.endpoint = asked.repository.endpoint or await self._gateway()
            await parts.OWN.ensure(AWS)
            await cp.send_output("cloudless.agent.snapshots.browsing", asked.SerializeToString(), stream)
