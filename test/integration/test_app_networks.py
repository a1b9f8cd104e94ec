"""Compose apps in real containers: each has its own `db`, and a proxy reaches them over a shared network."""

from __future__ import annotations

from pathlib import Path

import pytest

from cloudless.dev.fabric import LocalFabric
from cloudless.errors import CloudlessError
from cloudless.testing.fabric import BOX

pytestmark = [
    pytest.mark.soak,
    pytest.mark.containerd,
    pytest.mark.xdist_group("containerd-fabric"),
    pytest.mark.timeout(600),
]

HERE, THERE = "joined-here", "joined-there"
NODES = {"front": "n1", "web": "n2", "db": "n1", "c": "n1", "b-c": "n1"}


def project(name: str, services: dict[str, str], proxy: str) -> str:
    """`services` has the networks of each. Each answers with its project's name and its own."""
    rows = (
        f"  {each}: {{image: '{BOX}', stop_grace_period: 0s, networks: [{networks}], "
        f"deploy: {{placement: {{constraints: [node.hostname == {NODES[each]}]}}}}, command: "
        f"[sh, -c, 'mkdir /w; echo {name}/{each} > /w/index.html; exec httpd -f -p 8000 -h /w']}}\n"
        for each, networks in services.items()
    )
    return f"name: {name}\nservices:\n{''.join(rows)}networks: {{back: {{}}, proxy: {{{proxy}}}}}\n"


class Apps:
    def __init__(self, fabric: LocalFabric, directory: Path) -> None:
        self.fabric, self.directory = fabric, directory
        self.deployed: set[tuple[str, str]] = set()

    def file(self, text: str) -> str:
        (self.directory / "compose.yaml").write_text(text)
        return str(self.directory / "compose.yaml")

    def up(self, namespace: str, text: str) -> str:
        done = self.fabric.ctl("-n", namespace, "compose", "-f", self.file(text), "up", "-d")
        self.deployed.add((namespace, text.split()[1]))
        return done.stdout + done.stderr

    def run(self, namespace: str, workload: str, script: str) -> str:
        """Repeats the script until it succeeds."""
        command = ("-n", namespace, "exec", f"workload/{workload}", "--", "/bin/sh", "-c", script)
        return self.fabric.wait_for(
            lambda: self.fabric.ctl(*command), what=script, timeout_s=60, retry=(CloudlessError,)
        ).stdout

    def fetch(self, namespace: str, workload: str, *hosts: str) -> list[str]:
        return self.run(namespace, workload, " && ".join(f"wget -qO- {host}:8000" for host in hosts)).split()

    def remove(self) -> None:
        for namespace, name in self.deployed:
            self.fabric.ctl("-n", namespace, "delete", "app", name)


def test_apps_have_private_names_and_meet_on_a_shared_network(container_fabric: LocalFabric, tmp_path: Path) -> None:
    apps, usual = Apps(container_fabric, tmp_path), {"web": "default, proxy", "db": "default"}
    external = "external: true, x-cloudless: {namespaces: [%s]}"
    try:
        apps.up(HERE, project("edge", {"front": "proxy"}, f"name: proxy, x-cloudless: {{namespaces: [{THERE}]}}"))
        assert "no other app" not in apps.up(HERE, project("shop", usual, "external: true"))
        # Its services share no network, so it has network policies too.
        divided = {"web": "proxy", "db": "back"}
        assert f"members in namespace {HERE}" in apps.up(THERE, project("wiki", divided, "external: true"))
        apps.up(THERE, project("wiki", divided, external % HERE))
        apps.up(HERE, project("a-b", {"c": "default"}, ""))
        with pytest.raises(CloudlessError, match=r"workload/a-b-c.*a-b"):
            apps.up(HERE, project("a", {"b-c": "default"}, ""))
        old = project("blog", usual, "external: true")
        container_fabric.ctl("-n", HERE, "apply", "-f", apps.file(old))
        apps.up(HERE, old)

        assert apps.fetch(HERE, "shop-web", "db", "front") == ["shop/db", "edge/front"]
        assert apps.fetch(HERE, "web", "db") == ["blog/db"]
        found = apps.fetch(HERE, "edge-front", "shop-web", "blog-web-1", "wiki-web")
        assert found == ["shop/web", "blog/web", "wiki/web"]
        addresses = [
            each["status"]["address"]
            for namespace in (HERE, THERE)
            for each in container_fabric.get("replicas", "-n", namespace)
            if each["workload"].endswith("db")
        ]
        assert len(addresses) == 3
        unknown = f"nslookup -type=a db.{HERE}.svc.cloudless 127.0.0.11 | grep -q NXDOMAIN"
        closed = (f"wget -O- {each}:8000 2>&1 | grep -q refused" for each in addresses)
        apps.run(HERE, "edge-front", " && ".join([unknown, *closed]))

        container_fabric.ctl("-n", HERE, "delete", "service", "shop-db")
        apps.run(HERE, "shop-web", unknown)
    finally:
        apps.remove()
