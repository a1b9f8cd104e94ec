"""A workflow of job, form, AI, approval and HTTP steps on three coordinators and two nodes with containers."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_image
from cloudless.errors import CloudlessError
from cloudless.testing import waiting
from cloudless.testing.fabric import BOX, require_containerd, running_fabric
from cloudless.testing.network.web_server import Reply, web_server

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("workflow-survives"), pytest.mark.timeout(1200)]

COORDINATORS = ("c1", "c2", "c3")
PATIENCE_S = 240
# The job runs until the test opens its gate.
MANIFEST = """
apiVersion: cloudless.dev/v1
kind: Workflow
metadata: {name: report}
spec:
  steps:
    - name: load
      job:
        disruption: {offlineGrace: 1s}
        termination: {gracePeriod: 1s}
        containers:
          - name: main
            image: IMAGE
            command:
              - /bin/sh
              - -c
              - |
                echo "began $CLOUDLESS_STEP_KEY"
                until timeout 5 wget -q -O "$CLOUDLESS_OUTPUT" URL/gate 2>/dev/null; do sleep 0.3; done
            resources: {requests: {cpu: 10m, memory: 16Mi}}
    - name: note
      needs: [load]
      form: {schema: {type: object, required: [text], properties: {text: {type: string}}}}
    - name: summary
      needs: [note]
      ai:
        provider: mock
        prompt: "${{ steps.load.output.rows }} rows: ${{ steps.note.output.text }}"
        schema: {type: object, required: [mood], properties: {mood: {const: glad}}}
    - {name: review, needs: [summary], approval: {title: Publish}}
    - name: publish
      needs: [review]
      when: steps.review.output.approved
      retry: {maxRetries: 20, delay: 500ms, factor: 1}
      http:
        method: POST
        url: URL/report
        body:
          rows: ${{ steps.load.output.rows }}
          text: ${{ steps.note.output.text }}
          ai: ${{ steps.summary.output }}
"""


@pytest.fixture
def fabric(tmp_path: Path) -> Iterator[LocalFabric]:
    require_containerd()
    with running_fabric(
        tmp_path / "fabric",
        tag="clwfs",
        agents=[AgentPlan("n1", 1), AgentPlan("n2", 2)],
        coordinators=3,
        in_process_ctl=True,
    ) as local:
        build_image(tmp_path / "box.tar", BOX, cmd=["/bin/sh"])
        local.ctl("image", "import", str(tmp_path / "box.tar"))
        yield local


until = partial(waiting.until, timeout_s=PATIENCE_S, retry=(CloudlessError,))


def ctl(fabric: LocalFabric, *words: str, stdin: str | None = None) -> str:
    """A command that may be repeated, as a user would repeat it during an election."""
    return str(until(lambda: fabric.ctl(*words, stdin=stdin), what=" ".join(words)).stdout)


def history(fabric: LocalFabric, run: str) -> list[dict[str, Any]]:
    return list(json.loads(ctl(fabric, "workflow", "history", run, "-o", "json"))["items"])


def answer(fabric: LocalFabric, run: str, step: str, verb: str, *options: str) -> None:
    """The step's state says whether it is done: the answer to the command may be lost."""

    def done() -> bool:
        states = {each["id"]: each["state"] for each in fabric.get(run)[0]["steps"]}
        if states[step] == "waiting":
            fabric.ctl("task", verb, run, step, *options)
        assert not {"failed", "incident"} & set(states.values()), fabric.ctl("describe", run).stdout
        return states[step] == "succeeded"

    until(done, what=f"the task {step}")


@pytest.mark.soak
def test_runs_outlive_a_leader_a_node_all_coordinators_and_a_restore(fabric: LocalFabric, tmp_path: Path) -> None:
    with web_server(f"{fabric.subnet_prefix}.2.1") as web:  # on the bridge of the node that stays
        web.routes["/gate"] = lambda request: Reply(status=503)
        web.routes["/report"] = lambda request: Reply(body={"stored": request.json["text"]})
        ctl(fabric, "apply", "-f", "-", stdin=MANIFEST.replace("IMAGE", BOX).replace("URL", web.url))
        through_faults(fabric, web)
        through_restarts(fabric, tmp_path / "fabric.backup")
        reports = {each.headers["idempotency-key"]: each.json for each in web.to("/report")}
    assert list(reports.values()) == [{"rows": 42, "text": text, "ai": {"mood": "glad"}} for text in ("one", "two")]


