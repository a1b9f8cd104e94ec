"""Devices keep following the coordinator after a real etcd is restored from an older state."""

import shutil

import pytest

from cloudless.api.v1 import control_pb2
from cloudless.coordinator.main import EXIT_DAMAGED
from cloudless.dev.fabric import AgentPlan
from cloudless.testing.fabric import running_fabric
from cloudless.testing.fixtures.etcd import running_etcd

pytestmark = [pytest.mark.xdist_group("etcd"), pytest.mark.timeout(300)]

MANIFEST = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: {name}}}
spec:
  containers: [{{name: main, process: ["/bin/sleep", "1000"]}}]
"""


def run(fabric, name):
    """Returns once a new workload runs."""
    fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "60s", stdin=MANIFEST.format(name=name))


@pytest.mark.soak
def test_devices_follow_after_etcd_was_restored_from_an_older_state(tmp_path):
    agents = [AgentPlan("one", 1, runtimes=("process",))]
    with running_etcd(tmp_path / "etcd") as (etcd,):
        settings = {"store-engine": "etcd", "store-etcd-endpoints": etcd.endpoint}
        with running_fabric(
            tmp_path / "fabric", tag="tetcd", agents=agents, with_containerd=False, coordinator_settings=settings
        ) as fabric:
            run(fabric, "old")
            etcd.kill()
            shutil.copytree(etcd.directory / "data", tmp_path / "yesterday")
            etcd.start()
            etcd.wait_ready()
            for number in range(300):  # a day's worth of changes
                fabric.call("TokenService", "CreateToken", control_pb2.CreateTokenRequest(node_pattern=f"n{number}"))
            run(fabric, "lost")  # so the device has seen a revision that etcd will not reach for a long time

            etcd.kill()
            shutil.rmtree(etcd.directory / "data")
            shutil.copytree(tmp_path / "yesterday", etcd.directory / "data")
            etcd.start()
            etcd.wait_ready()
            coordinator = fabric.coordinator_process("c1")
            assert fabric.wait_ended(coordinator) == EXIT_DAMAGED
            fabric.start_coordinator("c1")
            run(fabric, "new")
            assert {each["metadata"]["name"] for each in fabric.get("workloads")} == {"old", "new"}
