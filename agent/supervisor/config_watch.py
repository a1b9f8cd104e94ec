"""Keeps the mounted files of running replicas up to date with their sources."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Final

import structlog

from cloudless.agent.runtime_api import Runtime
from cloudless.agent.supervisor.operations import sandbox_of
from cloudless.core.containers.references import config_map_sources, shows_labels
from cloudless.core.model import Assignment
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)

_INTERVAL_S: Final = 1.0


async def follow_config(
    running: Callable[[], Mapping[str, Assignment]],
    runtime: Runtime,
    *,
    until_occupied: Callable[[], Awaitable[None]] | None = None,
) -> None:
    """Updates the running replicas' mounted files every second, until cancelled.

    It is level-triggered, so it also repairs a container that started from an older assignment.
    """
    failing: dict[str, str] = {}
    while True:
        before, failing = failing, {}
        for replica_id, assignment in sorted(running().items()):
            volumes = () if assignment.stopping else assignment.spec.volumes
            follows = any(config_map_sources(volume) or shows_labels(volume) for volume in volumes)
            if not (follows or (assignment.spec.service_account and not assignment.stopping)):
                continue
            try:
                await runtime.update_files(sandbox_of(assignment))
            except CloudlessError as error:
                failing[replica_id] = error.message
                if before.get(replica_id) != error.message:
                    log.warning("replica.files_not_updated", replica=replica_id, cause=error.message)
        await asyncio.sleep(_INTERVAL_S)
        if until_occupied is not None:
            await until_occupied()
