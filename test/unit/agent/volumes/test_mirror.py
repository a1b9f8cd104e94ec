"""A directory of settings, from the client's listing to the volume's files, on plain directories."""

from __future__ import annotations

import json
import os
import shutil
from pathlib import Path

import pytest

from cloudless.agent.volumes import mirror as node
from cloudless.agent.volumes.copy_from import Source, copy_changed, finish_removals, read_ledger
from cloudless.archive.digests import HASHED_BYTES_MAX
from cloudless.archive.unpacking import Owners, Unpacker
from cloudless.ctl.commands.volume import mirror as client
from cloudless.host import linux
from cloudless.host.files import opened
from cloudless.testing.missing import missing

LARGE = "x" * (HASHED_BYTES_MAX + 1)
Files = dict[str, str | None]  # None: deleted


class Pair:
    def __init__(self, home: Path) -> None:
        self.source, self.data = home / "source", home / "mount/data"
        self.source.mkdir()
        self.data.mkdir(parents=True)

    def edit(self, files: Files, root: Path | None = None) -> None:
        for name, text in files.items():
            path = (root or self.source) / name
            if text is None:
                (shutil.rmtree if path.is_dir() else os.unlink)(path)
            else:
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_text(text)

    def mirror(self, files: Files, listing: client.Listing | None = None) -> list[str]:
        """Returns the paths that stay as the application left them."""
        self.edit(files)
        changes = (listing or client.listing_of(self.source)).changes(json.loads(node.listing(self.data)), deletes=True)
        kept = []
        for batch in client.batches(changes):
            with opened(node.stage(self.data)) as staging:
                unpacker = Unpacker(staging, owners=Owners.ARCHIVE, exact=True)
                unpacker.feed(b"".join(client.archive(batch)))
                unpacker.finish()
            kept += node.apply(self.data, {name: each.digest for name, each in batch.items()})[1]
        return sorted(kept)

    def files(self) -> Files:
        return {str(each.relative_to(self.data)): each.read_text() for each in self.data.rglob("*") if each.is_file()}


