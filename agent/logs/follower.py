"""Follows the logs of all replicas on this node, and puts their new lines into one `Outbox` for each destination.

Without an outbox, nothing is read or written. A checkpoint first makes the undelivered chunks durable, and then stores
the positions. After a crash, the lines since the last checkpoint are read and delivered again.
"""

import asyncio
import contextlib
import os
from collections.abc import Callable, Mapping
from dataclasses import KW_ONLY, dataclass, field
from pathlib import Path
from typing import Final

import msgspec
import structlog

from cloudless.agent import metrics
from cloudless.agent.logs import increments, masking
from cloudless.agent.logs.chunks import LogSource
from cloudless.agent.logs.increments import Position
from cloudless.agent.logs.outbox import Outbox
from cloudless.agent.logs.watcher import LogWatcher
from cloudless.aio.clock import Clock
from cloudless.aio.waiting import run_to_completion
from cloudless.core.containers.references import secret_names
from cloudless.core.model import Assignment
from cloudless.core.spec import all_containers
from cloudless.core.token_bucket import TokenBucket
from cloudless.errors import CloudlessError
from cloudless.host.files import write_private
from cloudless.observe import redaction

log = structlog.get_logger(__name__)

INTERVAL_S: Final = 1.0
CHECKPOINT_MS: Final = 5 * 60_000  # rare, to spare memory cards
BURST_S: Final = 64  # a container may use this many seconds of its rate at once
_BURST_BYTES_MAX: Final = 16 * 1024 * 1024  # one read is held in memory
_POSITIONS: Final = "positions.json"


@dataclass(slots=True)
class _Followed:
    budget: TokenBucket  # of bytes
    seen: tuple[int, int] | None = None  # the watcher's rotations and size at the last read
    unfinished: bool = False
    # The replica's secrets at the last round. Holding them masks a value that a restart has replaced since.
    secrets: list[redaction.SecretValues] = field(default_factory=list)


