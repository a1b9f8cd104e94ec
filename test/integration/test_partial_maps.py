"""Real agents that know nothing of each other until their replicas talk, as in a large fabric."""

import socket

import pytest

from cloudless.agent.network import namespaces
from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import build_image
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.fixtures.underlay import Underlay

pytestmark = [pytest.mark.containerd, pytest.mark.timeout(300)]

BOX = "cloudless.local/box:test"
PORT = 7000
PLANS = [AgentPlan(f"n{at}", at, settings={"runtime-subnet": ""}) for at in (1, 2)]
WORKLOAD = """
---
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: {0}, namespace: {1}}}
spec:
  disruption: {{offlineGrace: 5m}}
  placement: {{nodeSelector: {{node: {2}}}}}
  termination: {{gracePeriod: 1s}}
  containers:
    - {{name: main, image: "{box}", command: [/bin/sleep, "1000"], resources: {{requests: {{cpu: 20m, memory: 16Mi}}}}}}
"""
PLACES = [("client", "default", "n1"), ("outsider", "other", "n1"), ("server", "default", "n2")]


@pytest.fixture
def fabric(tmp_path_factory):
    require_containerd()
    with (
        Underlay(("c1", "n1", "n2"), tag="pmap") as net,
        running_fabric(
            tmp_path_factory.mktemp("partial"),
            tag="clpmap",
            agents=PLANS,
            hosts=net,
            agent_hosts=net,
            in_process_ctl=True,
            coordinator_settings={"network-whole-map-nodes-max": "0"},
        ) as local,
    ):
        build_image(box := local.directory / "box.tar", BOX, cmd=["/bin/sh"])
        local.ctl("image", "import", str(box))
        manifest = local.directory / "workloads.yaml"
        manifest.write_text("".join(WORKLOAD.format(*each, box=BOX) for each in PLACES))
        local.ctl("apply", "-f", str(manifest), "--wait", "--timeout", "120s")
        yield local


def socket_of(fabric, workload):
    (replica,) = (each for each in fabric.get("replicas", "-A") if each["workload"] == workload)
    path = fabric.directory / "agents" / replica["nodeId"] / "netns" / replica["id"]
    opened = namespaces.inside(path, lambda: socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
    opened.bind((replica["status"]["address"], PORT))
    opened.settimeout(2)
    return opened


def first_received(receiver, *senders):
    """The sender of the first datagram that arrives. They send in turns, because a stalled lookup loses datagrams."""
    for _ in range(30):
        for sender in senders:
            sender.sendto(b"hello", receiver.getsockname())
        try:
            return receiver.recvfrom(100)[1]
        except TimeoutError:
            continue
    raise AssertionError("no datagram arrived")


def test_new_peers_isolate_namespaces_and_then_need_no_coordinator(fabric):
    with (
        socket_of(fabric, "client") as client,
        socket_of(fabric, "outsider") as outsider,
        socket_of(fabric, "server") as server,
    ):
        assert server.getsockname()[0].encode() not in (fabric.directory / "agents/n1/catalogue").read_bytes()
        assert first_received(server, outsider, client) == client.getsockname()
        fabric.stop_together([fabric.coordinator_process(each) for each in fabric.coordinators()])
        assert first_received(client, server) == server.getsockname()
