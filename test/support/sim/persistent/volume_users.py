"""Simulated users of persistent volumes and ordinals, in a namespace of their own.

`db` has one replica on the volume `a`. `web` has several on `b`, which the job `backup` shares, together with `c`.
`set` has ordinals and a volume for each replica, and `peers` has ordinals alone.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Iterator
from typing import Final

from cloudless.coordinator.apps.updates.revision_snapshots import SKIP
from cloudless.coordinator.core import commands
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.persistent.state import DeleteVolume, PutVolume
from cloudless.coordinator.workloads.core.records import rollouts, runs
from cloudless.coordinator.workloads.core.replica_deletion import deletion_plan
from cloudless.core import spec as s
from cloudless.core.model import ReplicaPhase, RolloutAction, WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.rules import defaults
from cloudless.core.rules.validation import validate_spec
from cloudless.errors import CloudlessError
from cloudless.resources.volume.model import PersistentVolume, VolumePhase, VolumeSpec
from cloudless.testing.sim.clients import REFUSED
from cloudless.testing.sim.persistent.revisions import IMAGES, MISTYPED
from cloudless.testing.sim.workloads import is_broken
from cloudless.testing.sim.world import World

NAMESPACE: Final = "data"
_SHARED: Final = {"db": ("a",), "web": ("b",), "backup": ("b", "c"), "set": (), "peers": ()}
_VOLUMES: Final = ("a", "b", "c")
_GIB: Final = 2**30


class VolumeUsers:
    """`run` changes things at random. `mend` then follows the documentation until everything can run."""

    def __init__(self, world: World, rng: random.Random) -> None:
        self._world = world
        self._rng = rng
        self._count = 0

    @property
    def _state(self) -> State:
        return self._world.ledger.states[self._world.ledger.last_index]

    async def run(self, seconds: float) -> None:
        end = self._world.loop.time() + seconds
        for name in _VOLUMES:
            await self._tell(self._volume(name))
        while self._world.loop.time() < end:
            await self._tell(self._wish())
            await asyncio.sleep(self._rng.expovariate(2 / self._world.profile.think_s))

    async def mend(self) -> None:
        while True:
            for wish in list(self._remedies(self._state)):
                await self._tell(wish)
            await asyncio.sleep(1)

    async def _tell(self, wish: commands.Command) -> None:
        self._count += 1
        try:
            await self._world.write(wish, request_id=f"volumes-{self._count}")
        except CloudlessError as error:
            if error.code not in REFUSED:
                raise

    def _wish(self) -> commands.Command:
        rng, state = self._rng, self._state
        choice, name = rng.random(), rng.choice(list(_SHARED))
        if choice < 0.12:
            return self._volume(rng.choice(_VOLUMES))
        if choice < 0.2:
            names = sorted(key[1] for key in state.table(PersistentVolume))
            return DeleteVolume(NAMESPACE, rng.choice(names or _VOLUMES))
        record = state.workloads.get((NAMESPACE, name))
        if record is None or choice < 0.5:
            return self._workload(name, rng.choices(("ok", "lingers", "slow", "crash"), (3, 5, 1, 1))[0])
        if choice < 0.62:
            return commands.DeleteWorkload(NAMESPACE, name)
        if name == "backup":
            return commands.StartRun(NAMESPACE, name)
        if choice < 0.72 and name != "db":
            return commands.ScaleWorkload(NAMESPACE, name, rng.randrange(4))
        if choice < 0.82:
            return commands.RestartWorkload(NAMESPACE, name)
        if choice < 0.92 and (replicas := state.replicas_of(NAMESPACE, name)):
            return deletion_plan(state, rng.choice(replicas))
        return commands.ControlRollout(NAMESPACE, name, rng.choice(list(RolloutAction)))

    def _volume(self, name: str) -> PutVolume:
        at_once = name == "a" and self._rng.random() < 0.2
        node = self._rng.choice(self._world.agents).identity if at_once else ""
        return PutVolume(s.Metadata(name, NAMESPACE), VolumeSpec(self._rng.choice((0, 0, _GIB, 2 * _GIB)), node))

    def _workload(self, name: str, behaviour: str) -> commands.PutWorkload:
        rng, profile = self._rng, self._world.profile
        job = name == "backup"
        volumes = tuple(s.Volume(each, persistent=s.PersistentVolumeSource(each)) for each in _SHARED[name])
        if name == "set":
            template = s.VolumeTemplate(rng.choice((0, _GIB)))
            volumes = (s.Volume("own", persistent=s.PersistentVolumeSource(per_replica=template)),)
        container = s.Container(
            name="main",
            image=rng.choice(IMAGES) if profile.edits else IMAGES[0],
            args=(str(self._count), "done" if job else behaviour, str(rng.choice((300, 1_500)))),
            resources=s.Resources(s.ResourceAmounts(cpu_millis=100, memory_bytes=64 * 2**20)),
            volume_mounts=tuple(s.VolumeMount(each.name, f"/{each.name}") for each in volumes),
        )
        ordinals = s.Ordinals(parallel=rng.random() < 0.5, partition=rng.choice((0, 0, 0, 1)))
        spec = s.WorkloadSpec(
            type=s.WorkloadType.JOB if job else s.WorkloadType.SERVICE,
            replicas=0 if job else 1 if name == "db" else rng.randint(1, 3),
            priority=rng.choice((10, 50, 80)),
            containers=(container,),
            volumes=volumes,
            ordinals=ordinals if name in ("set", "peers") else None,
            restart_policy=s.RestartPolicy(
                rng.choice((None, s.RestartPolicyKind.NEVER)), backoff=s.Backoff(500, 2_000, 60_000)
            ),
            disruption=s.Disruption(rng.choice(profile.offline_graces_ms), lease_duration_ms=profile.lease_ms),
            termination=s.Termination(2_000),
        )
        if not job:
            strategy = rng.choices((None, s.RolloutStrategy.RECREATE), (4, 1))[0]
            rollout = s.Rollout(strategy, progress_deadline_ms=8_000, auto_rollback=rng.random() < 0.3)
            spec = replace(spec, rollout=rollout)
        metadata, spec = defaults.apply(s.Metadata(name, NAMESPACE), spec)
        assert not validate_spec(spec), validate_spec(spec)
        return commands.PutWorkload(metadata, spec)

    def _remedies(self, state: State) -> Iterator[commands.Command]:
        volumes = state.table(PersistentVolume)
        for name in _VOLUMES:
            if (NAMESPACE, name) not in volumes:
                yield PutVolume(s.Metadata(name, NAMESPACE))
        held = [record.preparation.message for record in _records(state) if record.preparation]
        for key in sorted(volumes):
            status = volumes[key].status
            lost = status.phase is VolumePhase.LOST and self._world.volumes.is_gone(status.uid)
            if status.phase is VolumePhase.UNCLAIMED or lost:
                yield DeleteVolume(*key)
            elif any(f"volume {key[1]} got no snapshot" in text for text in held):
                metadata = volumes[key].metadata
                yield PutVolume(
                    replace(metadata, annotations={**metadata.annotations, SKIP: "false"}), volumes[key].spec
                )
        for record in _records(state):
            name, spec = record.metadata.name, record.spec
            if record.rollout is not None and record.rollout.paused:
                yield commands.ControlRollout(NAMESPACE, name, RolloutAction.RESUME)
            elif is_broken(spec) or spec.containers[0].image == MISTYPED:
                yield self._workload(name, "ok")
            elif spec.ordinals is not None and spec.ordinals.partition:
                yield commands.PutWorkload(record.metadata, replace(spec, ordinals=replace(spec.ordinals, partition=0)))

    def missing(self) -> str:
        """Empty when every service has all its replicas ready in its newest version, and every run has ended."""
        state = self._state
        for record in _records(state):
            name, spec = record.metadata.name, record.spec
            replicas = [each for each in state.replicas_of(NAMESPACE, name) if not runs.is_result(each)]
            if spec.type is s.WorkloadType.JOB:
                if replicas or not record.runs or any(map(runs.is_unfinished, record.runs)):
                    return f"{name} has not ended: {[each.placement.summary for each in replicas]}"
                continue
            found = [(r.ordinal, r.generation, r.status.phase, r.stopping) for r in replicas]
            numbers = range(spec.replicas) if spec.ordinals else [None] * spec.replicas
            if found != [(number, record.generation, ReplicaPhase.READY, False) for number in numbers]:
                held = f"; {record.preparation}" if record.preparation else ""
                return f"{name} wants {spec.replicas} of generation {record.generation}, and has {found}{held}"
            if spec.replicas and (record.rollout is None or not rollouts.is_complete(record.rollout)):
                return f"the rollout of {name} is {record.rollout}"
        deleting = [key[1] for key, record in state.workloads.items() if record.deleting]
        return f"{sorted(deleting)} are being deleted" if deleting else self._world.volumes.missing(state)


def _records(state: State) -> list[WorkloadRecord]:
    found = (state.workloads[key] for key in sorted(state.workloads) if key[0] == NAMESPACE)
    return [record for record in found if not record.deleting]
