"""Processes reach container services by name, from nodes inside and outside the overlay."""

from __future__ import annotations

import json
import socket
from collections.abc import Iterator
from functools import partial

import pytest

from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_image
from cloudless.testing.fabric import BOX, require_containerd, running_fabric

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("service-proxy"), pytest.mark.timeout(300)]

NODES = (AgentPlan("pc", 1), AgentPlan("nas", 2), AgentPlan("phone", 3, runtimes=("process",)))
SERVER = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: web}}
spec:
  placement: {{nodeSelector: {{node: {node}}}}}
  containers:
    - name: main
      image: {image}
      command: [/bin/sh, -c, "mkdir /tmp/www; hostname > /tmp/www/index.html; exec httpd -f -p 8080 -h /tmp/www"]
      ports: [{{name: http, containerPort: 8080}}]
      readinessProbe: {{http: {{path: /, port: http}}, period: 200ms}}
      resources: {{requests: {{cpu: 20m, memory: 16Mi}}, limits: {{memory: 64Mi}}}}
  termination: {{gracePeriod: 1s}}
---
apiVersion: cloudless.dev/v1
kind: Service
metadata: {{name: web}}
spec: {{workload: web, ports: [{{port: 80, targetPort: http}}]}}
"""
OPENED = """
apiVersion: cloudless.dev/v1
kind: Service
metadata: {name: web}
spec: {workload: web, ports: [{port: 80, targetPort: http}], allowFrom: [games]}
"""
# `urllib` stands for any program that honours `http_proxy`.
ASK = "import urllib.request; print(urllib.request.urlopen('http://{}/', timeout=20).read().decode())"
CALLER = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: {name}, namespace: {namespace}}}
spec:
  placement: {{nodeSelector: {{node: {node}}}}}
  containers:
    - name: main
      process: [/bin/sleep, "100000"]
      env: [{{name: http_proxy, value: $(CLOUDLESS_PROXY)}}]
      resources: {{requests: {{cpu: 20m, memory: 16Mi}}}}
  termination: {{gracePeriod: 1s}}
"""


@pytest.fixture(scope="module")
def fabric(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalFabric]:
    require_containerd()
    with running_fabric(
        tmp_path_factory.mktemp("proxy"),
        tag="tprxy",
        agents=NODES,
        in_process_ctl=True,
    ) as fabric:
        box = fabric.directory / "box.tar"
        build_image(box, BOX, cmd=["/bin/sh"])
        fabric.ctl("image", "import", str(box))
        callers = [("on-pc", "default", "pc"), ("on-phone", "default", "phone"), ("guest", "games", "phone")]
        manifests = [CALLER.format(name=name, namespace=home, node=node) for name, home, node in callers]
        fabric.ctl(
            "apply",
            "-f",
            "-",
            "--wait",
            "--timeout",
            "90s",
            stdin="---".join([SERVER.format(node="nas", image=BOX), *manifests]),
        )
        yield fabric


def ask(fabric: LocalFabric, workload: str, name: str, *, namespace: str = "default") -> str:
    """The response that this workload's program gets from http://NAME/, or the error in brackets."""
    (replica,) = [r["id"] for r in fabric.get("replicas", "-n", namespace) if r["workload"] == workload]
    said = fabric.ctl("-n", namespace, "exec", replica, "--", "/usr/bin/python3", "-c", ASK.format(name), check=False)
    return said.stdout.strip() or f"[{said.stderr.strip().splitlines()[-1]}]"


def server(fabric: LocalFabric) -> dict[str, str]:
    (replica,) = [r for r in fabric.get("replicas") if r["workload"] == "web" and r["status"]["phase"] == "Ready"]
    return {"id": replica["id"], "node": replica["nodeId"]}


@pytest.mark.parametrize("workload", ["on-pc", "on-phone"])
def test_a_process_reaches_a_service_by_name_wherever_it_runs(fabric: LocalFabric, workload: str) -> None:
    for name in ("web", "web.default", "web.default.svc.cloudless"):
        fabric.wait_for(lambda name=name: ask(fabric, workload, name) == server(fabric)["id"], what=name, timeout_s=60)
    assert "502" in ask(fabric, workload, "nobody.default.svc.cloudless")


def test_moved_service_is_resolved_again(fabric: LocalFabric) -> None:
    fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "60s", stdin=SERVER.format(node="pc", image=BOX))
    fabric.wait_for(lambda: server(fabric)["node"] == "pc", what="its move", timeout_s=60, retry=(ValueError,))
    for workload in ("on-pc", "on-phone"):
        answers = partial(ask, fabric, workload, "web")
        fabric.wait_for(lambda answers=answers: answers() == server(fabric)["id"], what=workload, timeout_s=60)


def test_other_namespace_is_admitted_only_when_allowed(fabric: LocalFabric) -> None:
    assert "403" in ask(fabric, "guest", "web.default", namespace="games")
    fabric.ctl("apply", "-f", "-", stdin=OPENED)
    fabric.wait_for(
        lambda: ask(fabric, "guest", "web.default", namespace="games") == server(fabric)["id"],
        what="being let in",
        timeout_s=60,
    )


def test_other_local_processes_cannot_use_the_proxy(fabric: LocalFabric) -> None:
    place = json.loads((fabric.directory / "agents/phone/proxy").read_text())
    for shown in ("", f"Proxy-Authorization: Basic {'Z3Vlc3Q6eA=='}\r\n"):
        with socket.create_connection(("127.0.0.1", place["port"]), timeout=60) as asking:
            asking.sendall(f"GET http://web/ HTTP/1.1\r\nHost: web\r\n{shown}\r\n".encode())
            assert b" 407 " in asking.recv(4096)


def test_service_addresses_given_to_a_process_survive_an_agent_restart(fabric: LocalFabric) -> None:
    assert ask(fabric, "on-phone", "web") == server(fabric)["id"]
    fabric.stop("agent-phone")
    fabric.start_agent(NODES[2])
    fabric.wait_for(lambda: "phone" in fabric.ready_nodes(), what="the phone", timeout_s=60)
    fabric.wait_for(lambda: ask(fabric, "on-phone", "web") == server(fabric)["id"], what="the service", timeout_s=60)
