"""When an app gets a restore point, and what retention keeps of them."""

import pytest

from cloudless.coordinator.apps.core.history import AddAppRevision
from cloudless.coordinator.apps.definitions.state import PutApp
from cloudless.coordinator.apps.offsite import backups
from cloudless.coordinator.apps.offsite.state import SetOffsiteTarget
from cloudless.coordinator.apps.restore_points import choice, plan
from cloudless.coordinator.core.commands import AnnounceCoordinator, PutWorkload
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.volumes.core.protection import OffsiteTarget
from cloudless.coordinator.volumes.core.restore_points import DAY_MS
from cloudless.core.model import NodeState
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import APP
from cloudless.resources.app.model import REVISIONS_MAX, App, AppRevision
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.policy import SnapshotDestination
from cloudless.resources.volume.transfer import TransferKind
from cloudless.testing.fakes.fabric_model import NAMESPACE
from cloudless.testing.fakes.snapshot_fabric import SnapshotFabric
from cloudless.testing.fakes.volume_fabric import GIB, using

HOUR_MS = DAY_MS // 24


class Shop(SnapshotFabric):
    """Its volumes `rows` and `files` are on two nodes, and get hourly snapshots."""

    records = True

    def __init__(self, schema=SCHEMA):
        super().__init__("n1", "n2")
        self.do(AnnounceCoordinator("c1", "0.4.0", schema))
        self.do(PutApp(Metadata("shop", NAMESPACE)))
        for volume, node in (("rows", "n1"), ("files", "n2")):
            self.declare(volume, VolumeSpec(GIB, node))
            self.do(PutWorkload(Metadata(volume, NAMESPACE, {APP: "shop"}), using(volume)))
        self.do(AddAppRevision(NAMESPACE, "shop", AppRevision(1)))
        self.do(SetOffsiteTarget(OffsiteTarget(SnapshotDestination("https://s3.example", "", "b", "", "keys"))))

    def reconcile_dirty(self):
        plans = super().reconcile_dirty()
        if not self.records:
            return plans
        entries = [*plan.additions(self.state), *plan.amendments(self.state, plan.Copies())]
        assert all(self.apply(each).result.accepted for each in entries)
        return plans + len(entries)

    def points(self):
        return choice.listed(self.state, self.state.table(App)[NAMESPACE, "shop"])


@pytest.fixture
def shop():
    return Shop()


def test_the_snapshots_of_one_round_make_one_point(shop):
    shop.advance(2 * HOUR_MS)
    before = shop.points()
    assert [[part.name for part in point.volumes] for point in before] == [["files", "rows"]] * 3
    shop.holds = lambda task: task.capture and task.volume_uid == shop.volume("files").status.uid
    shop.advance(before[-1].created_at_ms + HOUR_MS + 60_000 - shop.now_ms)
    assert shop.points() == before
    shop.holds = lambda task: False
    shop.settle()
    (new,) = shop.points()[len(before) :]
    assert not {*new.volumes} & {*before[-1].volumes}


def test_a_day_keeps_a_whole_point_although_one_volume_began_late(shop):
    shop.advance(DAY_MS - shop.now_ms % DAY_MS - 1000)
    day = shop.now_ms // DAY_MS + 1
    shop.set_state("n2", NodeState.LOST)
    shop.advance(3 * HOUR_MS)
    shop.set_state("n2", NodeState.READY)
    shop.advance(2 * DAY_MS)
    of_day = [point for point in shop.points() if {part.taken_at_ms // DAY_MS for part in point.volumes} == {day}]
    assert len(of_day) == 1
    assert sum(each.status.started_at_ms // DAY_MS == day for each in shop.snapshots().values()) == 2


def test_revisions_without_new_snapshots_add_no_point(shop):
    shop.advance(1000)
    before = shop.points()
    for number in range(2, REVISIONS_MAX + 5):
        shop.do(AddAppRevision(NAMESPACE, "shop", AppRevision(number)))
    assert shop.points() == before
    assert [point.app_revision.number for point in before] == [1]


@pytest.mark.parametrize("schema", [19, SCHEMA])
def test_a_point_has_the_time_of_its_data_and_the_revision_that_wrote_it_however_late_it_is_recorded(schema):
    shop = Shop(schema)
    shop.advance(120_000)
    shop.records = False
    for number, name in ((2, "by-first"), (3, "by-second")):
        shop.snapshot("rows", name)
        shop.advance(1000)
        shop.do(AddAppRevision(NAMESPACE, "shop", AppRevision(number, created_at_ms=shop.now_ms)))
        shop.advance(1000)
    shop.records = True
    shop.settle()
    taken = [shop.snapshots()[name].status.started_at_ms for name in ("by-first", "by-second")]
    found = [(each.volumes[1].snapshot, each.app_revision.number, each.created_at_ms) for each in shop.points()[-2:]]
    assert found == [("by-first", 1, taken[0]), ("by-second", 2, taken[1])]


def test_the_points_of_an_idle_app_are_shown_as_one(shop):
    shop.advance(2 * HOUR_MS)
    shop.write("rows", "order")
    shop.advance(2 * HOUR_MS)
    points = shop.points()
    assert len(points) == 5
    assert choice.distinct(shop.state, shop.state.table(App)[NAMESPACE, "shop"]) == [points[2], points[4]]


def test_a_snapshot_that_finishes_after_later_ones_gets_into_a_point(shop):
    shop.advance(120_000)
    shop.holds = lambda task: task.capture and task.volume_uid == shop.volume("files").status.uid
    shop.snapshot("files", "slow")
    shop.advance(120_000)
    shop.snapshot("rows", "fast")
    shop.holds = lambda task: False
    shop.settle()
    assert [part.snapshot for part in shop.points()[-1].volumes] == ["slow", "fast"]


def test_a_restored_volume_gets_a_snapshot_at_once_so_that_the_newest_in_the_bucket_is_not_the_ruined_one(shop):
    shop.write("rows", "good")
    shop.snapshot("rows", "good")
    shop.write("rows", "ruined")
    shop.snapshot("rows", "ruined")
    shop.advance(1000)
    shop.ask(TransferKind.RESTORE, "rows", snapshot="good")
    count, app = len(shop.snapshots()), shop.state.table(App)[NAMESPACE, "shop"]
    assert [each.newest_id for each in backups.snapshots_of(shop.state, app)][-1] >= shop.snapshots()[
        "ruined"
    ].status.id
    newest = max((each.status for each in shop.snapshots().values() if each.spec.volume == "rows"), key=lambda s: s.id)
    assert shop.stored[newest.repository, newest.id] == "good"
    shop.advance(1000)
    assert len(shop.snapshots()) == count
