"""Checks the updates of apps against the writes of the simulated containers.

*One moment*: when the new images start, the snapshots have exactly what all volumes have. *No write is lost*: a volume
is restored only if that was asked for, and a snapshot that is never pruned has all that it had. *No mixture*: nothing
uses a volume while only some are restored, and the old images then start on exactly the old data. *No false success*:
an image that fails is never accepted, and the schedule does not try it again.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final

from cloudless.coordinator.apps.updates.plan import ACTOR
from cloudless.coordinator.apps.updates.starting import Found
from cloudless.coordinator.core import commands
from cloudless.coordinator.core.state import State
from cloudless.core.model import WorkloadRecord
from cloudless.resources.app.model import App
from cloudless.resources.app.updates import AppUpdate, AppUpdatePhase, AppUpdateState
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volume.transfer import TransferKind
from cloudless.resources.volumesnapshot.model import VolumeSnapshot
from cloudless.testing.fakes.runtime import Behaviour
from cloudless.testing.sim.persistent.standbys import Writes
from cloudless.testing.sim.persistent.transfers import TransferChecks

if TYPE_CHECKING:
    from cloudless.testing.sim.agents import SimAgent
    from cloudless.testing.sim.world import World

NAMESPACE: Final = "apps"
DB, SERVER = "example.local/db:1", "example.local/server:1"
GOOD, CRASHES, CRASHES_LATE, MIGRATION_FAILS = "0", "1", "2", "3"  # the last digit of a digest


def digest(number: int, quality: str = GOOD) -> str:
    return f"sha256:{number:063x}{quality}"


def behaviour_of(image_digest: str, *, one_shot: bool) -> Behaviour:
    if one_shot:
        return Behaviour(exit_after_ms=600, exit_code=int(image_digest.endswith(MIGRATION_FAILS)))
    after_ms = {CRASHES: 200, CRASHES_LATE: 2_000}.get(image_digest[-1])
    return Behaviour(exit_after_ms=after_ms, exit_code=1, term_delay_ms=500)


class Registry:
    """Stands in for the nodes' lookups and pulls, which are slow and sometimes fail."""

    def __init__(self, rng: random.Random) -> None:
        self.tags = {DB: digest(0), SERVER: digest(1)}
        self._rng = rng

    async def resolve(self, namespace: str, records: Sequence[WorkloadRecord], *, actor: str, role: str) -> Found:
        found = Found(dict(self.tags), {})
        await asyncio.sleep(self._rng.choice((0.1, 2.0)))
        return found

    async def pull(
        self, namespace: str, records: Sequence[WorkloadRecord], digests: Mapping[str, str]
    ) -> Mapping[str, str]:
        await asyncio.sleep(self._rng.choice((0.1, 0.1, 2.0)))
        return {min(digests): "the registry is unreachable"} if self._rng.random() < 0.05 else {}

    async def return_tags(self, namespace: str, records: Sequence[WorkloadRecord], digests: Mapping[str, str]) -> None:
        """These simulated nodes have no cache."""

    async def refuse_erasure(self, records: Sequence[WorkloadRecord]) -> None:
        """The simulated containers keep all their data in volumes."""


class UpdateChecks(TransferChecks):
    def __init__(self, world: World) -> None:
        super().__init__(world)
        self.registry = Registry(random.Random(world.rng.getrandbits(64)))
        self._replaced: list[Writes] = []  # the contents that restores have replaced
        self._unrestored: set[str] = set()  # the names of the volumes that a restore has not reached yet
        self._old: dict[str, Writes] = {}  # by snapshot: its volume's files when the new images started

    def entry(self, index: int, command: commands.Command, before: State, state: State) -> None:
        super().entry(index, command, before, state)
        for key, app in sorted(state.table(App).items()) if state.table(App) is not before.table(App) else ():
            was = before.table(App).get(key, App()).update or AppUpdateState()
            for update in app.update.updates[-1:] if app.update else ():
                if [(each.number, each.phase) for each in was.updates[-1:]] != [(update.number, update.phase)]:
                    self._entered(state, update, was)

    def _entered(self, state: State, update: AppUpdate, was: AppUpdateState) -> None:
        self._counts[f"updates: {update.phase}"] += 1
        volumes, new = state.table(PersistentVolume), {each.after for each in update.images}
        files = {each.before: self._files[volumes[NAMESPACE, each.name].status.uid] for each in update.volumes}
        if update.phase is AppUpdatePhase.PULLING and update.actor == ACTOR:
            self._counts["scheduled updates"] += 1
            assert new.isdisjoint(was.failed_digests), "the schedule tries a digest that has failed"
        elif update.phase is AppUpdatePhase.VERIFYING:
            self._old |= files
            for name in files:
                root = state.table(VolumeSnapshot)[NAMESPACE, name].status.root
                stored = self._stored[root][2] if root else None
                assert stored == files[name], f"snapshot {name} is not of the last moment"
        elif update.phase is AppUpdatePhase.RECOVERING and update.restore_data:
            self._counts["updates that restored"] += bool(files)
            assert files.items() <= self._old.items(), "the old images start on data that is not the old"
        elif update.phase is AppUpdatePhase.SUCCEEDED:
            assert all(each.endswith(GOOD) for each in new), f"update {update.number} accepts an image that fails"

    def _switched(self, state: State, old: PersistentVolume, new: PersistentVolume) -> None:
        super()._switched(state, old, new)
        if new.status.transfer is None or new.status.transfer.kind is not TransferKind.RESTORE:
            return
        stored, name = state.table(App)[NAMESPACE, "shop"].update, new.metadata.name
        update = (stored and stored.running) or AppUpdate()
        assert update.restore_data, f"volume {name} is restored unasked"
        self._replaced.append(self._files[old.status.uid])
        self._has_replaced_writes(state)
        self._unrestored = (self._unrestored or {each.name for each in update.volumes}) - {name}

    def _has_replaced_writes(self, state: State) -> None:
        roots = (each.status.root for each in state.table(VolumeSnapshot).values() if not each.deleting)
        kept = {self._stored[root][2] for root in roots if root in self._stored}
        assert kept.issuperset(self._replaced), "a restore has replaced writes that no snapshot has"

    def _write(self, agent: SimAgent) -> None:
        for replica_id, _ in self._mounts(agent):
            assert not self._unrestored, f"{replica_id} runs on data that is restored in part"
        super()._write(agent)

    def missing(self, state: State) -> str:
        self._has_replaced_writes(state)
        return super().missing(state)
