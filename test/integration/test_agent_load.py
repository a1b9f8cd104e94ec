"""The load generator's agents get signed assignments, as real agents do."""

import asyncio

from cloudless.api.v1 import types_pb2
from cloudless.coordinator.core.commands import PutWorkload, RemoveNode
from cloudless.core.model import NodeState
from cloudless.core.policy import Admission, Policy
from cloudless.core.rules import defaults
from cloudless.core.spec import Container, Disruption, Metadata, WorkloadSpec
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.load.agents import LoadAgent


def device() -> types_pb2.DeviceInfo:
    made = types_pb2.DeviceInfo(device_class=types_pb2.DEVICE_CLASS_SERVER, arch="amd64", os="linux")
    made.capacity.cpu_millis, made.capacity.memory_bytes = 4000, 2**33
    made.runtimes.add(name="containerd", version="1", available=True)
    return made


async def test_load_agent_accepts_signed_assignments_and_renewals(tmp_path):
    async with running_coordinator(tmp_path, session__heartbeat_interval_ms=200) as coordinator:
        heard = asyncio.Event()
        credentials = await coordinator.node("load-1")
        agent = await LoadAgent.connect("load-1", coordinator.api_address, credentials, device(), on_word=heard.set)

        async def until(condition):
            watch = coordinator.store.watch()
            async with asyncio.timeout(60):
                while not condition(coordinator.state):
                    await anext(watch)
            watch.close()

        try:
            await until(lambda state: state.nodes["load-1"].state is NodeState.READY)
            spec = WorkloadSpec(
                containers=(Container(name="main", image="web:1"),),
                replicas=2,
                disruption=Disruption(lease_duration_ms=10_000),
            )
            admission = Admission(coordinator.state.epoch(Policy))
            put = PutWorkload(Metadata("web", "default"), defaults.spec_of(spec), admission=admission)
            await coordinator.store.propose(put, actor="user/admin")
            await until(lambda state: [r.status.phase.name for r in state.replicas.values()] == ["READY"] * 2)
            assert len(agent.assigned) == 2
            assert agent.signed_sets >= 2  # the initial empty set, and those with replicas
            async with asyncio.timeout(60):
                while not agent.renewals:
                    heard.clear()
                    await heard.wait()
            assert agent.acknowledged > 5
            await coordinator.store.propose(RemoveNode("load-1", force=True), actor="user/admin")
            async with asyncio.timeout(60):
                while not agent.lost:
                    heard.clear()
                    await heard.wait()
        finally:
            agent.close()
