"""How results land in the user's directory, and what a repeat knows of them."""

import os
import shutil
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.archive.tarstream import END, BadArchive, Entry, Kind, header, padding
from cloudless.batch.core.batch_files import Notes, notes_of
from cloudless.batch.core.batches import Output
from cloudless.batch.files import named, trees, view
from cloudless.batch.files.contents import Catalogue
from cloudless.batch.items.inputs import Input
from cloudless.batch.model import MapSummary, Observer
from cloudless.batch.outputs import merge_log
from cloudless.batch.outputs.collection import Collector
from cloudless.batch.outputs.merge import Merger
from cloudless.batch.outputs.merge_journal import MergeJournal
from cloudless.batch.outputs.received import receive
from cloudless.batch.pages import Planned
from cloudless.batch.runs import Outcome
from cloudless.errors import FailedPrecondition

GOLDEN = Path(__file__).parents[3] / "golden" / "map-merge-journal-1.jsonl"


@pytest.fixture(autouse=True)
def here(tmp_path, monkeypatch):
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    for name in ("a", "b", "mine"):
        Path(name).write_text(name)


def tree():
    return {str(each): each.read_text() for each in Path().rglob("*") if each.is_file()}


def planned(name):
    given = {os.path.abspath(name): trees.digest_of(name)}
    return Planned("key", Input(name, name, ord(name[0])), named.Named(set(given), inputs=set(given)), given)


class Call:
    """One call of a command with --merge."""

    def __init__(self, *arguments, existing="refuse"):
        self.journal, is_visible = (
            MergeJournal(Path("../state")),
            view.Visibility(["excluded", "d/excluded", "../.excluded"]),
        )
        sent = named.command_of(["tool", *arguments], (), (), is_visible).named
        shared = {path: trees.digest_of(path) for path in sent.files}
        self.journal.begin(str(shared), shared, "")
        self.project, _ = view.opened([sent], is_visible, Catalogue())
        self.merger = Merger(self.journal, self.project, sent, existing, {})

    def close(self):
        self.journal.close()

    def merge(self, item, files=(), *, links=(), deleted=(), mode=0o644, seen=(), made=(), listed=(), **options):
        """The item has looked up the names in `seen`, and the files and directories that it makes."""
        names = [*seen, *made, *(name.removeprefix("files/") for name in files if name.startswith("files/"))]
        item = planned(item) if isinstance(item, str) else item
        entries = {path: self.project.entry(path) for path in map(os.path.abspath, names) if path not in item.given}
        notes = Notes(
            deleted=list(deleted), seen={path: entry.stamp if entry else "" for path, entry in entries.items()}
        )
        notes.listed = [f"{Path.cwd()}{name}" for name in (*listed, *(f"/{name}/." for name in made))]
        pieces = [header(Entry(name, Kind.SYMLINK, target=target)) for name, target in links]
        pieces += [header(Entry(f"files/{name}", Kind.DIRECTORY, 0o755)) for name in made]
        for name, data in {**dict(files), "notes": notes.encode().decode()}.items():
            pieces += [header(Entry(name, Kind.FILE, mode, len(data))), data.encode(), padding(len(data))]
        received = receive([*pieces, END], self.merger.new_path())
        received.read = {os.path.abspath(name): notes.seen[os.path.abspath(name)] for name in seen}
        return self.merger.merge(item, received, **options)


def refusal(call, *arguments, **options):
    before = tree()
    with pytest.raises(FailedPrecondition) as raised:
        call.merge(*arguments, **options)
    assert tree() == before
    return raised.value.reason


def test_an_item_edits_and_deletes_its_input_and_writes_where_the_command_says():
    with closing(Call("../converted")) as call:
        call.merge("a", {"files/a": "edited", "up1/converted/a": "1"})
        call.merge("b", {"files/d/b.gz": "2"}, deleted=["files/b"])
    assert tree() == {"a": "edited", "d/b.gz": "2", "mine": "mine"}
    assert Path("../converted/a").read_text() == "1"


