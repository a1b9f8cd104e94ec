"""A snapshot is taken into the fabric's object store first, and is copied to the off-site target afterwards."""

import pytest

from cloudless.api.v1 import volume_pb2, volumesnapshot_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.backups.protection.report import backup_status
from cloudless.coordinator.apps.offsite import coverage
from cloudless.coordinator.apps.offsite.state import SetOffsiteTarget
from cloudless.coordinator.core.commands import AnnounceCoordinator
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.storage.holders.state import ReportStorageNode
from cloudless.coordinator.volumes.core.protection import OffsiteTarget, protection_of
from cloudless.coordinator.volumes.core.snapshots import repository_of
from cloudless.coordinator.volumes.core.tasks import BUCKET_PREFIX, assigned_tasks, bucket_grants
from cloudless.coordinator.volumes.snapshots.api import VolumeSnapshots
from cloudless.coordinator.volumes.snapshots.commands import DeleteVolumeSnapshot, PutVolumeSnapshot
from cloudless.core.model import Feature
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.storage.storage_node import StorageNode
from cloudless.core.storage.volume_tasks import LOCAL_FEATURE
from cloudless.problems.model import Facts
from cloudless.problems.rules import snapshots as rules
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.policy import SnapshotDestination, SnapshotPolicy
from cloudless.resources.volume.transfer import TransferKind
from cloudless.resources.volumesnapshot.model import BACKUP_NOW, BACKUP_NOW_KEPT, VolumeRepository, VolumeSnapshotSpec
from cloudless.testing.fakes.fabric_model import NAMESPACE
from cloudless.testing.fakes.snapshot_fabric import SnapshotFabric, syncer
from cloudless.testing.fakes.volume_fabric import GIB, using

HOUR_MS = 3_600_000
SERVER = replace(syncer(), features=(*syncer().features, Feature(LOCAL_FEATURE, True)))
TARGET = OffsiteTarget(SnapshotDestination("https://s3.example", "", "backups", "", "keys"))


class Home(SnapshotFabric):
    """The volume `data` keeps three hourly snapshots, and the first is off-site."""

    def __init__(self, nodes=("a",), *, info=SERVER, schema=SCHEMA, used_gib=0):
        super().__init__()
        self.do(AnnounceCoordinator("c1", "test", schema))
        for node_id in nodes:
            self.join(node_id, info=info)
            self.fill_store(node_id, used_gib)
        self.do(SetOffsiteTarget(TARGET))
        self.declare("data", VolumeSpec(GIB, "a", SnapshotPolicy("@hourly", keep=3)))
        self.put("db", using("data"))
        self.settle()

    def fill_store(self, node_id, used_gib):
        node = StorageNode(node_id, "disk", capacity_bytes=100 * GIB, used_bytes=used_gib * GIB, coordinator_id="c1")
        self.do(ReportStorageNode(node))

    def is_external(self, task):
        repository = self.state.table(VolumeRepository).get((NAMESPACE, task.repository))
        return repository is not None and repository.destination is not None

    def places(self):
        """Where each ready snapshot is, oldest first."""
        ready = sorted((each for each in self.snapshots().values() if each.status.root), key=lambda s: s.status.id)
        return [
            "both" if each.status.local else "target" if repository_of(self.state, each).destination else "fabric"
            for each in ready
        ]

    def facts(self):
        shown = (VolumeSnapshots.with_status(None, self.state, each) for each in self.snapshots().values())
        snapshots = [to_proto(each, volumesnapshot_pb2.VolumeSnapshot) for each in shown]
        volumes = [to_proto(self.volume("data"), volume_pb2.PersistentVolume)]
        return Facts(self.now_ms, volumes=volumes, snapshots=snapshots)

    def pending(self):
        return list(coverage.of(self.state, protection_of(self.state).offsite, lambda *_: True).pending)


@pytest.fixture(params=[("a",), ("a", "b")], ids=["one node", "two nodes"])
def home(request):
    return Home(request.param)


