"""A version that cannot start takes nothing from the one that runs in its place."""

import random
from dataclasses import replace

import pytest

from cloudless.testing.changes.entry_points import compose_up
from cloudless.testing.changes.project import Form, Project
from cloudless.testing.changes.simulated import SimulatedStage
from cloudless.testing.changes.source import Source
from cloudless.testing.changes.stage import DB, WEB
from cloudless.testing.sim.persistent import volume_tasks
from cloudless.testing.sim.served.fabric import served_fabric

FIRST = Source(without="/large")


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.setattr(volume_tasks, "_FAILURES", 0.0)
    with served_fabric(0, tmp_path) as fabric:
        project = Project(SimulatedStage(fabric), tmp_path / "user", random.Random(0), Form.COMPOSE, print)
        with project.stack:
            yield project


def deploy(project, **changes):
    project.save(replace(FIRST, **changes))
    return compose_up(project, "--erase-data")  # a renamed service leaves its anonymous volume


def serving(project):
    project.stage.pause(30)
    return {each.role: each.workload for each in project.stage.containers()}


def test_it_starts_again_although_a_file_has_left_its_bind_mount(project):
    assert deploy(project).ok
    (project.home / "small/a").unlink()
    assert not deploy(project, memory_mib=2**20).ok
    assert project.compose("stop").ok
    project.compose("start")
    assert serving(project).keys() == {DB, WEB}


def test_a_renamed_service_stays_if_its_successor_would_wait_for_a_workload_that_cannot_start(project):
    assert deploy(project).ok
    assert "stays at its revision" in deploy(project, web="front", memory_mib=2**20).said
    assert serving(project) == {DB: "shop-db", WEB: "shop-web"}


def test_a_renamed_service_stays_if_its_successor_has_volumes_on_two_nodes(project):
    assert deploy(project, web="front").ok
    assert deploy(project).ok
    (other,) = set(project.stage.nodes) - {project.volumes()["shop-named"].status.node_id}
    assert project.ctl("volume", "move", "shop-named", "--to", other).ok
    assert "run `cloudlessctl volume move" in deploy(project, web="front").said
    assert serving(project) == {DB: "shop-db", WEB: "shop-web"}


def test_a_domain_stays_with_an_orphan_whose_successor_cannot_start(project):
    text = "name: shop\nservices:\n  web: {image: 'registry.test/web:1', restart: always, expose: [80]%s}\n"
    project.stage.publish(WEB, "1", 1)
    file = project.home / "site.yaml"
    file.write_text(text % "")
    assert project.ctl("compose", "-f", str(file), "up", "-d").ok
    assert project.ctl("domain", "add", "shop", "a.example", "--anyone", "--no-wait").ok
    file.write_text((text % ", mem_reservation: 900G").replace("  web:", "  site:"))
    assert "stays at its revision" in project.ctl("compose", "-f", str(file), "up", "-d").said
    assert "shop-web" in project.ctl("exposure", "-o", "json").said


RELABELLED = """apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: LABEL}}
  template:
    metadata: {labels: {app: LABEL}}
    spec: {containers: [{name: a, image: 'registry.test/web:1', resources: {requests: {memory: MEMORY}}}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: LABEL}, ports: [{port: 80}]}
"""


@pytest.mark.parametrize(
    ("words", "said"), [(["app", "apply", "shop"], "stays at its revision"), (["apply"], "stops reaching")]
)
def test_a_selector_does_not_leave_it_in_silence_for_a_version_that_cannot_start(project, words, said):
    project.stage.publish(WEB, "1", 1)
    file = project.home / "site.yaml"
    file.write_text(RELABELLED.replace("LABEL", "one").replace("MEMORY", "16Mi"))
    assert project.ctl(*words, "-f", str(file)).ok
    project.stage.pause(30)
    file.write_text(RELABELLED.replace("LABEL", "two").replace("MEMORY", "900Gi"))
    assert said in project.ctl(*words, "-f", str(file)).said