@pytest.mark.parametrize("change", [{"files": {"files/new": "1", "files/mine": "2"}}, {"deleted": ["files/mine"]}])
def test_another_file_of_the_user_changes_only_with_overwrite(change):
    with closing(Call()) as call:
        assert refusal(call, "a", **change) == "FileExists"
    with closing(Call(existing="keep")) as call:
        assert (call.merge("a", **change), tree()["mine"]) == (["mine stays as it was"], "mine")
    with closing(Call(existing="overwrite")) as call:
        call.merge("a", **change)
    assert tree().get("mine") != "mine"


@pytest.mark.parametrize("existing", ["refuse", "overwrite"])
def test_a_file_with_other_hard_links_can_be_deleted_but_gets_no_new_content_or_mode(existing):
    os.link("a", "twin")
    with closing(Call(existing=existing)) as call:
        assert refusal(call, "a", {"files/a": "edited"}) == "HardLinked"
        assert refusal(call, "a", {"files/a": "a"}, mode=0o755) == "HardLinked"
        call.merge("a", deleted=["files/a"])
    assert tree()["twin"] == "a"


def test_the_link_that_a_merge_keeps_for_an_undo_is_not_taken_for_the_users():
    with closing(Call()) as call:
        received = receive([], call.merger.new_path())
        received.notes.dated["files/b"] = 10**18
        call.merger.merge(planned("a"), received)
        call.project.renew()
        call.merge("b", {"files/b": "edited"})


@pytest.mark.parametrize(("stray", "is_done"), [("~/.log", False), ("/etc/x", False), ("~/.excluded/state", True)])
def test_an_item_fails_for_a_file_that_stays_on_its_node_unless_that_is_excluded(stray, is_done):
    notes, summary = Notes(strays=[stray]).encode(), MapSummary("batch", 1)
    pieces = [header(Entry("files/new", Kind.FILE, 0o644)), header(Entry("notes", Kind.FILE, size=len(notes))), notes]
    with closing(Call()) as call:
        collector = Collector(Mock(), None, call.merger, summary, Observer(), project=call.project, own_nodes=())
        with closing(collector):
            collector._archive = lambda _: [*pieces, padding(len(notes)), END]
            collector.succeeded([(planned("a"), Outcome("key", Output()))])
    assert (Path("new").exists(), not summary.failed) == (is_done, is_done)


def test_two_items_that_write_to_one_path_conflict_until_the_later_one_has_seen_the_file():
    with closing(Call(existing="overwrite")) as call:
        call.merge("a", {"files/log": "a"})
        assert refusal(call, "b", {"files/log": "b"}) == "ItemsInConflict"
        assert refusal(call, "b", {"files/log/below": "b"}) == "Conflict"
        assert refusal(call, "mine", {"files/log": "a"}) == "SameFile"  # it may have appended that
        call.project.renew()
        call.merge("mine", {"files/log": "a"})
    with closing(Call()) as call:
        call.merge("b", {"files/log": "ab"})
    assert tree()["log"] == "ab"


@pytest.mark.parametrize("order", ["ab", "ba"])
def test_two_copies_do_not_delete_themselves_for_having_seen_each_other(order):
    first, second = (planned(name) for name in order)
    with closing(Call()) as call:
        call.merge(first, deleted=[f"files/{order[0]}"], seen=order[1])
        assert refusal(call, second, deleted=[f"files/{order[1]}"], seen=order[0]) == "ItemsInConflict"


def test_an_item_may_look_at_what_a_later_one_changes():
    with closing(Call()) as call:
        call.merge("b", deleted=["files/b"])
        call.merge("a", {"files/a": "b was there"}, seen="b")
    assert tree() == {"a": "b was there", "mine": "mine"}


@pytest.mark.parametrize("order", ["ab", "ba"])
def test_a_test_for_a_directory_that_an_earlier_item_makes_is_a_conflict(order):
    results = {"a": {"made": ["out"]}, "b": {"seen": ["out"]}}
    with closing(Call()) as call:
        call.merge(order[0], **results[order[0]])
        assert refusal(call, order[1], **results[order[1]]) == "ItemsInConflict"


