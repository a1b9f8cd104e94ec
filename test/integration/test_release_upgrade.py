"""A running fabric of the last release is upgraded one member at a time, under writes."""

from __future__ import annotations

import json
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import psutil
import pytest

from cloudless import __version__
from cloudless.api.v1 import control_pb2
from cloudless.client import Client
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import build_image
from cloudless.errors import CloudlessError, DeadlineExceeded, Unavailable
from cloudless.resources.configmap.model import ConfigMap
from cloudless.testing.fabric import BOX, require_containerd, running_fabric
from cloudless.testing.images.layered_image import write_image
from cloudless.testing.last_release import LAST

pytestmark = [pytest.mark.containerd, pytest.mark.timeout(900)]

NODES = [AgentPlan(f"n{number}", number, settings={"owner-share": "0.3"}) for number in (1, 2)]
WITH_VOLUME = "cloudless.local/with-volume:test"
SECONDS = "86413"  # tells this test's containers from all other processes
MANIFESTS = f"""
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: native}}
spec:
  replicas: 2
  disruption: {{offlineGrace: 5m}}
  containers:
    - {{name: main, image: "{WITH_VOLUME}", command: [sleep, "{SECONDS}"], resources: {{requests: {{cpu: 10m}}}}}}
---
apiVersion: cloudless.dev/v1
kind: Workflow
metadata: {{name: review}}
spec:
  steps:
    - {{name: ask, approval: {{title: "Day ${{{{ run.date }}}}?"}}}}
"""
COMPOSE = f"""
name: notes
services:
  app:
    image: "{BOX}"
    restart: always
    stop_grace_period: 0s
    command: sleep {SECONDS}
    volumes: ["state:/state", "./data:/data", /cache]
volumes: {{state: }}
"""


