"""A snapshot that is imported from an external bucket is restored like any other, and its bucket is never changed."""

import pytest

from cloudless.coordinator.core.commands import AnnounceCoordinator
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.storage.repair.state import RequestMaintenance
from cloudless.coordinator.volumes.snapshots.commands import DeleteVolumeSnapshot
from cloudless.coordinator.volumes.snapshots.external.imports import ExternalSnapshot, ImportVolumeSnapshot, violations
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.policy import SnapshotDestination, SnapshotPolicy, VolumeSource
from cloudless.resources.volume.transfer import TransferKind
from cloudless.resources.volumesnapshot.model import VolumeRepository
from cloudless.testing.fakes.volume_fabric import GIB

OUTSIDE = SnapshotDestination("https://s3.example.com", "", "backups", "fabric/", "s3")
FOUND = ExternalSnapshot(OUTSIDE, "5f" * 16, 7, "ab" * 32, "data", 1000, 4096, 2, GIB)
IMPORT = ImportVolumeSnapshot(Metadata("old", "default"), FOUND)


@pytest.fixture
def imported(fabric):
    """The name of its repository's record. A task that would write there fails the test."""
    fabric.do(AnnounceCoordinator("c1", "test", SCHEMA))
    fabric.do(IMPORT)
    name = fabric.snapshots()["old"].status.repository
    fabric.stored[name, FOUND.id] = "from elsewhere"
    fabric.holds = lambda task: task.repository == name and not task.restore and pytest.fail(str(task))
    return name


def test_it_is_cloned_and_restored_and_later_snapshots_go_elsewhere(fabric, imported):
    fabric.declare("copy", VolumeSpec(node="b", source=VolumeSource("old")))
    fabric.declare("data", VolumeSpec(GIB, snapshots=SnapshotPolicy("@hourly", keep=1, destination=OUTSIDE)))
    fabric.ask(TransferKind.RESTORE, "data", snapshot="old")
    assert fabric.read("copy") == fabric.read("data") == "from elsewhere"
    fabric.advance(3 * 3_600_000)
    assert [each.status.repository == imported for each in fabric.snapshots().values()] == [False, True]


def test_neither_its_deletion_nor_a_resume_after_a_restored_backup_prunes_the_bucket(fabric, imported):
    fabric.restore(fabric.backup())
    fabric.do(RequestMaintenance(resume=True, delete_newer_snapshots=True))
    assert not fabric.state.table(VolumeRepository)["default", imported].horizon
    fabric.do(DeleteVolumeSnapshot("default", "old"))
    fabric.advance(600_000)
    assert (fabric.snapshots(), len(fabric.state.table(VolumeRepository))) == ({}, 0)
    assert list(fabric.stored.values()) == ["from elsewhere"]


def test_a_repetition_changes_nothing_and_another_snapshot_keeps_its_name(fabric, imported):
    assert fabric.apply(IMPORT).result.changed == "unchanged"
    fabric.snapshot("data", "own")
    refused = fabric.apply(replace(IMPORT, metadata=Metadata("own", "default"))).result
    assert refused.reason == "SnapshotExists"


@pytest.mark.parametrize(
    "bad",
    [
        {"repository": "../other"},
        {"root": "x"},
        {"id": 0},
        {"volume": ""},
        {"taken_at_ms": 2**62},
        {"size_bytes": -1},
        {"volume_size_bytes": 0},
        {"destination": replace(OUTSIDE, prefix="../")},
    ],
)
def test_bad_input_is_refused(bad):
    assert not list(violations(IMPORT))
    assert len(list(violations(replace(IMPORT, snapshot=replace(FOUND, **bad))))) == 1
