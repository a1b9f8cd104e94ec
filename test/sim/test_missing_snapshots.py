"""The snapshot before a new image, through the entry points: when an app is created again, and when it fails."""

import random

import pytest

from cloudless.api.v1 import control_pb2 as pb
from cloudless.errors import FailedPrecondition
from cloudless.problems.find import find_problems
from cloudless.problems.model import Facts
from cloudless.testing.changes import entry_points
from cloudless.testing.changes.project import Form, Project
from cloudless.testing.changes.simulated import SimulatedStage
from cloudless.testing.changes.source import Source
from cloudless.testing.changes.stage import DB
from cloudless.testing.sim.persistent import volume_tasks
from cloudless.testing.sim.served.fabric import served_fabric
from cloudless.testing.sim.served.volume_files import VolumeFiles
from cloudless.testing.soak import variations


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


def problems(project):
    """Those of workloads, as `get problems`, `doctor` and the console show them."""
    listed = project.client.call(
        pb.ListWorkloadsRequest(options={"namespace": "shop"}), pb.ListWorkloadsResponse
    ).workloads
    found = find_problems(Facts(max(each.updated_at_ms for each in listed), workloads=listed))
    return " ".join(each.cause for each in found)


def snapshots(project):
    return project.ctl("volume", "snapshots", "shop-rows", "--no-headers").said.count("Ready")


def test_an_app_that_is_created_again_gets_a_snapshot_only_for_another_image(project):
    for tag, expected in (("1", 0), ("1", 0), (project.publish(), 1)):
        project.save(Source(tag=tag))
        assert entry_points.compose_up(project).ok
        assert snapshots(project) == expected
        assert project.ctl("app", "delete", "shop").ok
        project.stage.pause(5)


@pytest.fixture
def rows_cannot_be_saved(project, monkeypatch):
    """The project runs, and its files name another image. The other volumes get their snapshots."""
    assert entry_points.compose_up(project).ok
    project.ctl("app", "update-policy", "shop", "--settle=3s", "--restore-data")
    uid, capture = project.volumes()["shop-rows"].status.uid, VolumeFiles.capture

    def failing(files, task):
        if task.volume_uid == uid:
            raise FailedPrecondition("the repository is full", reason="Simulated")
        return capture(files, task)

    monkeypatch.setattr(VolumeFiles, "capture", failing)
    project.save(Source(tag=project.publish()))


MISSED = "volume shop-rows got no snapshot before the new image"


def detached(project):
    return project.compose("up", "-d")


def waiting_client(project):
    assert project.call("apply", lambda: project.client.apply(project.file)).ok
    return project.call("wait", lambda: project.client.workloads.wait("shop-db"))


@pytest.mark.usefixtures("rows_cannot_be_saved")
@pytest.mark.parametrize("through", variations([entry_points.apply, entry_points.compose_up, detached, waiting_client]))
def test_the_new_image_does_not_start_and_whoever_waits_is_told(project, through):
    before = project.stage.containers()
    result = through(project)
    said = result.said.replace("volume rows", "volume shop-rows")  # Compose commands use the file's names
    assert (result.ok, said.count(MISSED)) == (False, 1)
    project.stage.pause(60)
    assert project.stage.containers() == before


def test_app_apply_is_held_back_too(project, monkeypatch):
    project.form = Form.MANIFESTS
    for tag in ("1", project.publish()):
        project.save(Source(tag=tag))
        result = entry_points.app_apply(project)
        monkeypatch.setattr(volume_tasks, "_FAILURES", 1.0)
    assert (result.ok, result.said.count("volume rows got no snapshot")) == (False, 1)
    assert [each.version for each in databases(project)] == [1]


@pytest.mark.usefixtures("rows_cannot_be_saved")
def test_whoever_does_not_wait_finds_it_in_the_status(project):
    assert entry_points.console(project).ok
    project.stage.pause(60)
    assert [each.version for each in databases(project)] == [1]
    assert MISSED in project.app().update.updates[-1].message


@pytest.mark.usefixtures("rows_cannot_be_saved")
def test_an_edit_of_settings_needs_no_snapshot(project):
    project.save(Source(release=2))
    result = entry_points.compose_up(project)
    assert (result.ok, "warning" in result.said, [each.release for each in databases(project)]) == (True, False, ["2"])


@pytest.mark.usefixtures("rows_cannot_be_saved")
def test_a_commit_keeps_the_previous_version_until_the_volume_is_excluded(project):
    before = project.stage.containers()
    entry_points.git(project)
    project.stage.pause(60)
    assert project.stage.containers() == before
    git, remedy = project.app().git, "app update-policy shop -n shop --exclude-volume shop-rows"
    assert (git.phase, MISSED in git.message, remedy in git.message) == ("Failed", True, True)
    assert "the data that the commit left" not in git.message
    assert project.ctl(*remedy.split()).ok
    assert project.ctl("app", "sync", "shop", project.timeout).ok
    project.stage.pause(30)
    assert [each.version for each in databases(project)] == [2]


@pytest.mark.usefixtures("rows_cannot_be_saved")
def test_the_first_commit_of_an_app_waits_until_the_volume_is_excluded(project):
    assert project.ctl("app", "delete", "shop").ok
    project.stage.pause(5)
    entry_points.git(project)
    project.stage.pause(60)
    assert not databases(project)
    assert MISSED in problems(project)
    assert project.ctl("app", "update-policy", "shop", "--exclude-volume", "shop-rows").ok
    project.stage.pause(30)
    assert [each.version for each in databases(project)] == [2]
