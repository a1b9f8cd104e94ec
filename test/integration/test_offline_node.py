"""A node without a coordinator, as real processes: which replicas it restarts after a reboot, and which it stops when
their leases expire. `test/unit/agent/supervisor/test_leases.py` checks the moment of the expiry, on virtual time."""

from __future__ import annotations

import contextlib
import os
import signal
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest

from cloudless.agent.state.journal import frame
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.processes import with_arguments
from cloudless.testing.fabric import running_fabric
from cloudless.testing.waiting import until

pytestmark = [pytest.mark.timeout(300), pytest.mark.xdist_group("offline-node")]

PLAN = AgentPlan("n1", 1, runtimes=("process",))
LEASE_S = 30  # an agent must start well within it, also on a busy machine
MANIFEST = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: {name}}}
spec:
  disruption: {{leaseDuration: {lease}}}
  termination: {{gracePeriod: 1s}}
  containers:
    - name: main
      process: ["/bin/sh", "-c", "trap 'exit 0' TERM; while :; do sleep 0.1; done", "{mark}"]
"""


class Device:
    """The node's programs, found by a word in their command line."""

    def __init__(self, fabric: LocalFabric) -> None:
        self.fabric = fabric
        self.marks = {name: f"offline-{name}-{uuid.uuid4().hex[:8]}" for name in ("day", "short")}

    def pids(self, name: str) -> list[int]:
        return [each.pid for each in with_arguments(lambda words: words[0] == "/bin/sh" and self.marks[name] in words)]

    def runs(self) -> list[str]:
        return [name for name in sorted(self.marks) if self.pids(name)]

    def wait_runs(self, *names: str, timeout_s: float) -> None:
        until(
            self.runs, lambda running: running == list(names), what=f"{names or 'nothing'} to run", timeout_s=timeout_s
        )

    def reboot(self) -> None:
        """Kills all of the device's processes at once, and restarts its agent."""
        self.fabric.kill("agent-n1")
        for name in self.marks:
            for pid in self.pids(name):
                with contextlib.suppress(ProcessLookupError):  # the pid may be that of a `sleep` that has exited
                    os.kill(pid, signal.SIGKILL)
        self.wait_runs(timeout_s=60)
        self.fabric.start_agent(PLAN)


@pytest.fixture
def fabric(tmp_path: Path) -> Iterator[LocalFabric]:
    with running_fabric(tmp_path, tag="tofflin", agents=[PLAN], with_containerd=False) as fabric:
        try:
            yield fabric
        finally:
            fabric.stop("agent-n1")
            fabric.purge_agent(PLAN)


def ready(fabric: LocalFabric) -> int:
    return sum(r["status"].get("phase") == "Ready" for r in fabric.get("replicas"))


def log_of(fabric: LocalFabric) -> str:
    return fabric.log_file("agent-n1").read_text()


def test_offline_node_obeys_its_leases_and_rejects_a_forged_journal(fabric: LocalFabric) -> None:
    device = Device(fabric)
    for name, lease in (("day", "24h"), ("short", f"{LEASE_S}s")):
        text = MANIFEST.format(name=name, lease=lease, mark=device.marks[name])
        fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "60s", stdin=text)
    assert device.runs() == ["day", "short"]
    journal = fabric.directory / "agents" / "n1" / "journal"
    fabric.wait_for((journal / "lease").exists, what="a renewal")

    # The device reboots while the coordinator is down. Both replicas are within their leases.
    fabric.kill_coordinator()
    device.reboot()
    device.wait_runs("day", "short", timeout_s=LEASE_S)
    device.wait_runs("day", timeout_s=LEASE_S * 1.5)
    assert '"event": "lease.expired"' in log_of(fabric)

    # After another reboot, a replica whose lease has expired is not started.
    device.reboot()
    device.wait_runs("day", timeout_s=60)

    # No replica of a tampered journal is started.
    fabric.kill("agent-n1")
    path = journal / "assignments"
    line, _, payload = path.read_bytes().partition(b"\n")
    forged = payload.replace(b"while", b"until")
    assert forged != payload
    path.write_bytes(frame(forged, fabric=line.split()[4].decode(), version=2))
    device.reboot()
    refused = '"reason": "AssignmentsAltered"'
    fabric.wait_for(lambda: refused in log_of(fabric), what="the agent to refuse it", timeout_s=60)
    fabric.wait_for(lambda: log_of(fabric).count('"event": "supervisor.ready"') >= 4, what="the agent", timeout_s=60)
    assert device.runs() == []

    # A coordinator returns, and all replicas start again.
    fabric.start_coordinator()
    device.wait_runs("day", "short", timeout_s=60)
    fabric.wait_for(lambda: ready(fabric) == 2, what="both to be ready", timeout_s=60)
    fabric.ctl("delete", "workload", "day", "short", "--wait")
    assert device.runs() == []
