"""Checks the updates of apps against the writes of the simulated containers.

*The last moment*: the snapshot of a volume whose writer is replaced has all that it wrote. *No write is lost*: a volume
is restored only if that was asked for, and a snapshot that is never pruned has all that it had. *No mixture*: nothing
uses a volume while only some are restored, and the old images then start on exactly the old data. *No false success*:
an image that fails is never accepted, and the schedule does not try it again.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final

from cloudless.coordinator.apps.core.history import ROLLBACK, require_no_update, rollback_target, unjudged
from cloudless.coordinator.apps.updates import starting, volumes
from cloudless.coordinator.apps.updates.draft import Draft
from cloudless.coordinator.apps.updates.plan import ACTOR
from cloudless.coordinator.apps.updates.starting import Found
from cloudless.coordinator.apps.updates.state import AdvancePreparation
from cloudless.coordinator.core import commands
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.image_digests import digests_of
from cloudless.core.model import Replica, WorkloadRecord
from cloudless.core.replacing import replace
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


def undo(draft: Draft, *, actor: str) -> None:
    """As `app rollback --restore-data`, for an app without a source."""
    require_no_update(draft.app, in_any_phase=True)
    number, current = starting.revision_to_undo(draft.state, draft.app), draft.app.current
    target = rollback_target(draft.app, before=number)
    fields = {"images": target.images, "returns_to": target.number, "cause": f"{ROLLBACK}{target.number}"}
    draft.switch(
        replace(unjudged(current), number=current.number + 1, **fields), dict.fromkeys(draft.records, target.images)
    )
    starting.begin_revision_undo(draft, number, actor=actor, cause=f"{actor} undid revision {number}")
    switched = [
        name for name, record in draft.records.items() if not digests_of(record).items() <= target.images.items()
    ]
    draft.commands = [each for each in draft.commands if not isinstance(each, AdvancePreparation)]
    for name, record in draft.records.items() if draft.update.volumes else ():
        draft.commands.append(AdvancePreparation(draft.namespace, name, record.generation + (name in switched)))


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

    async def unvisited(self, replicas: Sequence[Replica]) -> tuple[str, ...]:
        """They all write, as if they had clients."""
        return ()

    async def from_revision(self, verdict: object, assess: object) -> None:
        raise AssertionError("these apps change only by updates")


class UpdateChecks(TransferChecks):
    def __init__(self, world: World) -> None:
        super().__init__(world)
        self.registry = Registry(random.Random(world.rng.getrandbits(64)))
        self._replaced: list[Writes] = []  # the contents that restores have replaced
        self._unrestored: set[str] = set()  # the names of the volumes that a restore has not reached yet

    def entry(self, index: int, command: commands.Command, before: State, state: State) -> None:
        super().entry(index, command, before, state)
        for key, snapshot in state.table(VolumeSnapshot).items():
            if snapshot.status.root and not before.table(VolumeSnapshot).get(key, snapshot).status.root:
                self._taken(state, snapshot)
        for key, app in sorted(state.table(App).items()) if state.table(App) is not before.table(App) else ():
            was = before.table(App).get(key, App()).update or AppUpdateState()
            for update in app.update.updates[-1:] if app.update else ():
                if [(each.number, each.phase) for each in was.updates[-1:]] != [(update.number, update.phase)]:
                    self._entered(state, update, was)

    def _taken(self, state: State, snapshot: VolumeSnapshot) -> None:
        writer = {"rows": "db", "uploads": "files"}.get(snapshot.spec.volume)
        if writer in snapshot.metadata.annotations.get(volumes.AT_REST, "").split():
            self._counts["snapshots of the last moment"] += 1
            files = self._files[state.table(PersistentVolume)[NAMESPACE, snapshot.spec.volume].status.uid]
            assert self._stored[snapshot.status.root][2] == files, f"{snapshot.metadata.name} is not of the last moment"

    def _entered(self, state: State, update: AppUpdate, was: AppUpdateState) -> None:
        self._counts[f"updates: {update.phase}"] += 1
        new = {each.after for each in update.images}
        if update.phase is AppUpdatePhase.PULLING and update.actor == ACTOR:
            self._counts["scheduled updates"] += 1
            assert new.isdisjoint(was.failed_digests), "the schedule tries a digest that has failed"
        elif update.phase is AppUpdatePhase.RECOVERING and update.restore_data:
            self._counts["updates that restored"] += bool(update.volumes)
            for each in update.volumes:
                old = self._stored[state.table(VolumeSnapshot)[NAMESPACE, each.before].status.root][2]
                files = self._files[state.table(PersistentVolume)[NAMESPACE, each.name].status.uid]
                assert files == old, "the old images start on data that is not the old"
        elif update.phase is AppUpdatePhase.SUCCEEDED:
            assert all(each.endswith(GOOD) for each in new), f"update {update.number} accepts an image that fails"

    def _switched(self, state: State, old: PersistentVolume, new: PersistentVolume) -> None:
        super()._switched(state, old, new)
        if new.status.transfer is None or new.status.transfer.kind is not TransferKind.RESTORE:
            return
        stored, name = state.table(App)[NAMESPACE, "shop"].update, new.metadata.name
        update = (stored and stored.running) or AppUpdate()
        assert name in {each.name for each in update.volumes if update.restore_data}, f"{name} is restored unasked"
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
