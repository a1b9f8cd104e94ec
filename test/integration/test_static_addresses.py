"""Two Compose projects in real containers use the same `ipv4_address`, and each reaches its own service there."""

from __future__ import annotations

import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from cloudless.agent.network import namespaces
from cloudless.dev.fabric import LocalFabric
from cloudless.errors import CloudlessError
from cloudless.testing.fabric import BOX

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("containerd-fabric"), pytest.mark.timeout(600)]

NAMESPACE, ADDRESS = "static-addresses", "192.0.2.53"


def project(name: str, answer: str, node: str) -> str:
    common = f"image: '{BOX}', stop_grace_period: 0s, deploy: {{placement: {{constraints: [node.hostname == %s]}}}}"
    serve = f"[sh, -c, 'mkdir /w; echo {answer} > /w/index.html; exec httpd -f -p 8000 -h /w']"
    return f"""
name: {name}
services:
  server: {{{common % node}, command: {serve}, networks: {{default: {{ipv4_address: {ADDRESS}}}}}}}
  client: {{{common % "n1"}, command: [sleep, '600'], dns: [{ADDRESS}]}}
"""


class Projects:
    def __init__(self, fabric: LocalFabric) -> None:
        self.fabric = fabric

    def ctl(self, *arguments: str, check: bool = True) -> str:
        return self.fabric.ctl("-n", NAMESPACE, *arguments, check=check).stdout.strip()

    def expect(self, client: str, answer: str) -> None:
        fetch = ("exec", f"workload/{client}", "--", "/bin/sh", "-c", f"timeout 5 wget -qO- {ADDRESS}:8000")
        self.fabric.wait_for(lambda: self.ctl(*fetch) == answer, what=answer, timeout_s=60, retry=(CloudlessError,))

    def datagrams(self, workload: str, port: int = 0) -> socket.socket:
        """A socket in the network of the workload's replica, whose image has no UDP server."""
        replicas = self.fabric.get("replicas", "-n", NAMESPACE)
        (replica,) = (each for each in replicas if each["workload"] == workload)
        network = self.fabric.directory / "agents" / replica["nodeId"] / "netns" / replica["id"]
        made = namespaces.inside(network, lambda: socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
        made.bind(("", port))
        made.settimeout(60)
        return made

    def echo(self, client: socket.socket, workload: str) -> None:
        with self.datagrams(workload, 5054) as server:
            server.settimeout(0.2)

            def arrived() -> tuple[bytes, object]:
                client.sendto(b"ping", (ADDRESS, 5054))
                return server.recvfrom(16)

            server.sendto(*self.fabric.wait_for(arrived, what="a datagram", timeout_s=60, retry=(OSError,)))
            assert client.recvfrom(16) == (b"ping", (ADDRESS, 5054))


@pytest.mark.soak
def test_each_project_reaches_its_own_service_at_the_address(container_fabric: LocalFabric, tmp_path: Path) -> None:
    projects, applied, app = Projects(container_fabric), tmp_path / "applied.yaml", tmp_path / "app.yaml"
    applied.write_text(project("old", "applied", "n2"))
    app.write_text(project("shop", "first", "n1"))
    try:
        projects.ctl("apply", "-f", str(applied))
        projects.ctl("compose", "-f", str(app), "up", "-d")
        projects.expect("client", "applied")
        projects.expect("shop-client", "first")

        with projects.datagrams("server", 53) as server, ThreadPoolExecutor(1) as pool:
            pool.submit(projects.ctl, "exec", "workload/client", "--", "nslookup", "-type=a", "a.test.", check=False)
            query, sender = server.recvfrom(512)
            assert b"\x01a\x04test" in query
            server.sendto(query[:2] + b"\x81\x83" + query[4:], sender)  # NXDOMAIN

        with projects.datagrams("shop-client") as client:  # one flow, which must follow the replacement
            projects.echo(client, "shop-server")
            app.write_text(project("shop", "second", "n2"))
            projects.ctl("compose", "-f", str(app), "up", "-d")
            projects.expect("shop-client", "second")
            projects.echo(client, "shop-server")
    finally:
        projects.ctl("delete", "app", "shop", check=False)
        projects.ctl("delete", "-f", str(applied), check=False)
