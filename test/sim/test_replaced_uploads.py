"""Each entry point replaces an uploaded file only if a revision or a snapshot has it, and none that has changed."""

import random
import re
import shutil

import pytest

from cloudless.coordinator.apps.updates.volumes import BEFORE_REVISION
from cloudless.core.syntax.labels import BEFORE_UPLOAD
from cloudless.resources.volumesnapshot.model import VolumeSnapshot
from cloudless.testing.changes.entry_points import apply, compose_up, console, git
from cloudless.testing.changes.project import Form, Project
from cloudless.testing.changes.simulated import SimulatedStage
from cloudless.testing.changes.source import Source
from cloudless.testing.changes.stage import WEB
from cloudless.testing.sim.persistent import volume_tasks
from cloudless.testing.sim.served.fabric import served_fabric
from cloudless.testing.soak import variations


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.setattr(volume_tasks, "_FAILURES", 0.0)
    with served_fabric(0, tmp_path) as fabric:
        project = Project(SimulatedStage(fabric), tmp_path / "user", random.Random(0), Form.COMPOSE, print)
        with project.stack:
            project.save(Source(without="/large"))
            yield project


def client(project):
    return project.call("Client.apply", lambda: project.client.apply(project.file))


def web(project):
    (found,) = (each for each in project.stage.containers() if each.role == WEB)
    return found


def deploy(project, through, **files):
    for name, text in files.items():
        (project.home / "small" / name).write_text(text)
    result = through(project)
    if through is git and "your version of b" in result.said:  # the application has changed it, so the commit waits
        result = project.ctl("app", "approve", "shop", re.findall(r"commit (\w+) waits", result.said)[0])
    assert result.ok
    return served(project)


def served(project):
    project.stage.pause(20)
    return [project.stage.read(web(project))[f"/small/{name}"] for name in "ab"]


def begin(project, through):
    deploy(project, through, a="first", b="first")
    project.stage.write(web(project), {"/small/b": "the application's"})


def snapshots(project):
    return [each for each in project.client.resources(VolumeSnapshot).list() if BEFORE_UPLOAD in each.metadata.labels]


def assert_a_snapshot_undoes(project, through):
    assert deploy(project, through, a="second", b="second") == ["second", "the application's"]
    assert sum(BEFORE_REVISION not in each.metadata.labels for each in snapshots(project)) <= 1, "and restore points"
    taken = min(snapshots(project), key=lambda snapshot: snapshot.created_at_ms)
    assert taken.metadata.labels[BEFORE_UPLOAD] == "replacement"
    assert project.ctl("volume", "clone", taken.metadata.name, "copy", "--node", project.stage.nodes[0]).ok
    assert project.ctl("cp", "volume/copy:/", str(project.directory / "copy")).ok
    assert (project.directory / "copy/a").read_text() == "first"


@pytest.mark.parametrize("through", variations([apply, client, console, git]))
def test_a_project_without_revisions_gets_a_snapshot(project, through):
    begin(project, apply)
    assert_a_snapshot_undoes(project, through)


@pytest.mark.parametrize("through", variations([compose_up, console, git]))
def test_so_does_an_app_that_was_deleted(project, through):
    begin(project, compose_up)
    assert project.ctl("app", "delete", "shop").ok
    project.stage.pause(5)
    assert_a_snapshot_undoes(project, through)


@pytest.mark.parametrize("through", variations([compose_up, git]))
def test_so_does_a_file_that_has_left_the_revision(project, through):
    begin(project, compose_up)
    shutil.rmtree(project.home / ".git")  # a file that was deleted in git would be deleted in the volume too
    (project.home / "small/a").unlink()
    deploy(project, compose_up)
    assert_a_snapshot_undoes(project, through)


@pytest.mark.parametrize("through", variations([compose_up, client, console, git]))
def test_a_rollback_brings_back_a_file_of_the_revision(project, through):
    begin(project, compose_up)
    assert deploy(project, through, a="second", b="second", new="one more") == ["second", "the application's"]
    assert all(BEFORE_REVISION in each.metadata.labels for each in snapshots(project)), "only its restore point"
    assert project.ctl("app", "rollback", "shop", project.timeout).ok
    assert served(project) == ["first", "the application's"]


def test_a_commit_replaces_nothing_without_a_copy(project, monkeypatch):
    begin(project, apply)
    monkeypatch.setattr(volume_tasks, "_FAILURES", 1.0)
    assert deploy(project, git, a="second") == ["first", "the application's"]
    assert "got no snapshot before the new files" in project.workloads(WEB)[0].status.message
