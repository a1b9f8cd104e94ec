"""Snapshots of a directory, which is never frozen."""

import os
import time

import pytest

from cloudless.agent.snapshots import directories
from cloudless.agent.snapshots.restore import restore
from cloudless.backups.repository.progress import Progress
from cloudless.errors import FailedPrecondition
from cloudless.host.files import opened
from cloudless.testing.storage.snapshot_volumes import Snapshots, described


class Library:
    def __init__(self, root):
        self.root, self.data, self.snapshots, self.latest = root, root / "top/data", Snapshots(), None
        (self.data / "films").mkdir(parents=True)
        (self.data / "a").write_text("first")

    def take(self, *, later_s=3600):
        self.progress = Progress()
        with opened(self.data.parent, os.O_DIRECTORY) as top:
            self.latest = directories.capture(
                self.snapshots.repository,
                top,
                self.root,
                snapshot_id=self.latest.id + 1 if self.latest else 1,
                parent=self.latest,
                now_ns=time.time_ns() + later_s * 10**9,
                progress=self.progress,
            )

    def restored(self):
        (data := self.root / f"restored-{self.latest.id}/data").mkdir(parents=True)
        with opened(data.parent, os.O_DIRECTORY) as top:
            restore(self.snapshots.repository, top, self.root, snapshot=self.latest, progress=Progress())
        return data


@pytest.fixture
def library(tmp_path):
    return Library(tmp_path)


@pytest.fixture
def reads(monkeypatch):
    """Each item is called after one read of a file, and None is added for every read."""
    steps, pread = [], os.pread

    def read(*arguments):
        block = pread(*arguments)
        if steps and steps[0]:
            steps.pop(0)()
        steps.append(None)
        return block

    monkeypatch.setattr(directories.os, "pread", read)
    return steps


def test_a_clone_has_the_files_links_and_holes(library):
    os.link(library.data / "a", library.data / "films/a")
    (library.data / "link").symlink_to("/etc")
    with (library.data / "sparse").open("wb") as file:
        file.seek(2**20)
        file.write(b"end")
    library.take()
    assert described(library.restored()) == described(library.data)


@pytest.mark.parametrize(("later_s", "again"), [(3600, 0), (0, 1)])
def test_only_new_and_recently_changed_files_are_read(library, reads, later_s, again):
    library.take(later_s=later_s)
    reads.clear()
    library.take()
    assert len(reads) == again


def test_a_file_that_changes_while_it_is_read_is_read_again(library, reads):
    reads.append(lambda: (library.data / "a").write_text("the second"))
    library.take()
    assert ((library.restored() / "a").read_text(), library.progress.message) == ("the second", "")


def test_a_file_that_keeps_changing_keeps_its_earlier_version_and_is_named(library, reads):
    library.take()
    (library.data / "a").write_text("x")
    reads[:] = [lambda n=n: (library.data / "a").write_text("y" * (n + 2)) for n in range(directories.READS_MAX)]
    library.take()
    assert (library.restored() / "a").read_text() == "first"
    assert library.progress.message == "1 file(s) kept changing, and are missing or of an earlier time: 'a'"


def test_a_directory_that_has_become_empty_gives_no_snapshot(library):
    library.take()
    (library.data / "a").unlink()
    with pytest.raises(FailedPrecondition, match="would displace the earlier ones"):
        library.take()


@pytest.mark.parametrize(("text", "stored", "note"), [("gIrst", "first", "look damaged"), ("other", "other", "")])
def test_a_file_that_differs_in_single_bits_with_the_same_mtime_keeps_its_version(library, text, stored, note):
    (library.data / "a").write_text("first".ljust(5000))
    library.take()
    before = (library.data / "a").stat()
    (library.data / "a").write_text(text.ljust(5000))
    os.utime(library.data / "a", ns=(before.st_atime_ns, before.st_mtime_ns))
    library.take()
    assert ((library.restored() / "a").read_text().strip(), library.progress.message[10:22]) == (stored, note)
