"""An ingress on a public node, for containers on a node behind NAT, with real clients outside the fabric."""

from __future__ import annotations

import asyncio
import json
import signal
import subprocess
import sysconfig
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import aiohttp
import grpc
import pytest

from cloudless.agent.ingress import processes
from cloudless.agent.runtime.process import memory
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.errors import CloudlessError
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.coordinator import eventually
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.fixtures.routers import SYMMETRIC, Routers
from cloudless.testing.fixtures.traversal import way
from cloudless.testing.fixtures.underlay import Underlay
from cloudless.testing.images import python_image
from cloudless.testing.network import echo_server
from cloudless.testing.network.ingress_node import ask, output, require_haproxy

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("ingress"), pytest.mark.timeout(600)]

IMAGE = "cloudless.local/echo:test"
LAZY_MODULES = "grpc._utilities, grpc._server, encodings.idna, concurrent.futures.thread"
HOST = {"Host": "photos.test"}
VPS = AgentPlan("vps", 1, runtimes=("containerd",), labels={INGRESS_LABEL: "true"})
LAPTOP = AgentPlan("laptop", 2, runtimes=("containerd",), labels={"home": "yes"})
WORKLOAD = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: photos}}
spec:
  replicas: 1
  placement: {{nodeSelector: {{home: "yes"}}}}
  rollout: {{strategy: RollingUpdate, maxSurge: 1, maxUnavailable: 0}}
  termination: {{preStop: {{sleep: 1s}}}}
  containers:
    - name: main
      image: {image}
      command: {command}
      ports: [{{name: http, containerPort: 8080}}, {{name: grpc, containerPort: 9090}}]
      readinessProbe: {{http: {{path: /, port: http}}, period: 200ms, timeout: 60s}}
      resources: {{requests: {{cpu: 20m, memory: 64Mi}}}}
"""
ROUTES = """\
apiVersion: cloudless.dev/v1
kind: Service
metadata: {name: photos}
spec:
  workload: photos
  ports: [{name: http, port: 80, targetPort: http}, {name: grpc, port: 90, targetPort: grpc}]
---
apiVersion: cloudless.dev/v1
kind: Ingress
metadata: {name: photos}
spec:
  timeout: 10m
  rules:
    - {host: photos.test, path: /echo.Echo, service: photos, port: grpc, protocol: h2c}
    - {host: photos.test, service: photos, port: http}
