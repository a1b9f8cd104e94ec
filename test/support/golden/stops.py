"""The golden log of stopped and started workloads."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.commands import ChangeSleep, Command, PutWorkload, StartWorkloads, StopWorkloads
from cloudless.coordinator.workloads.autoscalers.state import PutAutoscaler
from cloudless.core import model as m
from cloudless.core.sleep import SleepPhase
from cloudless.core.spec import Container, Dependency, Metadata, ResourceAmounts, WorkloadSpec
from cloudless.resources.autoscaler.model import AutoscalerSpec


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, containers = "user/alice", (Container("main", image="app:1"),)
    yield alice, PutWorkload(Metadata("db", "shop"), WorkloadSpec(replicas=1, containers=containers))
    yield alice, StopWorkloads("shop", ("db", "web"), "user")  # rejected: there is no web
    web = WorkloadSpec(replicas=1, containers=containers, depends_on=(Dependency("db"),))
    yield alice, PutWorkload(Metadata("web", "shop"), web)
    yield alice, StopWorkloads("shop", ("db", "web"), "user", grace_ms=3_000)
    yield "system/apps", StopWorkloads("shop", ("db",), "update", grace_ms=1)
    yield alice, StartWorkloads("shop", ("db", "web"), "user", rerun=True)
    yield alice, StartWorkloads("shop", ("web",), "user", restart=True, grace_ms=2_000)
    loop = "system/sleep"
    yield loop, ChangeSleep("shop", ("web",), SleepPhase.AWAKE, 7, obstacle="its app is being updated")
    yield loop, ChangeSleep("shop", ("web",), SleepPhase.CLOSING, 8)
    yield loop, ChangeSleep("shop", ("web",), SleepPhase.ASLEEP, 8)  # rejected: outdated
    yield loop, ChangeSleep("shop", ("web",), SleepPhase.ASLEEP, 9, "no traffic for 15m")
    yield "node/pi", ChangeSleep("shop", ("web",), SleepPhase.WAKING, cause="a connection")
    yield alice, PutAutoscaler(Metadata("web", "shop"), AutoscalerSpec("web", max_replicas=2, sleep_after_ms=60_000))
    yield alice, c.CreateToken(m.JoinToken("join", "*", max_uses=1, expires_at_ms=2**60))
    yield "node/pi", c.EnrollNode("join", "pi", "key")
    device = m.DeviceInfo(capacity=ResourceAmounts(4000, 2**30), spec_schema=17)
    yield "node/pi", c.ReportNode("pi", m.NodeState.READY, "connected", device)
    yield loop, c.ApplyPlan("shop", "web", replicas=(c.PlannedReplica("web-aaaaa", 1, m.PlacementDecision("pi")),))
    yield loop, ChangeSleep("shop", ("web",), SleepPhase.CLOSING, 17)
    yield loop, ChangeSleep("shop", ("web",), SleepPhase.ASLEEP, 18, "no traffic for 1m")