def begin_trial(call, first):
    call.merge("a", {"files/out/a": "1"}, made=["out"])
    assert refusal(call, "b", first, made=["out"], is_last=True) == "TrialDue"
    call.project.renew()


@pytest.mark.parametrize(
    "runs",
    [
        ["same"],
        ["took 0.31 s, until 12:00:59 on server", "took 12 s, until 12:01:00 on laptop"],
        ["\0time", "\0other time"],
        ["drew 1", "drew 2", "drew 2", "drew 3"],
    ],
)
def test_a_trial_clears_items_that_differ_only_by_time_place_or_chance(runs):
    with closing(Call()) as call:
        call.merger.trial.nodes = {"server", "laptop"}
        begin_trial(call, {"files/out/b": runs[0]})
        for text in runs[1:-1]:
            assert refusal(call, "b", {"files/out/b": text}) == "TrialUnconfirmed"
        call.merge("b", {"files/out/b": runs[-1]}, seen=["out/a"], listed=["/out"])
        assert not call.journal.unverified


@pytest.mark.parametrize("first", [{"stdout": "created"}, {"files/out/b": "0"}, {"files/out/b.first": "1"}])
def test_a_difference_that_a_trial_repeats_is_a_conflict_until_the_undo(first):
    with closing(Call()) as call:
        begin_trial(call, {"files/out/b": "1"} | first)
    with closing(Call()) as call:
        reasons = [refusal(call, "b", {"files/out/b": "1"}) for _ in range(3)]
    assert reasons == ["TrialUnconfirmed", "TrialUnconfirmed", "ItemsInConflict"]
    merge_log.undo()
    with closing(Call()) as call:
        call.merge("a", {"files/out/a": "1"}, made=["out"])
        call.merge("b", {"files/out/b": "1"})


def test_the_only_item_that_an_interrupted_call_has_left_goes_on_trial():
    with closing(Call()) as call:
        call.merge("a", {"files/out/a": "1"}, made=["out"])
    with closing(Call()) as later:
        later.project.entry = call.project.entry  # the item has run before the interrupt
        assert refusal(later, "b", made=["out"], is_last=True) == "TrialDue"
        assert later.journal.unverified == {"a"}


def test_an_item_on_trial_may_not_test_for_the_file_of_another():
    with closing(Call()) as call:
        begin_trial(call, {"files/out/b": "\0"})
        assert refusal(call, "b", {"files/out/b": "\0"}, seen=["out/a"]) == "ItemsInConflict"


def test_a_script_goes_on_trial_only_if_others_add_files_to_its_directory():
    python = {"seen": ["job.py"], "listed": ["", "/."], "is_last": True}
    with closing(Call()) as call:
        call.merge("a", {"files/a": "edited"}, **python)
        call.merge("b", {"files/b.out": "1"}, made=["own"], **python)
        assert refusal(call, "mine", {"files/mine.out": "1"}, **python) == "TrialDue"


def test_nodes_still_get_the_files_as_they_were():
    with closing(Call()) as call:
        call.project.content(os.path.abspath("a"))
        call.merge("a", {"files/a": "edited", "files/new/file": "1"})
        call.merge("b", deleted=["files/b"])
        assert sorted(call.project.listing(os.getcwd())) == ["a", "b", "mine"]
        assert [call.project.content(os.path.abspath(name))[1].part(0) for name in "ab"] == [b"a", b"b"]


def test_a_file_that_an_item_has_tested_for_outdates_its_result_by_appearing():
    with closing(Call()) as call:
        call.merge("a", {"files/a.out": "1"}, seen=["settings"])
    assert states()[0] == "done"
    Path("settings").touch()
    assert states()[0] == "outdated"


def test_only_an_own_machine_writes_beyond_what_the_command_names():
    with closing(Call()) as call:
        assert refusal(call, "a", {"up1/elsewhere": "1"}) == "OutsideProject"
        assert refusal(call, "a", {"up30/etc/x": "1"}, is_own=True) == "OutsideProject"
        call.merge("a", {"up1/elsewhere": "1"}, is_own=True)
    assert Path("../elsewhere").read_text() == "1"