"""


@dataclass(frozen=True)
class World:
    """The hosts of the agents: only the laptop is behind a router."""

    net: Underlay
    homes: Routers

    def address(self, name: str) -> str:
        return self.net.address(name)

    def enter(self, name: str) -> list[str]:
        return (self.homes if name == LAPTOP.name else self.net).enter(name)


def deploy(fabric: LocalFabric, version: str) -> None:
    manifest = WORKLOAD.format(image=IMAGE, command=json.dumps(python_image.command(version)))
    fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "120s", stdin=manifest)


@pytest.fixture(scope="module")
def fabric_and_address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[LocalFabric, str]]:
    require_containerd()
    require_haproxy()
    directory = tmp_path_factory.mktemp("ingress")
    source = Path(echo_server.__file__).read_text()
    packages = f"import sys; sys.path.append({sysconfig.get_path('purelib')!r}); import {LAZY_MODULES}\n"
    (program := directory / "program.py").write_text(source.replace("import asyncio\n", f"{packages}import asyncio\n"))
    python_image.build_python_image(directory / "echo.tar", IMAGE, program=program)
    with (
        Underlay(("c1", VPS.name, LAPTOP.name), tag="ingr") as net,
        Routers(net, {LAPTOP.name: SYMMETRIC}) as homes,
        running_fabric(
            directory,
            tag="clingr",
            subnet_prefix="10.176",
            agents=(VPS, LAPTOP),
            coordinator_settings={"session-silence-misses-min": "60"},
            hosts=net,
            agent_hosts=World(net, homes),
            in_process_ctl=True,
        ) as fabric,
    ):
        subprocess.run([*net.enter(VPS.name), "ip", "route", "add", "default", "via", net.address("c1")], check=True)
        fabric.ctl("image", "import", str(directory / "echo.tar"), "--node", LAPTOP.name)
        fabric.ctl("apply", "-f", "-", stdin=ROUTES)
        deploy(fabric, "v1")
        address = net.address(VPS.name)
        fabric.wait_for(lambda: asyncio.run(answers(address)), what="the route", retry=(OSError,), timeout_s=120)
        yield fabric, address


async def answers(address: str) -> bool:
    return (await ask(80, "photos.test", address=address)).status == 200


async def test_real_clients_reach_a_replica_behind_nat(
    fabric_and_address: tuple[LocalFabric, str], tmp_path: Path
) -> None:
    fabric, address = fabric_and_address
    fabric.ctl("wait", "ingress/photos", "--for", "ready", "--timeout", "120s")
    assert fabric.get("ingress")[0]["status"]["addresses"] == [f"{address}:80"]
    (bundle := tmp_path / "ca.pem").write_text(fabric.ctl("auth", "bundle").stdout)
    curl = ("curl", "-s", "--cacert", str(bundle), "--resolve", f"photos.test:443:{address}", "https://photos.test/a")
    async with asyncio.timeout(60):
        while not (said := await output(*curl)):
            pass
    headers = json.loads(said)["headers"]
    assert (headers["x-forwarded-for"], headers["x-forwarded-proto"]) == (f"{address.rpartition('.')[0]}.254", "https")
    logged = fabric.wait_for(
        lambda: [line for line in fabric.ctl("logs", "ingress/photos").stdout.splitlines() if line.endswith(" GET /a")],
        what="the access log",
    )
    assert " https photos.test 200 " in logged[0]
    said = await output("nghttp", "-H", ":authority: photos.test", f"http://{address}/b?c")
    assert json.loads(said)["target"] == "/b?c"
    assert (await ask(80, "other.test", address=address)).status == 404
    async with aiohttp.ClientSession() as client, client.ws_connect(f"http://{address}/", headers=HOST) as websocket:
        await websocket.send_str("hello")
        assert (await websocket.receive_str()).endswith(": hello")
    options = [("grpc.default_authority", "photos.test"), ("grpc.enable_http_proxy", 0)]
    credentials = grpc.ssl_channel_credentials(bundle.read_bytes())
    async with grpc.aio.secure_channel(f"{address}:443", credentials, options) as channel:
        messages = [b"one", bytes(200_000), b"three"]
        assert [each async for each in channel.stream_stream("/echo.Echo/Stream")(iter(messages))] == messages


async def test_no_request_fails_during_a_rollout_a_route_change_and_restarts(
    fabric_and_address: tuple[LocalFabric, str],
) -> None:
    fabric, address = fabric_and_address
    seen: Counter[str] = Counter()

    async def load(client: aiohttp.ClientSession) -> None:
        while True:
            async with client.get(f"http://{address}/", headers=HOST) as answer:
                seen[(await answer.json())["name"] if answer.ok else str(answer.status)] += 1
            await asyncio.sleep(0.02)

    async def more() -> None:
        wanted = seen["v2"] + 10
        async with asyncio.timeout(120):
            while seen["v2"] < wanted and not any(each.done() for each in clients):
                await asyncio.sleep(0.02)

    def direct() -> bool:
        return not way(fabric, VPS.name, LAPTOP.name).relayed

    def restart() -> None:
        adoptions = fabric.log_file("agent-vps").read_text().count("ingress.proxy_adopted")
        fabric.stop("agent-vps", number=signal.SIGKILL)
        fabric.start_agent(VPS)
        fabric.wait_for(
            lambda: fabric.log_file("agent-vps").read_text().count("ingress.proxy_adopted") > adoptions, what="adoption"
        )

    async with (
        aiohttp.ClientSession() as kept,
        aiohttp.ClientSession(connector=aiohttp.TCPConnector(force_close=True)) as fresh,
    ):
        clients = [asyncio.create_task(load(each)) for each in (kept, kept, fresh)]
        try:
            await eventually(lambda: seen or any(each.done() for each in clients), what="the first response")
            await asyncio.to_thread(deploy, fabric, "v2")
            await more()
            websocket = await kept.ws_connect(f"http://{address}/", headers=HOST)
            extra = "    - {host: new.test, service: photos, port: http}\n"
            await asyncio.to_thread(fabric.ctl, "apply", "-f", "-", stdin=ROUTES + extra)
            async with asyncio.timeout(60):
                while (await ask(80, "new.test", address=address)).status == 404:
                    await asyncio.sleep(0.05)
            await asyncio.to_thread(restart)
            await more()
            await asyncio.to_thread(fabric.wait_for, direct, what="a direct path", retry=(CloudlessError,))
            await asyncio.to_thread(fabric.kill_coordinator)
            await more()
        finally:
            for each in clients:
                each.cancel()
            ended = await asyncio.gather(*clients, return_exceptions=True)
            await asyncio.to_thread(fabric.start_coordinator)
        assert all(isinstance(each, asyncio.CancelledError) for each in ended), ended
        assert set(seen) == {"v1", "v2"}, seen
        await websocket.send_str("still")
        assert await websocket.receive_str() == "v2: still"


def test_removing_the_label_stops_the_proxy(fabric_and_address: tuple[LocalFabric, str]) -> None:
    fabric, _ = fabric_and_address
    directory = fabric.directory / "agents" / VPS.name / "ingress"
    root = memory.find(directory)
    assert root is not None
    assert processes.running(root)
    fabric.wait_coordinator()
    fabric.ctl("label", "node", VPS.name, f"{INGRESS_LABEL}-")
    fabric.wait_for(lambda: not directory.exists(), what="the proxy's files to be removed")
    assert not processes.running(root)
    assert not root.exists()
