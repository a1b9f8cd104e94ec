"""The files that an app sees are those of its source, or the difference is named, whichever client deploys them."""

import random
import shutil

import pytest

from cloudless.api.v1 import volume_pb2 as pb
from cloudless.ctl.commands.compose import volume_uploads
from cloudless.problems.model import Facts
from cloudless.problems.rules.volumes import problems
from cloudless.resources.volumesnapshot.model import VolumeSnapshot
from cloudless.testing.changes.entry_points import apply, compose_up, console, git
from cloudless.testing.changes.project import Form, Project
from cloudless.testing.changes.simulated import SimulatedStage
from cloudless.testing.changes.source import Source
from cloudless.testing.changes.stage import WEB
from cloudless.testing.sim.persistent import volume_tasks
from cloudless.testing.sim.served.fabric import served_fabric
from cloudless.testing.soak import variations

FILE = "settings.yml"


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.setattr(volume_tasks, "_FAILURES", 0.0)
    with served_fabric(0, tmp_path) as fabric:
        project = Project(SimulatedStage(fabric), tmp_path / "user", random.Random(0), Form.COMPOSE, print)
        with project.stack:
            project.save(Source())
            for document in project.home.glob("*/document-*"):
                document.unlink()
            for directory in ("small", "large"):
                (project.home / directory / FILE).write_text("open")
            project.commit_locally()
            yield project


def client(project):
    return project.call("Client.apply", lambda: project.client.apply(project.file, app="shop"))


def web(project):
    project.stage.pause(20)
    (found,) = (container for container in project.stage.containers() if container.role == WEB)
    return found


def seen(project, directory="small"):
    return project.stage.read(web(project)).get(f"/{directory}/{FILE}")


def is_named(project):
    project.stage.pause(10)
    listed = project.client.call(pb.ListVolumesRequest(options={"namespace": "shop"}), pb.ListVolumesResponse)
    in_app = FILE in project.ctl("describe", "app", "shop").said
    assert in_app == any(FILE in problem.cause for problem in problems(Facts(0, volumes=listed.volumes)))
    return in_app


def settle(project, side, directory="small"):
    (volume,) = (name for name in project.volumes() if directory in name)
    assert project.ctl("volume", "settle", volume, "--use", side).ok


def make_large(project):
    (project.home / "large/bulk").write_text("x" * 2**20)


@pytest.mark.parametrize("side", ["source", "volume"])
@pytest.mark.parametrize("through", variations([compose_up, client, console]))
def test_a_difference_is_named_until_it_is_settled(project, through, side):
    assert compose_up(project).ok
    project.stage.write(web(project), {f"/small/{FILE}": "open, dark"})
    assert FILE not in through(project).said
    assert not is_named(project)

    (project.home / "small" / FILE).write_text("closed")
    assert "volume settle" in through(project).said.partition(f"your version of {FILE}")[2]
    assert seen(project) == "open, dark"
    assert is_named(project)
    assert "volume settle" not in through(project).said

    earlier = len(project.client.resources(VolumeSnapshot).list())
    settle(project, side)
    assert seen(project) == ("closed" if side == "source" else "open, dark")
    assert len(project.client.resources(VolumeSnapshot).list()) - earlier == (side == "source")
    assert not is_named(project)
    assert "volume settle" not in through(project).said


def test_a_commit_whose_edit_cannot_arrive_waits_and_is_not_healthy(project):
    assert git(project).ok
    project.ctl("app", "update-policy", "shop", "--settle=3s")
    project.stage.write(web(project), {f"/small/{FILE}": "open, dark"})
    (project.home / "small" / FILE).write_text("closed")
    result = git(project)
    assert not result.ok
    assert FILE in result.said
    assert project.app().git.phase == "Waiting"

    assert FILE in project.ctl("app", "approve", "shop", project.app().git.commit.id).said
    assert seen(project) == "open, dark"
    assert is_named(project)
    assert project.app().current.outcome == "FilesDiffer"
    assert FILE in project.ctl("app", "sync", "shop").said
    settle(project, "source")
    assert seen(project) == "closed"
    assert not is_named(project)
    assert project.app().current.outcome == "Healthy"


