"""`backup list`, `verify` and `extract` with only a bucket and its password.

In the golden repository, release 0.1.0 wrote snapshot 10 and the advance copy 11; snapshot 20 has a description."""

import contextlib
import io
import json
import os
import random
import re
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from cloudless.backups.repository import catalog
from cloudless.backups.repository.about import About, external_key
from cloudless.backups.repository.manifest import Entry
from cloudless.backups.repository.repository import Reference, Repository, SnapshotWriter
from cloudless.s3.endpoint import PART_BYTES, S3Directory
from cloudless.testing.fakes import s3

pytestmark = pytest.mark.slow

TOP = Path(__file__).parents[4]
GOLDEN = TOP / "test/golden/snapshots/external"
PASSWORD = "correct horse battery staple"
HOME = f"fabric/{'5f' * 16}/"
OLD, _, NEW = (path.name[20:32] for path in sorted((GOLDEN / HOME).glob("roots/*")))


@pytest.fixture
def bucket():
    objects = s3.MemoryObjects()
    objects.stored = {str(path.relative_to(GOLDEN)): path.read_bytes() for path in GOLDEN.glob("*/*/*/*")}
    return objects


@pytest.fixture
def backup(ctl, bucket, tmp_path):
    """Runs a subcommand without a context, and fails if it changed the bucket."""
    ctl.config.unlink()
    with s3.served(bucket) as location:

        def run(verb, *arguments, url="s3://backups", password=PASSWORD):
            file, before = tmp_path / "s3.env", dict(bucket.stored)
            file.write_text(f"AWS_ACCESS_KEY_ID={s3.KEY_ID}\nAWS_SECRET_ACCESS_KEY=x\nPASSWORD='{password}'")
            flags = ("--endpoint", location.endpoint, "--credentials-file", str(file))
            outcome = ctl("backup", verb, url, *map(str, arguments), *flags)
            assert bucket.stored == before
            return outcome

        yield run


def add_snapshot(bucket, content, *, password=PASSWORD, name="ab" * 16, id=5, file_name=b"note", title="", **about):
    objects = s3.MemoryObjects()
    with contextlib.closing(SnapshotWriter(Repository(objects, external_key(password.encode(), name)), id)) as writer:
        file = Entry((b"data",), file_name, 0o100644, size=len(content), pieces=writer.add([content]))
        written = writer.finish(
            [Entry((), b"data", 0o40755), file], {}, About(namespace="default", name=title, **about)
        )
    bucket.stored |= {f"other/deep/{name}/{key}": data for key, data in objects.stored.items()}
    return written.root[:12]


def stored(bucket, kind, number):
    return next(name for name in bucket.stored if name.startswith(f"{HOME}{kind}/{number:019}"))


def flip(bucket, name, at=40):
    data = bytearray(bucket.stored[name])
    data[at] ^= 1
    bucket.stored[name] = bytes(data)


def results(outcome):
    return {each["id"]: each["problem"] for each in json.loads(outcome.out)["items"]}


@pytest.mark.parametrize("url", ["s3://backups", "s3://backups/fabric/", f"s3://backups/{HOME}"])
def test_the_list_names_released_snapshots_after_later_ones_and_hides_advance_copies(backup, url):
    old, new = (line.split() for line in backup("list", url=url).out.splitlines()[1:])
    assert old[:3] == [OLD, "volume/default/notes", "-"]
    assert new[:4] == [NEW, "volume/default/notes", "nightly", "2023-11-14T22:15:00Z"]


def test_a_repository_with_only_released_snapshots_is_extracted_by_id(backup, bucket, tmp_path):
    del bucket.stored[stored(bucket, "roots", 20)]
    (item,) = json.loads(backup("list", "-o", "json").out)["items"]
    assert (item["id"], item["source"], item["sizeBytes"]) == (OLD, "", None)
    assert backup("extract", OLD, tmp_path / "out").code == 0
    assert (tmp_path / "out/note").read_text() == "released"


@pytest.mark.parametrize(
    ("wanted", "uid"), [("nightly", os.geteuid()), ("volume/notes", 1000), ("volume/default/notes", 1000)]
)
def test_extract_writes_the_chosen_snapshot(backup, tmp_path, monkeypatch, wanted, uid):
    monkeypatch.setattr(os, "geteuid", lambda: uid)
    outcome = backup("extract", wanted, out := tmp_path / "out")
    assert outcome.code == 0, outcome
    assert f"using snapshot {NEW} of volume/default/notes, taken 2023-11-14T22:15:00Z" in outcome.err
    assert (out / "note").read_text() == "described"
    assert ((out / "link").readlink(), (out / "link").read_text()) == (Path("dir/kept"), "kept. " * 1000)
    assert ((out / "dir/kept").stat().st_mode, (out / "dir/kept").stat().st_mtime) == (0o100640, 1_700_000_000)


