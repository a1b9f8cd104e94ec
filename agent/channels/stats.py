"""Measures the resource usage of containers from two readings of their counters, and lists their contents."""

import asyncio
from collections.abc import Collection, Sequence
from typing import Final

from cloudless.agent.runtime.written_files import is_unwritten
from cloudless.agent.runtime_api import ContainerStats, Runtime
from cloudless.api.v1 import session_pb2 as pb
from cloudless.errors import CloudlessError

INTERVAL_MS_MIN: Final = 100
INTERVAL_MS_MAX: Final = 5_000
_AT_ONCE: Final = 8


async def measured(
    runtime: Runtime, containers: Sequence[tuple[str, str]], *, interval_ms: int
) -> list[pb.ContainerUsage]:
    """Returns the usage of each (replica id, container), in order; an unreadable container carries an error. CPU usage
    is the difference between two readings about `interval_ms` apart."""
    interval_ms = max(INTERVAL_MS_MIN, min(interval_ms, INTERVAL_MS_MAX))
    turns = asyncio.Semaphore(_AT_ONCE)

    async def one(replica_id: str, container: str) -> pb.ContainerUsage:
        """Measures one container from two readings of its counters."""
        found = pb.ContainerUsage(replica_id=replica_id, container=container)
        try:
            before, began_s = await _read(runtime, replica_id, container, turns)
            await asyncio.sleep(interval_ms / 1000)
            after, ended_s = await _read(runtime, replica_id, container, turns)
        except CloudlessError as error:
            found.error = error.message
            return found
        used_us = max(0, after.cpu_usage_us - before.cpu_usage_us)  # a restart resets the counter
        found.cpu_millis = round(used_us / 1000 / max(ended_s - began_s, 0.001))
        found.memory_bytes, found.pids = after.memory_bytes, after.pids
        if after.traffic is not None:
            found.received_bytes, found.sent_bytes = after.traffic.received_bytes, after.traffic.sent_bytes
        return found

    return list(await asyncio.gather(*(one(replica_id, container) for replica_id, container in containers)))


async def image_volumes(runtime: Runtime, replica_ids: Collection[str]) -> list[pb.ContainerUsage]:
    """Lists the image volumes of these replicas' containers, including exited ones, and marks the image and ephemeral
    volumes that hold no application data. Raises as `Runtime.list`."""
    return [
        pb.ContainerUsage(
            replica_id=view.replica_id,
            container=view.name,
            image_volumes=[volume.path for volume in view.volumes if volume.of_image],
            unwritten_volumes=[mount.path for mount in view.volumes if await asyncio.to_thread(is_unwritten, mount)],
        )
        for sandbox in await runtime.list()
        if sandbox.replica_id in replica_ids
        for view in sandbox.containers
        if view.volumes
    ]


async def _read(
    runtime: Runtime, replica_id: str, container: str, turns: asyncio.Semaphore
) -> tuple[ContainerStats, float]:
    """Returns a container's counters and when they were read, in seconds of the event loop's clock."""
    async with turns:
        stats = await runtime.stats(replica_id, container)
        return stats, asyncio.get_running_loop().time()
