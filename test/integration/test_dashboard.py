"""The dashboard with three real coordinators, when the coordinator that it is connected to fails."""

from __future__ import annotations

from pathlib import Path

from cloudless.api.v1 import types_pb2
from cloudless.ctl.app import App
from cloudless.testing.coordinator import running_coordinators
from cloudless.testing.dashboard import shown
from cloudless.testing.load.agents import LoadAgent


def device() -> types_pb2.DeviceInfo:
    made = types_pb2.DeviceInfo(device_class=types_pb2.DEVICE_CLASS_LAPTOP, arch="amd64", os="linux")
    made.capacity.cpu_millis, made.capacity.memory_bytes = 1000, 2**30
    made.runtimes.add(name="containerd", version="1", available=True)
    return made


async def test_dashboard_survives_the_loss_of_its_coordinator(tmp_path: Path) -> None:
    async with running_coordinators(tmp_path) as cluster:
        leader = await cluster.leader()
        kept = next(member for member in cluster.members.values() if member is not leader)
        agent = await LoadAgent.connect("desk", kept.api_address, await leader.node("desk"), device())
        await leader.put_workload("web", replicas=2)
        app = App(environment={"CLOUDLESS_CONFIG": str(leader.admin_context)})
        async with shown(app) as screen:
            await screen.until("1 nodes 1/1", "2/2    Available")
            await screen.become(lambda: len(app.client.addresses) == 3)  # it has learned of the other coordinators
            await cluster.kill(next(name for name, member in cluster.members.items() if member is leader))
            await cluster.leader()
            await kept.put_workload("later")
            await screen.until("later", "1/1    Available")
            await screen.press("j", "s", "backspace", "3", "enter")
            await screen.until("scale workload/web to 3: done", "3/3    Available", gone="STALE")
            await screen.press("enter")
            await screen.until("Placement of one more replica of web", "workload/web  3/3")
        agent.close()
