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


HEAD = "---\napiVersion: cloudless.dev/v1\n"
SITE = f"""{HEAD}kind: Volume
metadata: {{name: NAME}}
spec: {{}}
{HEAD}kind: Workload
metadata: {{name: NAME}}
spec:
  volumes: [{{name: a, persistent: {{name: NAME}}}}]
  containers: [{{name: main, image: 'registry.test/web:1', volumeMounts: [{{name: a, mountPath: /data}}]}}]
{HEAD}kind: Service
metadata: {{name: NAME}}
spec: {{workload: NAME, ports: [{{port: 80}}]}}
"""
ROUTE = HEAD + "kind: Ingress\nmetadata: {name: NAME}\nspec: {rules: [{host: NAME.example, service: NAME}]%s}\n"


def test_manifests_of_no_app_need_that_consent_in_either_order(tmp_path, monkeypatch):
    monkeypatch.setattr(volume_tasks, "_FAILURES", 0.0)
    with served_fabric(0, tmp_path) as fabric:
        project = Project(SimulatedStage(fabric), tmp_path / "user", random.Random(0), Form.COMPOSE, print)

        def apply(name, text):
            (file := tmp_path / "site.yaml").write_text(text.replace("NAME", name))
            return project.ctl("apply", "-f", str(file))

        with project.stack:
            project.stage.publish(WEB, "1", 1)
            assert apply("diary", SITE + ROUTE % ", allowFrom: [10.0.0.0/8]").ok
            assert apply("public", SITE + ROUTE % "").ok
            assert apply("staging", SITE).ok
            project.stage.pause(20)
            assert project.ctl("volume", "snapshot", "diary", "--name", "monday").ok
            assert project.ctl("volume", "restore", "staging", "monday", "--yes").ok
            assert "--allow-wider" in apply("staging", ROUTE % "").said
            assert "--allow-wider" in project.ctl("volume", "restore", "public", "monday", "--yes").said
            assert project.ctl("delete", "workload", "diary").ok
            assert "--allow-wider" in project.ctl("volume", "restore", "public", "monday", "--yes").said
