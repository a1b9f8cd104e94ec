"""Keeps the mounted files of running replicas up to date with their sources, and watches the replicas' logs."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

import structlog

from cloudless.agent.logs.watcher import LogWatcher
from cloudless.agent.runtime_api import Runtime
from cloudless.agent.state.status import PacedReader
from cloudless.agent.supervisor.operations import sandbox_of
from cloudless.agent.supervisor.supervisor import Supervisor
from cloudless.core.model import Assignment
from cloudless.core.references import config_map_sources, shows_labels
from cloudless.core.spec import all_containers
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)

_INTERVAL_S: Final = 1.0


async def follow_config(running: Callable[[], Mapping[str, Assignment]], runtime: Runtime) -> None:
    """Level-triggered, so it also repairs a container that started from an older assignment. Runs until cancelled."""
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


async def follow_logs(supervisor: Supervisor, log_path: Callable[[str, str], Path], watcher: LogWatcher) -> None:
    """Tells the watcher which logs the replicas have. Runs until cancelled."""
    reader, version = PacedReader(supervisor.reports), -1
    while True:
        await reader.wait_beyond(version)
        version = supervisor.reports.version
        paths = []
        for replica_id, assignment in supervisor.running().items():
            with contextlib.suppress(CloudlessError):  # the replica has no sandbox yet
                paths += [log_path(replica_id, container.name) for container in all_containers(assignment.spec)]
        watcher.watch(paths)
