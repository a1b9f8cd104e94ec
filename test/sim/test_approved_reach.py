"""The approval of a commit is consent only to the ways in that it has named."""

import random
import re

from cloudless.testing.changes.entry_points import compose_up, git
from cloudless.testing.changes.project import Form, Project
from cloudless.testing.changes.simulated import SimulatedStage
from cloudless.testing.changes.source import Source
from cloudless.testing.sim.persistent import volume_tasks
from cloudless.testing.sim.served.fabric import served_fabric


def test_an_approval_for_another_reason_does_not_agree_to_an_older_bypass(tmp_path, monkeypatch):
    monkeypatch.setattr(volume_tasks, "_FAILURES", 0.0)
    with served_fabric(0, tmp_path) as fabric:
        project = Project(SimulatedStage(fabric), tmp_path / "user", random.Random(0), Form.COMPOSE, print)

        def deploy(through, **fields):
            project.save(Source(**fields))
            return through(project)

        with project.stack:
            assert deploy(compose_up, audience="anyone").ok
            restrict = ("domain", "add", "shop", "a.example", "--network", "10.0.0.0/8", "--service", "web")
            assert project.ctl(*restrict, "--no-wait").ok

            waiting = deploy(git, audience="anyone", web="front").said
            assert "a.example" not in waiting, "it waits for the volume of the renamed service"
            assert project.ctl(*re.search(r"app approve \S+ -n \S+ \w+", waiting)[0].split()).ok

            assert deploy(compose_up, audience="nobody", web="front").ok
            reopened = deploy(compose_up, audience="anyone", web="front")
            assert not reopened.ok
            assert "although a.example admits only 10.0.0.0/8" in reopened.said
