"""A merge as a transaction: crashes at every step, full disks, and the undo."""

import errno
import itertools
import os
import shutil
import time
from contextlib import chdir, closing
from pathlib import Path

import pytest

from cloudless.archive.tarstream import END, Entry, Kind, header, padding
from cloudless.batch.outputs import merge_log
from cloudless.batch.outputs.merge_log import MergeLog
from cloudless.batch.outputs.path_states import ABSENT, DIRECTORY, LINK, state_of
from cloudless.batch.outputs.received import receive
from cloudless.batch.outputs.transaction import Changes
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.host.file_errors import explained

GOLDEN = Path(__file__).parents[3] / "golden" / "map-merge-log-1.jsonl"
CALLS = ("replace", "link", "symlink", "unlink", "mkdir", "rmdir", "chmod", "fsync")
LINE = '{"item":"a"}'


@pytest.fixture(autouse=True)
def here(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setattr(os, "fsync", lambda descriptor: None)
    monkeypatch.chdir(tmp_path)
    start(tmp_path)


@pytest.fixture(params=["one disk", "two disks", "no hard links"])
def disks(request, monkeypatch):
    def refuse(*_):
        raise PermissionError(errno.EPERM, "no links")

    if request.param == "two disks":
        monkeypatch.setattr(merge_log, "_is_same_mount", lambda one, _: "merges" not in one.parts)
    elif request.param == "no hard links":
        monkeypatch.setattr(os, "link", refuse)


def start(root):
    os.chdir(root)
    for name in ("project", "state", "journal", "received"):
        shutil.rmtree(name, ignore_errors=True)
    os.makedirs("project/old")
    os.chdir("project")
    os.mkdir("open", 0o755)
    for name in ("edited", "moved", "old/file", "dated", "kind", "\udcff"):
        Path(name).write_bytes(os.fsencode(name))
        os.utime(name, ns=(10**18, 10**18))
    os.symlink("edited", "link")


def tree():
    found = {}
    for path in Path().rglob("*"):
        status = path.lstat()
        is_file = path.is_file() and not path.is_symlink()
        found[str(path)] = state_of(str(path)), status.st_mode, is_file and status.st_mtime_ns
    return found


def changes_of(files=(), deleted=(), others=(), dated=()):
    pieces = list(map(header, others))
    for name, text in dict(files).items():
        entry = Entry(f"files/{name}", Kind.FILE, 0o644, len(text), mtime_ns=2 * 10**18)
        pieces += [header(entry), text.encode(), padding(len(text))]
    changes = Changes(deleted=list(map(os.path.abspath, deleted)))
    changes.dated = dict.fromkeys(map(os.path.abspath, dated), 11 * 10**17)
    changes.states = {path: (state_of(path), ABSENT) for path in changes.deleted}
    for written in receive([*pieces, END], Path("../received")).written:
        path, entry = os.path.abspath("/".join(written.parts)), written.entry
        after = {Kind.FILE: str(written.digest), Kind.DIRECTORY: DIRECTORY, Kind.SYMLINK: LINK + entry.target}
        changes.written[path], changes.states[path] = written, (state_of(path), after[entry.kind])
    return changes


def every_kind():
    return changes_of(
        {"edited": "new", "a/b/moved": "moved", "kind/file": "1"},
        ["\udcff", "old/file", "old", "moved", "kind"],
        [
            Entry("files/open", Kind.DIRECTORY, 0o700),
            Entry("files/kind", Kind.DIRECTORY, 0o755),
            Entry("files/link", Kind.SYMLINK, target="dated"),
        ],
        ["dated"],
    )


def merge(changes, *, command="journal", is_interrupted=False, preserving=None):
    log = MergeLog(Path("..", command).resolve())
    try:
        log.apply(changes, LINE.encode(), preserving)
    finally:
        log.close(is_interrupted=is_interrupted)


def journal():
    return Path("../journal/journal").read_text().splitlines() if Path("../journal/journal").exists() else []


def failing_at(count, fail, patch):
    """Calls `fail` in place of the call with that number, among those that change a file."""
    counter = itertools.count()
    for name in CALLS:
        real = getattr(os, name)
        patch.setattr(os, name, lambda *a, real=real, **k: fail() if next(counter) == count else real(*a, **k))


def is_killed(count, action, *arguments):
    if not (child := os.fork()):
        try:
            failing_at(count, lambda: os._exit(9), pytest.MonkeyPatch())
            action(*arguments)
            os._exit(0)
        finally:
            os._exit(1)
    status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    assert status in (0, 9)
    return status == 9


@pytest.mark.parametrize("disks", ["two disks"], indirect=True)
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_after_a_kill_at_any_step_of_a_merge_or_an_undo_the_next_command_has_all_or_nothing(disks, tmp_path):
    before = tree()
    merge(every_kind())
    after, outcomes = tree(), set()
    assert sorted(after) == ["a", "a/b", "a/b/moved", "dated", "edited", "kind", "kind/file", "link", "open"]
    assert (after["open"][1] & 0o777, after["dated"][2]) == (0o700, 11 * 10**17)
    for count in itertools.count():
        start(tmp_path)
        was_killed = is_killed(count, merge, every_kind())
        merge_log.recover()
        assert (tree(), journal()) in ((before, []), (after, [LINE])), count
        outcomes.add(bool(journal()))
        if journal():
            assert merge_log.undo().staying == {}
            assert (tree(), journal()) == (before, []), count
        if not was_killed:
            break
    assert outcomes == {False, True}
    for count in itertools.count():
        start(tmp_path)
        merge(every_kind())
        was_killed = is_killed(count, merge_log.undo)
        merge_log.recover()
        assert (tree(), journal()) in ((before, []), (after, [LINE])), count
        if not was_killed:
            break


@pytest.mark.parametrize("error", [OSError(errno.ENOSPC, "full"), KeyboardInterrupt()])
def test_a_full_disk_or_an_interrupt_at_any_step_leaves_all_or_nothing(error, tmp_path):
    before = tree()
    merge(every_kind())
    after, failures = tree(), []

    def fail():
        failures.append(count)
        raise type(error)(*error.args)

    for count in itertools.count():
        start(tmp_path)
        changes = every_kind()
        with pytest.MonkeyPatch.context() as patch:
            failing_at(count, fail, patch)
            try:
                merge(changes)
            except (OSError, KeyboardInterrupt):
                assert tree() in (before, after), count
        merge_log.recover()
        assert (tree(), journal()) in ((before, []), (after, [LINE])), count
        if count not in failures:
            break
    assert len(failures) > 20


def test_a_full_disk_is_named_by_the_file_that_did_not_fit(monkeypatch):
    def full(source, _):
        raise OSError(errno.ENOSPC, "full", source)

    monkeypatch.setattr(shutil, "move", full)
    with pytest.raises(OSError, match="full") as raised:
        merge(changes_of({"new": "1"}))
    assert explained(raised.value).message == f"there is no space left to write {Path.cwd()}/new"


def interrupted_before_a_rename(changes, name, monkeypatch):
    real, log = os.replace, MergeLog(Path("../journal").resolve())

    def replace(source, target):
        if os.path.abspath(name) in (source, target):
            raise KeyboardInterrupt
        real(source, target)

    with monkeypatch.context() as patch, closing(log._resources):
        patch.setattr(os, "replace", replace)
        with pytest.raises(KeyboardInterrupt):
            log.apply(changes, LINE.encode())


def test_an_item_is_taken_back_if_the_user_has_edited_a_file_that_it_had_yet_to_change(monkeypatch):
    interrupted_before_a_rename(changes_of({"edited": "new", "moved": "new"}), "moved", monkeypatch)
    assert Path("edited").read_text() == "new"
    Path("moved").write_text("mine")
    merge_log.recover()
    assert (Path("edited").read_text(), Path("moved").read_text(), journal()) == ("edited", "mine", [])


def test_a_file_that_the_user_has_put_back_after_a_crash_is_not_deleted_again(monkeypatch):
    interrupted_before_a_rename(changes_of(deleted=["moved", "dated"]), "dated", monkeypatch)
    Path("moved").write_text("moved")
    merge_log.recover()
    assert (Path("moved").exists(), Path("dated").exists()) == (True, False)


def test_each_path_is_announced_before_it_changes_with_its_old_content(disks):
    before, told, log = tree(), {}, MergeLog(Path("../journal").resolve())

    def preserving(path, kept):
        assert os.path.relpath(path) in told or tree().items() >= before.items()
        told.setdefault(os.path.relpath(path), kept)

    log.apply(every_kind(), b"1", preserving)
    log.apply(changes_of({"edited": "newer"}), b"2", preserving)
    kept = {name: Path(path).read_bytes() for name, path in told.items() if path}
    log.close(is_interrupted=False)
    assert kept == {name: os.fsencode(name) for name in ("edited", "moved", "old/file", "dated", "kind", "\udcff")}
    assert told.keys() - kept.keys() == {"a", "a/b", "a/b/moved", "kind/file", "link", "old", "open"}
    assert Path("dated").stat().st_nlink == 1


def test_an_undo_spares_later_edits_and_names_the_old_version(disks):
    merge(changes_of({"edited": "new", "made": "1", "other": "1", "d/made": "1"}, ["moved", "dated"]))
    for name in ("edited", "made", "moved", "d/mine"):
        Path(name).write_text("mine")
    staying = {os.path.relpath(path): old and Path(old).read_text() for path, old in merge_log.undo().staying.items()}
    assert staying == {"edited": "edited", "moved": "moved", "made": ""}
    assert {Path(name).read_text() for name in ("edited", "made", "moved", "d/mine")} == {"mine"}
    assert (Path("dated").read_text(), Path("other").exists(), os.listdir("d")) == ("dated", False, ["mine"])
    assert journal() == [LINE]


def test_beyond_the_size_limit_an_undo_renames_back_but_deletes_no_only_copy(monkeypatch):
    monkeypatch.setattr(merge_log, "KEPT_BYTES_MAX", 0)
    merge(changes_of({"edited.gz": "packed"}, ["edited"]))
    merge(changes_of({"new/moved": "moved"}, ["moved"]))
    assert not list(Path("../state").rglob("*.old"))
    assert (merge_log.undo().staying, Path("moved").read_text(), Path("new").exists()) == ({}, "moved", False)
    assert sorted(map(os.path.relpath, merge_log.undo().staying)) == ["edited", "edited.gz"]
    assert Path("edited.gz").exists()


def test_an_undo_takes_back_one_merge_with_the_interrupted_calls_that_it_continued():
    merge(changes_of({"1": "1"}))
    merge(changes_of({"2": "2"}), command="other", is_interrupted=True)
    merge(changes_of({"3": "3"}), is_interrupted=True)
    merge(changes_of({"4": "4"}))
    for left in (["1", "2"], ["1"], []):
        merge_log.undo()
        assert sorted(map(str, Path().glob("[0-9]"))) == left
    with pytest.raises(NotFound):
        merge_log.undo()


def test_an_undo_refuses_a_running_merge_and_one_of_another_directory_or_week(monkeypatch):
    log = MergeLog(Path("../journal").resolve())
    log.apply(changes_of({"edited": "new"}), b"1")
    with pytest.raises(FailedPrecondition, match="is merging"):
        merge_log.undo()
    log.close(is_interrupted=False)
    with chdir("open"), pytest.raises(NotFound):
        merge_log.undo()
    monkeypatch.setattr(time, "time", lambda now=time.time(): now + 8 * 86_400)  # noqa: B008
    with pytest.raises(NotFound):
        merge_log.undo()
    assert not list(Path("../state").rglob("*.old"))


def test_the_log_of_format_1_is_finished_and_undone_and_a_newer_one_is_refused(tmp_path):
    before, directory = tree(), merge_log._root() / f"1-{merge_log._place()}"
    directory.mkdir(parents=True)
    (directory / "open").write_text(
        GOLDEN.read_text().replace("/merge/", f"{directory}/").replace("/root", str(tmp_path))
    )
    (directory / "0.new").write_text("new")
    os.link("edited", directory / "0.old")
    merge_log.recover()
    assert (Path("edited").read_text(), journal()) == ("new", [LINE])
    merge_log.undo()
    assert tree() == before
    (directory / "open").write_text('{"format": 2}')
    with pytest.raises(FailedPrecondition, match="newer version"):
        merge_log.recover()
