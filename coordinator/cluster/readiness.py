"""Tracks this coordinator's readiness, and publishes its version and addresses to the others.

A coordinator is ready once it has applied everything that was acknowledged before it started, and for as long as it
knows a leader. It republishes its record whenever the log's copy differs.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

import structlog
from prometheus_client import Gauge

from cloudless.aio.clock import Clock
from cloudless.build import version
from cloudless.coordinator.cluster.addresses import Directory
from cloudless.coordinator.cluster.old_schema import refuse_skipped_release
from cloudless.coordinator.core.commands import AnnounceCoordinator
from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.store import Store
from cloudless.core.replacing import replace
from cloudless.errors import CloudlessError, FailedPrecondition

READY = Gauge("cloudless_coordinator_ready", "1 while this coordinator has caught up and knows a leader.")

LEADERLESS_MS: Final = 3_000  # clients are still served during an election of up to this length
_LOOK_INTERVAL_S: Final = 0.1
_ANNOUNCE_RETRY_MS: Final = 1_000
_FATAL: Final = frozenset({"CoordinatorRemoved", "CoordinatorTooOld"})

log = structlog.get_logger(__name__)


class Readiness:
    """Tracks whether this coordinator is ready. `log_schema` is the newest log schema that this coordinator
    understands. `on_ready` is called whenever readiness changes. `on_trial`: whether the updater may still go back to
    the previous release. Event loop only."""

    def __init__(
        self,
        store: Store[State],
        directory: Directory,
        clock: Clock,
        *,
        trust_domain: str,
        log_schema: int,
        on_ready: Callable[[bool], Awaitable[None]],
        on_trial: Callable[[], bool] = lambda: False,
    ) -> None:
        self._on_trial = on_trial
        self._store = store
        self._directory = directory
        self._clock = clock
        self._trust_domain = trust_domain
        self._log_schema = log_schema
        self._on_ready = on_ready
        self._first = asyncio.Event()
        self._leader_seen_at_ms = clock.monotonic_ms()
        self._announce_at_ms = 0
        self.ready = False

    @property
    def leaderless_ms(self) -> int:
        """Returns the time since a leader was last known; 0 while there is a leader."""
        return 0 if self._store.leader_id else self._clock.monotonic_ms() - self._leader_seen_at_ms

    async def wait_ready(self) -> None:
        """Waits until this coordinator is ready for the first time."""
        await self._first.wait()

    async def run(self) -> None:
        """Catches up, then keeps the readiness and the announcement current until cancelled. Raises FailedPrecondition:
        WrongTrustDomain (the log belongs to another fabric), CoordinatorTooOld (the log may hold entries that this
        version does not understand), ReleaseSkipped (see `old_schema`), CoordinatorRemoved."""
        await self._catch_up()
        refuse_skipped_release(self._store.snapshot.state, self._directory.coordinator_id, on_trial=self._on_trial())
        await self._announce()  # before readiness, so that a caller that waited for it sees no further startup write
        await self._set(True)
        self._first.set()
        while True:
            self._check_not_removed()
            now_ms = self._clock.monotonic_ms()
            if self._store.leader_id:
                self._leader_seen_at_ms = now_ms
                await self._set(True)
                if now_ms >= self._announce_at_ms and self._announcement() is not None:
                    await self._announce()
            elif now_ms - self._leader_seen_at_ms > LEADERLESS_MS:
                await self._set(False)
            await asyncio.sleep(_LOOK_INTERVAL_S)

    async def _catch_up(self) -> None:
        """Waits until all committed entries are applied. Raises FailedPrecondition if the log is another fabric's."""
        while True:
            try:
                await self._store.read_barrier()
                break
            except CloudlessError as error:
                if not error.retryable:
                    raise
                log.debug("presence.waiting", reason=error.reason, cause=error.message)
                await asyncio.sleep(_LOOK_INTERVAL_S)
        found = self._store.snapshot.state.trust_domain
        if found != self._trust_domain:
            raise FailedPrecondition(
                f"the log belongs to trust domain {found}, but the CA belongs to {self._trust_domain}",
                reason="WrongTrustDomain",
                remedy="the data directory mixes files from two fabrics; restore it from one backup",
            )

    def _check_not_removed(self) -> None:
        """Checks the state for this coordinator's removal, because not every engine manages members."""
        own = self._store.snapshot.state.coordinators.get(self._directory.coordinator_id)
        if own is not None and own.removed:
            raise FailedPrecondition(
                f"coordinator {own.id} was removed from this fabric",
                reason="CoordinatorRemoved",
                remedy="empty the data directory; "
                "to use this machine again, add it under a new id with `cloudlessctl cluster add`",
            )

    async def _set(self, ready: bool) -> None:
        """Records a change of readiness in the metric and the log, and calls the callback."""
        if ready is self.ready:
            return
        self.ready = ready
        READY.set(ready)
        if not ready:
            log.warning("coordinator.not_ready", cause="no leader is known")
        await self._on_ready(ready)

    def _announcement(self) -> AnnounceCoordinator | None:
        """Returns the announcement to propose, or None if the log's record is current."""
        directory = self._directory
        wanted = AnnounceCoordinator(
            coordinator_id=directory.coordinator_id,
            version=version(),
            log_schema=self._log_schema,
            api_addresses=directory.own_api,
            enroll_addresses=directory.own_enroll,
            member_address=directory.own_member,
        )
        known = self._store.snapshot.state.coordinators.get(directory.coordinator_id)
        if known is None:
            return wanted
        if known.schema < wanted.log_schema and self._on_trial():
            # The fabric's schema never falls, and the previous release could not start with a higher one.
            wanted = replace(wanted, log_schema=known.schema)
        recorded = AnnounceCoordinator(
            known.id,
            known.version,
            known.schema,
            tuple(known.api_addresses),
            tuple(known.enroll_addresses),
            known.member_address,
        )
        return None if known.removed or recorded == wanted else wanted

    async def _announce(self) -> None:
        """Proposes this coordinator's version and addresses to the log, if an announcement is needed."""
        command = self._announcement()
        if command is None:
            return
        self._announce_at_ms = self._clock.monotonic_ms() + _ANNOUNCE_RETRY_MS
        try:
            await self._store.propose(command, actor=f"coordinator/{command.coordinator_id}")
        except CloudlessError as error:
            if error.reason in _FATAL:
                raise
            log.warning("coordinator.not_announced", reason=error.reason, cause=error.message)
            return
        log.info("coordinator.announced", api=command.api_addresses, member=command.member_address)
