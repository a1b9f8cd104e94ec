"""A revision that fails is taken back, through each entry point, on simulated nodes."""

import random
from dataclasses import replace

import pytest

from cloudless.testing.changes import entry_points
from cloudless.testing.changes.project import Form, Project
from cloudless.testing.changes.simulated import SimulatedStage
from cloudless.testing.changes.source import Source
from cloudless.testing.changes.stage import DB, WEB
from cloudless.testing.sim.persistent import volume_tasks
from cloudless.testing.sim.served.fabric import served_fabric
from cloudless.testing.soak import variations


@pytest.fixture
def project(tmp_path, monkeypatch):
    """Version 1 runs, and has written a row."""
    monkeypatch.setattr(volume_tasks, "_FAILURES", 0.0)
    with served_fabric(0, tmp_path) as fabric:
        project = Project(SimulatedStage(fabric), tmp_path / "user", random.Random(0), Form.COMPOSE, print)
        with project.stack:
            project.save(Source())
            assert entry_points.compose_up(project).ok
            project.stage.write(of(project, DB)[0], {"/rows/order": "paid"})
            yield project


def of(project, role):
    return [each for each in project.stage.containers() if each.role == role]


def break_database(project):
    project.save(Source(tag=project.publish(breaks=True)))


def database(project):
    (container,) = of(project, DB)
    return container.version, project.stage.read(container)


def detached(project):
    return project.compose("up", "-d")


def waiting_client(project):
    assert project.call("apply", lambda: project.client.apply(project.file)).ok
    return project.call("wait", lambda: project.client.workloads.wait("shop-db"))


def update(project):
    project.publish("1", breaks=True)
    return project.ctl("app", "update", "shop")


WAITING = [entry_points.compose_up, update, entry_points.apply, detached, waiting_client]


@pytest.mark.parametrize("through", variations([*WAITING, entry_points.console, entry_points.git], gate=2))
def test_a_version_that_ruins_its_data_and_exits_is_undone_with_the_last_writes(project, through):
    web = of(project, WEB)
    break_database(project)
    with project.stage.writing(of(project, DB)[0]) as written:
        result = through(project)
    assert not (result.ok and through in WAITING)
    project.stage.pause(120 if through is entry_points.git else 30)  # its files differ, so `web` starts again too
    assert len(written) > 3
    assert database(project) == (1, {"/rows/order": "paid", **written})
    assert of(project, WEB) == web or through is entry_points.git
    assert "failed, and was undone" in project.ctl("get", "apps", "-o", "json").said


def test_the_command_names_the_failure_and_the_replaced_data_and_a_fix_can_follow_at_once(project):
    break_database(project)
    said = entry_points.compose_up(project).said
    assert "revision 2 failed" in said
    assert "update-1-kept" in said
    project.save(Source(tag=project.publish()))
    assert entry_points.compose_up(project).ok
    assert database(project) == (3, {"/rows/order": "paid"})


def test_the_user_decides_about_data_that_a_client_may_have_written(project):
    project.stage.has_clients = True
    break_database(project)
    said = entry_points.compose_up(project).said
    assert "app rollback shop --restore-data" in said
    assert database(project) == (1, {})
    project.stage.pause(70)
    assert "its data is as that revision left it" in project.ctl("describe", "app", "shop").said
    assert project.ctl("app", "rollback", "shop", "--restore-data", "--yes").ok
    assert database(project) == (1, {"/rows/order": "paid"})


def test_a_flag_keeps_the_failed_version(project):
    break_database(project)
    assert not entry_points.compose_up(project, "--keep-failed").ok
    project.stage.pause(120)
    assert (of(project, DB), project.app().current.number, project.app().current.outcome) == ([], 2, "Failed")


def test_the_way_back_leaves_alone_what_was_taken_down(project):
    assert project.compose("down", WEB).ok
    break_database(project)
    assert not project.compose("up", "-d", "--wait", DB).ok
    project.stage.pause(30)
    assert [(each.role, each.version) for each in project.stage.containers()] == [(DB, 1)]


def test_an_attempt_to_mend_a_broken_app_stays(project):
    break_database(project)
    project.ctl("app", "delete", "shop")
    project.stage.pause(5)
    assert not entry_points.compose_up(project).ok
    project.save(replace(Source(tag=project.tags[2]), release=2))
    assert not entry_points.compose_up(project).ok
    project.stage.pause(120)
    assert project.app().current.number == 2


def test_an_edit_of_settings_gets_a_restore_point_that_displaces_none_from_before_an_image(project):
    tag = project.publish()
    for release in range(1, 6):
        project.save(Source(tag=tag, release=release))
        assert entry_points.compose_up(project).ok
    assert project.ctl("volume", "snapshots", "shop-rows", "--no-headers").said.count(".before-") == 2
    assert "before revision 2" in project.ctl("app", "rollback", "shop", "--restore-data", "--dry-run").said
