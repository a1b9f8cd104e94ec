"""Real processes with default lifetimes across weeks and months, which libfaketime adds to their wall clocks."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.processes import with_arguments
from cloudless.testing.addresses import free_port
from cloudless.testing.missing import missing

pytestmark = [pytest.mark.soak, pytest.mark.timeout(900)]

SERVER, LAPTOP = AgentPlan("server", 1, runtimes=("process",)), AgentPlan("laptop", 2, runtimes=("process",))
MANIFEST = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: only}}
spec:
  placement: {{nodeSelector: {{node: server}}}}
  containers:
    - name: main
      process: ["/bin/sh", "-c", "while :; do sleep 0.2; done", "{mark}"]
"""


class ShiftedFabric(LocalFabric):
    """Processes that start from now on have a wall clock that is `days` ahead."""

    days = 0

    def popen(self, argv: Sequence[str], **options: Any) -> subprocess.Popen[Any]:
        library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None) or missing("libfaketime")
        if self.days:
            shift = {"LD_PRELOAD": str(library), "FAKETIME": f"+{self.days}d", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
            options["env"] = {**options.get("env", os.environ), **shift}
        return subprocess.Popen(argv, **options)

    def _new_port(self) -> int:
        return free_port()


def pids(mark: str) -> list[int]:
    return [each.pid for each in with_arguments(lambda words: words[0] == "/bin/sh" and mark in words)]


def test_a_week_without_coordinators_and_90_days_away_need_no_admin(tmp_path: Path) -> None:
    fabric, mark = ShiftedFabric(tmp_path, tag="tabsent"), f"{tmp_path}/only"

    def power_off() -> None:
        for name in list(fabric.started()):
            fabric.kill(name)
        for pid in pids(mark):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        fabric.wait_for(lambda: not pids(mark), what="the replica to die")

    def wait_connected(*plans: AgentPlan) -> None:
        def connected() -> bool:
            listed = fabric.ctl("get", "nodes", "-o", "json", check=False).stdout or '{"items": []}'
            names = {each["node"]["id"] for each in json.loads(listed)["items"] if int(each["heartbeatAgeMs"]) >= 0}
            return names == {plan.name for plan in plans}

        fabric.wait_for(connected, what=f"sessions on day {fabric.days}", timeout_s=240, poll_s=3)

    try:
        fabric.start_coordinators(3)
        for plan in (SERVER, LAPTOP):
            fabric.start_agent(plan)
        wait_connected(SERVER, LAPTOP)
        for plan in (SERVER, LAPTOP):
            (tmp_path / "agents" / plan.name / "join.token").unlink()  # as the installer does
        fabric.ctl("node", "label", "server", "node=server")
        fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "120s", stdin=MANIFEST.format(mark=mark))
        power_off()

        fabric.days = 7  # the server boots while all coordinators are still off
        fabric.start_agent(SERVER)
        (running,) = fabric.wait_for(lambda: pids(mark), what="the replica to start from the journal")
        for coordinator in ("c1", "c2"):
            fabric.start_coordinator(coordinator)
        wait_connected(SERVER)
        assert running in pids(mark)
        power_off()

        fabric.days = 97  # the admin's context has expired too, and the quorum needs the member that was off longest
        for coordinator in ("c1", "c3"):
            fabric.start_coordinator(coordinator)
        fabric.days = 0  # the laptop's clock stood still
        fabric.start_agent(LAPTOP)
        fabric.days = 1000  # the server's is far ahead
        fabric.start_agent(SERVER)
        fabric.days = 97
        wait_connected(SERVER, LAPTOP)
        fabric.wait_for(lambda: pids(mark), what="the replica to run again")
        returns = fabric.ctl("events", "-A", "--type", "security.readmitted").stdout
        assert [returns.count(each) for each in ("node/server", "node/laptop", "user/admin")] == [2, 1, 1]
        events = fabric.ctl("events", "-A", "--type", "security.").stdout
        assert "approval_needed" not in events
        assert "identity_conflict" not in events
    finally:
        fabric.days = 0
        power_off()
        for plan in (SERVER, LAPTOP):
            fabric.purge_agent(plan)
