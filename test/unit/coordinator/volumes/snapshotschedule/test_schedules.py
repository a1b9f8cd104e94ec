"""Default schedules, and the restore checks of scheduled snapshots."""

import pytest

from cloudless.coordinator.core.commands import DeleteWorkload, PutWorkload, ReportNode
from cloudless.coordinator.metrics.volume_snapshots import samples
from cloudless.coordinator.volumes.core.checks import check_of
from cloudless.coordinator.volumes.core.schedules import followers, policy_of
from cloudless.coordinator.volumes.core.tasks import assigned_tasks, bucket_grants, nodes_with_new_tasks
from cloudless.coordinator.volumes.persistent.state import PutVolume
from cloudless.coordinator.volumes.schedules.state import DeleteSnapshotSchedule, PutSnapshotSchedule
from cloudless.coordinator.volumes.snapshots.checks import INTERVAL_MS, RETRY_MS
from cloudless.coordinator.volumes.snapshots.commands import DeleteVolumeSnapshot, RecordVolumeTask
from cloudless.coordinator.volumes.snapshots.task_api import report_entry
from cloudless.core.model import Feature, NodeState
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.storage.volume_tasks import CHECK_FEATURE, SnapshotHook, VolumeTaskState, VolumeTaskStatus
from cloudless.core.syntax.labels import APP
from cloudless.resources.snapshotschedule.model import EXEMPT, SnapshotSchedule, SnapshotScheduleSpec, validate_schedule
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.policy import SnapshotDestination, SnapshotPolicy
from cloudless.resources.volume.transfer import TransferKind
from cloudless.resources.volumesnapshot.model import VolumeRepository
from cloudless.testing.fakes.snapshot_fabric import SnapshotFabric, snapshotter
from cloudless.testing.fakes.volume_fabric import GIB, numbered

HOUR_MS = 3_600_000
OUTSIDE = SnapshotDestination("https://s3.example.com", "", "backups", "fabric/", "s3")


@pytest.fixture
def fabric():
    fabric = SnapshotFabric()
    for name in "ab":
        fabric.join(name, info=replace(snapshotter(), features=(*snapshotter().features, Feature(CHECK_FEATURE, True))))
    fabric.declare("data", VolumeSpec(GIB, "a"))
    return fabric


def schedule(fabric, name="all", cron="@hourly", *, app="", namespace="default", **policy):
    fabric.do(PutSnapshotSchedule(Metadata(name, namespace), SnapshotScheduleSpec(app, SnapshotPolicy(cron, **policy))))


def covered(fabric):
    return {key[1]: followers(fabric.state, each) for key, each in fabric.state.table(SnapshotSchedule).items()}


def taken(fabric, volume="data"):
    return [each for each in fabric.snapshots().values() if each.spec.volume == volume]


def check(fabric):
    return check_of(fabric.state, fabric.volume("data"))


def checks_on(fabric, node):
    return [task for task in assigned_tasks(fabric.state, node) if task.check]


def test_a_schedule_covers_present_and_later_volumes_of_its_namespace(fabric):
    schedule(fabric, "other", namespace="other")
    assert not taken(fabric)
    schedule(fabric, keep=2, destination=OUTSIDE)
    fabric.declare("later", VolumeSpec(GIB, "b"))
    fabric.do(PutVolume(Metadata("cache", "default", {EXEMPT: "true"}), VolumeSpec(GIB, "b")))
    fabric.declare("own", VolumeSpec(GIB, "b", SnapshotPolicy("@yearly")))
    assert [len(taken(fabric, name)) for name in ("data", "later", "cache", "own")] == [1, 1, 0, 1]
    fabric.advance(5 * HOUR_MS)
    assert [len(taken(fabric, name)) for name in ("data", "later", "cache", "own")] == [2, 2, 0, 1]
    repositories = fabric.state.table(VolumeRepository)
    where = [repositories["default", taken(fabric, name)[0].status.repository].destination for name in ("data", "own")]
    assert where == [OUTSIDE, None]

    before = fabric.snapshots()
    fabric.do(DeleteSnapshotSchedule("default", "all"))
    fabric.advance(5 * HOUR_MS)
    assert fabric.snapshots() == before


def test_a_volume_keeps_its_hook_and_destination(fabric):
    own = SnapshotPolicy(hook=SnapshotHook("", ("sync",), 1000), destination=replace(OUTSIDE, bucket="mine"))
    fabric.declare("data", VolumeSpec(GIB, "a", own))
    fabric.holds = lambda task: True
    schedule(fabric, destination=OUTSIDE, max_pause_ms=5000)
    assert policy_of(fabric.state, fabric.volume("data")) == replace(own, schedule="@hourly", max_pause_ms=5000)
    (task,) = assigned_tasks(fabric.state, "a")
    assert (task.capture.hook, task.capture.max_pause_ms) == (own.hook, 5000)


def test_an_app_has_precedence_and_the_next_schedule_deletes_none_of_its_snapshots(fabric):
    schedule(fabric, "all", keep=1)
    schedule(fabric, "shop", app="shop", keep=5)
    fabric.do(PutVolume(Metadata("uploads", "default", {APP: "shop"}), VolumeSpec(GIB, "b")))
    fabric.do(PutWorkload(Metadata("db", "default", {APP: "shop"}), numbered(1, size_bytes=GIB)))
    assert covered(fabric) == {"all": ("data",), "shop": ("data-db-0", "uploads")}
    fabric.advance(6 * HOUR_MS)
    of_app = taken(fabric, "data-db-0")
    assert len(of_app) == 5

    fabric.do(DeleteWorkload("default", "db"))
    assert covered(fabric)["all"] == ("data", "data-db-0")
    fabric.advance(3 * HOUR_MS)
    assert taken(fabric, "data-db-0")[:-1] == of_app


