"""The stored copy of an app stays readable, and old copies go only when a new one can be read."""

from pathlib import Path

import pytest

from cloudless.backups.repository import app_copies
from cloudless.backups.repository.about import APP, About
from cloudless.backups.repository.repository import Repository
from cloudless.errors import Corrupt
from cloudless.testing.fakes.s3 import MemoryObjects

GOLDEN = Path(__file__).parents[2] / "golden/snapshots/app"


def test_a_copy_in_format_1_is_read():
    objects = MemoryObjects()
    objects.stored = {f"roots/{each.name}": each.read_bytes() for each in GOLDEN.iterdir()}
    repository = Repository(objects, bytes(32))
    root = repository.root(*repository.references())
    backup = app_copies.read(root)
    assert (root.about.kind, root.about.continues, root.about.inactive) == (APP, 7, "down")
    assert (backup.metadata.name, backup.content.source.files["compose.yaml"]) == ("shop", b"services: {}")
    assert (backup.resources[0].secret.data["word"], backup.volumes[0].created_at_ms) == (b"\xff", 5)


def test_the_oldest_copies_go_only_when_the_new_one_is_readable(monkeypatch):
    monkeypatch.setattr(app_copies, "KEEP", 3)
    repository = Repository(objects := MemoryObjects(), bytes(32))
    for number in range(5):
        app_copies.write(repository, b"%d" % number, About(kind=APP, taken_at_ms=9 - number))  # the clock goes back
    kept = repository.references()
    assert [repository.root(each).notes[app_copies.NOTE] for each in kept] == [b"2", b"3", b"4"]
    objects.before = lambda verb, name: verb == "get" and objects.stored.pop(name)
    with pytest.raises(Corrupt):
        app_copies.write(repository, b"lost", About(kind=APP))
    assert repository.references() == kept
