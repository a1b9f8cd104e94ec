"""Each coordinator's part in rotations and migrations. Level-triggered, so any coordinator can continue them."""

from __future__ import annotations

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
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.preconditions import DECIDED_BEFORE
from cloudless.coordinator.rpc.backend import Backend
from cloudless.core.access.master_key import CoordinatorReport, SealedKey
from cloudless.core.secret import SecretRecord
from cloudless.errors import CloudlessError

LOOK_INTERVAL_S: Final = 0.2
TAKE_OVER_MS: Final = 5_000  # without progress; the leader may lack a key

log = structlog.get_logger(__name__)


class KeyController:
    def __init__(self, backend: Backend, backups: ScheduledBackups) -> None:
        self._backend = backend
        self._backups = backups
        self._envelope = Envelope.of(backend.keyring)
        self._id = backend.config.id
        self._seen = (0, 0)  # the record's revision, and since when (monotonic)

    async def run(self, ready: Callable[[], Awaitable[None]]) -> None:
        """Never returns. Starts after `ready`, because a replayed log passes through migrations that are over."""
        await ready()
        async with asyncio.TaskGroup() as group:
            for step in (self._answer, self._rotate, self._purge):
                group.create_task(_repeat(step))

    async def _answer(self) -> None:
        keys = keys_of(self._backend.state)
        if keys.candidate is not None and all(each.coordinator_id != self._id for each in keys.answers):
            problem = await self._backend.keyring.load(keys.candidate)
            await self._propose(ReportMasterKey(CoordinatorReport(self._id, problem), check=keys.candidate.check))

    async def _rotate(self) -> None:
        backend = self._backend
        state, now_ms = backend.state, backend.clock.monotonic_ms()
        keys, number = keys_of(state), master_key_of(state)
        if keys.revision != self._seen[0]:
            self._seen = (keys.revision, now_ms)
        if not keys.rotating:
            if backend.store.leading and self._due():
                await backend.store.propose(BeginRotation(), actor="system/master-key", term=backend.store.term)
        elif backend.store.leading or now_ms - self._seen[1] >= TAKE_OVER_MS:
            for batch in resealing.batches(state, self._envelope):
                await self._propose(batch)
                if not keys_of(backend.state).rotating:  # another coordinator finished the rotation
                    return
            await self._propose(FinishRotation(number))
            log.warning("security.master_key_rotated", master_key=number, secrets=len(state.table(SecretRecord)))

    def _due(self) -> bool:
        backend = self._backend
        state, interval_ms = backend.state, backend.config.master_key.rotation_interval_ms
        sealed = len(state.table(SecretRecord)) + len(state.table(SealedKey))
        if not interval_ms or not sealed or versions.schema_of_all(state) < 15:
            return False
        return backend.store.now_ms() >= keys_of(state).rotated_at_ms + interval_ms

    async def _purge(self) -> None:
        keys = keys_of(self._backend.state)
        if not keys.purge_index or any(each.coordinator_id == self._id for each in keys.purged):
            return
        left = [*await self._backend.store.purge(keys.purge_index)]
        left += await self._backups.purge(keys.purge_index, delete=keys.delete_backups)
        report = CoordinatorReport(self._id, "; ".join(left)[:2000])
        await self._propose(ReportMasterKey(report, purge_index=keys.purge_index))
        log.info("master_key.purged", index=keys.purge_index, left=left)

    async def _propose(self, command: Command) -> None:
        await self._backend.store.propose(command, actor="system/master-key")


async def _repeat(step: Callable[[], Awaitable[None]]) -> None:
    backoff, last_cause = Backoff(first_s=LOOK_INTERVAL_S, max_s=30.0), ""
    while True:
        await asyncio.sleep(backoff.delay_s)
        try:
            await step()
        except (CloudlessError, OSError) as error:
            backoff.fail()
            if str(error) != last_cause and getattr(error, "reason", "") != DECIDED_BEFORE:
                log.warning("master_key.step_failed", step=step.__name__.lstrip("_"), cause=str(error))
            last_cause = str(error)
        else:
            backoff.reset()
            last_cause = ""
