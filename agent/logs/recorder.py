"""Preserves container logs across runs: marks where each run starts, and saves the logs before a replica is removed."""

import asyncio

from cloudless.agent.logs import masking, retention, run_index
from cloudless.agent.logs.follower import LogFollower
from cloudless.agent.logs.retention import RetainedLog, RetainedLogs
from cloudless.agent.runtime_api import Runtime
from cloudless.core.model import Assignment
from cloudless.errors import CloudlessError


class LogRecorder:
    """Marks and retains container logs, on the event loop only. Files are touched in threads."""

    def __init__(self, runtime: Runtime, kept: RetainedLogs, follower: LogFollower | None = None) -> None:
        self._runtime = runtime
        self.kept = kept
        self._follower = follower

    async def starting(self, replica_id: str, container: str, attempt: int) -> None:
        """Marks in the log where an attempt begins. Call it before the attempt starts. Idempotent."""
        await asyncio.to_thread(run_index.mark, self._runtime.log_path(replica_id, container), attempt)

    def started(self, replica_id: str, container: str) -> None:
        """Tells the follower that a container runs, and that the runtime therefore has its secrets."""
        if self._follower is not None:
            self._follower.started(replica_id, container)

    async def removing(self, replica_id: str, assignment: Assignment | None) -> None:
        """Ships and retains a replica's logs. Call it before its sandbox is removed, even a partly removed one.
        Idempotent."""
        if assignment is None:
            return
        if self._follower is not None:
            await self._follower.removing(assignment)
        containers = (*assignment.spec.containers, *assignment.spec.init_containers)  # the first is the default
        try:
            paths = {container.name: self._runtime.log_path(replica_id, container.name) for container in containers}
        except CloudlessError:  # the sandbox is already gone
            return
        await asyncio.to_thread(
            self.kept.keep,
            replica_id,
            namespace=assignment.namespace,
            workload=assignment.workload,
            logs=paths,
            redact=masking.patterns_of(assignment),
            now_ms=retention.now_ms(),
        )

    async def find(self, replica_id: str) -> RetainedLog | None:
        """Returns the retained logs of a removed replica, or None."""
        return await asyncio.to_thread(self.kept.find, replica_id)

    async def prune(self, *, interval_s: float = 600.0) -> None:
        """Deletes expired logs periodically, even if no new ones are added. Runs until cancelled."""
        while True:
            await asyncio.to_thread(self.kept.prune, now_ms=retention.now_ms())
            await asyncio.sleep(interval_s)
