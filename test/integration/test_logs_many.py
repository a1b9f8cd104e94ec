"""Logs and usage of many replicas: ordering, unreachable nodes, failovers, and a hundred concurrent readers."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from cloudless import contexts
from cloudless.api.v1 import control_pb2, control_pb2_grpc
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.identity.channel import open_sync_channel
from cloudless.testing import fork_server
from cloudless.testing.ctl import here, items

pytestmark = [pytest.mark.xdist_group("inside"), pytest.mark.timeout(240)]

SECOND = AgentPlan("n2", 2, runtimes=("process",))
COUNT = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: count, labels: {app: count}}
spec:
  disruption: {offlineGrace: 2m}  # `auto` would replace the replica of a killed agent after 1.5 s
  replicas: 2
  containers:
    - {name: main, process: ["/bin/sh", "-c", "i=0; while :; do echo line $i; i=$((i+1)); sleep 0.1; done"]}
  placement: {spread: [{topologyKey: node, maxSkew: 1}]}
  termination: {gracePeriod: 1s}
"""
ONCE_MORE = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: again}
spec:
  containers:
    - name: main
      process: ["/bin/sh", "-c",
        "if [ -e /tmp/ran ]; then echo second; sleep 100000; fi; touch /tmp/ran; echo first; echo last words; exit 3"]
  placement: {nodeSelector: {node: n1}}
  termination: {gracePeriod: 1s}
