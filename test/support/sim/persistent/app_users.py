"""Simulated users who publish good and bad images, and update, cancel and undo.

The app `shop` has a database, a file server with a volume of its own, a one-shot migration and a front end. The app
`site` has no volume.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

from cloudless.coordinator.apps.core.history import AddAppRevision
from cloudless.coordinator.apps.definitions.state import PutApp
from cloudless.coordinator.apps.updates import advancing, starting, volumes
from cloudless.coordinator.apps.updates.draft import STOP_REASON, Draft
from cloudless.coordinator.core import commands
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.registry import Batch
from cloudless.coordinator.volumes.persistent.state import PutVolume
from cloudless.coordinator.workloads.core.image_digests import digests_of
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.coordinator.workloads.core.stops import USER
from cloudless.coordinator.workloads.core.views import workload_status
from cloudless.core import spec as s
from cloudless.core.model import WorkloadPhase
from cloudless.core.replacing import replace
from cloudless.core.rules import defaults
from cloudless.core.syntax.labels import APP
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.resources.app.model import App, AppMember, AppRevision, AppSpec
from cloudless.resources.app.updates import AppUpdatePolicy
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volumesnapshot.model import VolumeSnapshot
from cloudless.testing.sim.persistent import updates
from cloudless.testing.sim.persistent.updates import DB, NAMESPACE, SERVER, UpdateChecks
from cloudless.testing.sim.persistent.volume_users import VolumeUsers
from cloudless.testing.sim.world import World

_READY, _COMPLETED = s.DependencyCondition.READY, s.DependencyCondition.COMPLETED
# By app and workload: its image, its volume and its dependency.
_APPS: Final[dict[str, dict[str, tuple[str, str, s.Dependency | None]]]] = {
    "shop": {
        "db": (DB, "rows", None),
        "files": (SERVER, "uploads", None),
        "migrate": (SERVER, "", s.Dependency("db", _READY)),
        "web": (SERVER, "", s.Dependency("migrate", _COMPLETED)),
    },
    "site": {"pages": (DB, "", None)},
}
_QUALITIES: Final = {
    DB: (updates.GOOD, updates.GOOD, updates.CRASHES, updates.CRASHES_LATE),
    SERVER: (updates.GOOD, updates.CRASHES_LATE, updates.MIGRATION_FAILS, updates.MIGRATION_FAILS),
}


class AppUsers(VolumeUsers):
    def __init__(self, world: World, rng: random.Random) -> None:
        super().__init__(world, rng)
        assert isinstance(world.volumes, UpdateChecks)
        self._registry = world.volumes.registry

    async def run(self, seconds: float) -> None:
        end = self._world.loop.time() + seconds
        for name in _APPS:
            while (NAMESPACE, name) not in self._state.table(App):  # refused until its volumes' nodes have reported
                await asyncio.sleep(1)
                await self._tell(Batch.of(self._app(name)))
        while self._world.loop.time() < end:
            await asyncio.sleep(self._rng.expovariate(1 / self._world.profile.think_s))
            await self._tell(self._wish())

    def _app(self, name: str) -> Iterator[commands.Command]:
        rng, labels = self._rng, {APP: name}
        policy = AppUpdatePolicy(
            "* * * * *", restore_data=rng.random() < 0.8, timeout_ms=12_000, settle_ms=8_000, keep=1
        )
        yield PutApp(s.Metadata(name, NAMESPACE), AppSpec(policy))
        for workload, (image, volume, dependency) in _APPS[name].items():
            if volume:
                node = rng.choice(self._world.agents).identity
                yield PutVolume(s.Metadata(volume, NAMESPACE, labels), VolumeSpec(2**30, node))
            held = (s.Volume(volume, persistent=s.PersistentVolumeSource(volume)),) if volume else ()
            container = s.Container(
                name="main",
                image=image,
                args=("app", workload),
                resources=s.Resources(s.ResourceAmounts(cpu_millis=10, memory_bytes=2**24)),
                volume_mounts=tuple(s.VolumeMount(each.name, "/data") for each in held),
            )
            once = workload == "migrate"
            restarts = s.RestartPolicyKind.NEVER if once else None
            spec = s.WorkloadSpec(
                replicas=1,
                priority=100,
                containers=(container,),
                volumes=held,
                depends_on=(dependency,) if dependency else (),
                restart_policy=s.RestartPolicy(restarts, backoff=s.Backoff(500, 2_000, 60_000), keep_finished=once),
                disruption=s.Disruption(rng.choice(self._world.profile.offline_graces_ms)),
                termination=s.Termination(2_000),
            )
            metadata, spec = defaults.apply(s.Metadata(workload, NAMESPACE, labels), spec)
            yield commands.PutWorkload(metadata, spec, image_digests=dict(self._registry.tags))
        members = tuple(AppMember("Workload", each) for each in _APPS[name])
        images = {image: self._registry.tags[image] for image, _, _ in _APPS[name].values()}
        yield AddAppRevision(NAMESPACE, name, AppRevision(1, members=members, images=images))

    def _decided(self, name: str, decide: Callable[[Draft], None]) -> commands.Command:
        """What the API would write."""
        state, clock = self._state, next(iter(self._world.coordinators.values())).clock
        index, app = self._world.ledger.last_index, state.table(App)[NAMESPACE, name]
        draft = Draft(state, app, index=index, deadlines=Deadlines(clock.now_ms()))
        with contextlib.suppress(FailedPrecondition, NotFound):
            decide(draft)
            return draft.entry() or commands.NoOp()
        return commands.NoOp()

    def _wish(self) -> commands.Command:
        rng, choice, name = self._rng, self._rng.random(), self._rng.choice(("shop", "shop", "site"))
        if choice < 0.6:
            tag = rng.choice((DB, SERVER, SERVER))
            self._registry.tags[tag] = updates.digest(self._count + 2, rng.choice(_QUALITIES[tag]))
        if choice < 0.9:
            return self._decided(name, self._update)
        return self._decided(name, partial(advancing.cancel if choice < 0.93 else updates.undo, actor="user/sim"))

    def _update(self, draft: Draft) -> None:
        starting.record_check(draft, starting.Found(self._registry.tags, {}))
        starting.begin(draft, actor="user/sim", restore_data=draft.policy.restore_data)

    def _remedies(self, state: State) -> Iterator[commands.Command]:
        for (_, name), app in sorted(state.table(App).items()):
            if app.spec.updates and app.spec.updates.schedule:
                yield PutApp(app.metadata, AppSpec(replace(app.spec.updates, schedule="")))
            if app.update is not None and app.update.running is not None:
                continue
            records = [state.workloads[NAMESPACE, each] for each in _APPS[name]]
            last = app.update.updates[-1] if app.update and app.update.updates else None
            is_stopped = any(USER in each.stopped_by for each in records)
            if is_stopped and last is not None and not all(each.restored for each in last.volumes):
                yield self._decided(name, partial(updates.undo, actor="user/sim"))
            elif is_stopped or any(workload_status(state, each).failed for each in records):  # a fault killed it
                yield commands.StartWorkloads(NAMESPACE, tuple(_APPS[name]), USER, rerun=True)

    def missing(self) -> str:
        """Empty when every update has ended, and each app runs good images, as its revision says."""
        state = self._state
        for (_, name), app in sorted(state.table(App).items()):
            if app.update is not None and app.update.running is not None:
                return f"the update of {name} has not ended: {app.update.running}"
            for record in (state.workloads[NAMESPACE, each] for each in _APPS[name]):
                assert STOP_REASON not in record.stopped_by, f"an update has left {record.metadata.name} stopped"
                assert digests_of(record).items() <= app.current.images.items(), f"{name} deviates from its revision"
                assert all(each.endswith(updates.GOOD) for each in digests_of(record).values()), (
                    f"{name} keeps a bad image"
                )
                if (status := workload_status(state, record)).phase is not WorkloadPhase.AVAILABLE:
                    return f"{record.metadata.name} is {status}"
        purposes = [
            (x.spec.volume, x.metadata.labels.get(volumes.PURPOSE)) for x in state.table(VolumeSnapshot).values()
        ]
        for volume in ("rows", "uploads"):
            if (volume, volumes.COPY) in purposes or purposes.count((volume, volumes.REVISION)) > 1:
                return f"the snapshots of volume {volume} are not pruned"
        return self._world.volumes.missing(state)
