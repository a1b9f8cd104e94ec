"""The results directory of a batch."""

import shutil
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest

from cloudless.archive.tarstream import END, BadArchive, Entry, Kind, header, padding
from cloudless.batch.core.batches import Output
from cloudless.batch.items.inputs import inputs_of
from cloudless.batch.model import MapSummary, Observer
from cloudless.batch.outputs import collection
from cloudless.batch.outputs.printing import Printer
from cloudless.batch.outputs.received import receive
from cloudless.batch.outputs.results import Results
from cloudless.batch.pages import Planned
from cloudless.batch.runs import Outcome
from cloudless.batch.state import STATE
from cloudless.errors import FailedPrecondition

GOLDEN = Path(__file__).parents[3] / "golden" / "map-journal-1.jsonl"


def archive(files, *links):
    pieces = [header(Entry(name, Kind.SYMLINK, target=target)) for name, target in links]
    pieces += [
        header(Entry(name, Kind.FILE, size=len(data))) + data + padding(len(data)) for name, data in files.items()
    ]
    return [*pieces, END]


def stage(results, pieces):
    return results.stage(receive(pieces, results.journal.new_path()))


def tree(directory):
    return {
        each.relative_to(directory).as_posix(): each.read_bytes() for each in directory.rglob("*") if each.is_file()
    }


def test_a_result_appears_whole_and_is_known_to_the_next_call(tmp_path):
    with closing(Results(tmp_path)) as results:
        staged = stage(results, archive({"stdout": b"out", "files/d/x": b"1", "files/stdout": b"own"}))
        assert results.state("in/a", "k") == "missing"
        results.commit([("in/a", "k", staged), ("b", "k", stage(results, []))])
        with pytest.raises(FailedPrecondition, match="another batch"):
            Results(tmp_path)
    assert tree(tmp_path / "in/a") == {"stdout": b"out", "stdout~": b"own", "d/x": b"1"}
    assert tree(tmp_path / "b") == {"stdout": b""}
    (tmp_path / "mine").mkdir()
    with (tmp_path / STATE / "journal").open("ab") as journal:
        journal.write(b'{"result":"mi')  # a crash
    with closing(Results(tmp_path)) as results:
        assert [results.state(*each) for each in (("b", "k"), ("b", "l"), ("mine", "k"))] == [
            "done",
            "outdated",
            "foreign",
        ]
        results.commit([("in/a", "l", stage(results, archive({"stdout": b"new"})))])
    assert tree(tmp_path / "in/a") == {"stdout": b"new"}
    with closing(Results(tmp_path)) as results:
        assert results.state("in/a", "l") == "done"


def test_a_replacement_keeps_the_users_own_files_and_a_deleted_file_is_made_again(tmp_path):
    with closing(Results(tmp_path)) as results:
        results.commit([("a", "k", stage(results, archive({"files/d/old": b"1", "files/\udcff": b"1"})))])
    for name in ("notes", "d/notes", "new"):
        (tmp_path / "a" / name).write_bytes(b"mine")
    with closing(Results(tmp_path)) as results:
        results.commit([("a", "l", stage(results, archive({"stdout": b"2", "files/new": b"2"})))])
        mine = dict.fromkeys(("notes", "d/notes", "new~"), b"mine")
        assert tree(tmp_path / "a") == {**mine, "stdout": b"2", "new": b"2"}
        (tmp_path / "a/stdout").unlink()
        (tmp_path / "a/new").write_bytes(b"edited")
        assert results.state("a", "l") == "incomplete"
        results.commit([("a", "l", stage(results, archive({"stdout": b"3", "files/new": b"3"})))])
        assert (results.state("a", "l"), tree(tmp_path / "a")) == ("done", {**mine, "stdout": b"3", "new": b"edited"})


def test_no_name_or_link_of_a_result_leaves_its_directory(tmp_path):
    with closing(Results(tmp_path / "out")) as results:
        for name in ("files/../../../x", "/x", "stdout/x"):
            with pytest.raises(BadArchive):
                stage(results, archive({name: b"1"}))
        staged = stage(results, archive({"files/up/x": b"1"}, ("files/up", str(tmp_path))))
        assert (staged.warnings, tree(staged.directory)) == (
            ("links are not copied: up",),
            {"up/x": b"1", "stdout": b""},
        )
    assert [each.name for each in tmp_path.iterdir()] == ["out"]


def test_the_journal_of_format_1_opens_and_a_newer_one_is_refused(tmp_path):
    (tmp_path / STATE).mkdir()
    (tmp_path / "photos/a.jpg").mkdir(parents=True)
    (tmp_path / "photos/a.jpg/a b").touch()
    shutil.copy(GOLDEN, tmp_path / STATE / "journal")
    with closing(Results(tmp_path)) as results:
        assert (results.journal.batch, results.state("photos/a.jpg", "9d4e1e23bd5b7270")) == ("map-0123456789", "done")
    (tmp_path / STATE / "journal").write_text('{"format":2}\n')
    with pytest.raises(FailedPrecondition, match="newer version"):
        Results(tmp_path)


def test_the_results_of_blocks_beyond_the_last_are_deleted_without_the_users_files(tmp_path):
    names = [f"block-000000{number}" for number in (1, 2, 3)]
    with closing(Results(tmp_path)) as results:
        results.commit([(name, "k", stage(results, archive({"files/d/x": b"1"}))) for name in (*names, "other")])
        (tmp_path / names[2] / "notes").write_bytes(b"mine")
        assert results.blocks_after(1) == names[1:]
        results.delete(names[1:])
    with closing(Results(tmp_path)) as results:
        assert (results.blocks_after(1), results.state(names[2], "k")) == ([], "missing")
    assert (tree(tmp_path / names[2]), (tmp_path / names[1]).exists()) == ({"notes": b"mine"}, False)


@pytest.mark.parametrize(("keeps_order", "expected"), [(False, b"2" * 9 + b"1" * 9), (True, b"1" * 9 + b"2" * 9)])
def test_an_output_of_any_size_is_printed_and_leaves_no_directory(tmp_path, monkeypatch, keeps_order, expected):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(collection, "HELD_BYTES_MAX", 1)
    shown, items = [], inputs_of("12")
    with closing(Printer(Observer(), shown.append, None, keeps_order=keeps_order, tags=False)) as printer:
        printer.planned(items, [1, 2])
        collector = collection.Collector(Mock(), None, None, MapSummary("b", 2), printer, project=Mock(), own_nodes=())
        with closing(collector):
            for item in reversed(items):
                collector._archive = lambda _, text=item.text: archive({"stdout": text.encode() * 9})
                collector.succeeded([(Planned("k", item), Outcome("k", Output(), "", ""))])
        assert (b"".join(shown), list(tmp_path.iterdir())) == (expected, [])
