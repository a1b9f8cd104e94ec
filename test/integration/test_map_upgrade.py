"""A batch of the last release across an upgrade, and that release's client with the new fabric."""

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


@pytest.mark.parametrize("merges", [False, True], ids=["results", "merge"])
def test_items_that_run_across_an_upgrade_have_their_results(tmp_path, monkeypatch, merges):
    require_containerd()
    old, new, node = LAST.programs(), Path(sys.executable).parent, AgentPlan("node", 1)
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    Path("job.sh").write_text(
        'until [ $1 = c -o -e "$CLOUDLESS_BATCH/go" ]; do sleep 0.1; done\ncat $1 settings.txt >$1.copy; rm $1'
    )
    Path("settings.txt").write_text("!")
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    for name in "abc":
        Path(name).write_text(name)
    command = (*(("--merge",) if merges else ("--results", "out")), "-j", "1", "--at-most-once", "--", "sh", "job.sh")

    with running_fabric(tmp_path / "fabric", tag="clmu", agents=[node], programs=old) as fabric:

        def run(programs, *arguments):
            environment = os.environ | {"CLOUDLESS_CONFIG": str(fabric.context_file)}
            words = [programs / "cloudlessctl", "map", *arguments]
            return subprocess.run(words, env=environment, capture_output=True, text=True, timeout=90).stderr

        run(old, "a", "b", "--detach", *command)
        (started,) = until(lambda: list(fabric.directory.glob("**/i*-*-*/pid")), timeout_s=120)
        fabric.programs = new
        fabric.stop_coordinator("c1")
        fabric.start_coordinator("c1")
        fabric.wait_coordinator("c1")
        fabric.stop("agent-node")
        fabric.start_agent(node)
        (started.parents[1] / "go").touch()
        until(lambda: "Succeeded" in fabric.ctl("get", "runs").stdout, timeout_s=120)
        assert "2 of 2 items done" in run(new, "a", "b", "--detach", *command)
        assert "1 of 1 item done" in run(old, "c", *command)
    copies = {str(each): each.read_text() for each in Path().glob("**/*.copy")}
    assert copies == {f"{name}.copy" if merges else f"out/{name}/{name}.copy": f"{name}!" for name in "abc"}
    assert [name for name in "abc" if Path(name).exists()] == ([] if merges else list("abc"))
