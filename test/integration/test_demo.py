"""The README's demo starts, runs a Helm chart and a workflow from the Python builder, and is removed completely."""

import os
import shutil
from pathlib import Path

import psutil
import pytest

from cloudless.client import WorkflowBuilder
from cloudless.dev import demo
from cloudless.dev.fabric import LocalFabric
from cloudless.testing.fabric import require_containerd
from cloudless.testing.missing import missing

pytestmark = pytest.mark.containerd

DEPLOYMENT = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: "{{ .Release.Name }}"}
spec:
  selector: {matchLabels: {app: greeter}}
  template:
    metadata: {labels: {app: greeter}}
    spec:
      containers:
        - name: main
          image: cloudless.local/web:demo
          env: [{name: GREETING, value: "{{ .Values.greeting }}"}]
"""


@pytest.fixture
def private_demo(tmp_path, monkeypatch):
    """It has its own directory and cgroups, so a demo that the developer has started keeps running."""
    require_containerd()
    monkeypatch.setattr(demo, "DIRECTORY", tmp_path / "demo")
    monkeypatch.setattr(demo, "TARGETS", tmp_path / "demo/targets.json")
    monkeypatch.setattr(demo, "LocalFabric", lambda path, **given: LocalFabric(path, **given | {"tag": "cldt"}))
    yield
    demo.down()


@pytest.fixture
def chart(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", f"{os.environ['PATH']}:{Path(__file__).parents[2]}/build/helm/bin")
    if shutil.which("helm") is None:
        missing("helm is not installed; run scripts/setup --dev --system")
    (tmp_path / "chart/templates").mkdir(parents=True)
    (tmp_path / "chart/Chart.yaml").write_text("{apiVersion: v2, name: greeter, version: 1.0.0}")
    (tmp_path / "chart/templates/deployment.yaml").write_text(DEPLOYMENT)
    return tmp_path / "chart"


def test_the_demo_serves_pages_runs_a_chart_and_a_workflow_and_leaves_nothing(private_demo, chart, capsys):
    assert demo.up(coordinators=1) == 0
    assert capsys.readouterr().out.count("says: It runs.") == 3
    ctl = demo.fabric().ctl

    ctl("app", "apply", "greeter", "--chart", str(chart), "--set", "greeting=hello", "--wait")
    assert ctl("exec", "workload/greeter", "--", "sh", "-c", "echo $GREETING").stdout == "hello\n"

    flow = WorkflowBuilder("answer")
    flow.job("write", demo.IMAGE, ["sh", "-c", """echo '{"n": 42}' >"$CLOUDLESS_OUTPUT" """])
    ctl("apply", "-f", "-", stdin=flow.to_yaml())
    assert ctl("run", "workflow/answer", "--wait", "-o", "jsonpath={.output.n}").stdout.strip() == "42"

    assert demo.down() == 0
    assert not demo.DIRECTORY.exists()
    commands = (" ".join(process.info["cmdline"] or ()) for process in psutil.process_iter(["cmdline"]))
    assert [command for command in commands if str(demo.DIRECTORY) in command] == []