def test_an_input_that_the_user_has_edited_meanwhile_stays():
    item = planned("a")
    Path("a").write_text("newer")
    with closing(Call(existing="overwrite")) as call:
        assert refusal(call, item, {"files/a": "edited"}) == refusal(call, item, deleted=["files/a"]) == "Conflict"


@pytest.mark.parametrize(
    "result",
    [
        {"files": {"up1/elsewhere": "1"}},
        {"files": {"up1/.bashrc": "1"}},
        {"files": {"up30/etc/cron.d/x": "1"}},
        {"files": {"files/.git/hooks/pre-commit": "1"}},
        {"links": [("files/l", "..")]},
        {"links": [("files/l", "/etc")]},
        {"links": [("files/l", ".git")]},
        {"links": [("files/l", "later/..")]},
        {"deleted": ["files/.git"]},
    ],
)
def test_no_result_leaves_its_place(result):
    Path(".git").mkdir()
    with closing(Call("../out", existing="overwrite")) as call:
        assert refusal(call, "a", **result) == "OutsideProject"
    assert sorted(os.listdir("..")) == ["project", "state"]


def test_links_of_results_do_not_add_up_to_a_way_out():
    with closing(Call()) as call:
        call.merge("a", links=[("files/d/up", "..")])
        assert refusal(call, "b", links=[("files/d/up/out", "..")]) == "OutsideProject"
        assert refusal(call, "b", {"files/e/up/.git/config": "1"}, links=[("files/e/up", "..")]) == "Conflict"
        Path(".git").mkdir()
        assert refusal(call, "b", {"files/d/up/.git/config": "1"}) == "OutsideProject"


def test_a_file_that_the_item_never_saw_is_not_deleted():
    Path("d").mkdir()
    for name in ("excluded", "d/excluded", "d/seen"):
        Path(name).write_text("1")
    with closing(Call(existing="overwrite")) as call:
        call.merge("a", deleted=["files/excluded", "files/d"])
    assert sorted(tree()) == ["a", "b", "d/excluded", "excluded", "mine"]


def test_a_result_gets_no_permission_that_the_umask_withholds():
    before = os.umask(0o077)
    try:
        with closing(Call()) as call:
            call.merge("a", {"files/new": "1"}, mode=0o4755)
    finally:
        os.umask(before)
    assert Path("new").stat().st_mode & 0o7777 == 0o700


def states(*command):
    with closing(Call(*command)) as call:
        return [call.journal.state(planned(name)) for name in ("a", "b", "mine")]


def test_a_repeat_does_what_is_missing_and_edits_no_input_twice():
    with closing(Call()) as call:
        call.merge("a", {"files/a": "edited", "files/a.bak": "a"})
        call.merge("b", {"files/b.1": "1", "files/b.2": "2"})
    assert states() == ["done", "done", "missing"]
    Path("a.bak").unlink()
    Path("b.1").unlink()
    Path("b.2").write_text("retouched")
    assert states() == ["outdated", "incomplete", "missing"]
    Path("a").write_text("a")
    Path("b").write_text("other")
    assert states() == ["missing", "outdated", "missing"]


def test_after_an_undo_the_same_command_runs_again():
    with closing(Call()) as call:
        call.merge("a", {"files/a": "edited"})
        call.merge("b")
    assert states() == ["done", "done", "missing"]
    merge_log.undo()
    assert (states(), tree()["a"]) == (["missing"] * 3, "a")


def test_an_item_runs_again_if_its_only_result_was_printed():
    with closing(Call()) as call:
        for name, pieces in (("a", [header(Entry("stdout", Kind.FILE, size=1)), b"1", padding(1), END]), ("b", [])):
            call.merger.merge(planned(name), receive(pieces, call.merger.new_path()), prints=True)
    assert states() == ["missing", "done", "missing"]