@dataclass(eq=False)
class LogFollower:
    """Follows replica logs, on the event loop only. `rate_bytes` is per second and container; `buffer_bytes` is per
    outbox.

    An outbox exists from `open` to `close`, also across restarts of the agent,
    so a destination misses nothing while the agent waits to learn its settings.
    """

    directory: Path
    watcher: LogWatcher
    clock: Clock
    _: KW_ONLY
    log_path: Callable[[str, str], Path]
    rebooted: Callable[[], bool]  # whether this is the first agent since the device booted
    rate_bytes: int
    buffer_bytes: int

    def __post_init__(self) -> None:
        """Reopens the outboxes that are in the directory, and loads the saved read positions."""
        self._outboxes: dict[str, Outbox] = {}
        self._opened = asyncio.Event()
        self._positions: dict[str, Position] = {}  # by the log's path
        self._followed: dict[Path, _Followed] = {}
        self._started: dict[str, set[str]] = {}  # by replica: the containers known to have run since the boot
        self._reading = asyncio.Lock()
        self._saved_at_ms = self.clock.monotonic_ms()
        self._burst_bytes = min(self.rate_bytes * BURST_S, _BURST_BYTES_MAX)
        with contextlib.suppress(OSError, msgspec.DecodeError):
            for path in sorted(self.directory.iterdir()):
                if path.is_dir():
                    self.open(path.name)
            self._positions = msgspec.json.decode((self.directory / _POSITIONS).read_bytes(), type=dict[str, Position])
        self._saved = dict(self._positions)

    @property
    def outboxes(self) -> list[Outbox]:
        return list(self._outboxes.values())

    def open(self, destination: str) -> Outbox:
        """Returns the destination's outbox, which gets every line that is read from now on. Idempotent."""
        if destination not in self._outboxes:
            self._outboxes[destination] = Outbox(self.directory / destination, bytes_max=self.buffer_bytes)
            self._opened.set()
        return self._outboxes[destination]

    async def close(self, destination: str) -> None:
        """Deletes the destination's outbox with its undelivered lines. Idempotent."""
        async with self._reading:
            if (outbox := self._outboxes.pop(destination, None)) is not None:
                await outbox.discard()
            if not self._outboxes:
                self._opened.clear()

    async def run(self, replicas: Callable[[], Mapping[str, Assignment]]) -> None:
        """Polls the logs while there is an outbox, until cancelled, and then writes a checkpoint."""
        try:
            while True:
                await self._opened.wait()
                await self.poll(replicas())
                await asyncio.sleep(INTERVAL_S)
        finally:
            await self.checkpoint()

    async def poll(self, replicas: Mapping[str, Assignment]) -> None:
        """Reads the new output of all replicas once, and writes a checkpoint if one is due."""
        paths: set[Path] = set()
        for assignment in replicas.values():
            paths.update(await self._read_replica(assignment, final=False))
        self._followed = {path: followed for path, followed in self._followed.items() if path in paths}
        if self.clock.monotonic_ms() - self._saved_at_ms >= CHECKPOINT_MS:
            await self.checkpoint()

    def started(self, replica_id: str, container: str) -> None:
        self._started.setdefault(replica_id, set()).add(container)

    def can_mask(self, assignment: Assignment, container: str) -> bool:
        """Returns whether the secrets in a container's output are known. A reboot erases them, so earlier output cannot
        be masked until its container runs again."""
        if container in self._started.get(assignment.replica_id, ()) or not secret_names(assignment.spec):
            return True
        return not self.rebooted() and bool(_secrets_of(assignment.replica_id))

    async def removing(self, assignment: Assignment) -> None:
        """Reads a replica's remaining output. Call it before the sandbox is removed: afterwards, its secrets are
        unknown."""
        if self._outboxes:
            await self._read_replica(assignment, final=True)
        if any(outbox.pending_lines for outbox in self._outboxes.values()):
            await self.checkpoint()
        self._started.pop(assignment.replica_id, None)

    async def checkpoint(self) -> None:
        """Persists the outboxes and then the read positions, if the positions have changed."""
        async with self._reading:
            self._saved_at_ms = self.clock.monotonic_ms()
            if self._positions == self._saved:
                return
            try:
                for outbox in list(self._outboxes.values()):
                    await outbox.persist()
                await run_to_completion(asyncio.to_thread(self._save))
            except OSError as error:
                log.warning("log_shipping.checkpoint_failed", cause=str(error))

    def _save(self) -> None:
        """Writes the read positions to disk, dropping those of deleted log files."""
        self._positions = {path: position for path, position in self._positions.items() if os.path.exists(path)}
        write_private(self.directory / _POSITIONS, msgspec.json.encode(self._positions))
        self._saved = dict(self._positions)

    async def _read_replica(self, assignment: Assignment, *, final: bool) -> list[Path]:
        """Ships the new output of each of the replica's containers, and returns their log paths."""
        replica_id = assignment.replica_id
        try:
            paths = {entry.name: self.log_path(replica_id, entry.name) for entry in all_containers(assignment.spec)}
        except CloudlessError:  # the replica has no sandbox
            return []
        secrets = _secrets_of(replica_id)
        for container, path in paths.items():
            source = LogSource(assignment.namespace, assignment.workload, replica_id, container, assignment.name)
            followed = self._followed.setdefault(
                path, _Followed(TokenBucket(burst=self._burst_bytes, rate=self.rate_bytes, period=1000))
            )
            if not self.can_mask(assignment, container):
                seen = self._state_of(path)
                if followed.seen in (None, seen):
                    followed.seen, followed.unfinished = seen, True
                    continue
                self.started(replica_id, container)  # it prints, so it runs without its optional secrets
            async with self._reading:
                try:
                    await self._read(path, assignment, source, followed, final=final)
                except OSError as error:
                    log.warning("log_shipping.log_unreadable", replica=replica_id, cause=str(error))
            followed.secrets = secrets
        return list(paths.values())

    def _state_of(self, path: Path) -> tuple[int, int] | None:
        """Returns the log's rotations and size as the watcher saw them; None if it is unwatched or empty."""
        watched = self.watcher.find(path)
        return (watched.rotations, watched.size) if watched is not None and watched.size + watched.rotations else None

    async def _read(
        self, path: Path, assignment: Assignment, source: LogSource, followed: _Followed, *, final: bool
    ) -> None:
        """Reads a log's new lines within its rate budget, masks them, and puts them into each outbox."""
        async with self.watcher.rotating:
            seen = self._state_of(path)
            quiet = seen == followed.seen
            if not final and (seen is None or (quiet and not followed.unfinished)):
                return
            now_ms = self.clock.monotonic_ms()
            budget_bytes = followed.budget.left(now_ms)
            followed.seen, followed.unfinished = seen, False
            increment = await asyncio.to_thread(
                increments.read,
                path,
                source,
                self._positions.get(str(path), Position()),
                size=None if final or seen is None else seen[1],  # later bytes have no time in the index yet
                budget_bytes=max(int(budget_bytes), self.rate_bytes if final else 0),
                flush=final or quiet,
                mask=masking.masker(assignment, keep_lines=True),
            )
        followed.budget.charge(min(budget_bytes, increment.cost_bytes), now_ms)
        followed.unfinished = increment.unfinished
        metrics.LOG_SKIPPED_BYTES.inc(sum(chunk.skipped_bytes for chunk in increment.chunks))
        for outbox in list(self._outboxes.values()):
            await outbox.put(increment.chunks)
        if increment.chunks:
            self._positions[str(path)] = increment.position


def _secrets_of(replica_id: str) -> list[redaction.SecretValues]:
    return [secret for secret in redaction.known(replica=replica_id) if secret.replica]
