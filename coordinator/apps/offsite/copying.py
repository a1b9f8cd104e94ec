"""Defines the leader's loop that keeps one kind of data at the off-site target, and its use for the control plane."""

import asyncio
import contextlib
from abc import abstractmethod
from collections.abc import Iterable
from typing import ClassVar, Final

import structlog

from cloudless.backups.control_plane import target_copies
from cloudless.coordinator.access.secrets import destinations
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.offsite import coverage
from cloudless.coordinator.apps.offsite.state import RecordSavedCopies
from cloudless.coordinator.backup.create import read_contents
from cloudless.coordinator.backup.upload import in_daemon_thread
from cloudless.coordinator.cluster import join
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.volumes.core.protection import OffsiteTarget, SavedCopy, protection_of
from cloudless.core.replacing import replace
from cloudless.errors import CloudlessError
from cloudless.s3.endpoint import S3Directory

log = structlog.get_logger(__name__)

PERIOD_S: Final = 2.0
RETRY_MS: Final = 60_000
RECHECK_MS: Final = 600_000  # of whether the bucket still has a copy
REFRESH_MS: Final = 6 * 3_600_000  # of the control plane, whose runs and objects change too often to follow each change
DUTY_FACTOR: Final = 20  # uploads of the control plane take at most a twentieth of the time
BURST_MS: Final = 600_000  # the time over which that share is averaged, so that a few changes are copied at once
_FAILURE_MAX: Final = 400


class CopyLoop(LeaderLoop):
    kind: ClassVar[str]

    def __init__(self, backend: Backend) -> None:
        super().__init__(backend.store, f"offsite-{self.kind.replace(' ', '-')}", period_s=PERIOD_S)
        self.backend = backend
        self._tried_at_ms: dict[SavedCopy, int] = {}

    @abstractmethod
    def wanted(self, state: State) -> Iterable[SavedCopy]:
        """Returns the kind, name and digest of each copy that the target should have. Runs in a thread."""

    @abstractmethod
    async def save(self, state: State, target: OffsiteTarget, copy: SavedCopy, last: SavedCopy | None) -> bool:
        """Uploads the copy unless the bucket has it, and returns whether it did. Raises CloudlessError, OSError."""

    def begin_term(self) -> None:
        self._tried_at_ms = {}

    async def lead(self, term: int) -> float | None:
        """Saves at most one due copy, records the results, and returns 0 to be called again at once."""
        store = self.backend.store
        state, now_ms = store.snapshot.state, store.now_ms()
        if (target := protection_of(state).offsite) is None or not target.covers_all:
            return None
        wanted = await asyncio.to_thread(lambda: list(self.wanted(state)))
        recorded = tuple(copy for copy in protection_of(state).saved_copies if copy.kind == self.kind)
        known = {copy.wanted: copy for copy in recorded if copy.wanted in wanted}
        self._tried_at_ms = {copy: at_ms for copy, at_ms in self._tried_at_ms.items() if copy in known}
        # One copy for each step, so that the status shows each result at once.
        if due := next((copy for copy in wanted if self._is_due(known.get(copy))), None):
            last = known.get(due)
            try:
                is_new = await self.save(state, target, due, last)
                known[due] = replace(
                    due, saved_at_ms=last.saved_at_ms if last and last.saved_at_ms and not is_new else now_ms
                )
            except (CloudlessError, OSError) as error:
                known[due] = replace(due, failure=str(error)[:_FAILURE_MAX])
            self._tried_at_ms[due] = store.now_ms()
        if (copies := tuple(known[copy] for copy in wanted if copy in known)) != recorded:
            await store.propose(
                RecordSavedCopies(target.since_ms, self.kind, copies), actor="system/offsite", term=term
            )
        return 0.0 if due else None

    def _is_due(self, last: SavedCopy | None) -> bool:
        """Returns whether the copy is new or untried, or its retry or recheck interval has passed."""
        if last is None or last.wanted not in self._tried_at_ms:
            return True
        waited_ms = self.backend.store.now_ms() - self._tried_at_ms[last.wanted]
        return not 0 <= waited_ms < (RETRY_MS if last.failure else RECHECK_MS)

    def on_bug(self, error: Exception) -> float:
        """Logs the error, and returns the retry delay. A failed copy must not stop the fabric; it stays listed as
        pending."""
        cause = str(error) if isinstance(error, CloudlessError) else type(error).__name__
        log.error("offsite.not_saved", kind=self.kind, cause=cause)
        return RETRY_MS / 1000


class ControlPlaneSaving(CopyLoop):
    kind = coverage.CONTROL_PLANE
    _stored: tuple[target_copies.Copy, int] | None = None  # this process's latest upload, and its size
    _not_before_ms = -BURST_MS  # on the monotonic clock

    def wanted(self, state: State) -> Iterable[SavedCopy]:
        return [coverage.control_plane(state)]

    async def lead(self, term: int) -> float | None:
        """Saves the control plane if that is due, and returns a delay that limits the share of time spent."""
        began_ms, stored = self.backend.clock.monotonic_ms(), self._stored
        await super().lead(term)
        if self._stored is not stored:
            took_ms = self.backend.clock.monotonic_ms() - began_ms
            self._not_before_ms = max(self._not_before_ms, began_ms - BURST_MS) + DUTY_FACTOR * took_ms
        return max(PERIOD_S, (self._not_before_ms - self.backend.clock.monotonic_ms()) / 1000)

    async def save(self, state: State, target: OffsiteTarget, copy: SavedCopy, last: SavedCopy | None) -> bool:
        """Uploads a control-plane backup unless a recent one is there, and returns whether it did."""
        backend, to, now_ms = self.backend, target.destination, self.backend.store.now_ms()
        values = destinations.credentials(state, Envelope.of(backend.keyring), "", to, now_ms=now_ms)
        with contextlib.closing(
            await in_daemon_thread(lambda: S3Directory(destinations.location(to, values)))
        ) as objects:
            if last and self._stored and 0 <= now_ms - last.saved_at_ms < REFRESH_MS:
                name, size_bytes = self._stored[0].name, self._stored[1]
                if await in_daemon_thread(lambda: objects.sizes(name)) == {name: size_bytes}:
                    return False
            async with read_contents(
                backend.store, lambda: join.read_identity(backend.config.data_dir), backend.clock
            ) as made:
                new = target_copies.copy_of(made.info, target_copies.fabric_of(to.secret))
                await in_daemon_thread(
                    lambda: target_copies.store(
                        objects, new, made.pieces(), values["PASSWORD"].decode(errors="replace")
                    )
                )
            self._stored = new, sum((await in_daemon_thread(lambda: objects.sizes(new.name))).values())
        log.info("offsite.control_plane_saved", name=new.name)
        return True
