"""Watches the process runtime's containers until they exit: records exits, stops them, and enforces memory limits."""

import asyncio
import signal
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from pathlib import Path

import structlog

from cloudless.agent.runtime.process import processes, records, state
from cloudless.agent.runtime.process.cgroups import Cgroups
from cloudless.agent.runtime.process.events import EventHub
from cloudless.agent.runtime_api import RuntimeEvent
from cloudless.aio.clock import Clock
from cloudless.aio.tasks import cancel_all
from cloudless.errors import Unavailable

log = structlog.get_logger(__name__)

_GUARD_INTERVAL_S = 0.5
_KILL_TIMEOUT_S = 15.0

Key = tuple[str, str]  # replica id, container


@dataclass(slots=True)
class _Watch:
    attempt: int
    ended: asyncio.Event = field(default_factory=asyncio.Event)
    task: asyncio.Task[None] | None = None


def group_of(replica_id: str, container: str) -> str:
    """Returns the name of a container's cgroup."""
    return f"{replica_id}.{container}"


@dataclass(eq=False)
class ExitWatcher:
    """Watches containers for their exit. `close_sessions` is awaited when one has ended, before its exit is
    published."""

    directory: Path
    clock: Clock
    hub: EventHub
    cgroups: Callable[[], Cgroups]
    close_sessions: Callable[[Key], Awaitable[None]]

    def __post_init__(self) -> None:
        self._watches: dict[Key, _Watch] = {}
        self._unwritten: dict[Key, state.Attempt] = {}  # exits that could not be written to a full disk
        self._guard: asyncio.Task[None] | None = None

    def guard_memory(self) -> None:
        """Starts the task that enforces memory limits by polling, unless it is already running."""
        if self._guard is None:
            self._guard = asyncio.create_task(self._guard_memory())

    async def close(self) -> None:
        """Cancels the watches and the memory guard, and leaves the containers running."""
        tasks = [watch.task for watch in self._watches.values() if watch.task]
        if self._guard:
            tasks.append(self._guard)
        self._guard = None
        self._watches.clear()
        await cancel_all(tasks)

    def forget(self, key: Key) -> None:
        self._unwritten.pop(key, None)

    def settled(self, folder: state.ReplicaDirectory, container: str) -> state.Attempt | None:
        """Returns the latest attempt. If its shim is gone without an exit record (killed, or the machine rebooted), the
        attempt cannot have survived, and is recorded as killed."""
        attempt = folder.attempt(container)
        if attempt is None or attempt.exit is not None or attempt.supervised():
            return attempt
        attempt = folder.attempt(container)  # the shim may have written the exit record and exited meanwhile
        if attempt is None or attempt.exit is not None:
            return attempt
        key = (folder.replica_id, container)
        known = self._unwritten.get(key)
        if known is None or known.number != attempt.number:
            if records.one(attempt.status, "boot") == records.boot_id():
                attempt.program.send(signal.SIGKILL)
            self.cgroups().remove(group_of(folder.replica_id, container))
            oom = int(attempt.file("oom").exists())
            ended = {"exit_code": 137, "oom": oom, "finished_at_ms": self.clock.now_ms()}
            known = replace(attempt, exit=records.decode(records.encode(ended)))
            log.warning("container.supervisor_lost", replica=folder.replica_id, container=container)
        try:
            records.write(attempt.file("exit"), known.exit or {})
            self._unwritten.pop(key, None)
        except OSError as error:  # the disk is full, and removing this replica may free space
            if self._unwritten.get(key) is not known:
                log.warning("container.end_not_written", replica=key[0], container=container, cause=str(error))
            self._unwritten[key] = known
        return known

    async def wait_for_shim(self, attempt: state.Attempt) -> None:
        """Waits briefly for a shim to exit after it has written its exit record."""
        if not attempt.supervised():
            return
        try:
            async with asyncio.timeout(_KILL_TIMEOUT_S):
                await attempt.shim.ended()
        except TimeoutError:
            raise Unavailable(f"the supervisor of {attempt.folder} did not exit", reason="StopTimedOut") from None

    async def stop(self, key: Key, attempt: state.Attempt, *, grace_ms: int, first: int) -> None:
        """Sends the signal `first`, kills the program after the grace period, and waits for its exit. Raises
        Unavailable."""
        replica_id, container = key
        if attempt.exit is not None:
            return
        watch = self.watch(key, attempt)
        (attempt.program if first == signal.SIGKILL else attempt.guest).send(first)
        for seconds in (grace_ms / 1000, _KILL_TIMEOUT_S):
            try:
                async with asyncio.timeout(seconds):
                    await watch.ended.wait()
                return
            except TimeoutError:
                attempt.program.send(signal.SIGKILL)
        raise Unavailable(f"{container} of {replica_id} did not exit after it was killed", reason="StopTimedOut")

    def watch(self, key: Key, attempt: state.Attempt) -> _Watch:
        """Returns the watch of the container's attempt, starting one if there is none."""
        watch = self._watches.get(key)
        if watch is None or watch.attempt != attempt.number:
            watch = self._watches[key] = _Watch(attempt.number)
            watch.task = asyncio.create_task(self._follow(key, attempt, watch))
        return watch

    async def _follow(self, key: Key, attempt: state.Attempt, watch: _Watch) -> None:
        """Waits for an attempt to end, then closes its execs and publishes the exit."""
        replica_id, container = key
        folder = state.ReplicaDirectory(self.directory, replica_id)
        try:
            if attempt.supervised():
                await attempt.shim.ended()
            ended = self.settled(folder, container) if folder.exists() else None
        finally:  # if the exit cannot be reported, waiters start over
            if self._watches.get(key) is watch:
                del self._watches[key]
        if ended and ended.exit and ended.number == attempt.number:
            view = ended.view(replica_id)
            about = {"exit_code": view.exit_code, "oom_killed": view.oom_killed}
            log.info("container.exited", replica=replica_id, container=container, **about)
        await self.close_sessions(key)
        watch.ended.set()
        self.hub.publish(RuntimeEvent(replica_id, container, "exit"))

    async def _guard_memory(self) -> None:
        """Kills containers over their memory limit, and records an OOM kill. It is the fallback without a memory
        cgroup."""
        while True:
            await asyncio.sleep(_GUARD_INTERVAL_S)
            for key in list(self._watches):
                try:
                    self._enforce_memory_limit(*key)
                except OSError as error:  # transient: check the others, and retry this one in the next round
                    log.warning("container.not_measured", replica=key[0], container=key[1], cause=str(error))

    def _enforce_memory_limit(self, replica_id: str, container: str) -> None:
        """Kills a running container and marks it as out of memory, if its processes exceed its limit."""
        attempt = state.ReplicaDirectory(self.directory, replica_id).attempt(container)
        if attempt is None or attempt.exit is not None:
            return
        limit_bytes = records.number(attempt.spec(), "memory_bytes")
        if limit_bytes and processes.tree_usage(attempt.shim.pid).memory_bytes > limit_bytes:
            try:
                attempt.file("oom").touch()
            finally:  # even if the disk is too full for the marker
                attempt.program.send(signal.SIGKILL)
            log.warning("container.over_memory", replica=replica_id, container=container, limit=limit_bytes)