def test_one_path_is_listed_and_extracted(backup, tmp_path):
    (item,) = json.loads(backup("files", "volume/notes", "/dir", "-o", "json").out)["items"]
    assert (item["name"], int(item["sizeBytes"])) == ("kept", 6000)
    assert "link -> dir/kept" in backup("files", "nightly").out
    assert backup("extract", "nightly", tmp_path / "out", "--path", "/dir/kept").code == 0
    assert [(each.name, each.read_text()) for each in (tmp_path / "out").iterdir()] == [("kept", "kept. " * 1000)]
    assert "has no '/data/dir'" in backup("files", "nightly", "/data/dir").err


def test_a_deleted_path_comes_from_the_newest_snapshot_that_has_it(backup, bucket, tmp_path):
    about = {"source": "diary", "source_created_at_ms": 1}
    older = add_snapshot(bucket, b"written", taken_at_ms=5, **about)
    latest = add_snapshot(bucket, b"other", id=6, taken_at_ms=6, file_name=b"other", **about)
    outcome = backup("extract", "volume/diary", tmp_path / "out", "--path", "/note")
    assert (f"comes from {older}" in outcome.err, (tmp_path / "out/note").read_text()) == (True, "written")
    for wanted, path in ((latest, "/note"), ("volume/diary", "/never")):
        assert f"has no '{path}'" in backup("extract", wanted, tmp_path / "none", "--path", path).err


def test_an_image_is_extracted_by_the_name_in_the_list(backup, bucket, tmp_path):
    add_snapshot(bucket, b"layer", kind="image", source="web", title="registry.test/team/web:1")
    assert "registry.test/team/web:1" in backup("list").out
    assert backup("extract", "registry.test/team/web:1", tmp_path / "out").code == 0
    assert (tmp_path / "out/note").read_text() == "layer"


def test_extract_overwrites_nothing(backup, tmp_path):
    (tmp_path / "note").write_text("mine")
    assert "is not empty" in backup("extract", NEW, tmp_path).err
    assert "Not a directory" in backup("extract", NEW, tmp_path / "note").err
    assert (tmp_path / "note").read_text() == "mine"


def test_the_empty_volume_of_a_new_fabric_is_not_taken_for_the_latest(backup, bucket, tmp_path):
    empty = add_snapshot(bucket, b"", source="notes", taken_at_ms=1_800_000_000_000)
    outcome = backup("extract", "volume/notes", tmp_path / "out")
    assert outcome.code == 1
    assert f"the latest of each: {empty} (volume/default/notes), {NEW} (volume/default/notes)" in outcome.err


def test_a_volume_keeps_its_history_in_a_new_repository(backup, bucket, tmp_path):
    """As after a recovery of the coordinators, here with a clock that is behind."""
    add_snapshot(bucket, b"before", source="db", source_created_at_ms=1, taken_at_ms=9000)
    add_snapshot(bucket, b"after", source="db", source_created_at_ms=1, taken_at_ms=5000, name="cd" * 16, id=10**13)
    assert backup("extract", "volume/db", tmp_path / "out").out.startswith("wrote 1 file of")
    assert (tmp_path / "out/note").read_text() == "after"
    add_snapshot(bucket, b"", source="db", source_created_at_ms=2, name="ef" * 16)
    assert "different histories" in backup("extract", "volume/db", tmp_path / "other").err


def test_a_damaged_latest_snapshot_is_not_passed_over(backup, bucket, tmp_path):
    bucket.stored[f"{HOME}roots/{30:019}-{'0' * 64}"] = b"CLSN"
    assert "cannot read snapshot 000000000000" in backup("extract", "volume/notes", tmp_path / "out").err
    assert backup("extract", NEW, tmp_path / "out").code == 0


def test_an_old_root_under_a_newer_name_is_refused(backup, bucket):
    name = stored(bucket, "roots", 20)
    bucket.stored[name.replace(f"{20:019}", f"{99:019}")] = bucket.stored.pop(name)
    assert "written under another name" in results(backup("verify", "-o", "json"))[NEW]


