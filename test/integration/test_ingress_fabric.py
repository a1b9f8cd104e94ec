"""An ingress on a public node, for containers on a node behind NAT, with real clients outside the fabric."""

from __future__ import annotations

import asyncio
import json
import signal
import subprocess
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import aiohttp
import grpc
import pytest

from cloudless.agent.ingress import processes
from cloudless.agent.runtime.process import memory
from cloudless.aio.tasks import cancel_all
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.errors import CloudlessError
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.fixtures.routers import SYMMETRIC, Routers
from cloudless.testing.fixtures.traversal import way
from cloudless.testing.fixtures.underlay import Underlay
from cloudless.testing.images import python_image
from cloudless.testing.network import caller, echo_server
from cloudless.testing.network.ingress_node import ask, output, require_haproxy
from cloudless.testing.waiting import eventually

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("ingress"), pytest.mark.timeout(600)]

IMAGE = "cloudless.local/echo:test"
LAZY_MODULES = "grpc._utilities, grpc._server, encodings.idna, concurrent.futures.thread"
HOST = {"Host": "photos.test"}
STAND_IN = {"stand-in": "10m"}
VPS = AgentPlan("vps", 1, runtimes=("containerd",), labels={INGRESS_LABEL: "true", "home": "no"}, settings=STAND_IN)
LAPTOP = AgentPlan("laptop", 2, runtimes=("containerd",), labels={"home": "yes"}, settings=STAND_IN)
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
CALLER = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: caller-{node}}}
spec:
  replicas: 1
  placement: {{nodeSelector: {{home: "{home}"}}}}
  disruption: {{offlineGrace: 10m}}
  termination: {{gracePeriod: 1s}}
  containers:
    - {{name: main, image: {image}, command: {command}}}
    - name: web
      image: {image}
      command: [/bin/busybox, httpd, -f, -p, "8080"]
      ports: [{{name: http, containerPort: 8080, hostPort: 8088}}]
---
"""
NODE_PORT = """\
apiVersion: cloudless.dev/v1
kind: Service
metadata: {name: photos-outside}
spec:
  workload: photos
  ports: [{name: http, port: 80, targetPort: http, nodePort: 8089}]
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
    packages = f"import sys; sys.path.append({str(Path(aiohttp.__file__).parents[1])!r}); import {LAZY_MODULES}\n"
    (program := directory / "program.py").write_text(source.replace("import asyncio\n", f"{packages}import asyncio\n"))
    python_image.build_python_image(directory / "echo.tar", IMAGE, program=program)
    with (
        Underlay(("c1", VPS.name, LAPTOP.name), tag="ingr") as net,
        Routers(net, {LAPTOP.name: SYMMETRIC}) as homes,
        running_fabric(
            directory,
            tag="clingr",
            # Inside the replica network. These hosts have no /sys of their own, so their agents would take the
            # overlay's route to any other subnet for a network of the device.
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
        await eventually(lambda: seen["v2"] >= wanted or any(each.done() for each in clients), timeout_s=120)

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
            await eventually(lambda: ask(80, "new.test", address=address), lambda seen: seen.status != 404)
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


@pytest.mark.parametrize(("crashes", "alone"), [(1, True), pytest.param(8, False, marks=pytest.mark.soak)])
@pytest.mark.soak
async def test_no_call_fails_while_agents_restart_and_crash(
    fabric_and_address: tuple[LocalFabric, str], crashes: int, alone: bool, tmp_path: Path
) -> None:
    """Each agent is stopped, and its successors die as a bad release would. `alone`: no coordinator runs."""
    fabric, address = fabric_and_address
    image, plans = "cloudless.local/caller:test", (VPS, LAPTOP)
    python_image.build_python_image(tmp_path / "caller.tar", image, program=Path(caller.__file__))
    command = json.dumps(python_image.command("photos"))
    callers = [CALLER.format(node=each.name, home=each.labels["home"], image=image, command=command) for each in plans]
    manifests = "".join(callers) + NODE_PORT
    fabric.wait_coordinator()
    await asyncio.to_thread(
        fabric.wait_for,
        lambda: fabric.ctl("image", "import", str(tmp_path / "caller.tar"), *(f"--node={each.name}" for each in plans)),
        what="both agents to reconnect and take the image",
        retry=(CloudlessError,),
    )
    await asyncio.to_thread(fabric.ctl, "apply", "-f", "-", "--wait", "--timeout", "120s", stdin=manifests)
    await asyncio.to_thread(
        fabric.wait_for, lambda: not way(fabric, VPS.name, LAPTOP.name).relayed, what="a path", retry=(CloudlessError,)
    )
    outside: dict[str, list[tuple[float, str]]] = {"ingress": [], "host port": [], "node port": []}

    async def load(kind: str, port: int, status: int) -> None:
        async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(force_close=True)) as client:
            while True:
                began = time.monotonic()
                try:
                    async with client.get(f"http://{address}:{port}/", headers=HOST) as answer:
                        error = "" if answer.status == status else str(answer.status)
                except aiohttp.ClientError as failure:
                    error = repr(failure)
                outside[kind].append((time.monotonic() - began, error))
                await asyncio.sleep(0.05)

    def served() -> None:
        """Requests cross the overlay now, so they do not merely wait for the next agent."""
        wanted = len(outside["ingress"]) + 5
        fabric.wait_for(lambda: len(outside["ingress"]) >= wanted, what="responses")

    def start(plan: AgentPlan) -> None:
        log = fabric.log_file(f"agent-{plan.name}")
        before = log.read_text().count("mesh.started")
        fabric.start_agent(plan)
        fabric.wait_for(lambda: log.read_text().count("mesh.started") > before, what="the agent's overlay")
        served()

    def restart(plan: AgentPlan) -> None:
        fabric.stop(f"agent-{plan.name}", timeout_s=90)
        for _ in range(crashes):
            served()
            start(plan)
            fabric.kill(f"agent-{plan.name}")
        served()
        start(plan)

    def inside() -> dict[str, list[tuple[float, str]]]:
        found: dict[str, list[tuple[float, str]]] = {}
        for plan in plans:
            for line in fabric.ctl("logs", f"caller-{plan.name}", "-c", "main").stdout.splitlines():
                kind, seconds, error = line.split(" ", 2)
                found.setdefault(f"{plan.name} {kind}", []).append((float(seconds), error))
        return found

    clients = [load("ingress", 80, 200), load("host port", 8088, 404), load("node port", 8089, 200)]
    running = [asyncio.create_task(each) for each in clients]
    try:
        if alone:
            await asyncio.to_thread(fabric.kill_coordinator)
        for plan in plans:
            await asyncio.to_thread(restart, plan)
    finally:
        await asyncio.to_thread(fabric.start_coordinator)
        await cancel_all(running)
    calls = outside | await asyncio.to_thread(fabric.wait_for, inside, what="the logs", retry=(CloudlessError,))
    failed = {kind: Counter(error for _, error in each if error) for kind, each in calls.items()}
    for kind, each in calls.items():
        print(f"{kind}: {failed[kind].total()} of {len(each)} failed, the longest took {max(each)[0]:.2f} s")
    await asyncio.to_thread(fabric.ctl, "delete", "-f", "-", stdin=manifests)
    assert failed == {kind: Counter() for kind in calls}
    assert len(calls) == 7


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
