"""A node gets another subnet while its replicas run."""

from dataclasses import replace

import pytest

from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import build_image
from cloudless.testing.fabric import require_containerd, running_fabric

pytestmark = [pytest.mark.containerd, pytest.mark.timeout(300)]

BOX = "cloudless.local/box:test"
WORKLOAD = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: {name}}}
spec:
  disruption: {{offlineGrace: 5m}}
  termination: {{gracePeriod: 1s}}
  containers:
    - {{name: main, image: "{box}", command: [/bin/sleep, "1000"], resources: {{requests: {{cpu: 20m, memory: 16Mi}}}}}}
"""


def deploy(fabric, name):
    """Returns the id, phase and address of every replica, by workload."""
    fabric.ctl("apply", "-f", "-", "--wait", "--timeout=120s", stdin=WORKLOAD.format(name=name, box=BOX))
    replicas = fabric.get("replicas")
    assert len(replicas) == len({each["workload"] for each in replicas})
    return {each["workload"]: (each["id"], each["status"]["phase"], each["status"]["address"]) for each in replicas}


def test_running_replicas_keep_their_addresses_and_new_ones_use_the_new_subnet(tmp_path_factory):
    require_containerd()
    plan = AgentPlan("n1", 1)
    with running_fabric(tmp_path_factory.mktemp("subnet"), tag="clsub", agents=[plan], in_process_ctl=True) as fabric:
        build_image(box := fabric.directory / "box.tar", BOX, cmd=["/bin/sh"])
        fabric.ctl("image", "import", str(box))
        before = deploy(fabric, "old")

        network = f"{fabric.subnet_prefix}.77"
        fabric.stop("agent-n1")
        fabric.start_agent(replace(plan, settings={"runtime-subnet": f"{network}.0/24"}))
        fabric.wait_for(lambda: f"{network}.0/24" in fabric.ctl("describe", "node", "n1").stdout, what="its use")

        after = deploy(fabric, "new")
        assert after["old"] == before["old"]
        assert after["new"][2].startswith(f"{network}.")
