"""The log archive on a real fabric of two nodes, which both hold chunks."""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from cloudless.core.storage.bucket_access import GATEWAY_LABEL
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.testing.fabric import running_fabric

pytestmark = [pytest.mark.xdist_group("log-archive"), pytest.mark.timeout(400)]

WORKLOAD = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: %s}
spec:
  containers:
    - name: main
      process: ["/bin/sh", "-c", "%s"]
  placement: {nodeSelector: {node: %s}}
  termination: {gracePeriod: 1s}
"""
NOISE = "head -c 30000 /dev/urandom | base64"  # too much for the coordinators' tables


@pytest.fixture
def fabric(tmp_path: Path) -> Iterator[LocalFabric]:
    agents = [AgentPlan(name, index, runtimes=("process",)) for index, name in enumerate(("n1", "n2"), 1)]
    options = {"tag": "tlogs", "with_containerd": False, "in_process_ctl": True}
    with running_fabric(tmp_path, agents=agents, **options) as local:
        yield local


def start(fabric: LocalFabric, name: str, script: str, node: str) -> None:
    fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "60s", stdin=WORKLOAD % (name, script, node))


def archive(fabric: LocalFabric, *words: str) -> dict:
    return json.loads(fabric.ctl("log-archive", *words, "-o", "json").stdout)


def storage(fabric: LocalFabric) -> dict:
    return json.loads(fabric.ctl("storage", "status", "-o", "json").stdout)


def size(fabric: LocalFabric) -> int:
    return int(archive(fabric, "status").get("sizeBytes", 0))


def enable(fabric: LocalFabric, *options: str) -> None:
    assert archive(fabric, "enable", *options)["enabled"]
    online = lambda: [each for each in storage(fabric).get("holders", ()) if each["state"] == "Online"]  # noqa: E731
    fabric.wait_for(lambda: len(online()) == 2, what="both holders")


def test_lines_outlive_their_node_and_their_workload(fabric: LocalFabric) -> None:
    enable(fabric)
    start(fabric, "talk", f"echo first; {NOISE}; echo Last Words; exec sleep 600", "n2")
    (replica,) = (each["id"] for each in fabric.get("replicas"))
    fabric.ctl("apply", "-f", "-", stdin=WORKLOAD % ("mute", "exec sleep 600", "n2"))
    fabric.wait_for(
        lambda: all(each.get("nodeId") for each in fabric.get("replicas")) and len(fabric.get("replicas")) == 2,
        what="its node",
    )
    fabric.wait_for(lambda: size(fabric) > 30_000, what="the lines in the archive")
    whole = fabric.ctl("logs", replica).stdout
    assert fabric.ctl("logs", "workload/talk").stdout == whole, "the node and the archive have each line"
    assert "cloudless-logs" not in fabric.ctl("backup", "status", check=False).stdout

    fabric.kill("agent-n2")
    assert fabric.ctl("logs", "workload/talk").stdout == whole
    assert fabric.ctl("logs", replica, "--tail", "1").stdout == "Last Words\n"
    found = fabric.ctl("logs", "talk", "--grep", "last words", "--since", "1d", "-o", "json")
    (line,) = map(json.loads, found.stdout.splitlines())
    assert (line["replica"], line["node"], line["text"]) == (replica, "n2", "Last Words")
    assert "on node n2" in found.stderr
    assert fabric.ctl("logs", "talk", "--until", "1h").stdout == ""
    assert fabric.ctl("logs", "workload/mute", check=False).returncode != 0, "the archive has nothing in its place"

    fabric.ctl("delete", "workload", "talk")
    assert fabric.ctl("logs", "workload/talk", "--tail", "1").stdout == "Last Words\n"
    assert fabric.ctl("logs", "workload/other", check=False).returncode != 0


@pytest.mark.soak
def test_endless_output_stays_within_the_quota_and_spares_its_neighbour(fabric: LocalFabric, tmp_path: Path) -> None:
    enable(fabric, "--quota", "16Mi")
    start(fabric, "quiet", "while :; do date +%s.%N; sleep 1; done", "n2")
    start(fabric, "flood", "exec timeout 300 base64 /dev/urandom", "n2")
    fabric.ctl("label", "node", "n1", f"{GATEWAY_LABEL}=true")
    listing = ("bucket", "ls", "s3://cloudless-logs/default/flood/", "-n", "cloudless-system")
    fabric.wait_for(lambda: "zst" in fabric.ctl(*listing, check=False).stdout, what="a compaction", timeout_s=180)

    copy = tmp_path / "copy"
    fabric.ctl("bucket", "cp", "-r", "s3://cloudless-logs/default/flood", str(copy), "-n", "cloudless-system")
    plain = subprocess.run(["zstd", "-dc", *copy.rglob("*.zst")], capture_output=True, check=True).stdout
    assert {json.loads(line)["workload"] for line in plain.splitlines()} == {"flood"}

    fabric.kill("agent-n2")
    killed_s = time.time()
    last_s = lambda: float(fabric.ctl("logs", "workload/quiet", "--tail", "1").stdout)  # noqa: E731
    fabric.wait_for(lambda: killed_s - last_s() < 60, what="the last lines")
    print(f"lost: {killed_s - last_s():.1f} s; archive: {archive(fabric, 'status')}")
    assert size(fabric) < 8 * 2**20
    assert "not archived" in fabric.ctl("logs", "workload/flood", "--grep", "[cloudless").stdout
