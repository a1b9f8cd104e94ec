"""The first contents of a volume, `copyFrom` and `fsGroup`, on plain directories."""

from __future__ import annotations

import hashlib
import json
import os
import stat
from pathlib import Path

import pytest

from cloudless.agent.runtime.containerd import persistent_volumes
from cloudless.agent.runtime.containerd.api import types_pb2
from cloudless.agent.runtime.containerd.volumes.rootfs import RootFilesystem
from cloudless.agent.volumes import fs_group
from cloudless.agent.volumes.copy_from import Verdict, compare, copy_changed
from cloudless.agent.volumes.store import NEW_ROOT_MODE
from cloudless.archive.digests import upload_digest
from cloudless.testing.missing import missing


@pytest.fixture(autouse=True)
def root_user():
    if os.geteuid() != 0:
        missing("root, to change the owners of files")


def write(root: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return root


def read(root: Path) -> dict[str, str]:
    return {path.relative_to(root).as_posix(): path.read_text() for path in root.rglob("*") if path.is_file()}


def access(path: Path) -> tuple[int, int, int]:
    status = path.lstat()
    return status.st_uid, status.st_gid, stat.S_IMODE(status.st_mode)


@pytest.fixture
def data(tmp_path: Path) -> Path:
    made = tmp_path / "mount" / "data"
    made.mkdir(parents=True)
    made.chmod(NEW_ROOT_MODE)
    return made


def image(root: Path, files: dict[str, str]) -> RootFilesystem:
    (root / "srv").mkdir(parents=True, mode=0o750)
    os.chown(root / "srv", 999, 998)
    return RootFilesystem([types_pb2.Mount(type="bind", source=str(write(root, files)))])


def test_the_first_image_with_files_fills_a_volume(data: Path, tmp_path: Path) -> None:
    assert not persistent_volumes.seed(data, image(tmp_path / "a", {}), "/elsewhere")
    assert access(data) == (0, 0, NEW_ROOT_MODE)
    assert persistent_volumes.seed(data, image(tmp_path / "b", {"srv/a/b": "first"}), "/srv")
    assert not persistent_volumes.seed(data, image(tmp_path / "c", {"srv/c": "second"}), "/srv")
    assert (read(data), access(data)) == ({"a/b": "first"}, (999, 998, 0o750))


def test_a_volume_with_files_is_not_filled(data: Path, tmp_path: Path) -> None:
    persistent_volumes.seed(write(data, {"rows": "mine"}), image(tmp_path / "a", {"srv/rows": "", "srv/x": ""}), "/srv")
    assert read(data) == {"rows": "mine"}


def test_an_interrupted_copy_is_repeated(data: Path, tmp_path: Path) -> None:
    write(data.parent / "seed.partial", {"a": "ha", "stray": ""})
    persistent_volumes.seed(data, image(tmp_path / "a", {"srv/a": "half"}), "/srv")
    assert read(data) == {"a": "half"}


def test_copy_from_copies_only_what_changed_in_the_source(data: Path, tmp_path: Path) -> None:
    source = write(tmp_path / "source", {"conf/a": "1", "b": "1", "c": "1"})
    (source / "conf/a").chmod(0o444)
    assert copy_changed(source, data, workload="app", uid=1000, gid=50) == []
    assert (access(data / "conf"), access(data / "conf/a")) == ((1000, 50, 0o755), (1000, 50, 0o644))
    write(data, {"conf/a": "edited", "b": "edited", "own": "x"})
    (data / "c").unlink()
    copy_changed(source, data, workload="other", uid=1000, gid=50)
    copy_changed(write(source, {"b": "2", "d": "2"}), data, workload="app", uid=1000, gid=50)
    assert read(data) == {"conf/a": "edited", "b": "edited", "d": "2", "own": "x"}


def upload(data: Path, files: dict[str, str], **options: bool) -> list[str]:
    return copy_changed(write(data.parent / "source", files), data, workload="app", uid=0, gid=0, **options)


def test_copy_from_keeps_what_the_application_changed_created_or_deleted(data: Path) -> None:
    upload(data, {"changed": "1", "deleted": "1", "untouched": "1"})
    write(data, {"changed": "own", "created": "own"})
    (data / "deleted").unlink()
    (data / "untouched").chmod(0o770)
    edited = dict.fromkeys(("changed", "created", "deleted", "new", "untouched"), "2")
    predicted = compare(data, dict.fromkeys(edited, upload_digest(b"2", 0o644)), workload="app")
    assert list(predicted.values()) == [Verdict.KEEP] * 3 + [Verdict.CREATE, Verdict.REPLACE]
    for _ in ("the update", "a restart"):
        assert upload(data, edited) == ["changed", "created", "deleted"]
        assert read(data) == {"changed": "own", "created": "own", "new": "2", "untouched": "2"}


def test_a_file_that_was_overwritten_on_purpose_follows_the_source_again(data: Path) -> None:
    upload(data, {"a": "1"})
    write(data, {"a": "own"})
    assert upload(data, {"a": "2"}) == ["a"]
    write(data, {"a": "2"})
    assert (upload(data, {"a": "3"}), read(data)) == ([], {"a": "3"})


def test_copy_from_replaces_nothing_that_it_has_no_record_of(data: Path) -> None:
    write(data, {"same": "1", "other": "own"})
    assert upload(data, {"same": "1", "other": "1"}) == ["other"]
    assert (upload(data, {"same": "2"}), read(data)) == (["other"], {"same": "2", "other": "own"})


def test_copy_from_replaces_the_files_of_the_image_in_a_new_volume(data: Path) -> None:
    write(data, {"a": "the image's"})
    assert (upload(data, {"a": "1"}, is_new=True), read(data)) == ([], {"a": "1"})


def test_copy_from_reads_the_record_of_the_last_release(data: Path) -> None:
    record = dict.fromkeys("ab", hashlib.sha256(b"0\x001").hexdigest())
    (data.parent / "copied.json").write_text(json.dumps({"app": record, "": record}))
    write(data, {"a": "1", "b": "own"})
    assert (upload(data, {"a": "2", "b": "2"}), read(data)) == (["b"], {"a": "2", "b": "own"})


@pytest.mark.parametrize(("written", "edited"), [("db-wal", "db"), ("db", "db-wal"), ("db", "db-journal")])
def test_a_database_and_its_journal_are_kept_together(data: Path, written: str, edited: str) -> None:
    upload(data, {"db": "1"})
    before = read(write(data, {written: "rows"}))
    assert (upload(data, {edited: "2"}), read(data)) == ([edited], before)


def test_a_file_that_a_container_has_open_for_writing_is_replaced_later(data: Path) -> None:
    upload(data, {"a": "1"})
    with (data / "a").open("a"):
        assert upload(data, {"a": "2"}) == ["a"]
    assert (upload(data, {}), read(data)) == ([], {"a": "2"})


def test_copy_from_follows_no_link_in_the_volume(data: Path, tmp_path: Path) -> None:
    outside = write(tmp_path / "outside", {"a": "host"})
    (data / "conf").symlink_to(outside)
    (data / "b").symlink_to(outside / "a")
    source = write(tmp_path / "source", {"conf/a": "1", "b": "1"})
    assert copy_changed(source, data, workload="app", uid=0, gid=0) == ["b", "conf/a"]
    assert (read(outside), (data / "b").read_text()) == ({"a": "host"}, "host")


def test_fs_group_reaches_every_file_and_follows_no_link(data: Path, tmp_path: Path) -> None:
    outside = write(tmp_path / "outside", {"a": ""})
    before = access(outside), access(outside / "a")
    write(data, {"dir/file": ""})
    (data / "dir/file").chmod(0o400)
    (data / "dir").chmod(0o700)
    (data / "link").symlink_to(outside)
    assert not fs_group.is_applied(data, 2000)
    fs_group.apply(data, 2000)
    assert fs_group.is_applied(data, 2000)
    assert (access(data / "dir"), access(data / "dir/file")) == ((0, 2000, 0o2770), (0, 2000, 0o660))
    assert (access(outside), access(outside / "a")) == before
