"""Runs a coordinator's part in its own machine's upgrade: it reports, takes its turn, and confirms a new release."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final, Protocol

import structlog

from cloudless.coordinator.releases.core import catalog
from cloudless.coordinator.releases.core.catalog import Release
from cloudless.coordinator.releases.core.machines import coordinators
from cloudless.coordinator.releases.core.upgrade import (
    TRIAL_MS,
    CoordinatorRelease,
    ReportCoordinatorRelease,
    UpgradeTurn,
    report_of,
    upgrade_of,
)
from cloudless.coordinator.releases.upgrades.observer import Observer
from cloudless.core.model import ReleaseStatus, UpgradeResult
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.errors import CloudlessError

_PERIOD_S: Final = 1.0
_TIDY_STEPS: Final = 3600

log = structlog.get_logger(__name__)


class Updater(Protocol):
    """Describes the part of `cloudless.release.staging.Staging` that a coordinator uses. Every method blocks."""

    @property
    def managed(self) -> bool: ...
    def status(self) -> ReleaseStatus: ...
    def stage_directory(self, directory: Path) -> None: ...
    def request(self, request_id: str, *, trial_ms: int = 0) -> None: ...
    def confirm(self, *, waiting_for: str = "") -> None: ...
    def tidy(self) -> None: ...


class Copies(Protocol):
    """Describes the releases on this coordinator's disk. `stored` is None until they were first checked."""

    stored: tuple[str, ...] | None
    problem: str

    def directory(self, release: Release) -> Path: ...
    async def repair(self, release: Release) -> None: ...


class OwnMachine:
    """Upgrades this coordinator's machine. `ready`: whether it serves, has caught up and knows a leader."""

    def __init__(
        self,
        observer: Observer,
        updater: Updater,
        copies: Copies,
        *,
        ready: Callable[[], bool],
        run_blocking: Callable[[Callable[[], Any]], Awaitable[Any]] = asyncio.to_thread,
    ) -> None:
        self._observer, self._store, self._id = observer, observer.store, observer.coordinator_id
        self._updater, self._copies, self._ready, self._run_blocking = updater, copies, ready, run_blocking
        self._refusal: UpgradeResult | None = None  # of a request that never reached the updater
        self._steps, self._failure = 0, ""

    async def run(self) -> None:
        """Takes a step at each period forever, and logs each new failure."""
        while True:
            try:
                await self._step()
            except (CloudlessError, OSError) as error:
                if str(error) != self._failure:
                    log.warning("upgrade.own_step_failed", cause=str(error))
                self._failure = str(error)
            await asyncio.sleep(_PERIOD_S)

    async def _step(self) -> None:
        """Confirms a release on trial, reports this coordinator's status, and installs if it has the turn."""
        updater, ready = self._updater, self._ready()
        if not updater.managed and report_of(self._store.snapshot.state, self._id) is None:
            return
        await self._run_blocking(lambda: updater.confirm(waiting_for="" if ready else "a leader"))
        if not ready:
            return
        if self._steps % _TIDY_STEPS == 0:
            await self._run_blocking(updater.tidy)
        self._steps += 1
        status: ReleaseStatus = await self._run_blocking(updater.status)
        if (turn := self._turn()) is not None and self._refusal and self._refusal.request_id == turn.request_id:
            status = replace(status, result=self._refusal)
        await self._report(status)
        if turn is not None and turn.request_id not in (status.installing, status.result and status.result.request_id):
            await self._install(turn)

    def _turn(self) -> UpgradeTurn | None:
        """Returns this coordinator's turn in the active upgrade, or None."""
        upgrade = upgrade_of(self._store.snapshot.state)
        turn = upgrade.turn(f"coordinator/{self._id}") if upgrade is not None else None
        return turn if turn and upgrade and upgrade.active and turn.release == upgrade.release else None

    async def _report(self, status: ReleaseStatus) -> None:
        """Proposes this coordinator's release status and stored releases, if they have changed."""
        state, stored = self._store.snapshot.state, self._copies.stored
        known = report_of(state, self._id) or CoordinatorRelease()
        stored = known.stored if stored is None else stored
        report = CoordinatorRelease(Metadata(self._id, ""), known.revision, status, stored, self._copies.problem[:300])
        if report != known:
            await self._store.propose(ReportCoordinatorRelease(report), actor=f"coordinator/{self._id}")

    async def _install(self, turn: UpgradeTurn) -> None:
        """Stages the turn's release and asks the updater to install it, if the machine may restart."""
        if not await self._may_restart(turn):
            return
        release = catalog.find(self._store.snapshot.state, turn.release)
        try:
            await self._run_blocking(lambda: self._updater.stage_directory(self._copies.directory(release)))
        except (CloudlessError, OSError) as error:
            reason = error.reason if isinstance(error, CloudlessError) else "FileUnusable"
            self._refusal = UpgradeResult(turn.request_id, release.version, "Refused", reason, str(error), True)
            await self._copies.repair(release)
            return
        if await self._may_restart(turn):
            await self._run_blocking(lambda: self._updater.request(turn.request_id, trial_ms=TRIAL_MS))
            log.info("upgrade.requested", release=release.id, request=turn.request_id)

    async def _may_restart(self, turn: UpgradeTurn) -> bool:
        """Returns whether the turn still stands and all coordinators are healthy; the leader's check may be long
        ago."""
        healthy = await self._observer.healthy()
        await self._store.read_barrier()
        return self._turn() == turn and all(member.online for member in coordinators(self._observer.facts(healthy)))
