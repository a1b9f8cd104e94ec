"""A real container and a real process call the API with their service account; the coordinator is on loopback."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from cloudless.agent.network import namespaces
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_image
from cloudless.errors import CloudlessError
from cloudless.testing import waiting
from cloudless.testing.fabric import BOX, require_containerd, running_fabric

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("service-accounts"), pytest.mark.timeout(400)]

NODE = AgentPlan("n1", 1, runtimes=("containerd", "process"))
SLEEP = ["sleep", "100242"]
SOURCES = {"box": {"image": BOX, "command": SLEEP}, "proc": {"process": SLEEP}}


@pytest.fixture
def fabric(tmp_path: Path) -> Iterator[LocalFabric]:
    require_containerd()
    with running_fabric(tmp_path, tag="clacct", agents=[NODE], in_process_ctl=True) as local:
        build_image(tmp_path / "box.tar", BOX, cmd=["/bin/sh"])
        local.ctl("image", "import", str(tmp_path / "box.tar"))
        yield local


def apply(fabric: LocalFabric, kind: str, name: str, **spec: Any) -> None:
    document = {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
    fabric.ctl("apply", "-f", "-", stdin=json.dumps(document))


until = partial(waiting.until, timeout_s=120, retry=(CloudlessError,))


def shell(fabric: LocalFabric, workload: str, script: str) -> str:
    return fabric.ctl("exec", workload, "--", "sh", "-c", script, check=False).stdout


def token_of(fabric: LocalFabric, workload: str) -> str:
    return str(until(lambda: shell(fabric, workload, 'cat "$CLOUDLESS_TOKEN_FILE"'), what="a token"))


def process_of(workload: str) -> tuple[Path, dict[str, str]]:
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if (process / "cmdline").read_bytes() != b"sleep\x00100242\x00":
                continue
            variables = dict(each.split("=", 1) for each in (process / "environ").read_text().split("\0") if each)
        except OSError:
            continue
        if variables.get("CLOUDLESS_WORKLOAD") == workload:
            return process, variables
    raise AssertionError(f"{workload} does not run")


def whoami_inside(fabric: LocalFabric, workload: str) -> str:
    """Runs the host's cloudlessctl with the replica's own variables, files and network."""
    process, variables = process_of(workload)
    for name in ("CLOUDLESS_TOKEN_FILE", "CLOUDLESS_CA_FILE"):
        variables[name] = f"{process}/root{variables[name]}"
    program = Path(sys.executable).with_name("cloudlessctl")
    command = ["nsenter", f"--net={process}/ns/net", str(program), "auth", "whoami"]
    done = subprocess.run(
        command, env=variables | {"PATH": "/usr/bin:/bin"}, capture_output=True, text=True, check=False
    )
    return done.stdout + done.stderr


def test_replicas_call_the_api_with_their_account(fabric: LocalFabric) -> None:
    def as_replica(token: str, *arguments: str) -> Any:
        (file := fabric.directory / "token").write_text(token)
        return fabric.ctl("--token-file", str(file), *arguments, check=False)

    resources = {"requests": {"cpu": "20m", "memory": "16Mi"}, "limits": {"cpu": "500m", "memory": "128Mi"}}
    for name, source in SOURCES.items():
        containers = [{"name": "main", "resources": resources, **source}]
        apply(fabric, "Workload", name, containers=containers, serviceAccount="bot", termination={"gracePeriod": "1ms"})
    missing = "service account default/bot does not exist"
    until(lambda: all(missing in fabric.ctl("describe", "workload", n).stdout for n in SOURCES), what="both to wait")
    apply(fabric, "ServiceAccount", "bot", role="viewer")
    first = {name: token_of(fabric, name) for name in SOURCES}
    for name, token in first.items():
        script = 'stat -f -c %T "$CLOUDLESS_TOKEN_FILE"; touch "$CLOUDLESS_CA_FILE.x" || echo read-only'
        assert shell(fabric, name, script) == "tmpfs\nread-only\n"
        assert as_replica(token, "get", "workloads").returncode == 0
        assert "needs role viewer" in as_replica(token, "get", "workloads", "-n", "other").stderr
        assert "needs role operator" in as_replica(token, "delete", "workload", name).stderr
        claims, _, mac = token.rpartition("_")
        assert "is invalid" in as_replica(f"{claims}0_{mac}", "get", "workloads").stderr

    # A restarted agent renews the tokens in place, and serves the addresses that the programs already have.
    fabric.kill("agent-n1")
    fabric.start_agent(NODE)
    for name, token in first.items():
        until(lambda name=name, token=token: token_of(fabric, name) != token, what="a new token")
        identity = "serviceaccount/default/bot\nroles: viewer"
        until(lambda name=name, wanted=identity: whoami_inside(fabric, name).startswith(wanted), what="the API")

    # A reboot ends the container, and leaves an empty file in place of its network namespace.
    fabric.kill("agent-n1")
    os.kill(int(process_of("box")[0].name), signal.SIGKILL)
    (network,) = fabric.directory.glob("agents/n1/netns/box-*")
    namespaces.remove(network)
    network.touch()
    fabric.start_agent(NODE)
    until(lambda: shell(fabric, "box", "echo up"), what="the container")
    until(lambda: whoami_inside(fabric, "box").startswith("serviceaccount/default/bot"), what="the API")

    apply(fabric, "ServiceAccount", "bot", role="operator")
    assert as_replica(first["box"], "delete", "workload", "proc", "--wait").returncode == 0
    assert "its replica has ended" in as_replica(first["proc"], "get", "workloads").stderr
    fabric.ctl("delete", "serviceaccount", "bot")
    assert "account was deleted" in as_replica(first["box"], "get", "workloads").stderr
    for log in ("agent-n1", fabric.coordinator_process("c1")):
        assert not any(token[-64:] in fabric.log_file(log).read_text() for token in first.values())