def test_only_the_users_edit_of_a_shared_file_outdates_the_results():
    Path("table").write_text("1")
    with closing(Call("table", existing="overwrite")) as call:
        call.merge("a", {"files/table": "12"})
    assert states("table")[0] == "done"
    Path("table").write_text("3")
    assert states("table")[0] == "outdated"


def test_the_journal_of_format_1_opens():
    Path("../state").mkdir()
    Path("../state/journal").write_text(GOLDEN.read_text().replace("/project/", f"{Path.cwd()}/"))
    Path("a b").write_text("1")
    assert states() == ["done", "missing", "missing"]
    shutil.move("a b", "moved")
    assert states()[0] == "missing"


def test_the_journal_with_what_items_have_read_opens():
    Path("../state").mkdir()
    golden = GOLDEN.with_name("map-merge-journal-1-reads.jsonl")
    Path("../state/journal").write_text(golden.read_text().replace("/project/", f"{Path.cwd()}/"))
    Path("a b").write_text("1")
    with closing(Call()) as call:
        assert (call.journal.conflicted, call.journal.lookers(os.path.abspath("absent"))) == ({"b"}, ["a"])
    assert states() == ["done", "missing", "missing"]
    Path("absent").touch()
    assert states()[0] == "outdated"


@given(
    st.recursive(
        st.none() | st.integers() | st.text(), lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner)
    )
)
def test_notes_of_any_shape_are_read_or_refused(value):
    try:
        notes = notes_of(Notes(deleted=value, dated=value).encode())
    except BadArchive:
        return
    assert all(isinstance(each, str) for each in notes.deleted)
    assert isinstance(notes.dated, dict)


def test_keep_does_not_delete_an_input_whose_new_name_is_taken():
    with closing(Call(existing="keep")) as call:
        assert refusal(call, "a", {"files/mine": "a"}, deleted=["files/a"]) == "FileExists"


def test_a_private_directory_stays_private_and_an_edited_file_keeps_its_attributes():
    Path("old").mkdir(0o755)
    os.setxattr("a", "user.tag", b"red")
    pieces = [header(Entry(f"files/{name}", Kind.DIRECTORY, 0o700)) for name in ("old", "new")]
    with closing(Call()) as call:
        call.merger.merge(planned("b"), receive([*pieces, END], call.merger.new_path()))
        call.merge("a", {"files/a": "edited"})
    assert [Path(each).stat().st_mode & 0o777 for each in ("old", "new")] == [0o700, 0o700]
    assert os.getxattr("a", "user.tag") == b"red"


def test_an_output_that_the_user_has_edited_is_still_the_result():
    with closing(Call()) as call:
        call.merge("a", {"files/a.out": "1"})
        Path("a.out").write_text("retouched")
        item = planned("a")
        assert call.journal.state(item._replace(given={**item.given, os.path.abspath("a.out"): "x"})) == "done"


def test_the_same_line_that_two_items_append_is_not_taken_for_one():
    with closing(Call("mine", existing="overwrite")) as call:
        call.merge("a", {"files/mine": "mine+"})
        assert refusal(call, "b", {"files/mine": "mine+"}) == "SameFile"


def test_an_item_whose_input_another_has_replaced_does_not_count():
    later = planned("b")
    with closing(Call(existing="overwrite")) as call:
        call.merge("a", {"files/b": "a"}, deleted=["files/a"])
        assert refusal(call, later, {"files/c": "b"}, deleted=["files/b"]) == "ItemsInConflict"


def test_a_renamed_file_keeps_its_attributes_and_its_mode():
    os.setxattr("a", "user.tag", b"red")
    Path("a").chmod(0o666)
    with closing(Call()) as call:
        call.merge("a", {"files/d/a": "a"}, deleted=["files/a"], mode=0o666)
    assert (os.getxattr("d/a", "user.tag"), Path("d/a").stat().st_mode & 0o777) == (b"red", 0o666)


def test_not_even_overwrite_replaces_a_file_that_the_item_could_not_see():
    with closing(Call(existing="overwrite")) as call:
        Path("excluded").write_text("precious")
        assert refusal(call, "a", {"files/excluded": "appended"}) == "FileNotSeen"
