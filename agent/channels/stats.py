"""Measures the resource usage of containers from two readings of their counters, and lists their image volumes."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from typing import Final

from cloudless.agent.runtime_api import ContainerStats, Runtime
from cloudless.api.v1 import session_pb2 as pb
from cloudless.errors import CloudlessError

INTERVAL_MS_MIN: Final = 100
INTERVAL_MS_MAX: Final = 5_000
_AT_ONCE: Final = 8


async def measured(
    runtime: Runtime, containers: Sequence[tuple[str, str]], *, interval_ms: int
) -> list[pb.ContainerUsage]:
    """Of each (replica id, container), in order; one that cannot be read says why. CPU time counts between the two
    looks at the same container, which are about `interval_ms` apart."""
    interval_ms = max(INTERVAL_MS_MIN, min(interval_ms, INTERVAL_MS_MAX))
    turns = asyncio.Semaphore(_AT_ONCE)

    async def one(replica_id: str, container: str) -> pb.ContainerUsage:
        found = pb.ContainerUsage(replica_id=replica_id, container=container)
        try:
            before, began_s = await _read(runtime, replica_id, container, turns)
            await asyncio.sleep(interval_ms / 1000)
            after, ended_s = await _read(runtime, replica_id, container, turns)
        except CloudlessError as error:
            found.error = error.message
            return found
        used_us = max(0, after.cpu_usage_us - before.cpu_usage_us)  # a restart begins again at nothing
        found.cpu_millis = round(used_us / 1000 / max(ended_s - began_s, 0.001))
        found.memory_bytes, found.pids = after.memory_bytes, after.pids
        return found

    return list(await asyncio.gather(*(one(replica_id, container) for replica_id, container in containers)))


async def image_volumes(runtime: Runtime, replica_ids: Collection[str]) -> list[pb.ContainerUsage]:
    """The image volumes of these replicas' containers, also of those that have exited. Raises as `Runtime.list`."""
    return [
        pb.ContainerUsage(replica_id=view.replica_id, container=view.name, image_volumes=view.image_volumes)
        for sandbox in await runtime.list()
        if sandbox.replica_id in replica_ids
        for view in sandbox.containers
        if view.image_volumes
    ]


async def _read(
    runtime: Runtime, replica_id: str, container: str, turns: asyncio.Semaphore
) -> tuple[ContainerStats, float]:
    """The counters, and when they were read (seconds of the event loop)."""
    async with turns:
        stats = await runtime.stats(replica_id, container)
        return stats, asyncio.get_running_loop().time()