@pytest.fixture
def pair(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Pair:
    if os.geteuid() != 0:
        missing("root, to change the owners of files")
    monkeypatch.setattr(client, "_BATCH_ENTRIES", 3)
    monkeypatch.setattr(linux, "sync_filesystem", lambda folder: None)  # it would wait for other tests' writes
    return Pair(tmp_path)


@pytest.mark.parametrize("text", ["1", LARGE], ids=["small", "large"])
def test_changes_and_deletions_arrive_unless_the_application_changed_the_file(pair: Pair, text: str) -> None:
    pair.mirror(dict.fromkeys(("edited", "both", "gone", "old/gone", "used/gone", "written", "dropped"), text))
    own: Files = {"both": "own", "written": "own", "used/own": "own", "taken": "own"}
    pair.edit(own | {"dropped": None}, pair.data)
    edits: Files = dict.fromkeys(("edited", "both", "dropped", "taken", "new"), text + "2")
    kept = pair.mirror(edits | dict.fromkeys(("gone", "old", "used", "written")))
    assert kept == ["both", "dropped", "taken", "used", "written"]
    assert pair.files() == own | {"edited": text + "2", "new": text + "2"}
    assert not (pair.data / "old").exists()
    assert pair.mirror({"gone": "back"}) == ["both", "dropped", "taken"]
    assert pair.files()["gone"] == "back"


def test_a_file_and_a_directory_take_each_others_place(pair: Pair) -> None:
    pair.mirror({"a": "1", "b/c": "1"})
    pair.edit({"a": None, "b": None})
    assert (pair.mirror({"a/c": "2", "b": "2"}), pair.files()) == ([], {"a/c": "2", "b": "2"})


def test_nothing_is_deleted_for_a_source_that_is_empty_or_unreadable(pair: Pair) -> None:
    pair.mirror(before := {"a": "1", "hidden/b": "1"})
    pair.edit({"hidden": None})
    listing = client.listing_of(pair.source)
    listing.unknown.add("hidden")
    pair.mirror({}, listing)
    pair.mirror({"a": None})
    assert pair.files() == before


def test_a_database_with_a_written_journal_or_an_open_file_is_not_deleted(pair: Pair) -> None:
    pair.mirror({"db": "1", "log": "1", "other": "1"})
    pair.edit({"db-wal": "rows"}, pair.data)
    with (pair.data / "log").open("a"):
        assert pair.mirror({"db": None, "log": None}) == ["db", "log"]


def test_owners_modes_and_links_arrive_and_a_replaced_file_keeps_its_owner(pair: Pair) -> None:
    pair.edit({"conf/a": "1"})
    (pair.source / "link").symlink_to("/etc/ssl")
    for path in (pair.source, pair.source / "conf", pair.source / "conf/a"):
        os.chown(path, 1234, 50)
        path.chmod(0o750)
    pair.mirror({})
    statuses = [(pair.data / name).stat() for name in (".", "conf", "conf/a")]
    assert {(each.st_uid, each.st_gid, each.st_mode & 0o777) for each in statuses} == {(1234, 50, 0o750)}
    assert os.readlink(pair.data / "link") == "/etc/ssl"
    os.chown(pair.data / "conf/a", 33, 33)
    pair.mirror({"conf/a": "2"})
    assert ((pair.data / "conf/a").stat().st_uid, (pair.data / "conf/a").read_text()) == (33, "2")


def test_no_link_in_the_volume_is_followed(pair: Pair, tmp_path: Path) -> None:
    pair.mirror({"conf/a": "1", "conf/b": "1"})
    (pair.data / "conf").rename(tmp_path / "outside")
    (pair.data / "conf").symlink_to(tmp_path / "outside")
    assert pair.mirror({"conf/a": None, "conf/b": "2", "conf/c": "2"}) == ["conf/a", "conf/b", "conf/c"]
    assert {each.name: each.read_text() for each in (tmp_path / "outside").iterdir()} == {"a": "1", "b": "1"}


def test_it_continues_from_copy_from_and_from_an_upload_without_a_record(pair: Pair) -> None:
    pair.edit({"a": "1", "gone": "1"})
    copy_changed(pair.source, pair.data, workload="app", uid=0, gid=0)
    pair.edit({"large": LARGE}, pair.data)
    assert pair.mirror({"gone": None, "large": LARGE}) == []
    assert pair.mirror({"large": None, "a": "2"}) == []
    assert pair.files() == {"a": "2", "gone": "1"}, "`copyFrom` had promised to delete nothing"


def test_a_rollback_brings_a_deleted_file_back(pair: Pair) -> None:
    def start() -> Files:
        copy_changed(pair.source, pair.data, workload="app", uid=0, gid=0)
        return pair.files()

    pair.mirror(first := {"a": "1", "b": "1"})
    assert start() == first
    pair.mirror({"b": None})
    assert start() == {"a": "1"}
    pair.edit({"b": "1"})
    assert start() == first


@pytest.mark.parametrize("size", ["small", "large"])
@pytest.mark.parametrize("then", ["", "written", "restored"])
def test_the_new_spec_deletes_what_the_earlier_one_copied_again(pair: Pair, size: str, then: str) -> None:
    def start(source: Path) -> None:
        copy_changed(source, pair.data, workload="app", uid=0, gid=0, known=Source(is_whole=True))

    pair.mirror({"edited": "1", "deep/gone": "1", "own": "1"})
    start(earlier := shutil.copytree(pair.source, pair.source.with_name("earlier")))
    pair.edit({"own": "own"}, pair.data)
    pair.mirror({"edited": "2", "deep": None, "own": None})
    for _ in ("one replica", "another"):
        start(earlier)
        assert "deep/gone" in pair.files(), "the earlier spec may need it"
        if then == "written":
            pair.edit({"deep/gone": "own"}, pair.data)
        if then == "restored":
            pair.mirror({"deep/gone": "1"})
        start(pair.source) if size == "small" else finish_removals(pair.data, workload="app")
        left = {"": {}, "written": {"deep/gone": "own"}, "restored": {"deep/gone": "1"}}[then]
        assert (pair.files(), (pair.data / "deep").exists()) == ({"edited": "2", "own": "own"} | left, bool(then))
        assert not read_ledger(pair.data)[":withheld"]


def test_a_clone_with_only_placeholders_or_git_stand_ins_removes_nothing(pair: Pair) -> None:
    pair.mirror(before := {".gitkeep": "", "logo": "image", "theme/a": "1"})
    pair.edit({"logo": "pointer", "theme/a": None, "page": "1"})
    pair.mirror({}, client.listing_of(pair.source, unfetched={pair.source / "logo", pair.source / "theme"}))
    pair.mirror({"logo": None, "page": None})
    assert pair.files() == before | {"page": "1"}


def test_the_edits_of_a_text_file_are_merged_with_those_of_the_application(pair: Pair) -> None:
    pair.mirror({"app.ini": "title=1\n"})
    pair.edit({"app.ini": "title=1\nkey=own\n"}, pair.data)
    for title in ("title=2\n", "title=3\n"):
        assert (pair.mirror({"app.ini": title}), pair.files()) == ([], {"app.ini": f"{title}key=own\n"})


def test_only_the_edits_since_an_adoption_follow(pair: Pair) -> None:
    pair.edit({"stale": "old", "deleted by the app": "1", "page": "1"})
    pair.edit({"stale": "newer", "page": "1"}, pair.data)
    node.adopt(pair.data, {name: item.digest for name, item in client.listing_of(pair.source).items.items()})
    assert (pair.mirror({"page": "2"}), pair.files()) == ([], {"stale": "newer", "page": "2"})