def test_a_difference_ends_with_a_copy_by_hand_and_a_rollback_names_its_own(project):
    assert compose_up(project).ok
    project.stage.write(web(project), {f"/small/{FILE}": "open, dark"})
    (project.home / "small" / FILE).write_text("closed")
    assert compose_up(project).ok
    project.stage.write(web(project), {f"/small/{FILE}": "closed"})
    assert not is_named(project)
    project.stage.write(web(project), {f"/small/{FILE}": "closed, dark"})
    assert not is_named(project)
    assert FILE in project.ctl("app", "rollback", "shop", project.timeout).said
    assert seen(project) == "closed, dark"
    assert is_named(project)


@pytest.mark.parametrize("through", variations([git, compose_up, client]))
def test_a_deletion_in_git_follows_and_a_rollback_undoes_it(project, through):
    assert through(project).ok
    project.stage.write(web(project), {f"/large/{FILE}": "the app's"})
    (project.home / "small" / FILE).unlink()
    assert "warning" not in through(project).said
    assert seen(project) is None
    assert not is_named(project)
    before = web(project), project.app().current.number
    assert through(project).ok
    assert (web(project), project.app().current.number) == before
    assert project.ctl("app", "rollback", "shop", project.timeout).ok
    assert seen(project) == "open"

    (project.home / "large" / FILE).unlink()
    assert f"still has {FILE}" in through(project).said
    assert seen(project, "large") == "the app's"


def test_a_commit_deletes_the_last_file_and_a_rollback_the_file_of_a_commit(project):
    assert git(project).ok
    (project.home / "large/new").write_text("user-1")
    for file in (project.home / "small").iterdir():
        file.unlink()
    assert git(project).ok
    assert [path for path in project.stage.read(web(project)) if path.startswith(("/small", "/large/n"))] == [
        "/large/new"
    ]
    assert project.ctl("app", "rollback", "shop", project.timeout).ok
    assert seen(project) == "open"
    assert "/large/new" not in project.stage.read(web(project))


@pytest.mark.parametrize("directory", ["small", "large"])
@pytest.mark.parametrize("side", variations(["source", "volume"]))
def test_a_file_that_git_never_had_stays_and_is_named(project, directory, side):
    make_large(project)
    (project.home / directory / FILE).unlink()
    project.git("rm", "-q", "--cached", f"{directory}/{FILE}")
    project.git("commit", "-q", "--amend", "--no-edit")
    (project.home / directory / FILE).write_text("open")
    assert compose_up(project).ok
    (project.home / directory / FILE).unlink()
    assert compose_up(project).said.count(f"still has {FILE}") == 1
    assert seen(project, directory) == "open"
    assert is_named(project)
    assert FILE not in compose_up(project).said
    settle(project, side, directory)
    assert seen(project, directory) == (None if side == "source" else "open")
    assert not is_named(project)


@pytest.mark.parametrize(
    "case", variations([(git, "small"), (compose_up, "large"), (compose_up, "small"), (client, "small")])
)
def test_a_file_becomes_a_directory_and_a_directory_a_file(project, case):
    through, directory = case
    home = project.home / directory
    if directory == "large":
        make_large(project)
    (home / "sub/deep").mkdir(parents=True)
    (home / "sub/deep/file").write_text("first")
    project.commit_locally()
    assert through(project).ok
    shutil.rmtree(home / "sub")
    (home / "sub").write_text("second")
    (home / FILE).unlink()
    (home / FILE).mkdir()
    (home / FILE / "inner").write_text("second")
    project.commit_locally()
    result = through(project)
    assert result.ok
    assert "volume settle" not in result.said
    found = project.stage.read(web(project))
    assert [found.get(f"/{directory}/{name}") for name in ("sub", f"{FILE}/inner")] == ["second", "second"]
    assert not any(project.differing().values())


def test_a_large_directory_follows_git_after_a_snapshot(project):
    make_large(project)
    assert apply(project).ok
    (project.home / "large" / FILE).unlink()
    assert "volume restore" in apply(project).said
    assert seen(project, "large") is None
    assert len(project.client.resources(VolumeSnapshot).list()) == 1


def test_an_edit_in_a_large_directory_is_named_once_and_settled(project):
    make_large(project)
    assert compose_up(project).ok
    project.stage.write(web(project), {f"/large/{FILE}": "open, dark"})
    (project.home / "large" / FILE).write_text("closed")
    assert compose_up(project).said.count(f"your version of {FILE}") == 1
    assert is_named(project)
    assert FILE not in compose_up(project).said
    settle(project, "source", "large")
    assert compose_up(project).ok
    assert seen(project, "large") == "closed"
    assert not is_named(project)
    project.save(Source(release=2))
    assert compose_up(project).ok
    assert project.ctl("app", "rollback", "shop").said.count("keeps the files of your last deployment") == 1


