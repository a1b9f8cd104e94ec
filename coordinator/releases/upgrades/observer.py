"""Gathers the facts on which an upgrade is decided."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.releases.core import catalog
from cloudless.coordinator.releases.core.machines import Facts, Stage, coordinators, standing
from cloudless.coordinator.releases.core.upgrade import Upgrade
from cloudless.coordinator.store.store import Store
from cloudless.core.model import NodeUsage

_BEHIND_MAX: Final = 1000  # entries; a member under load is always a little behind


@dataclass(frozen=True, slots=True)
class Observer:
    """Reads the facts for an upgrade. `peer_statuses` returns the GetStatusResponse of each other coordinator that
    responds."""

    coordinator_id: str
    store: Store[State]
    peer_statuses: Callable[[], Awaitable[Sequence[Any]]]
    usages: Callable[[], Mapping[str, NodeUsage]]

    async def healthy(self, upgrade: Upgrade | None = None) -> frozenset[str]:
        """Returns the coordinators that respond, know a leader and have caught up. Returns none, without asking, if all
        have finished `upgrade`, whose decisions then do not depend on it."""
        if upgrade is not None:
            facts = self.facts(frozenset())
            release = catalog.find(facts.state, upgrade.release)
            if all(standing(member, release, upgrade).stage is Stage.DONE for member in coordinators(facts)):
                return frozenset()
        index, statuses = self.store.snapshot.index, await self.peer_statuses()
        peers = (
            status.coordinator_id
            for status in statuses
            if status.leader_id and status.applied_index >= index - _BEHIND_MAX
        )
        return frozenset((*peers, *([self.coordinator_id] if self.store.leader_id else [])))

    def facts(self, healthy: frozenset[str]) -> Facts:
        store = self.store
        return Facts(
            store.snapshot.state, store.snapshot.index, store.now_ms(), store.leader_id, healthy, self.usages()
        )
