"""Coordinators and agents whose machines have a model of the updater."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from cloudless.api.v1 import control_pb2
from cloudless.coordinator.releases.core.catalog import Release, ReleaseFile
from cloudless.coordinator.releases.core.upgrade import TRIAL_MS
from cloudless.coordinator.releases.upgrades.controller import UpgradeLoop
from cloudless.coordinator.releases.upgrades.observer import Observer
from cloudless.coordinator.releases.upgrades.own_machine import OwnMachine
from cloudless.core.model import DeviceInfo, ReleaseStatus, UpgradeResult
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.errors import CloudlessError, Unavailable
from cloudless.testing.sim.agents import SimAgent
from cloudless.testing.sim.coordinators import SimCoordinator
from cloudless.testing.sim.hosts import Host

RELEASE: Final = Release(
    Metadata("2.0.0-2", ""),
    version="2.0.0",
    serial=2,
    keys=("key",),
    files=(ReleaseFile("cloudless-2.0.0-linux-amd64.tar.gz"),),
)
GOOD, EXITS, ISOLATES = "good", "exits", "isolates"  # a release that isolates its machine looks like a dead link
_EXIT_S: Final = 15
_SETTLE_S: Final = 10


@dataclass
class Updater:
    """Outlives its host's processes. `quality` is that of `RELEASE` on this machine."""

    host: Host
    quality: str
    on_request: Callable[[Updater], None]
    state: ReleaseStatus = ReleaseStatus("1.0.0", 1, "amd64", "key")
    on_trial: bool = False
    healthy_s: float | None = None  # since when the daemon on trial has confirmed
    began_s: float = 0.0
    managed: bool = True

    def status(self) -> ReleaseStatus:
        return self.state

    def stage_directory(self, directory: Path) -> None:
        assert directory.name == RELEASE.id

    def tidy(self) -> None:
        """The model keeps no files."""

    def request(self, request_id: str, *, trial_ms: int = 0) -> None:
        if request_id in (self.state.installing, self.state.result and self.state.result.request_id):
            return
        assert not self.state.installing, f"{self.host.name} got a second request"
        self.state, self.began_s = replace(self.state, installing=request_id), self.host.world.loop.time()
        with self.host.world.checking():
            self.on_request(self)

    def confirm(self, *, waiting_for: str = "") -> None:
        if self.on_trial and not waiting_for and self.healthy_s is None:
            self.healthy_s = self.host.world.loop.time()

    @property
    def keeps_it_down(self) -> bool:
        return self.on_trial and self.quality != GOOD

    async def step(self) -> None:
        """Runs each second while the machine has power, outside any simulated process."""
        now_s = self.host.world.loop.time()
        if self.on_trial and self.healthy_s is not None and now_s >= self.healthy_s + _SETTLE_S:
            self.state = replace(self.state, version=RELEASE.version, serial=RELEASE.serial)
            self._end("Installed")
        elif self.on_trial and now_s >= self.began_s + (_EXIT_S if self.quality == EXITS else TRIAL_MS / 1000):
            self._end("RolledBack", retryable=self.quality != EXITS)
            await self._restart()
        elif self.state.installing and not self.on_trial and now_s >= self.began_s + 3:
            self.on_trial, self.healthy_s = True, None
            await self._restart()

    def lose_power(self) -> None:
        self.host.end(silently=True)
        self.host.off = True
        if self.on_trial:
            self._end("RolledBack", retryable=True)

    def _end(self, outcome: str, *, retryable: bool = False) -> None:
        reason = "" if outcome == "Installed" else "Unhealthy"
        result = UpgradeResult(self.state.installing, RELEASE.version, outcome, reason, reason, retryable)
        self.state, self.on_trial = replace(self.state, installing="", result=result), False

    async def _restart(self) -> None:
        if isinstance(self.host, SimCoordinator):
            await self.host.stop()
        self.host.end()
        if not self.keeps_it_down and not self.host.off:
            self.host.start()


class Agent(SimAgent):
    updater: Updater

    def _info(self) -> DeviceInfo:
        return replace(super()._info(), release=self.updater.state)

    async def _run(self) -> None:
        self.spawn(self._report())
        await super()._run()

    async def _report(self) -> None:
        reported = self.updater.state
        while True:
            await asyncio.sleep(0.5)
            if any(each.hub is not None and each.hub.live(self.name) for each in self.world.up()):
                self.updater.confirm()
            if self.updater.state != reported:
                reported = self.updater.state
                self._device_changed()


class Coordinator(SimCoordinator):
    """It is its own `own_machine.Copies`: the release is on its disk."""

    updater: Updater
    stored: tuple[str, ...] | None = (RELEASE.id,)
    problem = ""

    def directory(self, release: Release) -> Path:
        return Path(release.id)

    async def repair(self, release: Release) -> None:
        raise AssertionError("staging does not fail here")

    async def _run(self) -> None:
        self.spawn(self._upgrade())
        await super()._run()

    async def _upgrade(self) -> None:
        while self.store is None or self.hub is None:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        store = self.store
        observer = Observer(self.name, store, self._statuses, self.hub.usages)
        UpgradeLoop(observer, deliver=self._deliver, take_backup=self._back_up).start()
        await OwnMachine(observer, self.updater, self, ready=lambda: bool(store.leader_id), run_blocking=_call).run()

    async def _statuses(self) -> list[Any]:
        peers = (each for each in self.world.up() if each is not self and self.world.linked(self.name, each.name))
        return [
            control_pb2.GetStatusResponse(
                coordinator_id=each.name, leader_id=each.store.leader_id, applied_index=each.store.snapshot.index
            )
            for each in peers
            if each.store is not None
        ]

    async def _back_up(self) -> Path:
        await asyncio.sleep(2)
        self.world.ledger.counts["backups"] += 1
        return Path("/backup")

    async def _deliver(self, release: Release, node_id: str, request_id: str) -> CloudlessError | None:
        agent = next(each for each in self.world.agents if each.name == node_id)
        assert isinstance(agent, Agent)
        await asyncio.sleep(self.rng.uniform(0.1, 0.5 if request_id else 8))
        if agent.up and request_id:
            agent.updater.request(request_id)
        if not agent.up or (request_id and self.rng.random() < 0.3):  # the answer is lost
            raise Unavailable("the channel broke", reason="ChannelBroken")
        return None


async def _call(work: Callable[[], Any]) -> Any:
    return work()