def test_verify_names_each_damaged_snapshot(backup, bucket):
    assert results(backup("verify", "-o", "json")) == {OLD: "", NEW: ""}
    flip(bucket, stored(bucket, "packs", 20))
    outcome = backup("verify", "-o", "json")
    assert (outcome.code, results(outcome)[OLD]) == (1, "")
    assert "was altered" in results(outcome)[NEW]
    assert backup("verify", OLD).code == 0
    flip(bucket, stored(bucket, "packs", 10))
    assert "2 of 2 snapshots cannot be restored" in backup("verify").err


def add_album(bucket, monkeypatch):
    """Ten files with a pack for every two, and a hard link to file 3. Returns the packs, and the files by name."""
    monkeypatch.setattr("cloudless.backups.repository.repository.PACK_BYTES", 2000)
    objects, name = s3.MemoryObjects(), "cd" * 16
    files = {str(number): random.Random(number).randbytes(1000) for number in range(10)}
    with contextlib.closing(SnapshotWriter(Repository(objects, external_key(PASSWORD.encode(), name)), 7)) as writer:
        entries = [Entry((), b"data", 0o40755)]
        for path, data in files.items():
            entries.append(Entry((b"data",), path.encode(), 0o100644, size=len(data), pieces=writer.add([data])))
        writer.finish([*entries, Entry((b"data",), b"link", 0o100644, link=4)], {}, About(source="album", name="first"))
        packs = [f"{name}/packs/{writer.locations[each.pieces[0].id].pack}" for each in entries[1::2]]
    bucket.stored |= {f"{name}/{key}": data for key, data in objects.stored.items()}
    return packs, files | {"link": files["3"]}


@pytest.mark.parametrize(
    ("damage", "lost"),
    [
        ("flipped", ["3", "link"]),
        ("truncated", ["3", "link"]),
        ("emptied", ["2", "3", "link"]),
        ("missing", ["2", "3", "link"]),
    ],
)
def test_damage_costs_only_the_files_that_it_touches(backup, bucket, tmp_path, monkeypatch, damage, lost):
    (_, pack, *_), files = add_album(bucket, monkeypatch)
    if damage == "flipped":
        flip(bucket, pack, -1)
    elif damage == "missing":
        del bucket.stored[pack]
    else:
        bucket.stored[pack] = bucket.stored[pack][: 1500 if damage == "truncated" else 0]
    outcome = backup("extract", "first", out := tmp_path / "out")
    assert (outcome.code, outcome.out, re.findall("^damaged: (.*)", outcome.err, re.M)) == (1, "", lost)
    expected = {f"{name}.damaged": bytes(1000) for name in lost} | {n: d for n, d in files.items() if n not in lost}
    assert {each.name: each.read_bytes() for each in out.iterdir()} == expected

    outcome = backup("verify", "first", "-o", "json")
    assert (outcome.code, json.loads(outcome.out)["items"][0]["damagedFiles"]) == (1, lost)
    assert "damaged: volume/album:3 in " in backup("verify").out


def test_a_tar_archive_of_a_damaged_snapshot_is_complete(bucket, tmp_path, monkeypatch):
    packs, files = add_album(bucket, monkeypatch)
    flip(bucket, packs[0])
    with s3.served(bucket) as at:
        (env := tmp_path / "s3.env").write_text(
            f"AWS_ACCESS_KEY_ID={s3.KEY_ID}\nAWS_SECRET_ACCESS_KEY=x\nPASSWORD='{PASSWORD}'"
        )
        command = [Path(sys.executable).with_name("cloudlessctl"), "backup", "extract", "s3://backups", "first", "-"]
        ran = subprocess.run(
            [*command, "--endpoint", at.endpoint, "--credentials-file", env], capture_output=True, check=False
        )
    assert (ran.returncode, b"damaged: 0\n" in ran.stderr) == (1, True)
    with tarfile.open(fileobj=io.BytesIO(ran.stdout)) as archive:
        found = {each.name: archive.extractfile(each).read() for each in archive if not each.isdir()}
    assert found == {"0.damaged": bytes(1000)} | {name: data for name, data in files.items() if name != "0"}


