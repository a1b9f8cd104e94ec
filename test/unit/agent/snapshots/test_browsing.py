"""Lists and reads one path of a snapshot."""

import contextlib
import io
import random
import tarfile

import pytest

from cloudless.agent.snapshots import browsing
from cloudless.api.v1 import snapshot_files_pb2 as pb
from cloudless.backups.repository.manifest import Entry
from cloudless.backups.repository.repository import Repository, SnapshotWriter
from cloudless.errors import Corrupt, InvalidArgument, NotFound
from cloudless.testing.fakes.s3 import MemoryObjects

LARGE = random.Random(0).randbytes(2 * 2**20)


class Snapshot:
    def __init__(self):
        self.objects = MemoryObjects()
        self._repository = Repository(self.objects, bytes(32))
        top, below = (b"data",), (b"data", b"dir")
        with contextlib.closing(SnapshotWriter(self._repository, 1)) as writer:
            entries = [
                Entry((), b"data", 0o40755),
                Entry(top, b"a", 0o100600, uid=7, size=5, pieces=writer.add([b"aaa"], 1)),
                Entry(top, b"dir", 0o40750),
                Entry(below, b"large", 0o100644, size=len(LARGE), pieces=writer.add([LARGE])),
                Entry(below, b"one", 0o100600, link=1),
                Entry(below, b"two", 0o100600, link=1),
                Entry(top, b"up", 0o120777, target=b"dir"),
            ]
            self._reference = writer.finish(entries, {})

    def answer(self, **request):
        asked = pb.SnapshotFilesOpen(snapshot=self._reference._asdict(), **request)
        return browsing.answer(self._repository, asked)

    def listed(self, path, page_token=""):
        return pb.ListSnapshotFilesResponse.FromString(
            b"".join(self.answer(list={"path": path, "page_token": page_token}))
        )


@pytest.fixture
def snapshot():
    return Snapshot()


def members(pieces):
    with tarfile.open(fileobj=io.BytesIO(b"".join(pieces))) as archive:
        return {each.name: archive.extractfile(each).read() if each.isfile() else each.linkname for each in archive}


def test_a_directory_is_listed_in_pages_and_a_file_alone(snapshot, monkeypatch):
    assert [(each.name, each.type) for each in snapshot.listed("/").files] == [
        ("a", "file"),
        ("dir", "directory"),
        ("up", "link"),
    ]
    assert [(each.name, each.size_bytes, each.uid) for each in snapshot.listed("dir/../dir/one").files] == [
        ("one", 5, 7)
    ]
    monkeypatch.setattr(browsing, "PAGE_FILES", 2)
    first = snapshot.listed("/dir/")
    last = snapshot.listed("/dir/", first.next_page_token)
    assert ([each.name for each in (*first.files, *last.files)], last.next_page_token) == (["large", "one", "two"], "")


@pytest.mark.parametrize("path", ["/absent", "/up/large", "/a/b"])
def test_a_missing_path_is_an_error_and_no_link_is_followed(snapshot, path):
    with pytest.raises(NotFound, match="the snapshot has no"):
        snapshot.listed(path)


@pytest.mark.parametrize(
    ("path", "exact", "expected"),
    [
        ("/dir/two", False, {"two": b"\0aaa\0"}),
        ("/dir", True, {"dir": "", "dir/large": LARGE, "dir/one": b"\0aaa\0", "dir/two": "dir/one"}),
        ("/dir/.", False, {"large": LARGE, "one": b"\0aaa\0", "two": b"\0aaa\0"}),
    ],
    ids=["a hard link", "a directory", "its contents"],
)
def test_an_archive_has_only_the_path_also_if_a_hard_link_leaves_it(snapshot, path, exact, expected):
    assert members(snapshot.answer(read={"path": path, "exact": exact})) == expected


def test_one_file_is_read_with_its_holes_and_without_the_others(snapshot):
    assert b"".join(snapshot.answer(read={"path": "/a", "raw": True})) == b"\0aaa\0"
    assert snapshot.objects.read_bytes < 10_000
    with pytest.raises(InvalidArgument, match="not a file"):
        list(snapshot.answer(read={"path": "/dir", "raw": True}))


def test_a_damaged_file_never_arrives_under_its_own_name(snapshot, monkeypatch):
    monkeypatch.setattr("cloudless.backups.repository.tar_export.AHEAD_BYTES", 2**20)
    stored, received = snapshot.objects.stored, []
    data = bytearray(stored[pack := min(stored)])
    data[len(LARGE) - 100] ^= 1
    stored[pack] = bytes(data)
    with pytest.raises(Corrupt, match="all others were copied: large"):
        received.extend(snapshot.answer(read={"path": "/dir/."}))
    assert sorted(members(received)) == ["large.damaged", "one", "two"]
    with pytest.raises(Corrupt, match="missing or altered"):
        list(snapshot.answer(read={"path": "/dir/large", "raw": True}))
