"""The leader asks one node of each platform before it places a new workload."""

import json

import pytest

from cloudless.coordinator.workloads import platform_checks
from cloudless.errors import FailedPrecondition
from cloudless.testing.waiting import until


@pytest.mark.slow
def test_a_workload_is_placed_only_on_the_platform_whose_node_confirms_its_image(ctl, control, monkeypatch):
    asked = []

    async def resolve(node, request, _):
        asked.append((node, request.reference, request.HasField("check_platform")))
        if node.startswith("pi"):
            raise FailedPrecondition("it has only linux/amd64", reason="PlatformMissing")
        return
        yield

    monkeypatch.setattr(platform_checks, "_IDLE_S", 0.05)
    monkeypatch.setattr(control.script, "_resolve_image", resolve)
    for name, platform in {"pi-1": "linux/arm64/v8", "pi-2": "linux/arm64/v8", "vps": "linux/amd64"}.items():
        control.add_node(name)
        with control.node(name) as agent:
            agent.device.features.add(name="images.platform", available=True, detail=platform)
    spec = {"replicas": 3, "containers": [{"name": "main", "image": "web:1"}]}
    workload = {"apiVersion": "cloudless.dev/v1", "kind": "Workload", "metadata": {"name": "web"}, "spec": spec}
    assert ctl("apply", "-f", "-", stdin=json.dumps(workload).encode()).code == 0
    nodes = until(lambda: [each.node_id for each in control.replicas.values()], all, what="three placed replicas")
    assert nodes == ["vps"] * 3
    assert sorted(asked) == [("pi-1", "web:1", True), ("vps", "web:1", True)]
