"""The snapshot before a new image, through the entry points: when an app is created again, and when it fails."""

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
def project(tmp_path, monkeypatch):
    monkeypatch.setattr(volume_tasks, "_FAILURES", 0.0)
    with served_fabric(0, tmp_path) as fabric:
        project = Project(SimulatedStage(fabric), tmp_path / "user", random.Random(0), Form.COMPOSE, print)
        with project.stack:
            project.save(Source())
            yield project


def databases(project):
    return [each for each in project.stage.containers() if each.role == DB]


def snapshots(project):
    return project.ctl("volume", "snapshots", "shop-rows", "--no-headers").said.count("Ready")


def test_an_app_that_is_created_again_gets_a_snapshot_only_for_another_image(project):
    for tag, expected in (("1", 0), ("1", 0), (project.publish(), 1)):
        project.save(Source(tag=tag))
        assert entry_points.compose_up(project).ok
        assert snapshots(project) == expected
        assert project.ctl("app", "delete", "shop").ok
        project.stage.pause(5)
