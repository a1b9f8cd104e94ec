"""Simulated users of `dependsOn` and of services that run once, and the checks of both, in a namespace of their own.

`migrate` runs once when `db` is ready. `web` starts when `migrate` has completed. With `Profile.stops`, a user and an
update also stop and start the three together.
"""

from __future__ import annotations

import asyncio
import random
from typing import Final

from cloudless.coordinator.core import commands
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.records.start_order import STOPPED
from cloudless.core import spec as s
from cloudless.core.model import Replica, ReplicaPhase
from cloudless.core.rules import defaults
from cloudless.core.rules.validation import validate_spec
from cloudless.errors import CloudlessError
from cloudless.testing.sim.clients import REFUSED
from cloudless.testing.sim.rollout_rules import serving_generation
from cloudless.testing.sim.world import World

NAMESPACE: Final = "chain"
# Each workload's dependency, and the phase that a replica of it must have reached.
_AFTER: Final = {"migrate": ("db", ReplicaPhase.READY), "web": ("migrate", ReplicaPhase.SUCCEEDED)}
_BEHAVIOURS: Final = {"db": ("ok", "slow"), "migrate": ("done", "done", "fails"), "web": ("ok", "lingers")}
_REASONS: Final = ("user", "update")


class ChainUsers:
    """`run` updates the workloads at random. `mend` replaces a migration that fails. `look` checks the log so far."""

    def __init__(self, world: World, rng: random.Random) -> None:
        self._world = world
        self._rng = rng
        self._count = 0
        self._checked = 0  # the last index
        self._released: set[tuple[str, int]] = set()  # generations whose dependency has met its condition
        self._stopped: set[str] = set()  # at the last index

    @property
    def _state(self) -> State:
        return self._world.ledger.states[self._world.ledger.last_index]

    async def run(self, seconds: float) -> None:
        end, think_s = self._world.loop.time() + seconds, self._world.profile.think_s
        names = list(reversed(_BEHAVIOURS))  # the dependents come first
        while names or self._world.loop.time() < end:
            if not names and self._world.profile.stops and self._rng.random() < 0.6:
                await self._write(self._stop_or_start())
            else:
                name = names.pop(0) if names else self._rng.choice(list(_BEHAVIOURS))
                await self._put(name, self._rng.choice(_BEHAVIOURS[name]))
            await asyncio.sleep(self._rng.expovariate(1 if self._world.profile.stops else 0.5 / think_s))

    async def mend(self) -> None:
        while True:
            record = self._state.workloads.get((NAMESPACE, "migrate"))
            ended = (each for replica in _newest(self._state, "migrate") for each in replica.status.containers)
            was_killed = record is not None and not record.stopped_by and any(each.exit_code == 1 for each in ended)
            if record is not None and (record.spec.containers[0].args[1] == "fails" or was_killed):  # by a fault
                await self._put("migrate", "done")
            for reason in record.stopped_by if record is not None else ():
                await self._write(commands.StartWorkloads(NAMESPACE, tuple(_BEHAVIOURS), reason))
            await asyncio.sleep(1)

    def _stop_or_start(self) -> commands.Command:
        names, record = tuple(_BEHAVIOURS), self._state.workloads.get((NAMESPACE, "db"))
        reasons = record.stopped_by if record is not None else ()
        if self._rng.random() < (0.2 if reasons else 0.7):
            return commands.StopWorkloads(NAMESPACE, names, self._rng.choice(_REASONS), self._rng.choice((0, 1)))
        rerun, restart = self._rng.random() < 0.5, self._rng.random() < 0.3
        return commands.StartWorkloads(NAMESPACE, names, self._rng.choice(reasons or _REASONS), rerun, restart)

    async def _put(self, name: str, behaviour: str) -> None:
        once = name == "migrate"
        condition = s.DependencyCondition.READY if once else s.DependencyCondition.COMPLETED
        container = s.Container(
            name="main",
            image="example.local/app:1",
            args=(str(self._count + 1), behaviour, str(self._rng.choice((300, 1_500)))),
            resources=s.Resources(s.ResourceAmounts(cpu_millis=10, memory_bytes=2**24)),
        )
        spec = s.WorkloadSpec(
            type=s.WorkloadType.SERVICE,
            replicas=1,
            priority=100,
            containers=(container,),
            depends_on=(s.Dependency(_AFTER[name][0], condition),) if name in _AFTER else (),
            restart_policy=s.RestartPolicy(s.RestartPolicyKind.NEVER if once else None, keep_finished=once),
            rollout=s.Rollout(self._rng.choice((None, s.RolloutStrategy.RECREATE))),
            disruption=s.Disruption(3_000, lease_duration_ms=self._world.profile.lease_ms),
            termination=s.Termination(2_000),
        )
        metadata, spec = defaults.apply(s.Metadata(name, NAMESPACE), spec)
        assert not validate_spec(spec), validate_spec(spec)
        await self._write(commands.PutWorkload(metadata, spec))

    async def _write(self, command: commands.Command) -> None:
        self._count += 1
        try:
            await self._world.write(command, request_id=f"chain-{self._count}")
        except CloudlessError as error:
            if error.code not in REFUSED:
                raise

    def look(self) -> None:
        """No generation has a node before its dependency met the condition, and nothing that finished is replaced."""
        ledger = self._world.ledger
        for index in range(self._checked + 1, ledger.last_index + 1):
            if (state := ledger.states.get(index)) is not None:
                self._check(state)
        self._checked = ledger.last_index

    def _check(self, state: State) -> None:
        for name, (other, phase) in _AFTER.items():
            record = state.workloads.get((NAMESPACE, name))
            if record is None:
                continue
            generation = name, record.generation
            placed = [r for r in _newest(state, name) if r.node_id and r.stop_reason != STOPPED]
            if name in self._stopped and not record.stopped_by and not placed:
                self._released.discard(generation)  # a start waits again
            (self._stopped.add if record.stopped_by else self._stopped.discard)(name)
            awaited = _newest(state, other) + (_serving(state, other) if record.history[-1].completed_at_ms else [])
            if generation not in self._released and any(r.status.phase is phase for r in awaited):
                self._released.add(generation)
                self._world.ledger.counts["dependents released"] += 1
            for replica in placed:
                assert generation in self._released, f"{replica.id} did not wait for {other}"
                assert not (replica.finished and replica.stop_reason == "Failed"), f"{replica.id} runs again"

    def missing(self) -> str:
        """Empty when each workload has one replica, of its newest generation, that is ready or has completed."""
        state = self._state
        for name in _BEHAVIOURS:
            phase = ReplicaPhase.SUCCEEDED if name == "migrate" else ReplicaPhase.READY
            replicas = state.replicas_of(NAMESPACE, name)
            if replicas != _newest(state, name) or [replica.status.phase for replica in replicas] != [phase]:
                return f"{name} has {[(r.generation, r.status.phase, r.status.message) for r in replicas]}"
        return ""


def _newest(state: State, name: str) -> list[Replica]:
    record = state.workloads.get((NAMESPACE, name))
    return [r for r in state.replicas_of(NAMESPACE, name) if record is not None and r.generation == record.generation]


def _serving(state: State, name: str) -> list[Replica]:
    """The replicas that run while an update is prepared. They satisfy a dependent that only starts again."""
    record = state.workloads.get((NAMESPACE, name))
    generation = serving_generation(record) if record is not None else None
    return [r for r in state.replicas_of(NAMESPACE, name) if r.generation == generation]
