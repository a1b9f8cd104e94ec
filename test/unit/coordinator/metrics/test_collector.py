"""The fabric metrics that the leader exports at `/metrics`."""

from types import SimpleNamespace

import pytest
from prometheus_client import REGISTRY, generate_latest

from cloudless.coordinator.core.commands import ReportNode
from cloudless.coordinator.metrics import collector
from cloudless.coordinator.sessions.connected_nodes import LiveNode
from cloudless.core.model import NodeState, NodeUsage
from cloudless.testing.fakes.fabric_model import Fabric, service


def live(node_id):
    usage = NodeUsage(cpu_millis=700, memory_bytes=2**30, battery_percent=80, rtt_us=1500)
    return None if node_id == "n3" else LiveNode(usage, 250, 0, 0, "b", "i", "c1")


@pytest.fixture
def store():
    fabric = Fabric()
    for name in ("n1", "n2", "n3"):
        fabric.join(name)
    fabric.put("web", service(replicas=3, cpu_millis=500))
    fabric.put("huge", service(replicas=2, cpu_millis=64_000))
    fabric.put("none", service(replicas=0))
    fabric.settle()
    fabric.apply(ReportNode("n3", NodeState.UNREACHABLE, "silent"))
    yield SimpleNamespace(leading=True, snapshot=SimpleNamespace(state=fabric.state), now_ms=lambda: 0)
    collector._latest.families = ()


def told(name, **labels):
    return REGISTRY.get_sample_value(name, labels)


async def test_the_leader_counts_nodes_amounts_and_replicas(store):
    await collector.count(store, live)
    assert [told("cloudless_nodes", state=state) for state in ("Ready", "Unreachable", "Lost")] == [2, 1, 0]
    amounts = [told("cloudless_cpu_cores", amount=amount) for amount in ("offered", "reserved", "used")]
    assert amounts == [8, 1, 1.4]  # of the ready nodes only
    assert told("cloudless_node_cpu_cores", node="n3", amount="reserved") == 0.5
    assert [told("cloudless_node_ready", node=node) for node in ("n1", "n3")] == [1, 0]
    assert told("cloudless_node_heartbeat_age_seconds", node="n1") == 0.25
    assert told("cloudless_node_heartbeat_age_seconds", node="n3") is None
    assert told("cloudless_node_battery_ratio", node="n1") == 0.8
    wanted = {"namespace": "default", "workload": "web"}
    assert told("cloudless_workload_replicas_desired", **wanted) == 3
    assert told("cloudless_workload_replicas_ready", **wanted) == 2
    assert told("cloudless_replicas", phase="Pending") == 2


async def test_only_the_leader_exports_fabric_metrics(store):
    await collector.count(store, live)
    store.leading = False
    await collector.count(store, live)
    assert told("cloudless_nodes", state="Ready") is None


async def test_a_large_fabric_names_only_unhealthy_resources(store, monkeypatch):
    """Otherwise no alert could report there that a service or a reliable node is down."""
    monkeypatch.setattr(collector, "NAMED_MAX", 2)
    await collector.count(store, live)
    assert told("cloudless_nodes", state="Ready") == 2
    assert b'node="n1"' not in generate_latest()
    assert told("cloudless_node_ready", node="n3") == 0
    assert b'workload="none"' not in generate_latest()
    ready = [told("cloudless_workload_replicas_ready", namespace="default", workload=name) for name in ("web", "huge")]
    assert ready == [2, 0]