"""


@pytest.fixture(scope="module")
def fabric(inside_fabric: LocalFabric) -> Iterator[LocalFabric]:
    fabric = inside_fabric
    for name, text in (("count", COUNT), ("again", ONCE_MORE)):
        (fabric.directory / f"{name}.yaml").write_text(text)
    here(fabric, "apply", "-f", str(fabric.directory / "count.yaml"), "--wait", "--timeout", "60s")
    yield fabric
    for name in ("count", "again"):
        here(fabric, "delete", "workload", name, "--wait", check=False)


def replicas(fabric: LocalFabric, workload: str = "count") -> list[dict[str, Any]]:
    return [each for each in items(fabric, "replicas") if each["workload"] == workload]


class Running:
    """A long-running `cloudlessctl`, and its output lines."""

    def __init__(self, fabric: LocalFabric, *arguments: str) -> None:
        self.process = fork_server.popen(
            [str(Path(sys.executable).parent / "cloudlessctl"), *arguments],
            env={**os.environ, "CLOUDLESS_CONFIG": str(fabric.context_file), "NO_COLOR": "1"},
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        self.lines: list[str] = []
        self._more = threading.Condition()
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        assert self.process.stdout is not None
        for line in self.process.stdout:
            with self._more:
                self.lines.append(line.rstrip("\n"))
                self._more.notify_all()

    def wait(self, count: int, *, timeout_s: float = 60.0) -> list[str]:
        with self._more:
            assert self._more.wait_for(lambda: len(self.lines) >= count, timeout_s), self.lines[-3:]
            return list(self.lines)

    def stop(self) -> str:
        self.process.terminate()
        self.process.wait(60)
        assert self.process.stderr is not None
        return self.process.stderr.read()


def test_logs_of_all_replicas_are_ordered_by_timestamp(fabric: LocalFabric) -> None:
    ids = [each["id"] for each in replicas(fabric)]
    fabric.wait_for(
        lambda: all(here(fabric, "logs", each).stdout.count("\n") >= 15 for each in ids),
        what="lines",
        timeout_s=60,
    )
    out = here(fabric, "logs", "workload/count", "--timestamps", "--tail", "15").stdout.splitlines()
    names = {line.split("]")[0][1:] for line in out}
    assert names == {each["id"] for each in replicas(fabric)}
    times = [line.split("] ")[1].split()[0] for line in out]
    assert len(out) == 30
    assert times == sorted(times)
    first = replicas(fabric)[0]["id"]
    together = here(fabric, "logs", first, "--all-replicas", "--all-containers", "--tail", "1").stdout
    assert sorted(line.split("] ")[0] for line in together.splitlines()) == sorted(f"[{name} main" for name in names)


def test_top_of_nodes_and_replicas(fabric: LocalFabric) -> None:
    rows = json.loads(here(fabric, "top", "replicas", "-o", "json", "--sort-by", "memory").stdout)["items"]
    assert {row["name"] for row in rows} >= {each["id"] for each in replicas(fabric)}
    assert all(row["memoryBytes"] > 100_000 and row["pids"] >= 1 for row in rows)
    assert [row["memoryBytes"] for row in rows] == sorted((row["memoryBytes"] for row in rows), reverse=True)
    one = here(fabric, "top", "replicas", rows[0]["name"], "--containers", "--no-headers").stdout.split()
    assert one[:3] == [rows[0]["name"], "main", rows[0]["node"]]
    nodes = json.loads(here(fabric, "top", "nodes", "-o", "json").stdout)["items"]
    assert [node["name"] for node in nodes] == ["n1", "n2"]
    assert all(0 < node["memoryBytes"] <= node["memoryCapacityBytes"] for node in nodes)
    assert here(fabric, "top", "node", check=False).returncode == 2


def test_logs_of_previous_attempts_and_deleted_replicas(fabric: LocalFabric) -> None:
    here(fabric, "apply", "-f", str(fabric.directory / "again.yaml"))
    restarted = fabric.wait_for(
        lambda: next((r for r in replicas(fabric, "again") if r["status"].get("restartCount")), None),
        what="a restart",
        timeout_s=60,
    )
    fabric.wait_for(
        lambda: here(fabric, "logs", "again").stdout == "first\nlast words\nsecond\n",
        what="its log",
        timeout_s=60,
    )
    assert here(fabric, "logs", "-p", restarted["id"]).stdout == "first\nlast words\n"
    assert here(fabric, "logs", "-p", restarted["id"], "--tail", "1").stdout == "last words\n"
    none = here(fabric, "logs", "-p", replicas(fabric)[0]["id"], check=False)
    assert (none.returncode, "there is no previous run" in none.stderr) == (1, True), none.stderr
    here(fabric, "delete", "workload", "again", "--wait")
    assert here(fabric, "get", "replica", restarted["id"], check=False).returncode == 3
    assert here(fabric, "logs", restarted["id"]).stdout == "first\nlast words\nsecond\n"
    assert here(fabric, "logs", "-f", "-p", restarted["id"], check=False).returncode == 2
    other = here(fabric, "logs", restarted["id"], "-n", "other", check=False)
    assert (other.returncode, other.stdout) == (3, ""), "logs of another namespace are not accessible"


def test_attach_shows_only_new_output(fabric: LocalFabric) -> None:
    before = len(here(fabric, "logs", replicas(fabric)[0]["id"]).stdout.splitlines())
    attached = Running(fabric, "attach", replicas(fabric)[0]["id"])
    try:
        lines = attached.wait(5)
    finally:
        said = attached.stop()
    numbers = [int(line.split()[1]) for line in lines]
    assert numbers == list(range(numbers[0], numbers[0] + len(numbers)))
    assert numbers[0] >= before - 1
    assert "input is closed" in said
    refused = here(fabric, "attach", "-it", "count", check=False)
    assert (refused.returncode, "exec -it count -- sh" in refused.stderr) == (2, True), refused.stderr


def test_a_hundred_follow_at_once(fabric: LocalFabric) -> None:
    """All use one connection, are served at the same time, and see the same lines."""
    replica = replicas(fabric)[0]
    credentials = contexts.load(fabric.context_file).get().credentials()
    all_served = threading.Barrier(100, timeout=50)
    seen: list[bytes] = []
    lock = threading.Lock()
    with open_sync_channel(fabric.address("c2"), credentials) as channel:
        stub = control_pb2_grpc.WorkloadServiceStub(channel)
        request = control_pb2.LogsRequest(namespace="default", replica_id=replica["id"], follow=True, tail_lines=3)

        def follow() -> None:
            call, data = stub.Logs(request), b""
            for message in call:
                data += message.data
                if data.count(b"\n") >= 8:
                    break
            all_served.wait()  # no stream ends, so none can have waited for another
            call.cancel()
            with lock:
                seen.append(data)

        threads = [threading.Thread(target=follow) for _ in range(100)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join(60)
    assert len(seen) == 100
    for data in seen:
        numbers = [int(line.split()[1]) for line in data.decode().splitlines()]
        assert numbers == list(range(numbers[0], numbers[0] + len(numbers)))


def test_following_goes_on_over_a_failover_without_a_gap(fabric: LocalFabric) -> None:
    following = Running(fabric, "logs", "-f", "workload/count", "--tail", "2")
    try:
        shown = len(following.wait(10))
        for coordinator in ("c1", "c2"):  # one of them may be ctl's, the node's, or the leader
            fabric.kill_coordinator(coordinator)
            shown = len(following.wait(shown + 40, timeout_s=60))
            fabric.start_coordinator(coordinator)
            fabric.wait_coordinator(coordinator)
        lines = following.wait(shown + 20)
    finally:
        said = following.stop()
    for replica in replicas(fabric):
        numbers = [int(line.split()[-1]) for line in lines if line.startswith(f"[{replica['id']}] ")]
        assert numbers == list(range(numbers[0], numbers[0] + len(numbers))), said
    assert said == ""


def test_unreachable_node_is_named_and_other_logs_are_shown(fabric: LocalFabric) -> None:
    there, away = sorted(replicas(fabric), key=lambda each: each["nodeId"])
    assert (there["nodeId"], away["nodeId"]) == ("n1", "n2")
    fabric.kill("agent-n2")
    try:
        fabric.wait_for(lambda: fabric.ready_nodes() == ["n1"], what="n2 to be away", timeout_s=60)
        logs = here(fabric, "logs", "-l", "app=count", "--tail", "3", check=False)
        assert logs.returncode != 0
        assert f"logs of {away['id']} on node n2" in logs.stderr
        assert "is incomplete" in logs.stderr
        assert len([line for line in logs.stdout.splitlines() if line.startswith(f"[{there['id']}] ")]) == 3
        top = here(fabric, "top", "replicas", check=False)
        assert (top.returncode, "node/n2" in top.stderr) == (1, True), top.stderr
        assert there["id"] in top.stdout
        nodes = here(fabric, "top", "nodes", check=False)
        assert (nodes.returncode, "node/n2 is not connected" in nodes.stderr) == (1, True), nodes.stderr
        assert nodes.stdout.splitlines()[1].startswith("n1 ")
    finally:
        fabric.start_agent(SECOND)
        fabric.wait_for(lambda: fabric.ready_nodes() == ["n1", "n2"], what="n2", timeout_s=60)
