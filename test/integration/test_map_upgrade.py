"""The results of the last release's batches across an upgrade."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from cloudless.dev.fabric import AgentPlan
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.last_release import LAST
from cloudless.testing.waiting import until

pytestmark = [pytest.mark.containerd, pytest.mark.soak, pytest.mark.timeout(600)]


def test_results_of_the_last_release_count_after_an_upgrade(tmp_path, monkeypatch):
    require_containerd()
    old, new, node = LAST.programs(), Path(sys.executable).parent, AgentPlan("node", 1)
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    Path("job.sh").write_text("cat $1 settings >$1.copy")
    Path("settings").write_text("!")
    for name in "abc":
        Path(name).write_text(name)
    stored, merged = ("--results", "out", "--", "sh", "job.sh"), ("--merge", "--", "cp", "{}", "{}.merged")

    with running_fabric(tmp_path / "fabric", tag="clmu", agents=[node], programs=old) as fabric:

        def run(programs, *arguments):
            environment = os.environ | {"CLOUDLESS_CONFIG": str(fabric.context_file)}
            words = [programs / "cloudlessctl", "map", *arguments]
            return subprocess.run(words, env=environment, capture_output=True, text=True, timeout=90).stderr

        assert "1 of 1 items done" in run(old, "a", *stored)
        assert "1 of 1 items done" in run(old, "a", *merged)
        run(old, "b", "--detach", *stored)
        until(lambda: "Succeeded" in fabric.ctl("get", "runs").stdout, timeout_s=120)
        fabric.programs = new
        fabric.stop_coordinator("c1")
        fabric.start_coordinator("c1")
        fabric.wait_coordinator("c1")
        fabric.stop("agent-node")
        fabric.start_agent(node)
        for command in (stored, merged):
            assert "1 had a result already" in run(new, *"abc", *command)
    assert [Path("out", name, f"{name}.copy").read_text() for name in "abc"] == ["a!", "b!", "c!"]
    assert [Path(f"{name}.merged").read_text() for name in "abc"] == list("abc")
