"""Manual and scheduled snapshots, retention, clones, and what a node may report."""

import pytest

from cloudless.coordinator.access.quotas.state import PutQuota
from cloudless.coordinator.access.secrets.destinations import credentials_of
from cloudless.coordinator.core.commands import AnnounceCoordinator, DeleteWorkload, RemoveNode, RestartWorkload
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.metrics.volume_snapshots import samples
from cloudless.coordinator.volumes.core.inventory import assigned_volumes
from cloudless.coordinator.volumes.core.tasks import assigned_tasks, bucket_grants
from cloudless.coordinator.volumes.persistent.state import DeleteVolume, PutVolume
from cloudless.coordinator.volumes.snapshots import captures
from cloudless.coordinator.volumes.snapshots.commands import DeleteVolumeSnapshot, PutVolumeSnapshot, RecordVolumeTask
from cloudless.coordinator.volumes.snapshots.copies import starts
from cloudless.coordinator.volumes.snapshots.task_api import report_entry
from cloudless.core.model import NodeState
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.storage.volume_tasks import SnapshotHook, VolumeTaskState, VolumeTaskStatus
from cloudless.errors import FailedPrecondition
from cloudless.resources.quota.model import QuotaSpec
from cloudless.resources.volume.model import VolumeSpec, validate_volume
from cloudless.resources.volume.policy import FailoverPolicy, SnapshotDestination, SnapshotPolicy, VolumeSource
from cloudless.resources.volume.transfer import TransferKind
from cloudless.resources.volumesnapshot.model import VolumeRepository, VolumeSnapshotSpec
from cloudless.testing.fakes.fabric_model import refusal
from cloudless.testing.fakes.snapshot_fabric import snapshotter
from cloudless.testing.fakes.volume_fabric import GIB, lender, using

HOUR_MS = 3_600_000
OUTSIDE = SnapshotDestination("https://s3.example.com", "", "backups", "fabric/", "s3")


def _phases(fabric):
    return [each.status.phase for each in fabric.snapshots().values()]


def _ask(name, volume="data"):
    return PutVolumeSnapshot(Metadata(name, "default"), VolumeSnapshotSpec(volume))


def test_a_snapshot_outlives_its_volume_and_a_clone_waits_for_its_contents(fabric):
    assert fabric.snapshot("data", "first").status.phase == "Ready"
    fabric.do(DeleteWorkload("default", "db"))
    fabric.do(DeleteVolume("default", "data"))
    fabric.holds = lambda task: task.restore
    fabric.declare("copy", VolumeSpec(source=VolumeSource("first")))
    fabric.put("test", using("copy"))
    fabric.do(DeleteVolumeSnapshot("default", "first"))
    assert fabric.snapshots()["first"].deleting
    assert [each.restoring for each in assigned_volumes(fabric.state, fabric.volume("copy").status.node_id)] == [True]

    fabric.holds = lambda task: False
    fabric.advance(5_000)
    assert (fabric.volume("copy").status.phase, fabric.read("copy")) == ("Ready", "one")
    assert (fabric.snapshots(), dict(fabric.state.table(VolumeRepository))) == ({}, {})
    fabric.declare("copy", VolumeSpec(2 * GIB, source=VolumeSource("first")))  # its manifest still applies