def test_an_unreachable_target_prevents_no_snapshot_and_no_restore_and_the_status_says_what_it_lacks(home):
    (first,) = home.snapshots().values()
    home.breaks = home.is_external
    home.write("data", "orders")
    home.advance(1000)
    home.snapshot("data", "before")
    assert home.places() == ["both", "fabric"]

    (gap,), (problem,) = home.pending(), rules.problems(home.facts())
    assert (gap.failed, "before is only in the fabric" in gap.cause, problem.reason) == (
        True,
        True,
        "SnapshotNotOffsite",
    )
    (volume,) = (data for data in backup_status(home.facts()).data if data.kind == "volume")
    assert [copy.current_at_ms for copy in volume.copies if copy.external] == [first.status.started_at_ms]
    assert "before is not off-site yet" in volume.warning

    for snapshot, held in (("before", "orders"), (first.metadata.name, "")):
        home.write("data", "ruined")
        home.ask(TransferKind.RESTORE, "data", snapshot=snapshot)
        assert home.read("data") == held

    home.breaks = lambda task: False
    home.advance(600_000)
    uploaded = home.snapshots()["before"].status
    assert home.stored[uploaded.repository, uploaded.id] == "orders"
    assert ("fabric" in home.places(), home.pending(), list(rules.problems(home.facts()))) == (False, [], [])
    assert len(home.told("volume.upload_failed")) == 1


def test_a_long_outage_expires_no_snapshot_at_the_target(home):
    home.advance(5 * HOUR_MS)
    home.breaks = home.is_external
    home.advance(6 * HOUR_MS)
    assert home.places() == ["both"] * 3 + ["fabric"] * 3
    home.breaks = lambda task: False
    home.advance(600_000)
    assert (home.places(), len(home.stored)) == (["both"] * 3, 6)


def test_retention_lets_a_slow_upload_finish(home):
    home.holds = lambda task: task.upload
    home.advance(HOUR_MS)
    (task,) = assigned_tasks(home.state, "a")
    assert bucket_grants(home.state, "a") == {BUCKET_PREFIX + task.upload.source: False}
    home.advance(6 * HOUR_MS)
    assert [each.id for each in assigned_tasks(home.state, "a")] == [task.id]


def test_a_prune_spares_the_ids_of_the_snapshots_that_await_their_upload(home):
    home.snapshot("data", "deleted")
    home.holds = lambda task: task.upload or task.prune
    waiting = [home.snapshot("data", name).status.id for name in ("uploading", "waiting")]
    home.snapshot("data", "newest")
    (first, *_) = sorted(home.snapshots().values(), key=lambda each: each.status.id)
    home.do(DeleteVolumeSnapshot(NAMESPACE, first.metadata.name))
    (prune,) = (task.prune for task in assigned_tasks(home.state, "a") if task.prune and home.is_external(task))
    assert max(waiting) < prune.horizon
    assert set(waiting) <= {kept.id for kept in prune.keep if not kept.root}


@pytest.mark.parametrize(
    "unusable", [{"used_gib": 95}, {"info": syncer()}, {"info": replace(SERVER, spec_schema=19)}, {"schema": 19}]
)
def test_without_a_usable_local_store_snapshots_go_straight_to_the_target(unusable):
    home = Home(**unusable)
    home.snapshot("data", "asked")
    assert (home.places(), home.pending()) == (["target"] * 2, [])


def test_a_snapshot_that_the_local_store_fails_to_take_goes_straight_to_the_target(home):
    home.breaks = lambda task: task.capture and not home.is_external(task)
    home.snapshot("data", "asked")
    assert (home.places(), home.told("volume.snapshot_failed")) == (["target"] * 2, [])


def test_a_restore_reads_the_target_if_the_local_copy_fails(home):
    home.write("data", "good")
    home.snapshot("data", "good")
    home.write("data", "ruined")
    home.breaks = lambda task: task.restore and not home.is_external(task)
    home.ask(TransferKind.RESTORE, "data", snapshot="good")
    assert (home.read("data"), home.snapshots()["good"].status.local) == ("good", None)


def test_only_the_newest_stay_local_too_and_they_give_way_to_other_data():
    home = Home()
    for number in range(4):
        home.snapshot("data", f"asked-{number}")
    assert home.places() == ["target"] * 2 + ["both"] * 3
    for used_gib, local in ((85, 1), (95, 0)):
        home.fill_store("a", used_gib)
        home.advance(60_000)
        assert (home.places().count("both"), len(home.places())) == (local, 5)


def test_a_snapshot_stays_in_the_fabric_if_the_target_is_removed_before_its_upload(home):
    home.breaks = home.is_external
    home.snapshot("data", "asked")
    home.do(SetOffsiteTarget())
    assert (home.places()[-1], home.snapshots()["asked"].status.upload) == ("fabric", None)


def test_backup_now_keeps_its_latest_snapshots_and_displaces_no_scheduled_one(home):
    scheduled = set(home.snapshots())
    names = [f"now-{number}" for number in range(BACKUP_NOW_KEPT + 2)]
    for name in names:
        home.do(PutVolumeSnapshot(Metadata(name, NAMESPACE, {BACKUP_NOW: "true"}), VolumeSnapshotSpec("data")))
    assert set(home.snapshots()) == scheduled | set(names[-BACKUP_NOW_KEPT:])
