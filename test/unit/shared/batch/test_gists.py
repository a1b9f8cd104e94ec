"""A second run that finds its work done by another item has still done the same as the first."""

from pathlib import Path

import pytest

from cloudless.archive.tarstream import Entry, Kind
from cloudless.batch.core.artifacts import Digest
from cloudless.batch.core.batch_files import Notes
from cloudless.batch.outputs.received import Received, Written, gist_of


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(("merged", "is_same"), [("same", True), ("else", False)])
def test_a_file_that_is_written_again_counts_with_its_content(merged, is_same):
    Path("first").write_text("same"), Path("common").write_text(merged)
    written = Written(("common",), Entry("files/common", Kind.FILE, size=4), Path("first"), Digest())
    second = Received(Path(), notes=Notes(dated={"files/common": 1}))
    assert (gist_of(Received(Path(), written=[written])) == gist_of(second)) == is_same


def test_a_deletion_counts_only_while_the_file_is_there():
    first, second = Received(Path(), notes=Notes(deleted=["files/old"])), Received(Path())
    assert gist_of(first) == gist_of(second)
    Path("old").touch()
    assert gist_of(first) != gist_of(second)