def test_a_move_takes_no_scheduled_snapshot_of_its_copy(fabric):
    schedule(fabric)
    fabric.ask(TransferKind.MOVE, "data", to_node="b")
    fabric.advance(60_000)
    assert fabric.volume("data").status.node_id == "b"
    assert [each.spec.volume for each in fabric.snapshots().values()] == ["data"]


@pytest.mark.parametrize(
    ("spec", "path"),
    [
        (SnapshotScheduleSpec(), "spec.snapshots.schedule"),
        (SnapshotScheduleSpec("", SnapshotPolicy("often")), "spec.snapshots.schedule"),
        (SnapshotScheduleSpec("", SnapshotPolicy("@daily", keep=201)), "spec.snapshots.keep"),
        (SnapshotScheduleSpec("", SnapshotPolicy("@daily", hook=SnapshotHook("", ("a",)))), "spec.snapshots.hook"),
        (SnapshotScheduleSpec("No App", SnapshotPolicy("@daily")), "spec.app"),
    ],
)
def test_an_invalid_schedule_names_its_field(spec, path):
    assert [each.path for each in validate_schedule(Metadata("all", "default"), spec)] == [path]


def test_the_first_scheduled_snapshot_is_checked_and_then_one_a_week(fabric):
    fabric.snapshot("data", "manual")
    assert check(fabric) is None
    fabric.holds = lambda task: task.check
    schedule(fabric, cron="@daily")
    assert len(checks_on(fabric, "a")) == 1
    running = VolumeTaskStatus(checks_on(fabric, "a")[0].id, VolumeTaskState.RUNNING, "restoring")
    assert report_entry(fabric.state, "a", running, now_ms=fabric.now_ms) is None
    assert list(bucket_grants(fabric.state, "a").values()) == [False], "a check only reads"
    fabric.holds = lambda task: False
    fabric.settle()
    first = check(fabric)
    assert (first.finished_at_ms, first.failure, first.node_id) == (fabric.now_ms, "", "")
    fabric.advance(INTERVAL_MS - 1000)
    assert check(fabric) == first
    fabric.advance(2000)
    assert check(fabric).snapshot == taken(fabric)[-2].metadata.name != first.snapshot  # the last is `manual`


def test_a_failed_check_is_retried_and_stays_visible_until_one_passes(fabric):
    def failing():
        found = samples(fabric.state, now_ms=fabric.now_ms, named_max=10)
        return next(value for name, value, _ in found if name == "cloudless_volume_checks_failed")

    fabric.breaks = lambda task: task.check
    schedule(fabric, cron="@yearly")
    assert fabric.told("volume.check_failed") == [check(fabric).failure]
    assert check(fabric).failure.endswith("Broken: by the test")
    fabric.holds = fabric.breaks
    fabric.advance(RETRY_MS)
    assert (len(checks_on(fabric, "a")), failing()) == (1, 1)
    fabric.holds = fabric.breaks = lambda task: False
    fabric.settle()
    assert (check(fabric).failure, check(fabric).damaged, failing()) == ("", False, 0)


def test_no_snapshot_builds_on_a_damaged_repository(fabric):
    fabric.holds = lambda task: task.check
    schedule(fabric)
    (task,) = checks_on(fabric, "a")
    fabric.do(RecordVolumeTask("a", VolumeTaskStatus(task.id, VolumeTaskState.FAILED, reason="SnapshotCorrupt")))
    assert check(fabric).damaged
    fabric.holds = lambda task: False
    fabric.advance(2 * HOUR_MS)
    damaged, *later = (each.status.repository for each in taken(fabric))
    assert (len(later), len(set(later)), damaged in later) == (2, 1, False)
    assert (check(fabric).damaged, check(fabric).finished_at_ms > 0) == (False, True)


def test_a_check_follows_its_volume_and_ends_with_its_snapshot(fabric):
    fabric.snapshot("data", "older")
    fabric.holds = lambda task: task.check
    fabric.snapshot("data", "newer")
    schedule(fabric, cron="@yearly")
    fabric.ask(TransferKind.MOVE, "data", to_node="b")
    fabric.advance(60_000)
    assert (len(checks_on(fabric, "a")), len(checks_on(fabric, "b"))) == (0, 1)

    before, name = fabric.state, check(fabric).snapshot
    applied = fabric.apply(DeleteVolumeSnapshot("default", name))
    assert checks_on(fabric, "b") == [], "a prune may now delete what it reads"
    assert "b" in nodes_with_new_tasks(before, applied.state, applied.changes)
    fabric.advance(RETRY_MS)
    assert check(fabric).snapshot not in ("", name)


def test_no_check_begins_on_a_node_without_that_feature(fabric):
    fabric.do(ReportNode("a", NodeState.READY, "connected", snapshotter()))
    fabric.declare("data", VolumeSpec(GIB, "a", SnapshotPolicy("@daily")))
    assert (len(taken(fabric)), check(fabric)) == (1, None)
