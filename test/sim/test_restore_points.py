"""`app restore-points` and `app restore`, with the real coordinator and command line on simulated nodes."""

import json
import random

import pytest

from cloudless.api.v1 import app_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.ctl.output.times import instant
from cloudless.problems.model import Facts
from cloudless.problems.rules import updates
from cloudless.resources.app.model import REVISIONS_MAX, App
from cloudless.testing.changes.project import Form, Project
from cloudless.testing.changes.simulated import SimulatedStage
from cloudless.testing.changes.stage import WEB
from cloudless.testing.sim.persistent import volume_tasks
from cloudless.testing.sim.served.fabric import served_fabric

APP = """
name: diary
services:
  web:
    image: 'registry.test/web:%s'
    restart: always
    environment: {ROLE: web, RELEASE: '%s'}
    volumes: ['rows:/rows', 'files:/files']
    %s
volumes: {rows: {}, files: {}}
"""


class Diary:
    def __init__(self, project, file):
        self.stage, self.ctl, self._file = project.stage, project.ctl, file
        self._client = project.client

    def problems(self):
        app = self._client.resources(App).get("diary")
        facts = Facts(app.update.updates[-1].phase_since_ms + 1000, apps=[to_proto(app, app_pb2.App)])
        return [each.reason for each in updates.problems(facts)]

    def deploy(self, release, more="", *flags, image="1"):
        self._file.write_text(APP % (image, release, more))
        assert (result := self.ctl("compose", "-f", str(self._file), "up", "-d", "--wait", *flags)).ok, result.said

    def write(self, text, *, snapshot=True):
        (container,) = self.stage.containers()
        self.stage.write(container, {"/rows/a": text, "/files/a": text})
        for volume in ("rows", "files") if snapshot else ():
            assert self.ctl("volume", "snapshot", f"diary-{volume}", "--name", f"{volume}-{text}").ok
        self.stage.pause(70)

    def seen(self):
        (container,) = self.stage.containers()
        return container.release, *self.stage.read(container).values()

    def points(self):
        return json.JSONDecoder().raw_decode(self.ctl("app", "restore-points", "diary", "-o", "json").said)[0]["items"]


@pytest.fixture
def diary(tmp_path, monkeypatch):
    monkeypatch.setattr(volume_tasks, "_FAILURES", 0.0)
    with served_fabric(0, tmp_path) as fabric:
        project = Project(SimulatedStage(fabric), tmp_path / "user", random.Random(0), Form.COMPOSE, print)
        with project.stack:
            project.stage.publish(WEB, "1", 1)
            yield Diary(project, tmp_path / "diary.yaml")
        fabric.check()


def test_an_app_returns_to_the_revision_and_the_data_of_a_time_and_keeps_its_present_data(diary):
    diary.deploy("first")
    assert "none of its volumes has a snapshot" in diary.ctl("app", "restore", "diary", "--yes").said
    diary.write("good")
    good = diary.points()[-1]
    for number in range(REVISIONS_MAX + 1):  # the history forgets the point's revision
        diary.deploy(f"later-{number}")
    diary.write("ruined")
    diary.write("unsaved", snapshot=False)
    at = instant(int(good["createdAtMs"]) + 30_000)

    asked = diary.ctl("app", "restore", "diary", "--at", at)
    assert (asked.ok, f"using restore point {good['id']}" in asked.said, "add --yes" in asked.said) == (
        False,
        True,
        True,
    )
    assert diary.seen() == (f"later-{REVISIONS_MAX}", "unsaved", "unsaved")
    assert "its oldest is of" in diary.ctl("app", "restore", "diary", "--at", "1d", "--yes").said

    done = diary.ctl("app", "restore", "diary", "--at", at, "--yes")
    assert done.ok, done.said
    assert diary.seen() == ("first", "good", "good")
    assert "Failed" not in diary.ctl("app", "history", "diary").said
    assert diary.problems() == []
    diary.stage.pause(5)
    *_, ruined, replaced = diary.points()
    assert [each["appRevision"]["number"] for each in (good, ruined, replaced)] == [1, *[REVISIONS_MAX + 2] * 2]
    assert f"using restore point {good['id']}" in diary.ctl("app", "restore", "diary", "--dry-run").said

    undone = diary.ctl("app", "restore", "diary", replaced["id"], "--yes")
    assert undone.ok, undone.said
    assert diary.seen() == (f"later-{REVISIONS_MAX}", "unsaved", "unsaved")


def test_the_snapshots_before_a_new_image_make_a_point_with_the_revision_that_wrote_them(diary):
    diary.deploy("first")
    diary.write("old", snapshot=False)
    diary.stage.publish(WEB, "2", 2)
    diary.deploy("second", image="2")
    diary.write("migrated", snapshot=False)
    point = diary.points()[-1]
    assert (point["appRevision"]["number"], len(point["volumes"])) == (1, 2)
    assert diary.ctl("app", "restore", "diary", "--yes").ok
    assert diary.seen() == ("first", "old", "old")


def test_a_restore_opens_no_port_unasked_and_can_leave_the_revision(diary):
    diary.deploy("open", "ports: ['8080:80']")
    diary.write("good")
    point = diary.points()[-1]["id"]
    diary.deploy("closed", "ports: ['127.0.0.1:8080:80']")
    diary.write("ruined")
    assert "--allow-wider" in diary.ctl("app", "restore", "diary", point, "--yes").said
    assert diary.seen() == ("closed", "ruined", "ruined")
    assert diary.ctl("app", "restore", "diary", point, "--data-only", "--yes").ok
    assert diary.seen() == ("closed", "good", "good")


def test_an_app_does_not_stop_for_a_restore_that_could_not_keep_its_present_data(diary, monkeypatch):
    diary.deploy("first")
    diary.write("good")
    diary.deploy("second")
    running, snapshots = diary.stage.containers(), diary.ctl("get", "volumesnapshots", "-o", "name").said
    monkeypatch.setattr(volume_tasks, "_FAILURES", 1.0)
    assert "cannot be kept as a snapshot" in diary.ctl("app", "restore", "diary", diary.points()[0]["id"], "--yes").said
    diary.stage.pause(10)
    assert (diary.stage.containers(), diary.ctl("get", "volumesnapshots", "-o", "name").said) == (running, snapshots)


def test_a_cancelled_restore_that_has_changed_nothing_starts_the_app_again(diary, monkeypatch):
    diary.deploy("first")
    diary.write("good")
    diary.write("later", snapshot=False)
    assert diary.ctl("app", "restore", "diary", "--yes", "--no-wait").ok
    monkeypatch.setattr(volume_tasks, "_FAILURES", 1.0)
    diary.stage.pause(60)
    assert diary.problems() == ["UpdateWaiting"]
    diary.ctl("app", "update", "diary", "--cancel")
    diary.stage.pause(30)
    assert diary.seen() == ("first", "later", "later")


def test_a_point_ends_with_one_of_its_snapshots_and_all_end_with_their_app(diary):
    diary.deploy("first")
    diary.write("one")
    first = diary.points()[-1]["id"]
    diary.write("two")
    assert diary.ctl("delete", "volumesnapshot", "files-one").ok
    assert first not in [each["id"] for each in diary.points()]
    assert "has no restore point" in diary.ctl("app", "restore", "diary", first, "--yes").said
    assert diary.ctl("app", "delete", "diary").ok
    assert "app.diary" not in diary.ctl("get", "secrets").said
    diary.deploy("again")
    diary.stage.pause(5)
    assert [each["appRevision"]["cause"] for each in diary.points()] == ["compose up"]
