"""Copying a snapshot into a repository with another key."""

import random
import stat

import pytest

from cloudless.backups.repository.about import About
from cloudless.backups.repository.copying import copy_snapshot
from cloudless.backups.repository.manifest import ROOT, Entry
from cloudless.backups.repository.repository import PACKS, Repository, SnapshotWriter
from cloudless.errors import Corrupt
from cloudless.testing.fakes.s3 import MemoryObjects

MIB = 2**20
LARGE = random.Random(0).randbytes(6 * MIB)
FILES = {b"large": {0: LARGE}, b"sparse": {0: b"head", 9 * MIB: b"tail"}, b"twin": {0: LARGE}, b"empty": {}}


@pytest.fixture
def source():
    return Repository(MemoryObjects(), b"s" * 32)


@pytest.fixture
def target():
    return Repository(MemoryObjects(), b"t" * 32)


def take(repository, number, files, parent=None):
    """Stores files, each of which is given as its data by offset."""
    writer, entries = SnapshotWriter(repository, number), [Entry((), ROOT, stat.S_IFDIR | 0o755)]
    if parent:
        writer.build_on(parent, compact=True)
    for name, runs in files.items():
        pieces = [piece for offset, data in runs.items() for piece in writer.add([data], offset)]
        size = max((offset + len(data) for offset, data in runs.items()), default=0)
        entries.append(
            Entry((ROOT,), name, stat.S_IFREG | 0o640, 7, 8, xattrs={b"user.a": b"b"}, size=size, pieces=pieces)
        )
    entries.append(Entry((ROOT,), b"hard link", entries[1].mode, link=1))
    return writer.finish(entries, {"note": b"kept"})


def contents(repository, snapshot):
    root, found = repository.root(snapshot), []
    for entry in repository.entries(root):
        data = bytearray(entry.size)
        for piece, block in zip(entry.pieces, repository.contents(iter(entry.pieces), root.locations), strict=True):
            data[piece.offset : piece.offset + piece.size] = block
        found.append(
            (entry.path, entry.mode, entry.uid, entry.xattrs, entry.link, sum(p.size for p in entry.pieces), data)
        )
    return found, root.notes


def copy(source, target, snapshot, parent=None, source_parent=None):
    source.objects.read_bytes = target.objects.written_bytes = 0
    return copy_snapshot(source, target, snapshot, parent=parent, source_parent=source_parent, about=About(name="a"))


def test_the_copy_has_the_id_files_holes_and_notes_of_its_original(source, target):
    original = take(source, 5, FILES)
    copied = copy(source, target, original)
    assert (copied.id, target.root(copied).about.name) == (5, "a")
    assert contents(target, copied) == contents(source, original)


def test_it_reads_only_changed_files_and_uploads_only_new_chunks(source, target):
    first = take(source, 5, FILES)
    parent = copy(source, target, first)
    second = take(source, 6, FILES | {b"new": {0: b"new"}}, first)
    copied = copy(source, target, second, parent, first)
    assert max(source.objects.read_bytes, target.objects.written_bytes) < MIB
    assert contents(target, copied) == contents(source, second)


def test_it_builds_on_a_snapshot_that_was_taken_straight_to_the_target(source, target):
    parent = take(target, 5, FILES)
    copy(source, target, take(source, 6, FILES), parent)
    assert target.objects.written_bytes < MIB


@pytest.mark.parametrize("lost", ["packs/", "roots/"])
def test_it_uploads_again_what_the_target_has_lost(source, target, lost):
    first = take(source, 5, FILES)
    parent = copy(source, target, first)
    for name in target.objects.sizes(lost):
        target.objects.delete(name)
    second = take(source, 6, FILES, first)
    assert contents(target, copy(source, target, second, parent, first)) == contents(source, second)


def test_a_damaged_original_is_not_copied(source, target):
    original = take(source, 5, FILES)
    name = min(source.objects.sizes(PACKS))
    data = bytearray(source.objects.get(name, bytes_max=64 * MIB))
    data[1000] ^= 1
    source.objects.stored[name] = bytes(data)
    with pytest.raises(Corrupt):
        copy(source, target, original)
    assert target.references() == []
