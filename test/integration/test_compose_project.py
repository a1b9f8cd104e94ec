"""A Compose project with local files, data and two networks, applied to real containers and then updated."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import pytest

from cloudless.dev.fabric import LocalFabric
from cloudless.errors import CloudlessError
from cloudless.testing.fabric import BOX

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("containerd-fabric"), pytest.mark.timeout(600)]

COMPOSE = f"""
name: notes
x-box: &box {{image: "{BOX}", stop_grace_period: 0s}}
services:
  setup:
    <<: *box
    command: [sh, -c, "echo ran >> /state/runs"]
    volumes: ["state:/state"]
    networks: [back]
  the_store:
    <<: *box
    restart: always
    command: httpd -f -p 8000 -h /site
    user: "1000"
    environment: [VERSION]
    volumes: ["state:/state:ro", "./site:/site:ro", "./data:/data", /cache]
    secrets: [password]
    depends_on: {{setup: {{condition: service_completed_successfully}}}}
    networks: {{back: {{aliases: [pages]}}}}
  client: {{<<: *box, restart: always, command: sleep 100000, networks: [front, back]}}
  outsider: {{<<: *box, restart: always, command: sleep 100000, networks: [front]}}
networks: {{front: , back: }}
volumes: {{state: }}
secrets: {{password: {{file: password.txt}}}}
"""


@pytest.mark.soak
def test_a_project_runs_and_keeps_its_data(container_fabric: LocalFabric, tmp_path: Path) -> None:
    ctl = partial(container_fabric.ctl, "-n", "notes")

    def deploy(version: int, files: dict[str, str]) -> str:
        for name, text in (files | {".env": f"VERSION={version}", "site/docs/a.txt": f"page {version}"}).items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text)
            (tmp_path / name).chmod(0o644)
        return ctl("apply", "-f", str(tmp_path), "--wait", "--timeout", "180s").stdout

    def run(service: str, script: str) -> str:
        command = partial(ctl, "exec", f"workload/{service}", "--", "/bin/sh", "-c", script)
        return container_fabric.wait_for(command, what=script, timeout_s=60, retry=(CloudlessError,)).stdout

    try:
        deploy(1, {"compose.yaml": COMPOSE, "password.txt": "hunter2", "data/seed": "seeded", "data/db": "1"})
        assert run("client", "for n in the_store pages; do wget -qO- $n:8000/docs/a.txt || exit; done") == "page 1" * 2
        run(
            "outsider",
            "nslookup -type=a pages 127.0.0.11 | grep -q Name && ! timeout 2 wget -qO- pages:8000/docs/a.txt",
        )
        assert run("the-store", "ls -A /site; cat /run/secrets/password /data/seed") == "docs\nhunter2seeded"
        run("the-store", "echo kept > /data/new && echo too > /cache/new && echo rows >> /data/db")

        (tmp_path / "data/db").write_text("stale")
        (tmp_path / "data/seed").write_text("edited")
        planned = ctl("plan", "-f", str(tmp_path)).stderr
        assert "does not get your version of db, which" in planned
        assert "gets your changes of seed" in planned
        deploy(2, {})
        assert run("the-store", "cat /data/db /data/seed") == "1rows\nedited"
        found = run("the-store", "echo $VERSION; cat /state/runs /data/new /cache/new /site/docs/a.txt")
        assert found == "2\nran\nkept\ntoo\npage 2"
        assert "configured" not in deploy(2, {})

        (tmp_path / "site/docs/a.txt").write_text("page 3")
        ctl("apply", "-f", str(tmp_path))
        assert ctl("get", "configmaps", "-o", "name").stdout.count("notes-site") == 2, "the first version is removed"

        (tmp_path / "compose.yaml").write_text(COMPOSE.replace("./data:/data", "./data:/data:ro"))
        with pytest.raises(
            CloudlessError, match=r"workload/the-store no longer mounts volume/notes-data.* data of /data"
        ):
            ctl("apply", "-f", str(tmp_path))
    finally:
        (tmp_path / "compose.yaml").write_text(COMPOSE)
        ctl("delete", "-f", str(tmp_path), "--volumes", "--wait", "--ignore-not-found")
    assert ctl("get", "configmaps", "-o", "name").stdout == ""
