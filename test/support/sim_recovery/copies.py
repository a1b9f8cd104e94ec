"""Ships each leader's log to the holders that it can reach, and recovers from them as `backup recover` does."""

from __future__ import annotations

import random
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from cloudless.api.v1.recovery_copy_pb2 import RecoveryEntry
from cloudless.backups.control_plane import file_format, histories, parts, recovered
from cloudless.backups.control_plane.recovery_key import RecoveryKey
from cloudless.backups.control_plane.retrieval import Retrieval
from cloudless.coordinator.backup.copy_replay import Position
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import snapshot
from cloudless.coordinator.tables import offline
from cloudless.errors import CloudlessError, NotFound
from cloudless.testing.recovery_copies import ChainWriter, MemorySource, card_of
from cloudless.testing.sim.world import World
from cloudless.testing.sim_recovery.machines import Coordinator, Histories

HOLDERS: Final = ("n00", "n01", "n02")
_KEY: Final = RecoveryKey.generate()  # its value does not affect a run
_CARD: Final = card_of(_KEY, HOLDERS)
_NOW_MS: Final = 1_800_000_000_000


@dataclass
class _Chain:
    writer: ChainWriter
    files: dict[str, bytes] = field(default_factory=dict)


class Copies:
    """`clocks_ms` is the error of the clock in each history."""

    def __init__(self, world: World, checks: Histories, rng: random.Random, clocks_ms: list[int]) -> None:
        self._world, self._checks, self._rng, self._clocks_ms = world, checks, rng, clocks_ms
        self._nodes = {agent.name: MemorySource(agent.name, card=_CARD) for agent in world.agents}
        self._chains: dict[tuple[str, int], _Chain] = {}  # by leader and term
        self._intact: dict[str, bytes] = {}

    def now_ms(self, history: int) -> int:
        return _NOW_MS + round(self._world.loop.time() * 1000) + self._clocks_ms[history]

    async def ship(self, leader: Coordinator) -> None:
        store, process, at_ms = leader.store, leader.process, self.now_ms(leader.history)
        assert store is not None
        assert process is not None
        with suppress(CloudlessError, TimeoutError, ConnectionError):
            index = await self._world.loop.ask(process, store.read_barrier, timeout_s=2)
            log = self._checks.logs[leader.history]
            if (chain := self._chains.get((leader.name, store.term))) is None:
                chain = self._chains[leader.name, store.term] = _Chain(ChainWriter(_KEY, f"{len(self._chains):016x}"))
                base = snapshot.encode(log[index][1], index=index, term=1)
                chain.files |= chain.writer.base(base, index=index, at_ms=at_ms)
            entries = (log[each][0] for each in range(chain.writer.index + 1, index + 1))
            encoded = [RecoveryEntry(index=each.index, term=each.term, data=each.data) for each in entries]
            chain.files |= chain.writer.segment(encoded, at_ms=at_ms, card=_CARD)
            self._intact |= chain.files
            for agent in self._world.agents:
                name = self._checks.session_of(agent)
                connected = name and self._world.both_ways(agent.name, name)
                if agent.name in HOLDERS and connected and self._history(name) == leader.history:
                    self._nodes[agent.name].files = chain.files | self._nodes[agent.name].files

    def _history(self, name: str) -> int:
        return self._world.coordinators[name].history  # type: ignore[attr-defined, no-any-return]

    def spoil(self) -> None:
        """A file is damaged on every holder, or one holder withholds it or renames it to look newer."""
        node = self._nodes[self._rng.choice(HOLDERS)]
        name, kind = (
            self._rng.choice(list(node.files)[max(2, len(node.files) // 2) :]),
            self._rng.choice(("damage", "withhold", "forge")),
        )
        self._world.note(f"== {node.name}: {kind} {name[25:]}")
        if kind == "damage":
            for each in self._nodes.values():
                if name in each.files:
                    each.damage(name)
        elif kind == "withhold":
            del node.files[name]
        else:
            node.files[f"{_KEY.id}-{'f' * 16}-{0:010}-{2**55}-{2 * _NOW_MS}.base"] = node.files[name]

    def recover(self, history: int, reached: Collection[str], scratch: Path) -> tuple[State, recovered.Recovered, int]:
        """Returns the state, its record, and the history that it is from. The user names one of the `reached` nodes."""
        for agent in self._world.agents:
            self._nodes[agent.name].revision = agent.supervisor.revision if agent.supervisor else 0
        named = self._nodes[self._rng.choice(sorted(reached))]
        finding = Retrieval(_KEY, [named], lambda asked: [self._nodes[n] for n in asked if n in reached], scratch)
        try:
            copy = finding.newest()
        except NotFound:
            raise AssertionError("no copy was chosen, but a node has one") from None
        assert copy.directory is not None
        intact = ([n for n, data in self._nodes[each].files.items() if self._intact.get(n) == data] for each in reached)
        best = max(each.index for names in intact for each in parts.copies(names))
        assert copy.index >= best, f"the copy of entry {copy.index} was chosen, but a node has {best}"
        state, index, term = snapshot.decode((copy.directory / file_format.REQUEST_FILE).read_bytes())
        segments = recovered.segments(copy.directory / recovered.SEGMENTS_FILE)
        state = offline.continued(state, Position(index, term).entries(segments), None)
        source = next(number for number, log in self._checks.logs.items() if copy.index in log)
        then = self._checks.logs[source][copy.index][1]
        assert snapshot.state_hash(state) == snapshot.state_hash(then), "the state is not that of the reported entry"
        record = recovered.Recovered(
            index=copy.index,
            at_ms=copy.at_ms,
            source=copy.source.label,
            first_index=histories.first_index(seen=finding.highest_index(copy), now_ms=self.now_ms(history)),
            recovered_at_ms=next(iter(self._world.coordinators.values())).clock.now_ms(),
            former=tuple(sorted(each.id for each in state.coordinators.values() if not each.removed)),
        )
        return state, record, source
