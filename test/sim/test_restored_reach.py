"""A restore into another volume is a way to restricted data too."""

import random

from cloudless.testing.changes.project import Form, Project
from cloudless.testing.changes.simulated import SimulatedStage
from cloudless.testing.changes.stage import WEB
from cloudless.testing.sim.persistent import volume_tasks
from cloudless.testing.sim.served.fabric import served_fabric

APP = """
name: %s
services:
  web: {image: 'registry.test/web:1', restart: always, volumes: ['rows:/data'], %s}
volumes: {rows: {}}
"""


def test_a_public_app_gets_the_snapshot_of_a_restricted_one_only_with_consent(tmp_path, monkeypatch):
    monkeypatch.setattr(volume_tasks, "_FAILURES", 0.0)
    with served_fabric(0, tmp_path) as fabric:
        project = Project(SimulatedStage(fabric), tmp_path / "user", random.Random(0), Form.COMPOSE, print)
        with project.stack:
            project.stage.publish(WEB, "1", 1)
            for name, way_in in (("diary", "expose: [80]"), ("staging", "ports: ['8080:80']")):
                (file := tmp_path / f"{name}.yaml").write_text(APP % (name, way_in))
                assert project.ctl("compose", "-f", str(file), "up", "-d").ok
            assert project.ctl("domain", "add", "diary", "a.example", "--network", "10.0.0.0/8", "--no-wait").ok
            assert project.ctl("volume", "snapshot", "diary-rows", "--name", "monday").ok

            refused = project.ctl("volume", "restore", "staging-rows", "monday", "--yes")
            assert not refused.ok
            assert "port 8080 opens the data of volume diary-rows to anyone" in refused.said
            assert project.ctl("volume", "restore", "diary-rows", "monday", "--yes").ok
            assert project.ctl("volume", "restore", "staging-rows", "monday", "--yes", "--allow-wider").ok
