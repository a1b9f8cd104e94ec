"""Keeps the device awake while batch work runs on it. A phone needs nothing: its installer holds Termux's wake lock."""

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass
from typing import TYPE_CHECKING, Final

from cloudless.agent.core import owner
from cloudless.agent.device import Conditions
from cloudless.agent.device.host_report import KEEP_AWAKE_FILE
from cloudless.agent.owner.contribution import Replicas
from cloudless.agent.owner.watcher import OwnerWatch
from cloudless.agent.rootless import host as host_network
from cloudless.agent.state.status import PacedReader
from cloudless.aio.clock import Clock
from cloudless.aio.waiting import run_to_completion
from cloudless.core.batch import is_batch

if TYPE_CHECKING:
    from cloudless.host.keep_awake import Holder

_INTERVAL_S: Final = 1.0
_RENEW_MS: Final = 10_000  # users log in and out, and lids close


@dataclass(eq=False)
class Wakefulness:
    """Holds a wake lock while there is batch work. Event loop only. `has_items` tells whether the warm replica of a
    batch has items, or only waits for some."""

    watch: OwnerWatch
    _: KW_ONLY
    conditions: Conditions
    replicas: Replicas
    has_items: Callable[[str], bool]
    clock: Clock

    def __post_init__(self) -> None:
        self._holder: Holder | None = None

    async def run(self) -> None:
        """Keeps the device awake whenever unfrozen batch work is here, until cancelled."""
        if self.conditions.is_phone:
            return
        if self.conditions.host is not None:
            with contextlib.suppress(OSError):  # it is left only if the agent was killed with all its processes
                self.conditions.host.path.with_name(KEEP_AWAKE_FILE).unlink()
        reader = PacedReader(self.replicas.reports)
        while True:
            version = self.replicas.reports.version
            if self._batch_work():
                await self._follow_work()
            else:
                await reader.wait_beyond(version)

    def _batch_work(self) -> dict[str, bool]:
        """Returns whether each unfrozen replica of batch work has something to do."""
        found = {}
        for replica_id, assignment in self.replicas.running().items():
            seen = self.replicas.reports.get(replica_id)
            if seen is None or seen.gone or not is_batch(assignment.spec, assignment.labels):
                continue
            runs = any(container.state == "running" for container in seen.status.containers)
            if runs and not self.replicas.is_frozen(replica_id):
                found[replica_id] = assignment.spec.batch is None or self.has_items(replica_id)
        return found

    async def _follow_work(self) -> None:
        """Holds and renews the sleep inhibitor while batch work runs and the terms permit it."""
        worked_at_ms, renew_at_ms = None, 0
        try:
            while work := self._batch_work():
                now_ms, power_source = self.clock.monotonic_ms(), self.conditions.power.source
                if any(work.values()):
                    worked_at_ms = now_ms
                if not owner.keeps_awake(self.watch.terms, power_source, worked_at_ms=worked_at_ms, now_ms=now_ms):
                    renew_at_ms = 0
                    await self._release()
                elif now_ms >= renew_at_ms:
                    renew_at_ms = now_ms + _RENEW_MS
                    self.watch.learn_wakefulness(await run_to_completion(asyncio.to_thread(self._hold)))
                await asyncio.sleep(_INTERVAL_S)
        finally:
            await self._release()

    def _hold(self) -> str:
        """Takes or renews the wake lock. Returns why the device may fall asleep all the same, or ""."""
        from cloudless.host import keep_awake  # most devices never need it
        from cloudless.host.logins import Logins

        self._holder = self._holder or keep_awake.Holder()
        if self.conditions.host is not None:
            return self._holder.hold([keep_awake.marker(self.conditions.host.path.with_name(KEEP_AWAKE_FILE))])
        if self.conditions.is_guest:
            return "a virtual machine cannot keep its host awake without the Cloudless program there"
        commands, problem = keep_awake.inhibitors(Logins(self.conditions.system.root, host_network.as_user))
        return self._holder.hold(commands) or problem

    async def _release(self) -> None:
        """Releases the sleep inhibitor, if one is held."""
        if self._holder is not None:
            holder, self._holder = self._holder, None
            await run_to_completion(asyncio.to_thread(holder.hold, ()))