def test_a_clone_is_refused_or_retried(fabric):
    fabric.snapshot("data", "first")
    fabric.join("old", info=lender())
    for name, spec, reason in (
        ("copy", VolumeSpec(source=VolumeSource("none")), "SnapshotNotFound"),
        ("copy", VolumeSpec(GIB // 2, source=VolumeSource("first")), "VolumeTooSmall"),
        ("copy", VolumeSpec(node="old", source=VolumeSource("first")), "SnapshotsUnsupported"),
        ("data", VolumeSpec(GIB, source=VolumeSource("first")), "VolumeExists"),
    ):
        assert refusal(fabric.apply(PutVolume(Metadata(name, "default"), spec)))[1] == reason
    fabric.breaks = lambda task: task.restore
    fabric.declare("copy", VolumeSpec(node="b", source=VolumeSource("first")))
    assert fabric.volume("copy").status.fill.failure == "Broken: by the test"
    fabric.breaks = lambda task: False
    fabric.advance(61_000)
    assert fabric.read("copy") == "one"


def test_a_snapshot_commits_only_from_its_node_under_the_present_epoch(fabric):
    fabric.holds = lambda task: True
    fabric.snapshot("data", "first")
    (task,) = assigned_tasks(fabric.state, "a")
    done = VolumeTaskStatus(task.id, VolumeTaskState.DONE, root="root", epoch=task.capture.epoch)
    assert (list(bucket_grants(fabric.state, "a").values()), bucket_grants(fabric.state, "b")) == ([True], {})
    assert refusal(fabric.apply(RecordVolumeTask("b", done)))[1] == "TaskNotAssigned"
    for bad in (replace(done, root=""), replace(done, files=-1), replace(done, state=None)):
        assert refusal(fabric.apply(RecordVolumeTask("a", bad)))[1] == "BadTaskStatus"
    fabric.do(RestartWorkload("default", "db"))
    fabric.do(RecordVolumeTask("a", done))
    assert _phases(fabric) == ["Capturing"]
    fabric.do(RecordVolumeTask("a", replace(done, epoch=fabric.volume("data").status.epoch)))
    assert _phases(fabric) == ["Ready"]


def test_progress_is_throttled_and_a_stalled_capture_fails(fabric):
    fabric.holds = lambda task: True
    fabric.snapshot("data", "first")
    (task,) = assigned_tasks(fabric.state, "a")
    running = VolumeTaskStatus(task.id, VolumeTaskState.RUNNING, "uploading", 5, 10, message="x" * 9000)
    fabric.advance(500_000)
    fabric.do(report_entry(fabric.state, "a", running, now_ms=fabric.now_ms))
    assert report_entry(fabric.state, "a", replace(running, done_bytes=6), now_ms=fabric.now_ms + 100) is None
    assert report_entry(fabric.state, "a", running, now_ms=fabric.now_ms + 9_000) is None
    fabric.advance(500_000)
    assert _phases(fabric) == ["Capturing"]
    fabric.advance(200_000)
    assert fabric.snapshots()["first"].status.message == f"node a made no progress for 10m: {'x' * 512}"


def test_an_older_agent_gets_no_task(fabric):
    fabric.join("old", info=lender())
    fabric.declare("plain", VolumeSpec(GIB, "old"))
    assert fabric.snapshot("plain", "first").status.phase == "Pending"
    assert assigned_tasks(fabric.state, "old") == ()


def test_retention_spares_manual_snapshots_and_prunes_the_rest(fabric):
    fabric.snapshot("data", "manual")
    fabric.declare("data", VolumeSpec(GIB, snapshots=SnapshotPolicy("@hourly", keep=2)))
    fabric.advance(5 * HOUR_MS)
    assert list(fabric.snapshots()) == ["data.20231115-0200", "data.20231115-0300", "manual"]
    assert len(fabric.stored) == 3
    fabric.breaks = lambda task: task.capture
    fabric.advance(5 * HOUR_MS)
    assert _phases(fabric) == ["Ready", "Ready", "Failed", "Ready"]
    fabric.declare("data", VolumeSpec(GIB, snapshots=SnapshotPolicy("@hourly", keep_for_ms=HOUR_MS)))
    newest_good, _, manual = fabric.snapshots()
    assert (newest_good, manual, _phases(fabric)) == ("data.20231115-0300", "manual", ["Ready", "Failed", "Ready"])


def test_snapshots_that_a_sleeping_node_missed_become_one(fabric):
    fabric.declare("data", VolumeSpec(GIB, snapshots=SnapshotPolicy("@hourly")))
    fabric.set_state("a", NodeState.UNREACHABLE)
    fabric.advance(5 * HOUR_MS)
    assert _phases(fabric) == ["Ready", "Pending"]
    fabric.set_state("a", NodeState.READY)
    assert _phases(fabric) == ["Ready", "Ready"]


def test_a_later_volume_of_the_same_name_expires_nothing_of_the_earlier(fabric):
    scheduled = VolumeSpec(GIB, "b", SnapshotPolicy("@hourly", keep=1))
    fabric.declare("logs", scheduled)
    (first,) = fabric.snapshots()
    fabric.do(DeleteVolume("default", "logs"))
    fabric.advance(1)
    fabric.declare("logs", scheduled)
    fabric.advance(3 * HOUR_MS)
    assert list(fabric.snapshots()) == [first, "logs.20231115-0100"]


def test_quotas_and_limits(fabric, monkeypatch):
    fabric.do(PutQuota(Metadata("q", "default"), QuotaSpec({"volumesnapshots": "1"})))
    fabric.snapshot("data", "first")
    assert refusal(fabric.apply(_ask("second")))[1] == "QuotaExceeded"
    fabric.declare("data", VolumeSpec(GIB, snapshots=SnapshotPolicy("@daily")))
    assert "exceeds quota default/q" in fabric.told("volume.snapshot_skipped")[0]
    monkeypatch.setattr(captures, "PER_VOLUME_MAX", 1)
    assert refusal(fabric.apply(_ask("second")))[1] == "TooManySnapshots"
    assert refusal(fabric.apply(_ask("first", "other")))[1] == "SnapshotImmutable"
    fabric.drain("a")  # neither holds up a move
    assert fabric.places("db") == ["b"]


def test_a_quota_limits_the_bytes_of_snapshots_but_deletes_none_and_holds_up_no_move(fabric, monkeypatch):
    def limit(amount):
        fabric.do(PutQuota(Metadata("q", "default"), QuotaSpec({"snapshot-storage": amount})))

    result = fabric._result
    monkeypatch.setattr(fabric, "_result", lambda task: replace(result(task), size_bytes=60))
    limit("100")
    assert fabric.snapshot("data", "first").status.phase == "Ready"
    second = fabric.snapshot("data", "second").status
    assert (second.phase, "requested 60, used 60, limited to 100" in second.message) == ("Failed", True)
    assert len(fabric.stored) == 1
    limit("0")
    assert refusal(fabric.apply(_ask("third")))[1] == "QuotaExceeded"
    fabric.declare("data", VolumeSpec(GIB, snapshots=SnapshotPolicy("@daily")))
    fabric.advance(24 * HOUR_MS)
    assert "for snapshot-storage" in fabric.told("volume.snapshot_skipped")[0]
    fabric.drain("a")
    assert (fabric.places("db"), fabric.read("data")) == (["b"], "one")
    assert fabric.snapshots()["first"].status.phase == "Ready"
    fabric.declare("data", VolumeSpec(GIB, snapshots=SnapshotPolicy(destination=OUTSIDE)))
    assert fabric.snapshot("data", "outside").status.phase == "Ready"
    fabric.do(DeleteVolumeSnapshot("default", "first"))
    assert "first" not in fabric.snapshots()


def test_an_external_repository_is_pruned_by_a_node_or_given_up(fabric):
    hook = SnapshotHook(command=("sync",))
    fabric.declare("data", VolumeSpec(GIB, snapshots=SnapshotPolicy(hook=hook, destination=OUTSIDE)))
    seen = []
    fabric.holds = lambda task: seen.append((task, dict(bucket_grants(fabric.state, "a"))))
    fabric.snapshot("data", "first")
    assert [(task.capture.hook.timeout_ms, grants) for task, grants in seen] == [(30_000, {})]
    fabric.do(DeleteVolumeSnapshot("default", "first"))
    assert (fabric.stored, dict(fabric.state.table(VolumeRepository))) == ({}, {})

    fabric.breaks = lambda task: True
    fabric.snapshot("data", "failed")
    fabric.breaks = lambda task: False
    fabric.snapshot("data", "second")
    assert [each.horizon for each in fabric.state.table(VolumeRepository).values()] == [0]  # pruned without a wait
    fabric.breaks = lambda task: task.prune
    fabric.do(DeleteVolumeSnapshot("default", "second"))
    fabric.advance(24 * HOUR_MS)
    assert fabric.told("volume.prune_failed")[-1].endswith("by hand")
    assert not fabric.state.table(VolumeRepository)


@pytest.mark.parametrize(
    ("spec", "path"),
    [
        (VolumeSpec(on_drain="never"), "onDrain"),
        (VolumeSpec(source=VolumeSource("")), "source.snapshot"),
        (VolumeSpec(failover=FailoverPolicy(60_000)), "failover"),
        (VolumeSpec(snapshots=SnapshotPolicy("@daily"), failover=FailoverPolicy(1)), "failover.after"),
        (VolumeSpec(snapshots=SnapshotPolicy("often")), "snapshots.schedule"),
        (VolumeSpec(snapshots=SnapshotPolicy(keep=3)), "snapshots.schedule"),
        (VolumeSpec(snapshots=SnapshotPolicy("@daily", "Mars")), "snapshots.timeZone"),
        (VolumeSpec(snapshots=SnapshotPolicy("@daily", keep=201)), "snapshots.keep"),
        (VolumeSpec(snapshots=SnapshotPolicy(hook=SnapshotHook())), "snapshots.hook.command"),
        *(
            (
                VolumeSpec(snapshots=SnapshotPolicy(destination=replace(OUTSIDE, **{key: value}))),
                f"snapshots.destination.{key}",
            )
            for key, value in (
                ("endpoint", "https://user:word@s3.example.com"),
                ("bucket", "a/b"),
                ("prefix", "../up"),
                ("prefix", "a" * 200 + "!"),
                ("secret", ""),
            )
        ),
    ],
)
def test_invalid_specs(spec, path):
    assert [each.path for each in validate_volume(Metadata("data", "default"), spec)] == [f"spec.{path}"]


def test_metrics_show_failing_and_overdue_snapshots(fabric):
    def values():
        found = {name: value for name, value, _ in samples(fabric.state, now_ms=fabric.now_ms, named_max=5)}
        return [found[f"cloudless_volume_snapshot_{name}"] for name in ("failed", "overdue_seconds", "age_seconds")]

    fabric.declare("data", VolumeSpec(GIB, snapshots=SnapshotPolicy("@hourly")))  # at 22:13:20
    assert values() == [0, 0, 0]
    fabric.breaks = lambda task: task.capture
    fabric.advance(2 * HOUR_MS)
    assert values() == [1, 4_400, 7_200]
    fabric.breaks = lambda task: False
    fabric.snapshot("data", "manual")
    assert values() == [0, 0, 0]


def test_a_prune_gives_the_key_only_to_a_node_that_had_the_data_if_the_volume_has_no_workload(fabric):
    fabric.join("c", info=snapshotter())
    fabric.declare("logs", VolumeSpec(GIB, "b"))
    for name in ("first", "second"):
        fabric.snapshot("logs", name)
    fabric.holds = lambda task: task.prune

    def pruners():
        fabric.advance(60_000)
        return [each for each in sorted(fabric.state.nodes) if assigned_tasks(fabric.state, each)]

    fabric.set_state("b", NodeState.LOST)  # as a laptop is every night
    fabric.do(DeleteVolumeSnapshot("default", "first"))
    assert pruners() == []
    fabric.ask(TransferKind.FAILOVER, "logs", to_node="c")
    assert pruners() == ["c"]
    for name in ("b", "c"):
        fabric.do(RemoveNode(name, force=True, abandon_volumes=True))
    assert pruners() == []


def test_the_password_of_an_external_bucket_is_read_as_it_was_typed_and_is_not_weak():
    def read(password):
        values = {"AWS_ACCESS_KEY_ID": b"\xef\xbb\xbfid\r\n", "AWS_SECRET_ACCESS_KEY": b"k" * 40, "PASSWORD": password}
        return credentials_of(values, "secret default/s3", remedy="")

    good = b"correct horse battery staple"
    assert read(good) == read(good + b"\n") == read(b"\xef\xbb\xbf" + good + b"\r\n")
    assert (read(good)["AWS_ACCESS_KEY_ID"], read(good)["PASSWORD"]) == (b"id", good)
    for weak, cause in ((b"\n", "has no PASSWORD"), (b"hunter2", "at least 16"), (b"k" * 40, "differ from")):
        with pytest.raises(FailedPrecondition, match=cause):
            read(weak)


def test_a_namespace_gets_only_its_share_of_the_snapshots_once_all_coordinators_agree(fabric, monkeypatch):
    monkeypatch.setattr(captures, "SNAPSHOTS_MAX", 8)
    fabric.do(AnnounceCoordinator("c1", "0.1.0", 16))
    for number in range(7):
        fabric.snapshot("data", f"s{number}")
    fabric.do(DeleteVolumeSnapshot("default", "s0"))
    fabric.do(AnnounceCoordinator("c1", "0.2.0", 17))
    assert "has its share" in fabric.apply(_ask("more")).result.message
    fabric.do(DeleteVolumeSnapshot("default", "s1"))
    fabric.snapshot("data", "more")


@pytest.mark.parametrize("through", ["restore", "clone"])
@pytest.mark.parametrize(("content_bytes", "reason"), [(21, ""), (150 * 2**20, "VolumeTooSmall")])
def test_the_snapshot_of_a_volume_without_a_size_needs_room_only_for_its_files(fabric, through, content_bytes, reason):
    fabric.do(AnnounceCoordinator("c1", "0.3.0", SCHEMA))
    fabric.declare("thin", VolumeSpec(node="a"))
    fabric.declare("small", VolumeSpec(160 * 2**20, "a"))
    fabric.holds = lambda task: task.capture
    fabric.do(_ask("first", "thin"))
    fabric.settle()
    (task,) = assigned_tasks(fabric.state, "a")
    done = VolumeTaskStatus(task.id, VolumeTaskState.DONE, root="r", epoch=task.capture.epoch)
    fabric.do(RecordVolumeTask("a", replace(done, size_bytes=content_bytes, files=1)))
    if through == "clone":
        command = PutVolume(Metadata("copy", "default"), VolumeSpec(160 * 2**20, source=VolumeSource("first")))
    else:
        command = starts.restore(fabric.state, fabric.volume("small"), "first")
    assert fabric.apply(command).result.reason == reason
