"""A node booted with cgroup_disable=memory, as Raspberry Pi OS is. Runs in the guest of `make test-hosts`."""

from pathlib import Path

import pytest

from cloudless.agent.cli import doctor
from cloudless.dev import demo
from cloudless.testing.fixtures.guest_node import PAGE, GuestNode

WARNING = "memory limits of containers are not enforced: no memory controller"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> GuestNode:
    assert "memory" not in Path("/sys/fs/cgroup/cgroup.controllers").read_text()
    started = GuestNode(tmp_path_factory.mktemp("fabric"))
    started.start()
    return started


def test_the_node_and_both_doctors_report_the_missing_controller(
    node: GuestNode, capsys: pytest.CaptureFixture[str]
) -> None:
    features = node.features()
    available = [features[f"containerd.{name}-limit"].get("available", False) for name in ("cpu", "memory", "pids")]
    assert available == [True, False, True]
    assert WARNING in node.ctl("doctor", check=False).stdout
    doctor.main(["--config", "/etc/cloudless/agent.yaml"])
    assert WARNING in capsys.readouterr().out


def test_the_demo_runs_and_its_memory_usage_is_estimated(node: GuestNode) -> None:
    assert node.run_demo() == [PAGE] * demo.REPLICAS
    assert [0 < used < 64 * 2**20 for used in node.memory_bytes(demo.WORKLOAD)] == [True] * demo.REPLICAS
    node.ctl("delete", "workload", demo.WORKLOAD)  # its probes take much of an emulated CPU


def test_a_workload_that_requires_limits_is_not_placed(node: GuestNode) -> None:
    node.apply("strict", [{"name": "main"}], placement={"requireLimits": True})
    node.wait_for(lambda: "no memory controller" in node.ctl("describe", "workload", "strict").stdout, "the reason")
    assert [replica.get("nodeId", "") for replica in node.replicas("strict")] == [""]


def test_a_killed_container_is_reported_and_restarted(node: GuestNode) -> None:
    node.apply("killed", [{"name": "main", "command": ["/bin/sh", "-c", "sh -c 'kill -9 $$'; exit $?"]}])

    def exits() -> list[tuple[int, str]]:
        containers = [each for replica in node.replicas("killed") for each in replica["status"].get("containers", [])]
        return [(each["lastExitCode"], each["lastReason"]) for each in containers if each.get("lastReason")]

    assert node.wait_for(exits, "a restart") == [(137, "Error")]
