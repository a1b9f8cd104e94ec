"""The usage history through the API of real coordinators: access, limits, restarts and a new coordinator."""

from __future__ import annotations

import asyncio
import json
from functools import partial
from pathlib import Path

import pytest

from cloudless.api.v1 import types_pb2
from cloudless.api.v1 import usage_pb2 as pb
from cloudless.api.v1.usage_pb2_grpc import UsageServiceStub
from cloudless.coordinator.usage.collector import UsageCollector
from cloudless.core.model import Role
from cloudless.testing import ctl, usage_history
from cloudless.testing.coordinator import RunningCoordinator, failure_of, running_coordinator, running_coordinators
from cloudless.testing.load.agents import LoadAgent
from cloudless.testing.waiting import eventually

REPLICAS = (
    usage_history.replica("shop", "store", "web", "web-1", "n1"),
    usage_history.replica("shop", "store", "web", "web-2", "n2"),
    usage_history.replica("shop", "", "batch", "batch-1", "n2"),
    usage_history.replica("home", "photos", "server", "server-1", "n1"),
)
DAY_MS = 86_400_000


@pytest.fixture(autouse=True)
def no_scheduled_rounds(monkeypatch: pytest.MonkeyPatch) -> None:
    """The tests run the rounds. If one began on the clock's minute, their own copy would no longer be due."""

    async def idle(_: UsageCollector) -> None:
        await asyncio.Event().wait()

    monkeypatch.setattr(UsageCollector, "run", idle)


async def fill(fabric: RunningCoordinator) -> None:
    await fabric.coordinator.usage_history.run(partial(usage_history.fill, replicas=REPLICAS, minutes=120))


async def test_a_user_sees_only_the_namespaces_of_their_roles_also_after_a_restart(tmp_path: Path) -> None:
    async with running_coordinator(tmp_path) as fabric:
        await fill(fabric)
    async with running_coordinator(tmp_path) as fabric:
        viewer = await fabric.user("ann", (Role.VIEWER, "shop"))
        async with fabric.channel(viewer) as channel:

            async def names(**fields: object) -> list[str]:
                answer = await UsageServiceStub(channel).GetUsageHistory(pb.GetUsageHistoryRequest(**fields))
                return [series.name for series in answer.history.series]

            assert await names(kind="app", all_namespaces=True) == ["store"]
            assert await names(kind="workload", namespace="shop") == ["batch", "web"]
            assert await names(kind="workload", namespace="shop", app="store") == ["web"]
            assert await names(kind="replica", namespace="shop", workload="web") == ["web-1", "web-2"]
            assert await names(kind="replica", all_namespaces=True, names=["web-2", "server-1"]) == ["web-2"]
            assert (await failure_of(names(kind="node", all_namespaces=True))).reason == "InvalidKind"
            for bad in ({"since_ms": 31 * DAY_MS}, {"since_ms": -1}, {"points": 1001}, {"names": ["a"] * 501}):
                assert (await failure_of(names(kind="app", namespace="shop", **bad))).reason == "OutOfRange"


async def test_a_coordinator_without_a_history_says_so(tmp_path: Path) -> None:
    async with running_coordinator(tmp_path, metrics__history_bytes=0) as fabric, fabric.channel() as channel:
        error = await failure_of(UsageServiceStub(channel).GetNodeUsageHistory(pb.GetNodeUsageHistoryRequest()))
        assert error.reason == "UsageHistoryOff"
        assert not fabric.coordinator.usage_history.path.exists()


@pytest.mark.slow
async def test_a_coordinator_gets_the_past_and_the_samples_of_nodes_connected_elsewhere(tmp_path: Path) -> None:
    async with running_coordinators(tmp_path, 2) as cluster:
        await fill(cluster.members["c1"])
        await cluster.members["c2"].coordinator.usage_collector.copy()
        request = pb.GetNodeUsageHistoryRequest(end_ms=cluster.clock.now_ms() - 600_000)
        answers = []
        for member in cluster.members.values():
            async with member.channel() as channel:
                answers.append(await UsageServiceStub(channel).GetNodeUsageHistory(request))
        assert [len(series.points) for series in answers[0].history.series] == [60, 60]
        assert answers[0] == answers[1]

        c1, c2 = cluster.members.values()
        device = types_pb2.DeviceInfo(device_class=types_pb2.DEVICE_CLASS_SERVER, arch="amd64", os="linux")
        agent = await LoadAgent.connect("pi", c1.api_address, await c1.node("pi"), device)
        try:
            await eventually(lambda: c2.hub.usages(), lambda seen: "pi" in seen, what="the node's heartbeat")
            await c2.coordinator.usage_collector.collect()
        finally:
            agent.close()
        async with c2.channel() as channel:
            answer = await UsageServiceStub(channel).GetNodeUsageHistory(pb.GetNodeUsageHistoryRequest(names=["pi"]))
        assert {point.memory_bytes for point in answer.history.series[0].points} == {2**27}


@pytest.mark.slow
async def test_top_draws_the_history(tmp_path: Path) -> None:
    async with running_coordinator(tmp_path) as fabric:
        await fill(fabric)
        top = partial(ctl.in_thread, fabric.config.data_dir / "admin.yaml", "top")

        async def rows(*arguments: str) -> list[list[str]]:
            done = await top(*arguments)
            assert done.code == 0, done.err
            return [line.split() for line in done.out.splitlines()]

        header, batch, web = await rows("--since", "1h", "-n", "shop")
        assert header == ["NAME", "CPU", "MEAN", "PEAK", "MEMORY", "MEAN", "PEAK"]
        assert (batch[0], web[0], len(web[1]), max(web[1])) == ("batch", "web", 20, "█")
        by_memory = await rows("apps", "-A", "--sort-by", "memory", "--no-headers")
        assert [row[0] for row in by_memory] == ["shop/store", "home/photos"]
        of_node = await rows("nodes", "n1", "--since", "30d")
        assert [row[1] for row in of_node[1:]] == ["cpu", "memory", "disk", "received", "sent", "requests"]
        gone = await rows("replicas", "workload/web", "--since", "2h", "-n", "shop")
        assert [row[0] for row in gone[1:]] == ["web-1", "web-2"]
        (item,) = json.loads((await top("replicas", "web-1", "--since", "2h", "-n", "shop", "-o", "json")).out)["items"]
        assert (item["nodeId"], item["stepMs"], item["points"][0]["diskBytes"]) == ("n1", 60_000, 200 * 2**20)
        for arguments, code, message in (
            (("apps", "nope"), 1, "app/nope has no usage in the last 1h"),
            (("workloads", "--app", "nope"), 1, "app/nope has no usage"),
            (("apps", "--since", "31d"), 2, "give at most 30d"),
            (("replicas", "--since", "1h", "--containers"), 2, "no labels or containers"),
            (("apps",), 0, "no app was measured in the last 1h"),
        ):
            done = await top(*arguments)
            assert (done.code, message in done.err) == (code, True), done.err
