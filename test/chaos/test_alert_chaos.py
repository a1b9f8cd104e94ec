"""Outages of a real fabric, as local servers for mail, ntfy, Discord and a webhook receive them."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from cloudless.core.storage.bucket_access import GATEWAY_LABEL
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.testing.fabric import running_fabric
from cloudless.testing.network.receivers import Receivers, receivers
from cloudless.testing.network.web_server import Reply

pytestmark = [
    pytest.mark.soak,
    pytest.mark.timeout(900),
    pytest.mark.filterwarnings("ignore::DeprecationWarning:aiosmtpd"),
]

SERVICES = ("mail", "ntfy", "discord", "webhook")
PI = AgentPlan("pi", 1, runtimes=("process",), labels={"on": "pi"})
LAPTOP = AgentPlan(
    "laptop", 2, runtimes=("process",), labels={"on": "pi", GATEWAY_LABEL: "true"}, settings={"device-class": "laptop"}
)
WORKLOAD = """---
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: NAME}
spec:
  replicas: 2
  placement: {nodeSelector: {"on": pi}}
  containers:
    - name: main
      process: [/bin/sleep, "3600"]
      resources: {requests: {cpu: 1m, memory: 8Mi}}
"""


@pytest.fixture
def servers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Receivers]:
    with receivers(tmp_path) as running:
        running.use(monkeypatch)
        yield running


def alerts(fabric: LocalFabric) -> list[dict[str, Any]]:
    return list(json.loads(fabric.ctl("notify", "status", "-o", "json").stdout).get("alerts", ()))


def deploy(fabric: LocalFabric, workloads: int) -> None:
    manifests = "".join(WORKLOAD.replace("NAME", f"w{number}") for number in range(workloads))
    fabric.ctl("apply", "-f", "-", "--wait", stdin=manifests)


def kill_leader(fabric: LocalFabric) -> None:
    leader = fabric.leader()
    fabric.kill_coordinator(leader)
    fabric.leader()
    fabric.start_coordinator(leader)


def test_a_lost_node_with_20_replicas_is_one_message_and_one_all_clear(tmp_path: Path, servers: Receivers) -> None:
    with running_fabric(
        tmp_path / "fabric",
        tag="clal",
        agents=[PI],
        with_containerd=False,
        coordinators=3,
        coordinator_settings={"notifications-delay": "30s", "session-node-lease": "45s"},
        in_process_ctl=True,
    ) as fabric:

        def sent() -> set[str]:
            return {name for each in alerts(fabric) if each["kind"] == "node" for name in each.get("sent", ())}

        deploy(fabric, 10)
        fabric.ctl("notify", "silence", "backup")  # all three coordinators are on this machine
        fabric.ctl("notify", "silence", "node", "--reason", "FeatureMissing")
        fabric.ctl("notify", "silence", "channel")
        for service in SERVICES:
            fabric.ctl("notify", "add", service, servers.url(service))
        servers.answer("webhook", Reply(503))
        fabric.kill("agent-pi")
        fabric.wait_for(lambda: len(sent()) == 3, what="three messages", timeout_s=180, poll_s=1)
        kill_leader(fabric)
        servers.answer("webhook", Reply(200))
        fabric.wait_for(lambda: len(sent()) == 4, what="the retry", timeout_s=180, poll_s=1)
        fabric.wait_for(lambda: "Lost" in fabric.ctl("get", "nodes").stdout, what="the loss", timeout_s=180, poll_s=1)
        fabric.start_agent(PI)
        kill_leader(fabric)
        fabric.wait_for(lambda: not sent(), what="the all-clear", timeout_s=300, poll_s=1)
    for service in SERVICES[:3]:
        begin, end = servers.texts(service)
        assert "Critical: node pi" in begin
        assert "workload default/w0" in begin
        assert "Resolved: node pi" in end
    titles = {each.headers["webhook-id"]: each.json["title"] for each in servers.requests("webhook")}
    assert list(titles.values()) == ["Critical: node pi (NotReady)", "Resolved: node pi (NotReady)"]


def test_a_sleeping_laptop_with_replicas_objects_and_a_recovery_copy_is_no_alert(
    tmp_path: Path, servers: Receivers
) -> None:
    with running_fabric(
        tmp_path / "fabric",
        tag="clal",
        agents=[LAPTOP],
        with_containerd=False,
        coordinator_settings={"notifications-delay": "3s", "session-node-lease": "20s"},
        in_process_ctl=True,
    ) as fabric:

        def reasons() -> set[str]:
            return {each["reason"] for each in fabric.get("problems", "-A")}

        deploy(fabric, 1)
        (tmp_path / "object").write_bytes(bytes(range(256)) * 4096)
        fabric.ctl("bucket", "create", "photos")
        copy = ("bucket", "cp", str(tmp_path / "object"), "s3://photos/object")
        fabric.wait_for(lambda: fabric.ctl(*copy, check=False).returncode == 0, what="an object", poll_s=2)
        fabric.kill("agent-laptop")
        fabric.ctl("notify", "add", "ops", servers.url("webhook"))
        fabric.wait_for(lambda: {"Pending", "Unavailable"} <= reasons(), what="the effects", timeout_s=150, poll_s=2)
        # A warning that begins later than the effects shows that they have had their time.
        fabric.ctl("apply", "-f", "-", stdin=WORKLOAD.replace("NAME", "late").replace(": pi", ": nowhere"))
        fabric.wait_for(lambda: "default/late" in "".join(servers.texts("webhook")), what="a later warning")
        fabric.start_agent(LAPTOP)
        fabric.wait_for(lambda: "Unavailable" not in reasons(), what="the return", poll_s=2)
    sent = {(p["name"], p["reason"]) for each in servers.requests("webhook") for p in each.json["data"]["problems"]}
    assert sent == {("c1", "RecoveryKeyNotSaved"), ("late", "Pending")}
