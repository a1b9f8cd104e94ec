"""An image that has failed does not come back from a node's cache, and its risk to the data is reported."""

import random

import pytest

from cloudless.testing.changes import entry_points
from cloudless.testing.changes.project import Form, Project
from cloudless.testing.changes.simulated import SimulatedStage
from cloudless.testing.changes.source import Source
from cloudless.testing.changes.stage import DB
from cloudless.testing.sim.persistent import volume_tasks
from cloudless.testing.sim.served.fabric import served_fabric


@pytest.fixture
def project(tmp_path):
    """Version 1 runs, and its tag has moved to one that breaks."""
    with served_fabric(0, tmp_path) as fabric:
        project = Project(SimulatedStage(fabric), tmp_path / "user", random.Random(0), Form.COMPOSE, print)
        with project.stack:
            assert deployed(project, "1") == [1]
            project.publish("1", breaks=True)
            yield project


def deployed(project, tag):
    project.save(Source(tag=tag))
    entry_points.compose_up(project)
    return [each.version for each in project.stage.containers() if each.role == DB]


@pytest.mark.parametrize("failing_snapshots", [0.0, 1.0], ids=["rolled back", "aborted"])
def test_after_a_failed_update_a_new_app_gets_the_old_image(project, monkeypatch, failing_snapshots):
    monkeypatch.setattr(volume_tasks, "_FAILURES", failing_snapshots)
    assert not project.ctl("app", "update", "shop").ok
    monkeypatch.setattr(volume_tasks, "_FAILURES", 0.0)
    assert project.ctl("app", "delete", "shop").ok
    project.stage.pause(5)
    assert deployed(project, "1") == [1]


def test_a_tag_that_returns_gets_the_image_that_worked(project):
    assert not project.compose("up", "-d", "--pull=always", "--wait").ok
    assert deployed(project, project.publish()) == [3]
    assert deployed(project, "1") == [1]


def test_a_wait_that_fails_names_the_missing_snapshot(project, monkeypatch):
    monkeypatch.setattr(volume_tasks, "_FAILURES", 1.0)
    project.save(Source(tag=project.publish(breaks=True)))
    result = entry_points.apply(project)
    assert not result.ok
    assert result.said.count("volume shop-rows got no snapshot") == 1
