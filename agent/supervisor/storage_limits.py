"""Enforces storage limits where the kernel does not: measures usage periodically and evicts replicas over their limit.

On a device with loop devices, the limit is hard and a write beyond it fails. Elsewhere a replica can exceed it briefly
and is then replaced, as in Kubernetes.
"""

import asyncio
import time
from typing import Final

import structlog

from cloudless.agent.core.reducer import STORAGE_LIMIT_EXCEEDED
from cloudless.agent.runtime_api import Runtime
from cloudless.agent.supervisor.operations import sandbox_of
from cloudless.agent.supervisor.supervisor import Supervisor
from cloudless.core.spec import WorkloadSpec, all_containers
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)

_INTERVAL_S: Final = 5.0
_SHARE_OF_TIME: Final = 0.05  # the largest fraction of time spent measuring


class StorageWatch:
    """Evicts replicas that exceed their storage limits. Event loop only."""

    def __init__(self, supervisor: Supervisor, runtime: Runtime) -> None:
        self._supervisor = supervisor
        self._runtime = runtime

    async def run(self) -> None:
        """Checks every five seconds, or less often if measuring is slow, until cancelled."""
        while True:
            await self._supervisor.until_occupied()
            began = time.monotonic()
            await self.poll()
            await asyncio.sleep(max(_INTERVAL_S, (time.monotonic() - began) / _SHARE_OF_TIME))

    async def poll(self) -> None:
        """Checks each replica that has a limit once."""
        for replica_id, assignment in sorted(self._supervisor.running().items()):
            if not _is_limited(assignment.spec):
                continue
            try:
                message = await self._runtime.over_limit(sandbox_of(assignment))
            except (CloudlessError, OSError) as error:  # the sandbox does not exist yet, or any more
                log.debug("storage.not_measured", replica=replica_id, cause=str(error))
                continue
            if message and self._supervisor.evict(replica_id, STORAGE_LIMIT_EXCEEDED, message):
                log.warning("replica.evicted", replica=replica_id, resource="storage", message=message)


def _is_limited(spec: WorkloadSpec) -> bool:
    """Returns whether any container or ephemeral volume of the spec has a storage limit."""
    layers = any(container.resources.limits.storage_bytes for container in all_containers(spec))
    return layers or any(volume.ephemeral and volume.ephemeral.size_limit_bytes for volume in spec.volumes)