def through_faults(fabric: LocalFabric, web: Any) -> None:
    """One `run --wait` follows the run to its end."""
    ctl(fabric, "cordon", "n2")
    start = ("run", "workflow/report", "--key", "one")
    run = ctl(fabric, *start, "-o", "name").strip()
    program = [sys.executable, "-m", "cloudless.ctl.main", *start, "--wait", "-o", "jsonpath={.output.body.stored}"]
    said = fabric.directory / "progress.txt"
    with said.open("w") as progress:
        environment = {**os.environ, "CLOUDLESS_CONFIG": str(fabric.context_file), "CLOUDLESS_REQUEST_TIMEOUT": "2m"}
        following = subprocess.Popen(program, env=environment, stdout=subprocess.PIPE, stderr=progress, text=True)
    try:
        began = until(lambda: fabric.ctl("logs", run, "load").stdout, what="the job to begin")
        until(said.read_text, lambda text: "load: running" in text, what="the command to follow the run")
        ctl(fabric, "uncordon", "n2")
        fabric.kill("agent-n1")
        leader = fabric.leader()
        fabric.kill_coordinator(leader)
        assert fabric.leader(timeout_s=PATIENCE_S) != leader
        fabric.start_coordinator(leader)
        if leader != "c1":  # the command asks the context's first coordinator, so that one must fail too
            fabric.wait_coordinator(leader, timeout_s=PATIENCE_S)
            fabric.kill_coordinator("c1")
            fabric.start_coordinator("c1")
        web.routes["/gate"] = lambda request: Reply(body={"rows": 42})
        answer(fabric, run, "note", "complete", "--set", "text=one")
        answer(fabric, run, "review", "approve")
        output, _ = following.communicate(timeout=PATIENCE_S)
    finally:
        following.kill()
        following.wait()
    assert (following.returncode, output) == (0, "one\n"), said.read_text()

    records = history(fabric, run)
    done = [each["step"] for each in records if each["type"] == "step.succeeded"]
    assert done == ["load", "note", "summary", "review", "publish"]
    attempts = [each for each in records if each["step"] == "load" and each["type"].startswith("attempt.")]
    errors = [each["detail"]["error"]["message"] for each in attempts if "error" in each["detail"]]
    assert "node n1 was lost; the attempt goes on if the node returns" in errors
    assert (attempts[-1]["type"], attempts[-1]["detail"]["info"]["node"]) == ("attempt.succeeded", "n2")
    assert ctl(fabric, "logs", run, "load").split()[:2] == began.split()[:2], "both attempts have one key"


def through_restarts(fabric: LocalFabric, backup: Path) -> None:
    start = ("run", "workflow/report", "--key", "two", "-o", "name")
    run = ctl(fabric, *start).strip()
    answer(fabric, run, "note", "complete", "--set", "text=two")
    ctl(fabric, "wait", run, "--for", "task")
    before = {name: history(fabric, name) for name in ctl(fabric, "get", "runs", "-o", "name").split()}
    assert len(before) == 2

    for name in COORDINATORS:
        fabric.kill_coordinator(name)
    for name in COORDINATORS:
        fabric.spawn_coordinator(name)
    assert {name: history(fabric, name) for name in before} == before
    ctl(fabric, "cluster", "backup", str(backup), "--force")

    until(lambda: all(fabric.status(name) for name in COORDINATORS), what="all coordinators to listen")
    address = fabric.address("c1")
    for name in COORDINATORS:
        fabric.kill_coordinator(name)
    fabric.ctl("cluster", "restore", str(backup), "--data-dir", str(fabric.coordinator_data("c4")))
    fabric.start_coordinator("c4", settings={"listen-api": address})
    assert {name: history(fabric, name) for name in before} == before
    assert ctl(fabric, *start).strip() == run, "its key is restored too"
    answer(fabric, run, "review", "approve")
    ctl(fabric, "wait", run)
    assert history(fabric, run)[: len(before[run])] == before[run]
