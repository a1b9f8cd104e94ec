"""A real agent that is lent only while its host is idle, in a fabric of this release or the last."""

import json
import os
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from cloudless.dev.fabric import AgentPlan
from cloudless.testing.fabric import running_fabric
from cloudless.testing.last_release import LAST
from cloudless.testing.waiting import until

NEW = Path(sys.executable).parent


@pytest.fixture
def report(tmp_path):
    """The host's report, which a thread keeps replacing."""
    content, ended = {"version": 1, "power": "mains", "idleSeconds": 900}, threading.Event()

    def replace():
        while not ended.wait(0.5):
            (tmp_path / "report.new").write_text(json.dumps(content))
            (tmp_path / "report.new").replace(tmp_path / "report.json")

    writer = threading.Thread(target=replace)
    writer.start()
    yield content
    ended.set()
    writer.join()


@pytest.mark.parametrize("release", ["this", pytest.param("last", marks=pytest.mark.soak)])
def test_an_item_is_frozen_while_the_owner_is_back_and_keeps_the_host_awake_otherwise(tmp_path, report, release):
    programs, keep_awake = NEW if release == "this" else LAST.programs(), tmp_path / "keep-awake"
    settings = {"host-report-file": str(tmp_path / "report.json"), "owner-idle": "10m", "owner-when-hot": "continue"}
    node = AgentPlan("guest", 1, runtimes=("process",), settings=settings)
    (tmp_path / "project").mkdir()
    (tmp_path / "project/a").touch()
    with running_fabric(tmp_path / "fabric", tag="clor", agents=[], with_containerd=False, programs=programs) as fabric:
        fabric.programs = NEW
        fabric.start_agent(node)
        fabric.programs = programs

        def owner(*words):
            command = [NEW / "cloudless-agent", "owner", *words, f"--data-dir={fabric.directory}/agents/guest"]
            return subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout

        def described():
            return fabric.ctl("describe", "node", "guest", check=False).stdout

        until(lambda: "guest" in fabric.ready_nodes() and "NotAccepting" not in described())
        assert "stays awake while batch work runs" in owner("show")
        assert not keep_awake.exists()
        item = (
            ': {}; touch "$CLOUDLESS_BATCH/started"; until [ -e "$CLOUDLESS_BATCH/go" ]; do sleep 0.1; done; echo done'
        )
        with (tmp_path / "said").open("w") as said:
            batch = subprocess.Popen(
                [programs / "cloudlessctl", "map", "a", "--", item],
                env=os.environ | {"CLOUDLESS_CONFIG": str(fabric.context_file)},
                cwd=tmp_path / "project",
                stdout=said,
                stderr=said,
            )
        try:
            (started,) = until(lambda: list(fabric.directory.glob("agents/guest/**/started")))
            until(keep_awake.exists)
            report["idleSeconds"] = 0
            until(lambda: "Frozen" in owner("status") and not keep_awake.exists())
            started.with_name("go").touch()
            assert "InUse: the device works once nobody has used it for 10m" in owner("status")
            until(lambda: "no: InUse" in described())
            until(lambda: "its owner's terms pause it (InUse" in (tmp_path / "said").read_text())
            assert batch.poll() is None
            report["idleSeconds"] = 600
            assert batch.wait(60) == 0
            until(lambda: not keep_awake.exists())
        finally:
            print((tmp_path / "said").read_text())
            batch.kill()
            batch.wait()
            fabric.stop("agent-guest")
            fabric.purge_agent(node)
