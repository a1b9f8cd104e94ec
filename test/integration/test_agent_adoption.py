"""A real agent with real processes and a real coordinator. After a kill, it loses no replica and starts none twice."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from cloudless.agent import main as program
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.testing.fabric import running_fabric

pytestmark = pytest.mark.xdist_group("agent-adoption")

PLAN = AgentPlan("n1", 1, runtimes=("process",))
MANIFEST = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: count}
spec:
  type: service
  disruption: {offlineGrace: 2m}  # `auto` would replace the replica of a killed agent after 1.5 s
  replicas: 1
  containers:
    - name: count
      process: ["/bin/sh", "-c", "i=0; while :; do echo line $i; i=$((i+1)); sleep 0.051; done"]
"""


@pytest.fixture(scope="module")
def fabric(tmp_path_factory: pytest.TempPathFactory):
    directory = tmp_path_factory.mktemp("fabric")
    with running_fabric(directory, tag="tadopt", agents=[PLAN], with_containerd=False, in_process_ctl=True) as fabric:
        (directory / "count.yaml").write_text(MANIFEST)
        fabric.ctl("apply", "-f", str(directory / "count.yaml"), "--wait", "--timeout", "60s")
        yield fabric
        fabric.ctl("delete", "workload", "count", "--wait")


def replica(fabric: LocalFabric) -> dict:
    found = fabric.get("replicas")
    assert len(found) == 1
    return found[0]


def shells(fabric: LocalFabric) -> list[int]:
    """The workload's processes, found by command line. Excludes the shell's forks that have not yet executed
    `sleep`."""
    parents: dict[int, int] = {}
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit():
            try:
                words = (entry / "cmdline").read_bytes()
                parent = int((entry / "stat").read_text().rpartition(")")[2].split()[1])
            except OSError:
                continue
            if words.startswith(b"/bin/sh\0-c\0") and b"sleep 0.051" in words:
                parents[int(entry.name)] = parent
    return [pid for pid, parent in parents.items() if parent not in parents]


def lines(fabric: LocalFabric) -> list[int]:
    out = fabric.ctl("logs", replica(fabric)["id"]).stdout
    return [int(line.split()[1]) for line in out.splitlines()]


def test_restarted_agent_adopts_its_replica_without_a_gap_in_the_log(fabric: LocalFabric) -> None:
    before, pids = replica(fabric), shells(fabric)
    assert len(pids) == 1
    for _ in range(2):
        fabric.kill("agent-n1")
        time.sleep(0.5)  # output is written while no agent runs
        fabric.wait_for(lambda: not fabric.ready_nodes(), what="the node to be unready", timeout_s=60)
        fabric.start_agent(PLAN)
        fabric.wait_for(lambda: "n1" in fabric.ready_nodes(), what="the node", timeout_s=60, process="agent-n1")
    assert shells(fabric) == pids
    after = replica(fabric)
    assert after["id"] == before["id"]
    assert after["status"].get("restartCount", 0) == 0
    fabric.wait_for(lambda: len(lines(fabric)) > 20, what="twenty lines")
    numbers = lines(fabric)
    assert numbers == list(range(len(numbers)))


def test_terminated_agent_disconnects_gracefully_and_leaves_replicas_running(fabric: LocalFabric) -> None:
    pids = shells(fabric)
    fabric.stop("agent-n1")
    assert '"agent.stopped"' in fabric.log_file("agent-n1").read_text()
    assert shells(fabric) == pids
    fabric.wait_for(lambda: fabric.ready_nodes() == [], what="the node to be unready", timeout_s=60)
    fabric.start_agent(PLAN)
    fabric.wait_for(lambda: "n1" in fabric.ready_nodes(), what="the node", timeout_s=60, process="agent-n1")
    assert shells(fabric) == pids


def test_second_agent_on_the_same_data_directory_is_refused(fabric: LocalFabric, tmp_path: Path) -> None:
    import subprocess
    import sys

    data = fabric.directory / "agents" / "n1"
    done = subprocess.run(
        [Path(sys.executable).parent / "cloudless-agent", f"--data-dir={data}"], capture_output=True, text=True
    )
    assert done.returncode == program.EXIT_DIRECTORY_IN_USE
    assert "AlreadyRunning" in done.stderr
    token = tmp_path / "token"
    token.write_text("nonsense")
    done = subprocess.run(
        [Path(sys.executable).parent / "cloudless-agent", f"--data-dir={tmp_path / 'd'}", f"--join-token-file={token}"],
        capture_output=True,
        text=True,
    )
    assert done.returncode == program.EXIT_NOT_ADMITTED
    assert "cloudless-agent: Token" in done.stderr
    assert "Traceback" not in done.stderr


def test_a_crash_is_restarted_and_counted(fabric: LocalFabric) -> None:
    import os
    import signal

    os.kill(shells(fabric)[0], signal.SIGKILL)
    fabric.wait_for(lambda: replica(fabric)["status"].get("restartCount") == 1, what="the restart", timeout_s=60)
    fabric.wait_for(lambda: replica(fabric)["status"]["phase"] == "Ready", what="ready", timeout_s=60)
    container = replica(fabric)["status"]["containers"][0]
    assert (container["lastReason"], container["lastExitCode"]) == ("Error", 137)
