"""Which snapshots of a bucket belong with the copy of an app, for restore points and for copies of earlier releases."""

import pytest

from cloudless.api.v1.app_backup_pb2 import AppBackup
from cloudless.backups.repository import app_copies, catalog, points
from cloudless.backups.repository.about import APP, About
from cloudless.errors import NotFound
from cloudless.testing.changes.disks.target import Target

PASSWORD = "correct horse battery staple"


class Bucket:
    """Ids and times are the same numbers."""

    def __init__(self):
        self.target, self.roots = Target(), {}

    def snapshot(self, at, volume="rows"):
        about = About(namespace="default", source=volume, source_created_at_ms=1, taken_at_ms=at)
        self.roots[at] = volume, app_copies.write(self._repository(volume), b"", about)

    def copy(self, at, *snapshots, newest=0, volumes=("rows",)):
        backup = AppBackup(volumes=[{"metadata": {"name": name}, "has_snapshots": True} for name in volumes])
        for volume, reference in map(self.roots.get, snapshots):
            backup.snapshots.add(volume=volume, id=reference.id, root=reference.root, newest_id=newest or reference.id)
        about = About(kind=APP, namespace="default", source="shop", source_created_at_ms=1, taken_at_ms=at)
        app_copies.write(self._repository("shop"), backup.SerializeToString(), about)

    def delete(self, at):
        volume, reference = self.roots[at]
        self._repository(volume).objects.delete(reference.object_name)

    def _repository(self, name):
        return self.target.repository(name.encode().hex().ljust(32, "0"), PASSWORD)

    def restored(self, *, copy=0, at=0):
        """The times of the copy and of its snapshot of `rows`, and the warning."""
        found = catalog.find(self.target, PASSWORD)
        found = points.as_of(found, at) if at else found
        if copy:
            (stored,) = (each for each in found if each.about.kind == APP and each.reference.id == copy)
        else:
            stored = catalog.choose(found, "app/shop")
            stored = points.newest_whole(found, stored) if at else stored
        snapshot, warning = points.data_of(found, stored, "volume/rows", created_at_ms=1, is_exact=bool(copy))
        return stored.reference.id, snapshot and snapshot.reference.id, warning

    def lacking(self):
        found = catalog.find(self.target, PASSWORD)
        return points.lacking(found, catalog.choose(found, "app/shop"), is_exact=False)


@pytest.fixture
def bucket():
    return Bucket()


def test_a_point_has_its_own_snapshot_and_the_newest_also_gets_a_later_one(bucket):
    bucket.snapshot(10)
    bucket.copy(15, 10)
    bucket.snapshot(20)
    bucket.copy(25, 20)
    bucket.snapshot(30)
    assert [bucket.restored(copy=15), bucket.restored(copy=25)] == [(15, 10, ""), (25, 20, "")]
    assert bucket.restored() == (25, 30, "")
    assert bucket.restored(at=24) == (15, 10, "")  # snapshot 20 may hold what was written until 25


def test_the_data_that_a_restore_has_left_behind_does_not_return(bucket):
    bucket.snapshot(10)
    bucket.snapshot(20)
    bucket.copy(25, 10, newest=20)
    assert bucket.restored() == (25, 10, "")


def test_a_time_passes_over_a_copy_whose_snapshots_have_expired_and_its_id_never_gets_later_data(bucket):
    for at in (10, 20, 30):
        bucket.snapshot(at)
        bucket.copy(at + 5, at)
    bucket.delete(20)
    assert bucket.restored(at=29) == (15, 10, "")
    assert "an older one is used" in bucket.restored(copy=25)[2]
    bucket.delete(10)
    with pytest.raises(NotFound, match="only snapshots of volume/rows that are later"):
        bucket.restored(copy=25)


def test_copies_of_earlier_releases_are_paired_by_time(bucket):
    for at in (5, 15, 35):
        bucket.copy(at)
    for at in (10, 20, 30, 40):
        bucket.snapshot(at)
    assert [bucket.restored(copy=15), bucket.restored(at=33), bucket.restored()] == [
        (15, 10, ""),
        (15, 30, ""),
        (35, 40, ""),
    ]
    _, snapshot, warning = bucket.restored(copy=5)
    assert (snapshot, "its first later one is used" in warning) == (10, True)
    assert bucket.restored(at=7) == (5, None, "")


def test_the_newest_copy_lacks_a_volume_without_its_snapshot(bucket):
    bucket.snapshot(10)
    bucket.snapshot(20)
    bucket.copy(25, 20, volumes=("rows", "files"))
    assert bucket.lacking() == ["files"]
    bucket.delete(20)
    assert bucket.lacking() == ["rows", "files"]
