"""Sends the end of each failed run's output to the coordinators.

Nothing is journaled: a restarted agent finds the same failures in the replicas' status, and reports them again.
"""

import asyncio
import contextlib
import itertools
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import KW_ONLY, dataclass
from typing import Final, Protocol

import structlog

from cloudless.agent.core.containers import COMPLETED, ERROR, LOST, OOM_KILLED
from cloudless.agent.logs import increments
from cloudless.agent.logs.follower import LogFollower
from cloudless.agent.state.status import StatusReports
from cloudless.aio.backoff import Backoff
from cloudless.aio.waiting import wait_for_event
from cloudless.core.containers.last_lines import ITEMS_PER_CALL, LastLines, text_of
from cloudless.core.model import Assignment, ContainerStatus, ReplicaPhase, ReplicaStatus
from cloudless.errors import CloudlessError
from cloudless.observe.replica_text import ReplicaMask

log = structlog.get_logger(__name__)

SETTLE_S: Final = 0.5  # the runtime may still be copying output when it reports the exit
_REMOVAL_WAIT_S: Final = 3.0
_RETRY_S_MAX: Final = 30.0
_PENDING_MAX: Final = 1000


class Replicas(Protocol):
    """Describes the supervisor, as the reporter uses it."""

    reports: StatusReports

    def assignment(self, replica_id: str) -> Assignment | None: ...


def failed_attempt(replica: ReplicaStatus, container: ContainerStatus) -> int | None:
    """Returns the attempt number of the container's latest ended run if it failed, else None. A run that was stopped
    for a rollout or a hold did not fail."""
    reason = container.last_reason
    crashed = reason in (ERROR, OOM_KILLED, LOST) or reason.endswith("Failed")  # a probe or a hook
    if not crashed and (replica.phase is not ReplicaPhase.FAILED or reason in ("", COMPLETED)):
        return None
    return container.restart_count - 1 if container.state == "running" else container.restart_count


@dataclass(eq=False)
class LastLinesReporter:
    """Reports the last lines of failed runs, on the event loop only. `save` calls SaveLastLines."""

    follower: LogFollower
    _: KW_ONLY
    save: Callable[[Sequence[LastLines]], Awaitable[object]]

    def __post_init__(self) -> None:
        self._replicas: Replicas | None = None
        self._read: dict[str, dict[str, int]] = {}  # by replica and container: the last attempt that was read
        self._pending: dict[tuple[str, str], LastLines] = {}
        self._filled = asyncio.Event()
        self._urgent = asyncio.Event()  # ends the wait before a retry
        self._tried = asyncio.Event()  # set when everything is saved, or a call has failed
        self._failing = False

    async def run(self, replicas: Replicas) -> None:
        """Captures and sends the last lines of each failed run, until cancelled."""
        self._replicas, version = replicas, 0
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._send())
            while True:
                await replicas.reports.wait_beyond(version)
                await asyncio.sleep(SETTLE_S)
                changed, version = replicas.reports.since(version), replicas.reports.version
                for report in changed:
                    if (assignment := replicas.assignment(report.replica_id)) is not None and not report.gone:
                        await self._capture(assignment, report.status)
                self._read = {
                    key: attempts for key, attempts in self._read.items() if replicas.assignment(key) is not None
                }

    async def removing(self, assignment: Assignment) -> None:
        """Captures a replica's last lines and waits briefly until they are sent. Call it before the sandbox is removed:
        the coordinators take no lines of a replica that is gone."""
        replica_id = assignment.replica_id
        if self._replicas is not None and (observed := self._replicas.reports.get(replica_id)) is not None:
            await self._capture(assignment, observed.status)
        if any(key[0] == replica_id for key in self._pending):
            self._tried.clear()
            self._urgent.set()
            await wait_for_event(self._tried, _REMOVAL_WAIT_S)

    async def _capture(self, assignment: Assignment, status: ReplicaStatus) -> None:
        """Queues the masked last lines of each container's newly failed run."""
        replica_id = assignment.replica_id
        for container in status.containers:
            name, attempt = container.name, failed_attempt(status, container)
            if attempt is None or attempt <= self._read.get(replica_id, {}).get(name, -1):
                continue
            if not self.follower.can_mask(assignment, name):
                continue
            mask, output = ReplicaMask(replica_id, assignment), b""
            with contextlib.suppress(CloudlessError, OSError):  # the sandbox is gone
                path = self.follower.log_path(replica_id, name)
                async with self.follower.watcher.rotating:
                    output = await asyncio.to_thread(increments.end_of_run, path, attempt)
            self._read.setdefault(replica_id, {})[name] = attempt
            text = text_of(mask.ending(output.decode(errors="surrogateescape")))
            if text or attempt:  # an empty text replaces that of an earlier run
                self._pending[replica_id, name] = LastLines(
                    "", replica_id, name, reason=container.last_reason, exit_code=container.last_exit_code, text=text
                )
                self._filled.set()
            if len(self._pending) > _PENDING_MAX:
                del self._pending[next(iter(self._pending))]

    async def _send(self) -> None:
        """Sends the pending last lines in batches, retrying with backoff, forever."""
        backoff = Backoff(first_s=0.5, max_s=_RETRY_S_MAX)
        while True:
            await self._filled.wait()
            self._urgent.clear()
            batch = dict(itertools.islice(self._pending.items(), ITEMS_PER_CALL))
            try:
                await self.save(list(batch.values()))
            except CloudlessError as error:
                if not self._failing:
                    log.info("last_lines.not_saved", cause=error.message)
                self._failing = True
                self._tried.set()
                await wait_for_event(self._urgent, backoff.fail())
                continue
            self._failing = False
            backoff.reset()
            self._pending = {key: lines for key, lines in self._pending.items() if batch.get(key) is not lines}
            if not self._pending:
                self._filled.clear()
                self._tried.set()
