"""Snapshots of a bucket, from a model of it into a repository in memory."""

import itertools
import random

import pytest

from cloudless.agent.storage.snapshots import copier, retention
from cloudless.agent.storage.snapshots.copier import GONE, SOURCE_FAILED, UNREADABLE, Copier
from cloudless.backups.repository import object_files, object_list
from cloudless.backups.repository.about import BUCKET, About
from cloudless.backups.repository.object_list import Listed, Version
from cloudless.backups.repository.progress import Progress
from cloudless.backups.repository.repository import Reference, Repository
from cloudless.errors import Corrupt, Unavailable
from cloudless.testing.fakes.s3 import MemoryObjects

KIB = 1024


class Story:
    """A versioned bucket, which is also the copier's source, and its destination."""

    def __init__(self):
        self.versions, self.bodies, self.away = [], {}, set()  # oldest first
        self.objects = MemoryObjects()
        self.repository = Repository(self.objects, bytes(32))
        self.ids, self.floor_id, self.read_bytes, self.now_s = itertools.count(1), 0, 0, 0.0
        self.before_read = lambda: None

    def put(self, key, body, **fields):
        """Without a body: a delete marker."""
        name = f"{next(self.ids):04x}"
        self.bodies[name] = body
        self.versions.append(Version(key, name, "" if body is None else name, len(body or b""), **fields))
        return name

    def remove(self, key):
        for each in self.versions:
            if each.key == key:
                del self.bodies[each.version_id]
        self.versions = [each for each in self.versions if each.key != key]

    def listing(self):
        return sorted(self.versions, key=lambda each: (each.key, -int(each.version_id, 16)))

    def page(self, after):
        rest = [e for e in self.listing() if e.key > after[0] or (e.key == after[0] and e.version_id < after[1])]
        return rest[:3], (rest[2].key, rest[2].version_id) if rest[3:] else None

    def read(self, ranges):
        self.before_read()
        found = [
            UNREADABLE if name in self.away else self.bodies[name][start:stop] if name in self.bodies else GONE
            for name, start, stop in ranges
        ]
        self.read_bytes += sum(len(each) for each in found if isinstance(each, bytes))
        return found

    def copy(self):
        self.read_bytes = self.objects.written_bytes = 0
        about = About(kind=BUCKET, id=(number := next(self.ids)), taken_at_ms=number)
        options = {"notes": {}, "floor_id": self.floor_id, "seconds": lambda: self.now_s, "rng": random.Random(1)}
        copied = Copier(self.repository, self, Progress(), about=about, **options).run()
        self.floor_id = number
        return copied

    def expected(self):
        return [(each, self.bodies[each.version_id] or b"") for each in self.listing()]

    def stored(self, snapshot):
        root = self.repository.root(snapshot)
        listed = object_list.read(self.repository, root)
        contents = self.repository.contents((piece for each in listed for piece in each.pieces), root.locations)
        return [(version, b"".join(next(contents) for _ in pieces)) for version, pieces in listed]


@pytest.fixture
def story(monkeypatch):
    monkeypatch.setattr(copier, "READ_BYTES", 64 * KIB)
    monkeypatch.setattr(copier, "_SEGMENT_BYTES", 128 * KIB)
    made = Story()
    made.put("a", b"first")
    made.put("a", None)
    made.put("a", b"third", headers={"content-type": "text/plain"}, tags={"k": "ü"})
    made.put("a//b\n", b"")
    made.put("large", random.Random(0).randbytes(1000 * KIB))
    made.put("z", b"last")
    return made


def test_a_snapshot_has_every_version_and_the_next_reads_only_changes(story):
    first, before = story.copy().snapshot, story.expected()
    story.put("new", b"12345")
    story.remove("z")
    story.versions[0] = Version("a", "0001", "0001", 5, tags={"changed": "yes"})
    second = story.copy().snapshot
    assert (story.stored(first), story.stored(second)) == (before, story.expected())
    assert story.read_bytes == 5
    assert story.objects.written_bytes < 4 * KIB
    assert not any(b"third" in data or b"large" in data for data in story.objects.stored.values())


def test_an_empty_bucket_has_a_snapshot():
    story = Story()
    assert story.stored(story.copy().snapshot) == []


@pytest.mark.parametrize("error", [KeyboardInterrupt(), Unavailable("away", reason=SOURCE_FAILED)], ids=repr)
def test_interrupted_snapshots_continue_within_an_object(story, error):
    def interrupt():
        story.now_s += copier.CHECKPOINT_S
        if story.read_bytes > 300 * KIB:
            raise error

    story.before_read = interrupt
    for _ in range(3):
        with pytest.raises(type(error)):
            story.copy()
    assert all(story.repository.root(each).about.partial for each in story.repository.references())
    snapshot = story.copy().snapshot
    assert retention.apply(story.repository, snapshot, keep=7, expire_before_ms=0) == 1
    assert story.repository.references() == [snapshot]
    assert story.stored(snapshot) == story.expected()