def test_damage_late_in_a_large_file_leaves_the_rest_under_another_name(backup, bucket, tmp_path, monkeypatch):
    monkeypatch.setattr("cloudless.backups.repository.tar_export.AHEAD_BYTES", 2**20)
    snapshot = add_snapshot(bucket, content := random.Random(1).randbytes(3 * 2**20))
    flip(bucket, max(bucket.stored, key=lambda name: len(bucket.stored[name])), 3 * 2**20 - 100)
    assert backup("extract", snapshot, tmp_path / "out").code == 1
    (file,) = (tmp_path / "out").iterdir()
    rest = file.read_bytes()
    assert (file.name, rest[: 2**20], rest[-100:]) == ("note.damaged", content[: 2**20], bytes(100))


def test_an_unreadable_file_list_names_the_snapshot_to_use_instead(backup, bucket, tmp_path):
    flip(bucket, stored(bucket, "packs", 20), -1)
    outcome = backup("extract", "volume/notes", tmp_path / "out")
    assert "none of its files can be read" in outcome.err
    assert f"use the older snapshot {OLD}" in outcome.err


def test_errors_name_the_cause(backup, bucket, tmp_path):
    assert "the password is wrong" in backup("list", password="another password, as long").err
    assert "there is no snapshot at" in backup("list", url="s3://backups/elsewhere").err
    assert "must look like s3://" in backup("list", url="backups").err
    assert "has no snapshot 'volume/absent'" in backup("extract", "volume/absent", tmp_path / "out").err
    add_snapshot(bucket, b"x", password="the password of another team", source="theirs")
    outcome = backup("list")
    assert (outcome.code, outcome.out.count("(unreadable)")) == (0, 1)
    assert "1 of 3 snapshots have another password" in outcome.err
    outcome = backup("verify")
    assert (outcome.code, "may have another PASSWORD" in outcome.err) == (1, True)
    assert "1 snapshot with another password" in backup("extract", "volume/notes", tmp_path / "latest").err
    assert "another password" not in backup("extract", NEW, tmp_path / "named").err


def test_a_reader_is_not_told_to_create_a_bucket_or_a_password(backup):
    assert "hint: check the bucket's name" in backup("list", url="s3://misspelt").err
    assert "hint: use the PASSWORD that" in backup("list", password=PASSWORD[:8]).err


def test_a_file_of_several_windows_is_extracted(backup, bucket, tmp_path, monkeypatch):
    monkeypatch.setattr("cloudless.backups.repository.repository._WINDOW_BYTES", 2**20)
    content = random.Random(1).randbytes(2**21) * 2
    assert backup("extract", add_snapshot(bucket, content), tmp_path / "out").code == 0
    assert (tmp_path / "out/note").read_bytes() == content


@pytest.mark.parametrize(("number", "text"), [(10, "released"), (20, "described")])
def test_the_reader_in_the_manual_reads_a_snapshot(bucket, number, text):
    (program,) = re.findall(r"```python\n(.*?)```", (TOP / "docs/snapshot-format.md").read_text(), re.S)
    for path, expected in (("note", text), ("dir/kept", "kept. " * 1000)):
        command = [sys.executable, "-I", "-c", program, GOLDEN / stored(bucket, "roots", number), path]
        assert subprocess.check_output(command, input=PASSWORD, text=True) == expected


def test_every_upload_has_the_checksum_that_object_lock_requires():
    objects = s3.MemoryObjects()
    with s3.served(objects, locked=True) as location, contextlib.closing(S3Directory(location)) as directory:
        directory.put("small", b"x")
        directory.upload("parts", [bytes(PART_BYTES + 1)])
    assert objects.sizes() == {"parts": PART_BYTES + 1, "small": 1}


@pytest.mark.parametrize(
    ("first", "second", "chosen"),
    [
        ({}, {"continues": 1}, "second"),
        ({"inactive": "deleted"}, {}, "second"),
        ({}, {"inactive": "deleted"}, "first"),
        ({}, {}, ""),
        ({"taken_at_ms": 300}, {"continues": 1}, ""),
    ],
    ids=["restored", "deleted and created again", "a deleted namesake", "a namesake", "a rehearsal"],
)
def test_of_two_apps_with_one_name_only_a_successor_is_chosen(first, second, chosen):
    def copy(name, created_at_ms, fields):
        about = About(
            **{
                "kind": "app",
                "source": "shop",
                "name": name,
                "source_created_at_ms": created_at_ms,
                "taken_at_ms": created_at_ms + 9,
            }
            | fields
        )
        return catalog.Stored("", name, None, Reference(about.taken_at_ms, ""), about)

    left = catalog.latest_of_histories([copy("first", 1, first), copy("second", 200, second)])
    assert {each.about.name for each in left} == ({chosen} if chosen else {"first", "second"})
