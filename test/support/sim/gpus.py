"""Checks that no GPU is given to two replicas unless both share it: in the log, and among running containers."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import combinations
from typing import TYPE_CHECKING, Final

from cloudless.agent.runtime_api import ContainerView, Sandbox
from cloudless.coordinator.core.state import State
from cloudless.core.model import GpuAllocation, ReplicaPhase
from cloudless.core.spec import Container, Device, WorkloadSpec
from cloudless.testing.fakes.runtime import FakeRuntime
from cloudless.testing.gpus import KIND, gpus

if TYPE_CHECKING:
    from cloudless.testing.sim.agents import SimAgent

_ENDED: Final = (ReplicaPhase.SUCCEEDED, ReplicaPhase.FAILED)
FEW: Final = gpus(8, 24)
MANY: Final = gpus(8, *[24] * 31)
REQUESTS: Final = (
    Device(cdi=KIND, count=1),
    Device(cdi=KIND, count=2),
    Device(cdi=KIND, count=1, min_memory_bytes=16 * 2**30),
    Device(cdi=KIND, count=1, shared=True),
)


def held(spec: WorkloadSpec, allocated: Iterable[GpuAllocation]) -> dict[str, bool]:
    """Whether the replica agreed to share, by GPU."""
    [request] = spec.containers[0].devices
    found = {each.device.name: request.shared for each in allocated}
    assert len(found) == request.count, f"{list(found)} are given for {request}"
    return found


def check_apart(holders: Mapping[str, Mapping[str, bool]], verb: str) -> None:
    for one, other in combinations(sorted(holders), 2):
        for name in sorted(holders[one].keys() & holders[other].keys()):
            assert all(holders[each][name] for each in (one, other)), f"{one} and {other} {verb} the same GPU, {name}"


class AssignmentCheck:
    """Call after each log entry."""

    def __init__(self) -> None:
        self._ended: set[str] = set()  # during its removal, a replica that has ended may be Stopping or Lost

    def __call__(self, state: State) -> None:
        self._ended.update(each.id for each in state.replicas.values() if each.status.phase in _ENDED)
        for node_id in sorted(state.replicas_by_node):
            holders = {
                each.id: held(spec, each.placement.gpus)
                for each in state.replicas_on(node_id)
                if each.id not in self._ended and (spec := state.spec_of(each))
            }
            check_apart(holders, "are assigned")


class GpuRuntime(FakeRuntime):
    def __init__(self, agent: SimAgent) -> None:
        super().__init__(agent.device, name="containerd")
        self._agent = agent

    async def start_container(self, sandbox: Sandbox, container: Container, *, attempt: int) -> ContainerView:
        agent = self._agent
        view = await super().start_container(sandbox, container, attempt=attempt)
        with agent.world.checking():
            agent.world.ledger.counts["starts with GPUs"] += 1
            agent.gpus_given[sandbox.replica_id] = held(sandbox.spec, sandbox.gpus)
            check_apart({each: agent.gpus_given[each] for each in agent.running()}, "run on")
        return view
