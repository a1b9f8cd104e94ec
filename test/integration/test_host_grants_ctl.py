"""A refused Compose project is accepted after the command that its refusal prints. A coordinator without agents."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

import pytest

from cloudless.api.v1 import app_pb2, app_pb2_grpc, hostgrant_pb2, hostgrant_pb2_grpc
from cloudless.core.model import Role
from cloudless.deploy.requests import app_request
from cloudless.manifest import Source, parse
from cloudless.testing.coordinator import RunningCoordinator, failure_of, running_coordinator
from cloudless.testing.ctl import in_thread

PROJECTS = {
    "home": (
        "hub: {image: hub, privileged: true, network_mode: host, volumes: [/srv/hub:/config, /run/dbus:/run/dbus:ro]}",
        "--host-path /run/dbus:ro --host-path /srv/hub --host-network --privileged",
    ),
    "my_media": (
        "player: {image: player, devices: [/dev/dri], volumes: ['/srv/my films:/media:ro'], ports: ['8096:8096']},"
        "detector: {image: detector, devices: [/dev/bus/usb], gpus: all, pid: host}, db: {image: db}",
        "--host-path '/srv/my films:ro' --device /dev/bus/usb --device /dev/dri --device nvidia.com/gpu=all --host-pid",
    ),
    "dns": (
        "dns: {image: dns, cap_add: [NET_ADMIN, SYS_TIME, SYS_NICE], ports: ['53:53/udp'],"
        " sysctls: [net.ipv4.ip_forward=1, net.ipv4.conf.all.rp_filter=2]}",
        "--cap-add NET_ADMIN --cap-add SYS_TIME --sysctl net.ipv4.conf.all.rp_filter",
    ),
}
WORKLOADS = """
{apiVersion: cloudless.dev/v1, kind: Workload, metadata: {name: a}, spec: {containers: [{name: a, image: a}],
 securityContext: {hostNetwork: true}}}
---
{apiVersion: cloudless.dev/v1, kind: Workload, metadata: {name: b}, spec: {containers: [{name: b, image: b}],
 securityContext: {privileged: true}}}
"""


@pytest.fixture
async def coordinator(tmp_path: Path) -> AsyncIterator[RunningCoordinator]:
    async with running_coordinator(tmp_path / "coordinator") as running:
        await running.node("nas")
        yield running


@pytest.fixture
def ctl(coordinator: RunningCoordinator):
    return partial(in_thread, coordinator.admin_context)


def commands_in(text: str) -> set[str]:
    return set(re.findall(r"`cloudlessctl (app grant [^`]+)`", text))


async def test_one_printed_command_admits_each_project(ctl, tmp_path: Path) -> None:
    for name, (services, flags) in PROJECTS.items():
        (file := tmp_path / f"{name}.yaml").write_text(f"name: {name}\nservices: {{{services}}}\n")
        refused = await ctl("apply", "-f", str(file), "--dry-run=server")
        expected = f"app grant {name.replace('_', '-')} -n default --node nas {flags}"
        assert (refused.code, commands_in(refused.err)) == (4, {expected}), refused.err
        assert (await ctl(*shlex.split(expected))).code == 0
        accepted = await ctl("apply", "-f", str(file), "--dry-run=server")
        assert accepted.code == 0, accepted.err


async def test_a_grant_outlives_down_and_not_its_app(coordinator: RunningCoordinator, ctl) -> None:
    documents = parse([Source("app.yaml", WORKLOADS)], namespace="default").documents
    request, _ = app_request("shop", "default", documents, app_pb2.AppSource(type="manifests"))
    async with coordinator.channel() as channel:
        apps = app_pb2_grpc.AppServiceStub(channel)
        (command,) = commands_in((await failure_of(apps.ApplyApp(request))).remedy)
        assert command.endswith("--host-network --privileged")
        await ctl(*shlex.split(command))
        await apps.ApplyApp(request)
        await apps.DeleteApp(app_pb2.DeleteAppRequest(name="shop", keep_record=True))
        assert "nas: --host-network --privileged" in (await ctl("get", "hostgrants")).out
        await apps.DeleteApp(app_pb2.DeleteAppRequest(name="shop"))
        assert (await failure_of(apps.ApplyApp(request))).reason == "PolicyDenied"


async def test_grants_add_up_and_are_revoked(coordinator: RunningCoordinator, ctl) -> None:
    await coordinator.node("pi")
    grant = partial(ctl, "app", "grant", "hub")
    await grant("--node", "nas", "--node", "pi", "--host-path", "/srv/:ro")
    added = await grant("--node", "nas", "--host-path", "/srv", "--cap-add", "cap_net_admin", "-o", "json")
    assert json.loads(added.out)["spec"]["nodes"] == [
        {"node": "nas", "hostPaths": ["/srv"], "capabilities": ["NET_ADMIN"]},
        {"node": "pi", "hostPaths": ["/srv:ro"]},
    ]
    for arguments, words in (
        (("--node", "nas"), "nothing to grant"),
        (("--node", "na", "--privileged"), "did you mean nas"),
        (("--node", "nas", "--host-path", "srv"), "is not absolute"),
    ):
        assert words in (await grant(*arguments)).err
    assert (await ctl("app", "revoke", "hub", "--node", "pi")).out == "hostgrant/hub revoked on pi\n"
    assert "on nas: the host's network\n" in (await grant("--node", "nas", "--host-network", "--replace")).out
    assert [(await ctl("app", "revoke", "hub")).code for _ in range(2)] == [0, 3]


async def test_only_an_admin_of_the_fabric_grants(coordinator: RunningCoordinator) -> None:
    user = await coordinator.user("olga", (Role.OPERATOR, "*"), (Role.ADMIN, "default"))
    spec = {"nodes": [{"node": "nas", "privileged": True}]}
    async with coordinator.channel(user) as channel:
        put = hostgrant_pb2_grpc.HostGrantServiceStub(channel).PutHostGrant
        error = await failure_of(put(hostgrant_pb2.PutHostGrantRequest(metadata={"name": "hub"}, spec=spec)))
    assert error.code == "permission_denied"