def test_a_writable_directory_gets_its_note_once(project):
    assert "small" in compose_up(project).said.partition(" become")[0].rpartition("\nnote: ")[2]
    assert " become" not in compose_up(project).said


def volume_of(project, directory):
    return next(name for name in project.volumes() if directory in name)


def test_a_restore_is_not_offered_as_the_undo_of_files_that_are_copied_again(project):
    assert compose_up(project).ok
    assert project.compose("down").ok
    (project.home / "small" / FILE).write_text("closed")
    said = compose_up(project).said
    (snapshot,) = (found.metadata.name for found in project.client.resources(VolumeSnapshot).list())
    assert "volume restore" not in said
    assert snapshot in said
    assert (
        "copied into it again" in project.ctl("volume", "restore", volume_of(project, "small"), snapshot, "--yes").said
    )


def test_an_edit_in_a_directory_that_has_grown_is_a_change_that_no_rollback_undoes(project):
    assert compose_up(project).ok
    make_large(project)
    assert compose_up(project).ok
    assert compose_up(project).ok
    (project.home / "large" / FILE).write_text("closed")
    assert "unchanged" not in project.compose("up", "-d", "--dry-run").said
    said = compose_up(project).said
    assert "unchanged" not in said
    assert said.count(FILE) == 1
    assert "is unchanged" in compose_up(project).said
    assert project.ctl("app", "rollback", "shop").said.count("files of your last deployment") == 1


@pytest.mark.parametrize("directory", ["small", "large"])
def test_a_kept_file_is_not_called_deleted_and_stays_named_after_an_older_clone(project, directory):
    make_large(project)
    assert compose_up(project).ok
    project.stage.write(web(project), {f"/{directory}/{FILE}": "the app's"})
    (project.home / directory / FILE).unlink()
    assert "would delete" not in project.compose("up", "-d", "--dry-run").said
    said = compose_up(project).said
    assert "deleting" not in said
    assert said.count(f"still has {FILE}") == 1
    (project.home / directory / FILE).write_text("open")
    assert compose_up(project).ok
    project.stage.pause(10)
    assert "still has" not in project.ctl("describe", "app", "shop").said
    (project.home / directory / FILE).unlink()
    assert compose_up(project).ok
    assert is_named(project)
    settle(project, "source", directory)
    assert seen(project, directory) is None


@pytest.mark.parametrize("through", variations([compose_up, client]))
def test_a_sparse_checkout_is_not_told_to_delete_what_it_lacks(project, through):
    assert through(project).ok
    project.git("update-index", "--skip-worktree", f"small/{FILE}")
    (project.home / "small" / FILE).unlink()
    assert "volume settle" not in through(project).said
    assert seen(project) == "open"
    assert not is_named(project)


def test_edits_still_arrive_if_a_directory_grows_after_a_commit(project):
    assert compose_up(project).ok
    assert git(project).ok
    make_large(project)
    (project.home / "large" / FILE).write_text("closed")
    result = compose_up(project)
    assert (result.ok, "the local copy is ignored" in result.said) == (True, False)
    assert seen(project, "large") == "closed"


@pytest.mark.parametrize("restarts", [True, False], ids=["restarted before the apply", "undisturbed"])
@pytest.mark.parametrize("sizes", ["small-large", "small-small", "large-small"])
def test_a_deletion_and_an_edit_last_whatever_the_size(project, monkeypatch, sizes, restarts):
    def deploy(size, edited):
        (project.home / "small/bulk").write_text("x" * (2**20 if size == "large" else 1))
        (project.home / "small/edited").write_text(edited)
        result = compose_up(project)
        assert result.ok
        return result.said

    def upload_and_restart(*arguments, **options):
        changed = upload_all(*arguments, **options)
        assert project.ctl("compose", "-f", str(project.file), "restart").ok
        project.stage.pause(20)
        return changed

    before, after = sizes.split("-")
    project.commit_locally()
    deploy(before, "1")
    (project.home / "small" / FILE).unlink()
    project.commit_locally()
    upload_all = volume_uploads.upload_all
    if restarts:
        monkeypatch.setattr(volume_uploads, "upload_all", upload_and_restart)
    assert FILE in deploy(after, "2").partition("deleting from volume")[2]
    assert (seen(project), project.stage.read(web(project))["/small/edited"]) == (None, "2")
    assert not is_named(project)