def resources(number):
    """One of each kind that can change without starting a container."""
    specs = {
        "Workload": {"replicas": 0, "containers": [{"name": "main", "image": f"{BOX}{number}"}]},
        "Service": {"workload": "churn", "ports": [{"port": 1 + number}]},
        "Ingress": {"rules": [{"host": f"h{number}.test", "service": "churn"}]},
        "Quota": {"hard": {"secrets": 1000 + number}},
        "Bucket": {"quota": f"{1 + number}Gi"},
    }
    named = [(kind, "churn", spec) for kind, spec in specs.items()]
    named.append(("ConfigMap", f"write-{number}", {"data": {"number": str(number)}}))
    return [
        {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
        for kind, name, spec in named
    ]


class Writer:
    """Writes in rounds until it is stopped. A round that a restart interrupts is repeated."""

    def __init__(self, client):
        self.client = client
        self.runs = []  # one for each acknowledged round
        self.turn = threading.Lock()
        self.stopped = threading.Event()

    def write(self):
        while not self.stopped.wait(0.1):
            number = len(self.runs)
            with self.turn:
                try:
                    self.client.apply(*resources(number))
                    self.client.secrets.put("churn", {"number": str(number)})
                    run = self.client.runs.start("review", key=f"round-{number}")
                    if number % 2:
                        self.client.runs.cancel(run.id)
                except (Unavailable, DeadlineExceeded):
                    continue
                self.runs.append(run.id)


@contextmanager
def writing(fabric, client):
    """Yields the writer, and a function that waits for more rounds and then for equal state hashes."""
    writer = Writer(client)

    def same_index():
        statuses = [fabric.status(name) for name in fabric.coordinators()]
        return len({each.applied_index for each in statuses}) == 1 and statuses

    def compare():
        wanted = len(writer.runs) + 2
        fabric.wait_for(lambda: len(writer.runs) >= wanted or (job.done() and job.result()), what="more writes")
        with writer.turn:
            statuses = fabric.wait_for(same_index, what="one applied index", retry=(CloudlessError,))
        assert len({each.state_hash for each in statuses}) == 1, {each.version: each.state_hash for each in statuses}
        assert statuses[0].state_hash

    with ThreadPoolExecutor(1) as pool:
        job = pool.submit(writer.write)
        try:
            yield writer, compare
        finally:
            writer.stopped.set()
            job.result()


def containers():
    return {each.pid for each in psutil.process_iter(["cmdline"]) if each.info["cmdline"] == ["sleep", SECONDS]}


def replicas(fabric):
    return {each["id"]: each["status"].get("restartCount", 0) for each in fabric.get("replicas")}


def lead(fabric, name):
    def leads():
        return fabric.leader() == name or not fabric.ctl("cluster", "transfer-leader", name)

    fabric.wait_for(leads, what=f"{name} to lead", retry=(CloudlessError,))


def version_findings(fabric):
    findings = json.loads(fabric.ctl("doctor", "-o", "json", check=False).stdout)
    return " ".join(json.dumps(each) for each in findings if "version skew" in json.dumps(each))


def test_the_version_is_newer_than_the_last_release():
    assert [int(part) for part in __version__.split(".")[:3]] > [int(part) for part in LAST.version.split(".")]


def test_an_upgrade_under_writes_restarts_no_container_and_ends_with_equal_hashes(tmp_path):
    require_containerd()
    new, old = Path(sys.executable).parent, LAST.programs()
    files = {"manifests.yaml": MANIFESTS, "notes/compose.yaml": COMPOSE, "notes/data/db": "uploaded\n"}
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    build_image(tmp_path / "box.tar", BOX, cmd=["/bin/sh"])
    write_image(tmp_path / "volume.tar", WITH_VOLUME, config={"Volumes": {"/rows": {}}})
    applied = [
        ("apply", "-f", str(tmp_path / name), "--wait", "--timeout", "180s") for name in ("manifests.yaml", "notes")
    ]
    in_app = ("exec", "workload/app", "--", "sh", "-c")

    with (
        running_fabric(
            tmp_path / "fabric",
            tag="clupgr",
            agents=NODES,
            coordinators=3,
            coordinator_settings={"store-snapshot-entries": "50"},
            programs=old,
        ) as fabric,
        Client.from_context(config_file=fabric.context_file) as client,
    ):
        assert fabric.status().version.startswith(f"{LAST.version}+")
        for archive in ("box.tar", "volume.tar"):
            fabric.ctl("image", "import", str(tmp_path / archive))
        for command in applied:
            fabric.ctl(*command)
        fabric.ctl(*in_app, "for f in /state/db /data/db /cache/db /own; do echo written >> $f; done")
        pids, before = containers(), replicas(fabric)
        assert len(pids) == 3

        fabric.programs, fabric.in_process = new, True
        with writing(fabric, client) as (writer, compare_hashes):
            compare_hashes()
            for name in ("c3", "c2", "c1"):
                fabric.stop_coordinator(name)
                fabric.start_coordinator(name)
                fabric.wait_coordinator(name)
                compare_hashes()
                lead(fabric, name)  # so that older members apply what the newer controllers propose
                compare_hashes()
                if name == "c3":
                    assert "c1" in version_findings(fabric)
            members = fabric.call("ClusterService", "ListCoordinators", control_pb2.ListCoordinatorsRequest())
            assert [each.schema for each in members.coordinators] == [SCHEMA] * 3
            assert "n1" in version_findings(fabric)

            for plan in NODES:
                fabric.stop(f"agent-{plan.name}")
                fabric.start_agent(plan)

                def upgraded(name=plan.name):
                    node = client.nodes.get(name)
                    return node.device.agent_version.startswith(__version__) and name in fabric.ready_nodes()

                fabric.wait_for(upgraded, what=f"{plan.name} to return", process=f"agent-{plan.name}")
                compare_hashes()
            for command in applied:
                fabric.ctl(*command)
            fabric.ctl("compose", "-f", str(tmp_path / "notes/compose.yaml"), "up", "-d")
            assert [each["metadata"]["name"] for each in fabric.get("apps")] == ["notes"]
            compare_hashes()

        assert (containers(), replicas(fabric)) == (pids, before)
        assert fabric.ctl(*in_app, "cat /state/db /data/db /cache/db").stdout == "written\nuploaded\nwritten\nwritten\n"
        stored = {each.metadata.name for each in client.resources(ConfigMap).list()}
        assert {f"write-{number}" for number in range(len(writer.runs))} <= stored
        assert [client.runs.get(each).id for each in writer.runs] == sorted(set(writer.runs))
        # The first run was started by the older release.
        client.tasks.approve(client.tasks.get(writer.runs[0]))
        client.runs.wait(writer.runs[0], timeout_s=60)
        assert "n1" not in version_findings(fabric)
        fabric.programs, fabric.in_process = old, False
        assert replicas(fabric) == before, "the released cloudlessctl still works"

        fabric.programs, fabric.in_process = new, True
        fabric.ctl("compose", "-f", str(tmp_path / "notes/compose.yaml"), "restart")
        assert fabric.ctl(*in_app, "cat /own").stdout == "written\n", "the earlier release made this container"
