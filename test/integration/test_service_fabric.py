"""Services between real containers, on nodes that share one machine. The kernel routes between the nodes' networks.

The test runs its clients and servers in the replicas' network namespaces. Each server replies with its replica's name.
"""

from __future__ import annotations

import socket
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from cloudless import contexts
from cloudless.agent.network import namespaces
from cloudless.api.v1 import discovery_pb2, discovery_pb2_grpc
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.identity.channel import open_sync_channel
from cloudless.testing.fabric import BOX, CONTAINER_NODES
from cloudless.testing.network.dns import ask, read_answer
from cloudless.testing.waiting import until

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("containerd-fabric"), pytest.mark.timeout(300)]

MANIFEST = f"""
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: echo, labels: {{app: echo}}}}
spec:
  replicas: 2
  containers:
    - name: main
      image: {BOX}
      command: [/bin/sh, -c, touch /tmp/ready; exec sleep 100000]
      ports: [{{name: web, containerPort: 8080}}, {{name: dns, containerPort: 5353, protocol: UDP}}]
      readinessProbe: {{exec: {{command: [test, -e, /tmp/ready]}}, period: 1s, timeout: 30s, failureThreshold: 1}}
      resources: {{requests: {{cpu: 20m, memory: 16Mi}}, limits: {{memory: 64Mi}}}}
  placement: {{antiAffinity: [{{workload: echo, topologyKey: node, required: true}}]}}
  termination: {{gracePeriod: 1s}}
---
apiVersion: cloudless.dev/v1
kind: Service
metadata: {{name: echo}}
spec:
  selector: {{app: echo}}
  ports: [{{name: web, port: 80, targetPort: web}}, {{name: dns, port: 53, targetPort: dns, protocol: UDP}}]
---
apiVersion: cloudless.dev/v1
kind: Service
metadata: {{name: each}}
spec: {{workload: echo, headless: true}}
---
apiVersion: cloudless.dev/v1
kind: Service
metadata: {{name: near}}
spec: {{workload: echo, preferClose: true, ports: [{{port: 80, targetPort: web}}]}}
---
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: guest, namespace: games}}
spec:
  containers:
    - name: main
      image: {BOX}
      command: [sleep, "100000"]
      resources: {{requests: {{cpu: 20m, memory: 16Mi}}, limits: {{memory: 64Mi}}}}
  egress: {{allow: []}}
  termination: {{gracePeriod: 1s}}
"""
# For the service `echo` only.
OPENED = """
apiVersion: cloudless.dev/v1
kind: Service
metadata: {name: echo}
spec:
  selector: {app: echo}
  ports: [{name: web, port: 80, targetPort: web}, {name: dns, port: 53, targetPort: dns, protocol: UDP}]
  allowFrom: [games]
"""


@pytest.fixture(scope="module")
def fabric(container_fabric: LocalFabric) -> LocalFabric:
    return container_fabric


