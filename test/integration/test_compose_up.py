"""`compose` on real containers: a project of `apply` is adopted, renamed, taken down and brought up, with its data."""

from __future__ import annotations

import json
import os
import signal
import subprocess
from functools import partial
from pathlib import Path

import pytest

from cloudless.dev.fabric import LocalFabric
from cloudless.testing import fork_server
from cloudless.testing.fabric import BOX

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("containerd-fabric"), pytest.mark.timeout(600)]

COMPOSE = f"""
name: diary
x-box: &box {{image: "{BOX}", stop_grace_period: 0s}}
services:
  store:
    <<: *box
    restart: always
    command: [sh, -c, "echo store started; exec sleep 100000"]
    volumes: ["data:/data", /anonymous]
  web:
    <<: *box
    restart: always
    command: httpd -f -p 8000 -h /data
    volumes: ["data:/data"]
    ports: ["PORT:8000"]
    depends_on: [store]
  check: {{<<: *box, profiles: [test], command: [sh, -c, "echo checked; exit 3"]}}
  typo: {{<<: *box, profiles: [broken], restart: always, entrypoint: [no-such-program]}}
  crash: {{<<: *box, profiles: [broken], restart: always, command: [sh, -c, "exit 3"]}}
  sick:
    <<: *box
    profiles: [broken]
    command: sleep 100000
    healthcheck: {{test: [CMD, "false"], interval: 1s, retries: 1}}
  missing: {{image: "cloudless.local/missing:1", profiles: [broken], pull_policy: never}}
volumes: {{data: }}
"""


@pytest.mark.soak
def test_a_project_through_its_life(
    container_fabric: LocalFabric, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, unused_tcp_port: int
) -> None:
    ctl = partial(container_fabric.ctl, "-n", "diary")
    compose, file = partial(ctl, "compose"), tmp_path / "compose.yaml"
    file.write_text(COMPOSE.replace("PORT", str(unused_tcp_port)))
    (tmp_path / "page").write_text("dear diary")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("cloudless.ctl.commands.compose.started.BLOCKED_MS", 0)
    monkeypatch.setattr("cloudless.ctl.commands.compose.started.RESTARTS_MAX", 1)

    def states() -> dict[str, str]:
        rows = map(json.loads, compose("ps", "-a", "--format", "json").stdout.splitlines())
        return {each["Service"]: each["State"] for each in rows}

    try:
        ctl("apply", "-f", ".", "--wait")
        replicas = compose("ps", "-q").stdout
        compose("cp", "page", "store:/data/page")
        compose("cp", "page", "store:/anonymous/page")
        assert "is published at" in compose("up", "-d").stdout
        assert compose("ps", "-q").stdout == replicas
        ports = json.loads(compose("ps", "--format", "json", "web").stdout)["Ports"].split(", ")
        assert ports == list(dict.fromkeys(ports)) != [""]
        assert compose("logs", "--tail", "1", "store").stdout == "store-1  | store started\n"

        file.write_text(file.read_text().replace("  web:", "  front:"))
        assert "service front port 8000/TCP is published" in compose("up", "-d", "--remove-orphans").stdout
        assert states() == {"front": "running", "store": "running"}

        done = compose("up", "--exit-code-from", "check", "check", check=False)
        assert (done.returncode, "check-1  | checked\n" in done.stdout) == (3, True), done.stderr
        compose("up", "-d", "crash", "sick")
        monkeypatch.setenv("CLOUDLESS_WAIT_STABLE", "30s")  # `crash` is ready for a moment at each start
        for flag, name, why in (
            ("-d", "missing", "cannot start"),
            ("-d", "typo", "cannot start"),
            ("--wait", "sick", "is unhealthy"),
            ("--wait", "crash", "keeps exiting"),
        ):
            failed = compose("up", flag, "--wait-timeout", "90", name, check=False)
            assert (failed.returncode, f"the service {name} {why}" in failed.stderr) == (1, True), failed

        compose("--profile", "*", "down")
        assert states() == {}
        environment = {**os.environ, "CLOUDLESS_CONFIG": str(container_fabric.context_file)}
        argv = [str(container_fabric.programs / "cloudlessctl"), "-n", "diary", "compose", "up", "store"]
        with fork_server.popen(argv, env=environment, stdout=subprocess.PIPE, cwd=tmp_path) as attached:
            try:
                assert b"store-1  | store started\n" in iter(attached.stdout.readline, b"")
                compose("cp", "store:/anonymous/page", "anonymous")
                compose("cp", "store:/data/page", "named")
            finally:
                attached.send_signal(signal.SIGINT)
            assert attached.wait(timeout=120) == 130
        assert (tmp_path / "anonymous").read_text() == (tmp_path / "named").read_text() == "dear diary"
        assert states() == {"store": "exited"}
        assert "the stopped replica store-0-" in compose("logs").stderr, "these nodes keep no logs"

        compose("down", "-v")
        assert ctl("get", "volumes", "-o", "name").stdout == ""
    finally:
        compose("-p", "diary", "down", "-v", check=False)
        ctl("delete", "app", "diary", check=False)
