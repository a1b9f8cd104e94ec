"""Merging the edits of a text file by line."""

import codecs
import os
import random
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.agent.volumes import copy_from, merge_bases
from cloudless.agent.volumes.copy_from import Source, Verdict
from cloudless.agent.volumes.line_merge import merged
from cloudless.archive.digests import MERGED_BYTES_MAX, upload_digest
from cloudless.host import linux

BOM = codecs.BOM_UTF8


@pytest.mark.parametrize(
    ("base", "source", "volume", "wanted"),
    [
        (b"a\nb\nc\n", b"A\nb\nc\n", b"a\nb\nC\n", b"A\nb\nC\n"),
        (b"a\n", b"A\n", b"a\nkey\n", b"A\nkey\n"),
        (b"a\nb\n", b"A\nb\n", b"key\na\nB\n", b"key\nA\nB\n"),
        (b"a\nb\n", b"b\n", b"a\nb\nkey\n", b"b\nkey\n"),
        (b"a\nb\n", b"A\nb\n", b"A\nb\nkey\n", b"A\nb\nkey\n"),
        (b"a", b"A", b"a\nkey\n", b"A\nkey\n"),
        (b"a\r\n", b"A\r\n", b"a\r\nkey\n", b"A\r\nkey\r\n"),
        (b"a\r\nb\r\n", b"A\r\nb\r\n", b"a\nb\nkey\n", b"A\nb\nkey\n"),
        (b"a\n", BOM + b"A\r\n", b"a\nkey\n", BOM + b"A\r\nkey\r\n"),
        (BOM + b"a\n", BOM + b"top\na\n", b"a\nkey\n", b"top\na\nkey\n"),
        (b"\xe4\x0c\n", b"\xf6\x0c\n", b"\xe4\x0c\nkey\n", b"\xf6\x0c\nkey\n"),
        (b"a\n", b"A\n", b"B\n", None),
        (b"a\n", b"a\nyours\n", b"a\nkey\n", None),
        (b"a\nb\nc\n", b"c\n", b"a\nkey\nb\nc\n", None),
        (b"a\nb\n", b"A\nb\n", b"", None),
        (b"a\nb\n\0", b"A\nb\n\0", b"a\nB\n\0", None),
        (b"a\n", b"A\n", b"a\n" + b"x" * MERGED_BYTES_MAX, None),
    ],
    ids=lambda value: repr(value)[:20],
)
def test_edits_of_different_lines_are_combined(base, source, volume, wanted):
    assert merged(base, source=source, volume=volume) == wanted


TEXTS = st.lists(st.sampled_from([b"a\n", b"b\n", b"c\n", b"\n"]), max_size=8).map(b"".join)


@given(TEXTS, TEXTS)
def test_the_edits_of_one_side_alone_give_that_side(base, edited):
    for source, volume in ((edited, base), (base, edited), (edited, edited)):
        assert merged(base, source=source, volume=volume) == edited


@pytest.fixture
def data(tmp_path, monkeypatch):
    monkeypatch.setattr(linux, "sync_filesystem", lambda folder: None)
    (tmp_path / "source").mkdir()
    (data := tmp_path / "mount/data").mkdir(parents=True)
    return data


def deploy(data: Path, text: bytes) -> list[str]:
    (source := data.parent.parent / "source").joinpath("app.ini").write_bytes(text)
    return copy_from.copy_changed(source, data, workload="app", uid=os.getuid(), gid=os.getgid())


def test_a_merge_is_predicted_keeps_the_mode_and_is_undone_by_a_rollback(data):
    file = data / "app.ini"
    deploy(data, b"title=1\n")
    file.write_bytes(b"title=1\nkey=own\n")
    file.chmod(0o600)
    digests = {"app.ini": upload_digest(b"title=2\n", 0o644)}
    for texts, verdict in (({}, Verdict.KEEP), ({"app.ini": b"title=2\n"}, Verdict.MERGE)):
        assert copy_from.compare(data, digests, workload="app", known=Source(texts=texts)) == {"app.ini": verdict}
    for title in (b"title=2\n", b"title=2\n", b"title=3\n", b"title=1\n"):
        assert (deploy(data, title), file.read_bytes()) == ([], title + b"key=own\n")
    assert file.stat().st_mode & 0o777 == 0o600


def test_a_file_that_is_being_written_or_that_conflicts_stays(data):
    deploy(data, b"title=1\n")
    with (data / "app.ini").open("ab", buffering=0) as file:
        file.write(b"key=own\n")
        assert deploy(data, b"title=2\n") == ["app.ini"]
    assert deploy(data, b"title=1\nkey=yours\n") == ["app.ini"]
    assert (data / "app.ini").read_bytes() == b"title=1\nkey=own\n"


def test_a_ledger_of_an_earlier_release_gets_its_bases_at_the_next_start(data):
    deploy(data, b"title=1\n")
    copy_from.write_ledger(data, {key: files for key, files in copy_from.read_ledger(data).items() if key != ":bases"})
    (data / "app.ini").write_bytes(b"title=1\nkey=own\n")
    assert deploy(data, b"title=1\n") == deploy(data, b"title=2\n") == []
    assert (data / "app.ini").read_bytes() == b"title=2\nkey=own\n"


def test_the_bases_nearest_to_the_top_stay_within_the_budget():
    texts = {f"lib/{number}.js": random.Random(number).randbytes(50_000).hex().encode() for number in range(30)}
    texts["z.ini"], bases = texts["lib/0.js"], {}
    for name in texts:
        merge_bases.remember(bases, [name], texts.get)
    assert merge_bases.BUDGET_BYTES / 2 < sum(map(len, bases.values())) <= merge_bases.BUDGET_BYTES
    assert merge_bases.recall(bases, "z.ini", upload_digest(texts["z.ini"], 0o644)) == texts["z.ini"]
    assert merge_bases.recall(bases, "z.ini", upload_digest(b"another version", 0o644)) is None
