"""Runs the leader's loop: plans the upgrade's next step, stores it, and delivers the release to nodes in turn."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

import structlog

from cloudless.coordinator.releases.core import plan
from cloudless.coordinator.releases.core.catalog import Release
from cloudless.coordinator.releases.core.draft import Draft
from cloudless.coordinator.releases.core.turns import Delivery
from cloudless.coordinator.releases.core.upgrade import Upgrade, UpgradePhase, UpgradeTurn, upgrade_of
from cloudless.coordinator.releases.upgrades.observer import Observer
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.errors import CloudlessError

ACTOR: Final = "system/upgrade"

_PERIOD_S: Final = 1.0
_QUIET_S: Final = 10.0  # between plans while only latecomers are left: a plan reads every node
_RESEND_S: Final = 5.0
_TRANSFERS_MAX: Final = 3  # of leadership, after which the leader takes its turn anyway: a restart transfers it too

# Takes a release, a node's id and a request id. Returns the node's refusal, or None when the node has the bundle and,
# if there is an id, has requested the installation. Raises CloudlessError if the outcome is unknown.
type Deliver = Callable[[Release, str, str], Awaitable[CloudlessError | None]]

log = structlog.get_logger(__name__)


class UpgradeLoop(LeaderLoop):
    """Drives the upgrade on the leader. Deliveries are kept in memory. A new leader repeats them, which a node takes as
    the same request."""

    def __init__(self, observer: Observer, *, deliver: Deliver, take_backup: Callable[[], Awaitable[Path]]) -> None:
        super().__init__(observer.store, "upgrade", period_s=_PERIOD_S)
        self._observer, self._store = observer, observer.store
        self._deliver, self._take_backup = deliver, take_backup
        self._tasks: dict[UpgradeTurn, asyncio.Task[None]] = {}
        self._deliveries: dict[UpgradeTurn, Delivery] = {}
        self._planned: tuple[Upgrade | None, float] = None, 0.0
        self._began_s, self._transfers = 0.0, 0

    def begin_term(self) -> None:
        """Resets the delivery tasks and counts, and records when this term of leadership began."""
        self._tasks, self._deliveries, self._transfers = {}, {}, 0
        self._began_s = asyncio.get_running_loop().time()

    def on_error(self, error: CloudlessError) -> None:
        log.info("upgrade.step_failed", reason=error.reason, cause=error.message)

    def on_bug(self, error: Exception) -> float:
        """Logs the unexpected error, and returns the seconds to wait before the next step."""
        log.error("upgrade.step_failed", exc_info=error)
        return _QUIET_S

    async def lead(self, term: int) -> float | None:
        """Takes one step of the upgrade as leader: backs up, plans, and proposes the next state."""
        upgrade, now_s = upgrade_of(self._store.snapshot.state), asyncio.get_running_loop().time()
        if upgrade is None or self._is_quiet(upgrade, now_s):
            return None
        backup = await self._back_up() if upgrade.phase is UpgradePhase.BACKING_UP else None
        facts = self._observer.facts(await self._observer.healthy(upgrade))
        if upgrade_of(facts.state) is not upgrade:
            return 0.0
        self._planned, draft = (upgrade, now_s), Draft(facts, upgrade)
        self._follow_turns(upgrade, draft.release)
        if isinstance(backup, Path):
            draft.change(phase=UpgradePhase.RUNNING, backup=f"{self._observer.coordinator_id}:{backup}")
        elif backup is not None:
            draft.stop("BackupFailed", f"coordinator {self._observer.coordinator_id} cannot take a backup: {backup}")
        leading_ms, may_transfer = round((now_s - self._began_s) * 1000), self._transfers < _TRANSFERS_MAX
        plan.advance(draft, self._deliveries, leading_ms=leading_ms, may_transfer=may_transfer)
        if (command := draft.command()) is not None:
            await self._store.propose(command, actor=ACTOR, term=term)
            for event in command.events:
                log.info(event.type, resource=event.resource, detail=event.description)
            return 0.0
        if draft.transfer_leadership:
            self._transfers += 1
            await self._store.membership.transfer()
        return None

    def _is_quiet(self, upgrade: Upgrade, now_s: float) -> bool:
        """Returns whether planning can be skipped, because the idle upgrade is unchanged since the last plan."""
        planned, at_s = self._planned
        if planned is not upgrade or upgrade.turns or upgrade.in_progress:
            return False
        return upgrade.phase is UpgradePhase.CANCELLED or now_s < at_s + _QUIET_S

    async def _back_up(self) -> Path | Exception:
        """Takes a backup, and returns its path or the error."""
        try:
            return await self._take_backup()
        except (CloudlessError, OSError) as error:
            return error

    def _follow_turns(self, upgrade: Upgrade, release: Release) -> None:
        """Runs one task for each node's turn. A coordinator takes its own turn."""
        turns = (turn for turn in upgrade.turns if upgrade.active and turn.release == release.id)
        wanted = [turn for turn in turns if turn.machine.startswith("node/")]
        for turn in [old for old in self._tasks if old not in wanted]:
            self._tasks.pop(turn).cancel()
            self._deliveries.pop(turn, None)
        for turn in wanted:
            if turn not in self._tasks:
                self._tasks[turn] = self.spawn(self._run_turn(turn, release))

    async def _run_turn(self, turn: UpgradeTurn, release: Release) -> None:
        """Delivers the release to the turn's node and records the outcome. Resends an unanswered request to install."""
        node_id = turn.machine.partition("/")[2]
        while True:
            try:
                refusal = await self._deliver(release, node_id, turn.request_id if turn.installing else "")
            except CloudlessError as error:
                if turn.installing:  # the request may have arrived, so only the node's report can end the turn
                    await asyncio.sleep(_RESEND_S)
                    continue
                refusal = error
            self._deliveries[turn] = Delivery() if refusal is None else Delivery(refusal.reason[:64], str(refusal))
            self.wake()
            return