def test_an_object_that_was_replaced_long_after_its_listing_is_listed_again(story):
    def replace():
        if story.read_bytes > 200 * KIB and story.bodies.get("0005"):
            story.remove("large")
            story.put("large", b"its successor")

    story.before_read = replace
    copied = story.copy()
    assert (copied.unreadable, story.stored(copied.snapshot)) == ([], story.expected())


def test_an_unreadable_object_is_reported_and_blocks_no_other(story):
    complete = story.copy().snapshot
    story.away = {story.put("lost", b"on a sleeping node"), "0005"}
    story.put("more", b"readable")
    for _ in range(3):
        copied = story.copy()
        assert retention.apply(story.repository, copied.snapshot, keep=1, expire_before_ms=2**40) == 2
    assert copied.unreadable == ["lost"]
    assert story.repository.references() == [complete, copied.snapshot]
    assert [e for e in story.stored(copied.snapshot) if not e[0].unreadable] == [
        each for each in story.expected() if each[0].key != "lost"
    ]


def test_lost_packs_are_uploaded_again_and_altered_ones_fail_the_check(story):
    story.copy()
    packs = story.objects.sizes("packs/")
    story.objects.delete(max(packs, key=packs.get))
    assert story.stored(story.copy().snapshot) == story.expected()
    listed, packs = story.repository.references(), story.objects.sizes("packs/")
    data = story.objects.stored[name := max(packs, key=packs.get)]
    story.objects.stored[name] = data[:5000] + bytes([data[5000] ^ 1]) + data[5001:]
    with pytest.raises(Corrupt, match="altered"):
        story.copy()
    assert story.repository.references() == listed
    story.floor_id = next(story.ids)  # as the coordinators decide after that failure
    assert story.stored(story.copy().snapshot) == story.expected()


@pytest.mark.parametrize("seed", range(5))
def test_no_late_prune_damages_a_kept_snapshot(seed):
    story, rng, taken, late = Story(), random.Random(seed), {}, []

    def fail_sometimes():
        if rng.random() < 0.2:
            raise Unavailable("away", reason=SOURCE_FAILED)

    story.before_read = fail_sometimes
    for _ in range(25):
        story.remove(rng.choice("abcde"))
        story.put(rng.choice("abcde"), rng.randbytes(rng.choice((1, 5000))))
        try:
            snapshot = story.copy().snapshot
        except Unavailable:
            continue
        taken[snapshot] = story.expected()
        late.append(snapshot)
        while late and rng.random() < 0.5:
            if (newest := late.pop(rng.randrange(len(late)))) in story.repository.references():
                retention.apply(story.repository, newest, keep=2, expire_before_ms=0)
        present = set(story.repository.references()) & taken.keys()
        assert present >= set(list(taken)[-2:])
        assert all(story.stored(each) == taken[each] for each in present)


@pytest.mark.parametrize(
    ("history", "keep", "expire_before_ms", "kept"),
    [
        ("cccc", 2, 0, [2, 3]),
        ("cccc", 7, 2, [2, 3]),
        ("cc", 7, 99, [1]),
        ("cpcp", 7, 0, [0, 2]),
        ("clclll", 2, 0, [0, 2, 4, 5]),
        ("?c?c", 2, 0, [1, 2, 3]),
    ],
)
def test_retention(history, keep, expire_before_ms, kept):
    """Complete, partial, lacking objects, or damaged."""
    snapshots = {
        Reference(at, "r"): None if c == "?" else About(taken_at_ms=at, partial=c == "p", unreadable=c == "l")
        for at, c in enumerate(history)
    }
    assert [each.id for each in retention.kept(snapshots, keep=keep, expire_before_ms=expire_before_ms)] == kept


def test_every_key_becomes_a_file_inside_the_directory():
    keys = ["../up", "/abs", "_other_keys/x", "a", "a//b", "a/b", "a/b.c/d", "empty/", "full/", "n" * 300]
    listed = [Listed(Version(key, data_id="1", size=int(key != "empty/")), ()) for key in keys]
    paths = [b"/".join(each.path[1:]).decode() for each in object_files.entries(listed, directory_time_ms=0)]
    others = [path for path in paths if path.startswith("_other_keys/")]
    assert [path for path in paths if path not in others] == [
        "",
        "_other_keys",
        "a",
        "a/b",
        "a/b.c",
        "a/b.c/d",
        "empty",
    ]
    assert {path.partition("-")[2] for path in others} == {
        *("..%2Fup", "%2Fabs", "_other_keys%2Fx", "a", "a%2F%2Fb", "full%2F", "n" * 200)
    }