@contextmanager
def answering(namespace: Path, name: str) -> Iterator[None]:
    """A server in a replica's network that replies with `name`, on TCP 8080 and UDP 5353."""
    with ExitStack() as stack:
        listening = stack.enter_context(namespaces.inside(namespace, lambda: socket.create_server(("0.0.0.0", 8080))))
        datagrams = stack.enter_context(
            namespaces.inside(namespace, lambda: socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
        )
        datagrams.bind(("0.0.0.0", 5353))

        def serve_streams() -> None:
            with suppress(OSError):
                while True:
                    connection, _ = listening.accept()
                    with connection:
                        connection.sendall(name.encode())

        def serve_datagrams() -> None:
            with suppress(OSError):
                while True:
                    _, peer = datagrams.recvfrom(4096)
                    datagrams.sendto(name.encode(), peer)

        for serve in (serve_streams, serve_datagrams):
            threading.Thread(target=serve, daemon=True).start()
        stack.callback(listening.shutdown, socket.SHUT_RDWR)
        yield


class Place:
    """A network location: one replica's network namespace, or the node itself."""

    def __init__(self, namespace: Path | None, resolver: str, *, timeout_s: float = 20) -> None:
        self._timeout_s = timeout_s
        self._namespace = namespace
        self._resolver = resolver

    def _send(self, kind: int, address: str, port: int, data: bytes) -> bytes:
        def talk() -> bytes:
            with socket.socket(socket.AF_INET, kind) as talking:
                talking.settimeout(self._timeout_s)
                talking.connect((address, port))
                if data:
                    talking.send(data)
                return talking.recv(4096)

        return talk() if self._namespace is None else namespaces.inside(self._namespace, talk)

    def tcp(self, address: str, port: int = 80) -> str:
        return self._send(socket.SOCK_STREAM, address, port, b"").decode().strip()

    def udp(self, address: str, port: int = 53) -> str:
        return self._send(socket.SOCK_DGRAM, address, port, b"?").decode().strip()

    def resolve(self, name: str) -> list[str]:
        return read_answer(self._send(socket.SOCK_DGRAM, self._resolver, 53, ask(name))).records


def replicas_of(fabric: LocalFabric, workload: str) -> list[dict[str, Any]]:
    return [replica for replica in fabric.get("replicas") if replica["workload"] == workload]


ROLLING = f"""
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: web}}
spec:
  replicas: 2
  rollout: {{strategy: RollingUpdate, maxSurge: 1, maxUnavailable: 0}}
  termination: {{gracePeriod: 4s}}
  containers:
    - name: main
      image: {BOX}
      command: [/bin/sh, -c, "mkdir /tmp/www; hostname > /tmp/www/index.html; exec httpd -f -p 8080 -h /tmp/www"]
      ports: [{{name: http, containerPort: 8080}}]
      readinessProbe: {{http: {{path: /, port: http}}, period: 1s}}
      resources: {{requests: {{cpu: 20m, memory: 16Mi}}, limits: {{memory: 64Mi}}}}
---
apiVersion: cloudless.dev/v1
kind: Service
metadata: {{name: web}}
spec: {{workload: web, ports: [{{port: 80, targetPort: http}}]}}
"""


def test_a_rolling_restart_behind_a_service_fails_no_request(fabric: LocalFabric, tmp_path: Path) -> None:
    manifest = tmp_path / "web.yaml"
    manifest.write_text(ROLLING)
    fabric.ctl("apply", "-f", str(manifest), "--wait", "--timeout", "60s")
    (service,) = fabric.get("services", "web")
    address = service["status"]["virtualIP"]
    before = {replica["id"] for replica in replicas_of(fabric, "web")}
    answers: Counter[str] = Counter()
    failures: list[str] = []
    over = threading.Event()

    def fetch() -> str:
        with socket.create_connection((address, 80), timeout=45) as asking:
            asking.sendall(b"GET / HTTP/1.0\r\n\r\n")
            return b"".join(iter(lambda: asking.recv(4096), b"")).decode()

    def load() -> None:
        while not over.is_set():
            try:
                page = fetch()
                if "200 OK" in page:
                    answers[page.split()[-1]] += 1
                else:
                    failures.append(page)
            except OSError as error:
                failures.append(repr(error))
            over.wait(0.01)

    fabric.wait_for(
        lambda: {fetch().split()[-1] for _ in range(4)} == before, what="both endpoints", timeout_s=60, retry=(OSError,)
    )
    loading = threading.Thread(target=load, daemon=True)
    loading.start()
    try:
        fabric.wait_for(lambda: failures or answers.copy().keys() == before, what="responses of the old ones")
        fabric.ctl("rollout", "restart", "workload/web")
        fabric.ctl("rollout", "status", "workload/web", "--timeout", "60s")
        fabric.wait_for(
            lambda: failures or (answers.copy().keys() - before and answers.copy().total() > 20), what="new responses"
        )
    finally:
        over.set()
        loading.join(60)
    assert failures == []
    assert answers.keys() > before, "old and new ones have answered"
    assert sum(answers.values()) > 20
    fabric.ctl("delete", "-f", str(manifest))


def test_a_service_is_reached_by_name_and_address_on_any_node(fabric: LocalFabric, tmp_path: Path) -> None:
    manifest = tmp_path / "echo.yaml"
    manifest.write_text(MANIFEST)
    fabric.ctl("apply", "-f", str(manifest), "--wait", "--timeout", "60s")
    replicas = replicas_of(fabric, "echo")
    nodes = {r["id"]: next(plan for plan in CONTAINER_NODES if plan.name == r["nodeId"]) for r in replicas}
    networks = {name: fabric.directory / "agents" / plan.name / "netns" / name for name, plan in nodes.items()}
    with ExitStack() as stack:
        for name, namespace in networks.items():
            stack.enter_context(answering(namespace, name))
        _look(fabric, networks, nodes, {replica["status"]["address"] for replica in replicas})
    fabric.ctl("delete", "-f", str(manifest))


def _let_in(fabric: LocalFabric, address: str, names: set[str]) -> None:
    """Checks that a replica of another namespace reaches the service once the service allows that namespace."""
    (guest,) = fabric.get("replicas", "-n", "games")
    node = next(plan for plan in CONTAINER_NODES if plan.name == guest["nodeId"])
    namespace = fabric.directory / "agents" / node.name / "netns" / guest["id"]
    there = Place(namespace, f"{fabric.subnet_prefix}.{node.index}.1", timeout_s=0.5)
    for _ in names:
        # Its own node refuses it, unless the target's node, which is on the same machine here, drops it first.
        with pytest.raises((ConnectionRefusedError, TimeoutError)):
            there.tcp(address)
    with pytest.raises(ConnectionRefusedError):  # refused by its own node, because no replica has this address
        there.tcp("192.0.2.1")
    fabric.ctl("apply", "-f", "-", stdin=OPENED)
    fabric.wait_for(
        lambda: {there.tcp(address) for _ in names} == names, what="being let in", timeout_s=60, retry=(OSError,)
    )


def _look(fabric: LocalFabric, networks: dict[str, Path], nodes: dict[str, AgentPlan], addresses: set[str]) -> None:
    first, second = networks
    resolver = f"{fabric.subnet_prefix}.{nodes[first].index}.1"
    inside, node = Place(networks[first], resolver), Place(None, resolver)

    def each() -> set[str]:
        return set(inside.resolve("each.default.svc.cloudless"))

    fabric.wait_for(lambda: each() == addresses, what="both addresses", timeout_s=60)
    (address,) = inside.resolve("echo.default.svc.cloudless")
    assert address.startswith("10.193.64.")
    # Connections reach both replicas, including the caller, over TCP and UDP, from a replica and from the node.
    for place in (inside, node):
        fabric.wait_for(
            lambda place=place: {place.tcp(address) for _ in range(4)} == set(networks),
            what="both endpoints",
            timeout_s=60,
            retry=(OSError,),
        )
        assert Counter(place.tcp(address) for _ in range(10)) == dict.fromkeys(networks, 5)
        assert {place.udp(address) for _ in range(10)} == set(networks)
    with pytest.raises(ConnectionRefusedError):
        inside.tcp("10.193.64.99")
    # Resolve the short name through the container's resolv.conf, as its program would.
    assert fabric.ctl("exec", first, "--", "nc", "echo", "80").stdout in networks

    (near,) = inside.resolve("near.default.svc.cloudless")
    assert {inside.tcp(near) for _ in range(4)} == {first}
    _let_in(fabric, address, set(networks))

    with open_sync_channel(fabric.address(), contexts.load(fabric.context_file).get().credentials()) as channel:
        watched = discovery_pb2_grpc.DiscoveryServiceStub(channel).WatchServices(
            discovery_pb2.WatchServicesRequest(), timeout=60
        )
        assert any(message.synced for message in watched)
        fabric.ctl("exec", second, "--", "rm", "/tmp/ready")
        told = next(message.service for message in watched if len(message.service.endpoints) == 1)
        assert [endpoint.replica_id for endpoint in told.endpoints] == [first]
    for say in (inside.tcp, inside.udp, node.tcp):
        until(lambda say=say: {say(address) for _ in range(4)}, lambda answering: answering == {first}, timeout_s=20)
    assert {inside.tcp(address) for _ in range(10)} == {first}
    fabric.wait_for(lambda: len(each()) == 1, what="its address alone", timeout_s=60)

    logs = [fabric.log_file(f"agent-{plan.name}") for plan in CONTAINER_NODES]
    fabric.wait_for(
        lambda: any("192.0.2.1:80/tcp" in log.read_text() for log in logs),
        what="what was refused outside, in its node's log",
        timeout_s=60,
    )
    events = ("events", "--type", "security.egress_denied", "-n", "games")
    fabric.wait_for(lambda: "192.0.2.1:80/tcp" in fabric.ctl(*events).stdout, what="and as an event", timeout_s=60)

    fabric.stop_coordinator()
    assert inside.resolve("echo.default.svc.cloudless") == [address]
    fabric.stop(f"agent-{nodes[first].name}")
    assert inside.tcp(address) == first, "connections need no agent"
    fabric.start_agent(nodes[first])
    fabric.wait_for(
        lambda: inside.resolve("echo.default.svc.cloudless") == [address],
        what="names without a coordinator",
        timeout_s=60,
        retry=(OSError,),
    )
    assert inside.tcp(address) == first
    fabric.start_coordinator()
