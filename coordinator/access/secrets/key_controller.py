"""Runs each coordinator's part in rotations and migrations. It is level-triggered, so any coordinator can continue
them."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

import structlog

from cloudless.aio.backoff import Backoff
from cloudless.coordinator.access.secrets import resealing
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.access.secrets.master_keys import BeginRotation, FinishRotation, ReportMasterKey, keys_of
from cloudless.coordinator.access.secrets.table import master_key_of
from cloudless.coordinator.backup.schedule import ScheduledBackups
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.preconditions import DECIDED_BEFORE
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.core.access.master_key import CoordinatorReport, SealedKey
from cloudless.core.secret import SecretRecord
from cloudless.errors import CloudlessError

LOOK_INTERVAL_S: Final = 0.2
_RETRY_S_MAX: Final = 30.0
TAKE_OVER_MS: Final = 5_000  # without progress; the leader may lack a key

log = structlog.get_logger(__name__)


class KeyController(LeaderLoop):
    """Rotates the master key on the leader. Every coordinator reports on its own keys and purges its own files."""

    def __init__(self, backend: Backend, backups: ScheduledBackups, *, ready: Callable[[], Awaitable[None]]) -> None:
        backoff = Backoff(first_s=2 * LOOK_INTERVAL_S, max_s=_RETRY_S_MAX)
        super().__init__(backend.store, "master-key", period_s=LOOK_INTERVAL_S, backoff=backoff)
        self._ready = ready
        self._causes: dict[str, str] = {}  # cause of the last failure, by step
        self._backend = backend
        self._backups = backups
        self._envelope = Envelope.of(backend.keyring)
        self._id = backend.config.id
        self._seen = (0, 0)  # the record's revision, and since when (monotonic)

    async def run(self) -> None:
        """Runs the loops once `ready` returns, because a replayed log passes through finished migrations."""
        await self._ready()
        for name, step in (("answer", self._answer), ("purge", self._purge)):
            self.spawn(self._repeat(name, step), ends_with_term=False)
        await super().run()

    async def lead(self, term: int) -> None:
        """Continues a rotation in progress, or begins one that is due."""
        if keys_of(self._backend.state).rotating:
            await self._rotate()
        elif self._due():
            await self._backend.store.propose(BeginRotation(), actor="system/master-key", term=term)
        self._causes.pop("rotate", None)

    async def follow(self) -> None:
        """Takes over a rotation that makes no progress."""
        keys, now_ms = keys_of(self._backend.state), self._backend.clock.monotonic_ms()
        if keys.revision != self._seen[0]:
            self._seen = (keys.revision, now_ms)
        if keys.rotating and now_ms - self._seen[1] >= TAKE_OVER_MS:
            await self._rotate()
        self._causes.pop("rotate", None)

    def on_error(self, error: CloudlessError) -> None:
        self._report("rotate", error)

    def on_bug(self, error: Exception) -> None:
        """Reports an OSError as a failure of the rotation, and raises any other error again."""
        if not isinstance(error, OSError):
            raise error
        self._report("rotate", error)

    async def _repeat(self, name: str, step: Callable[[], Awaitable[None]]) -> None:
        """Runs `step` periodically and forever, with backoff and a warning after a failure."""
        backoff = Backoff(first_s=LOOK_INTERVAL_S, max_s=_RETRY_S_MAX)
        while True:
            await asyncio.sleep(backoff.delay_s)
            try:
                await step()
            except (CloudlessError, OSError) as error:
                backoff.fail()
                self._report(name, error)
            else:
                backoff.reset()
                self._causes.pop(name, None)

    def _report(self, step: str, error: Exception) -> None:
        """Logs a step's failure, unless it repeats the last one or is a DecidedBefore conflict."""
        if str(error) != self._causes.get(step) and getattr(error, "reason", "") != DECIDED_BEFORE:
            log.warning("master_key.step_failed", step=step, cause=str(error))
        self._causes[step] = str(error)

    async def _answer(self) -> None:
        """Tries to load the offered root key and reports the result, unless this coordinator has answered."""
        keys = keys_of(self._backend.state)
        if keys.candidate is not None and all(answer.coordinator_id != self._id for answer in keys.answers):
            problem = await self._backend.keyring.load(keys.candidate)
            await self._propose(ReportMasterKey(CoordinatorReport(self._id, problem), check=keys.candidate.check))

    async def _rotate(self) -> None:
        """Reseals all stale versions and keys under the current master key, then finishes the rotation."""
        state = self._backend.state
        number = master_key_of(state)
        for batch in resealing.batches(state, self._envelope):
            await self._propose(batch)
            if not keys_of(self._backend.state).rotating:  # another coordinator finished the rotation
                return
        await self._propose(FinishRotation(number))
        log.warning("security.master_key_rotated", master_key=number, secrets=len(state.table(SecretRecord)))

    def _due(self) -> bool:
        """Returns whether a scheduled rotation is due."""
        backend = self._backend
        state, interval_ms = backend.state, backend.config.master_key.rotation_interval_ms
        sealed = len(state.table(SecretRecord)) + len(state.table(SealedKey))
        if not interval_ms or not sealed:
            return False
        return backend.store.now_ms() >= keys_of(state).rotated_at_ms + interval_ms

    async def _purge(self) -> None:
        """Purges the log and backups from before a migration, once, and reports the copies that remain."""
        keys = keys_of(self._backend.state)
        if not keys.purge_index or any(report.coordinator_id == self._id for report in keys.purged):
            return
        left = [*await self._backend.store.purge(keys.purge_index)]
        left += await self._backups.purge(keys.purge_index, delete=keys.delete_backups)
        report = CoordinatorReport(self._id, "; ".join(left)[:2000])
        await self._propose(ReportMasterKey(report, purge_index=keys.purge_index))
        log.info("master_key.purged", index=keys.purge_index, left=left)

    async def _propose(self, command: Command) -> None:
        await self._backend.store.propose(command, actor="system/master-key")
