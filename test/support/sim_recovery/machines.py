"""Coordinators with a fence, and the checks of their histories. A history's number counts the recoveries before it."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final

from cloudless.agent.core.volumes import StoredVolume
from cloudless.backups.control_plane.recovered import Recovered
from cloudless.coordinator.backup import fence
from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal.record import LogEntry
from cloudless.core.model import AssignedVolume, Assignment
from cloudless.errors import FailedPrecondition, Unavailable
from cloudless.testing.fakes.simnet import SimStream
from cloudless.testing.sim import authority
from cloudless.testing.sim.agents import SimAgent
from cloudless.testing.sim.coordinators import SimCoordinator
from cloudless.testing.sim.ledger import Ledger
from cloudless.testing.sim.world import World
from cloudless.testing.sim_raft.processes import outside

WRITER: Final = "db"  # the workload with a volume
_CALL_S: Final = 5.0


class Coordinator(SimCoordinator):
    history = 0
    recovered: Recovered | None = None
    superseded_by = 0  # its fence file
    fence: fence.Fence

    def start(self) -> None:
        if not self.superseded_by:
            super().start()

    def _fence(self, store: Store[State]) -> Callable[[str, Any], Awaitable[None]]:
        self.fence = fence.Fence(store, verifier=authority.verifier, save=self._save, recovered=self.recovered)
        self.spawn(self._exit_when_superseded())
        if self.recovered is not None:
            self.spawn(fence.fence_former(self.recovered, self.clock, self._call))
        return self.fence.admit

    async def _save(self, index: int) -> None:
        self.superseded_by = index

    async def _exit_when_superseded(self) -> None:
        try:
            await self.fence.run()
        except FailedPrecondition:
            self.world.ledger.counts["coordinators fenced"] += 1
            self.world.loop.call_later(0.1, self.end, context=outside)

    async def _call(self, address: str, index: int) -> None:
        async def answer(there: Any, stream: SimStream) -> None:
            await there.fence.supersede(index)
            await stream.close()

        try:
            async with asyncio.timeout(_CALL_S):
                await (await self.world.dial(self.name, address, answer)).receive()
        except TimeoutError:
            raise Unavailable("no answer") from None


class Histories(Ledger):
    """Replaces the checks of a single log. It is also the world's checker of volumes."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self.restored = True
        self.logs: dict[int, dict[int, tuple[LogEntry, State]]] = defaultdict(dict)  # by history and index
        self.followed: dict[str, int] = defaultdict(int)  # the latest history from which each node took assignments
        self.stopped: set[str] = set()  # replicas

    def applied(self, name: str, entry: LogEntry, host: Any) -> None:
        self.logs[self._history(name)].setdefault(entry.index, (entry, host.snapshot.state))

    def assigned(self, agent: SimAgent, revision: int, assignments: Sequence[Assignment]) -> None:
        history = next(number for number, log in self.logs.items() if revision in log)
        with self._world.checking():
            assert history >= self.followed[agent.name], f"{agent.name} obeys an earlier history again"
        self.followed[agent.name] = history

    def stops(self, agent: SimAgent, replica_id: str, call: str) -> None:
        self.stopped.add(replica_id)

    def scanned(self, volume: StoredVolume) -> StoredVolume:
        return volume

    def session_of(self, agent: SimAgent) -> str:
        """The name of its coordinator; empty: it has none."""
        session = agent._session
        return session._live.address if agent.up and session and session._live and session.connected else ""

    def look(self) -> None:
        with self._world.checking():
            for agent in self._world.agents:
                if name := self.session_of(agent):
                    assert self._history(name) >= self.followed[agent.name], f"{agent.name} has returned to {name}"
            writers = [each for agent in self._world.agents for each in agent.running() if each.startswith(WRITER)]
            assert len(writers) <= 1, f"two writers: {writers}"

    def _history(self, name: str) -> int:
        host = self._world.coordinators[name]
        assert isinstance(host, Coordinator)
        return host.history

    def started(self, agent: SimAgent, replica_id: str) -> None:
        self.look()

    def created(self, agent: SimAgent, volume: AssignedVolume) -> None:
        self.counts["volumes created"] += 1

    def erased(self, agent: SimAgent, uid: str) -> None:
        with self._world.checking():
            raise AssertionError(f"{agent.name} erases a volume")
