"""Which volumes the fabric's off-site target covers, and what a changed password or a versioned bucket causes."""

import pytest

from cloudless.api.v1 import volumesnapshot_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.access.secrets import destinations, proposals
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.offsite import coverage
from cloudless.coordinator.apps.offsite.api import setting, shortening
from cloudless.coordinator.apps.offsite.state import SetOffsiteTarget, stored_credentials
from cloudless.coordinator.core.commands import AnnounceCoordinator, PutWorkload
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.fsm.apply.imports import RecordImport
from cloudless.coordinator.volumes.core.protection import KEEP_DAYS, OFFSITE_RECENT, OffsiteTarget, protection_of
from cloudless.coordinator.volumes.core.schedules import policy_of
from cloudless.coordinator.volumes.core.tasks import assigned_tasks
from cloudless.coordinator.volumes.snapshots.api import VolumeSnapshots
from cloudless.coordinator.volumes.snapshots.commands import DeleteVolumeSnapshot, RecordVolumeTask
from cloudless.coordinator.volumes.snapshots.external import password_loop
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.storage.volume_tasks import VolumeTaskState, VolumeTaskStatus
from cloudless.problems.model import Facts
from cloudless.problems.rules import offsite
from cloudless.resources.volume.model import PersistentVolume, VolumeDirectory, VolumeSpec
from cloudless.resources.volume.policy import SnapshotDestination, SnapshotPolicy
from cloudless.resources.volumesnapshot.model import VolumeRepository
from cloudless.testing.fakes.volume_fabric import GIB, using

ENVELOPE = Envelope(lambda purpose: bytes(32))
TARGET = SnapshotDestination("https://s3.example.com", "", "fabric")
OWN = SnapshotDestination("https://s3.example.com", "", "own", "", "s3")
FIRST, SECOND = b"the first password of all", b"the second password of all"
DAY_MS = 86_400_000


@pytest.fixture(autouse=True)
def _newest_schema(fabric):
    fabric.do(AnnounceCoordinator("c1", "test", SCHEMA))


def values(password, key=b"key"):
    return {"AWS_ACCESS_KEY_ID": b"id", "AWS_SECRET_ACCESS_KEY": key, "PASSWORD": password}


def set_target(fabric, password=FIRST, key=b"key", **fields):
    fabric.advance(1000)
    fabric.do(setting(fabric.state, ENVELOPE, OffsiteTarget(TARGET, **fields), values(password, key)))


def set_password(fabric, password):
    fabric.do(proposals.put_secret(fabric.state, ENVELOPE, Metadata("s3", "default"), "Opaque", values(password)))
    for command in list(password_loop.changes(fabric.state, ENVELOPE, {}, now_ms=fabric.now_ms)):
        fabric.do(command)


def shown(fabric):
    return [VolumeSnapshots.with_status(None, fabric.state, each) for each in fabric.snapshots().values()]


def problems(fabric):
    snapshots = [to_proto(each, volumesnapshot_pb2.VolumeSnapshot) for each in shown(fabric)]
    return list(offsite.problems(Facts(fabric.now_ms, snapshots=snapshots)))


def test_it_covers_present_and_later_volumes_at_once_unless_they_have_a_destination_or_opt_out(fabric):
    fabric.declare("yearly", VolumeSpec(GIB, "a", SnapshotPolicy("@yearly")))
    fabric.declare("own", VolumeSpec(GIB, "a", SnapshotPolicy("@daily", destination=OWN)))
    fabric.declare("cache", VolumeSpec(GIB, "a", protection="none"))
    set_target(fabric)
    fabric.declare("later", VolumeSpec(GIB, "b"))
    assert {each.spec.volume for each in shown(fabric) if "/fabric/" in each.status.location} == {
        "data",
        "later",
        "yearly",
    }
    report = coverage.of(fabric.state, protection_of(fabric.state).offsite, lambda *_: True)
    assert (report.covered_volumes, list(report.pending)) == (3, [])
    assert [(each.name, each.cause[:19]) for each in report.uncovered] == [
        ("cache", "it has opted out"),
        ("own", "its snapshots go to"),
        ("", "the target covers o"),
        ("db", "it is in no app, so"),
    ]


@pytest.mark.parametrize(("asked", "kept"), [(0, KEEP_DAYS), (17, 17)])
def test_it_keeps_the_latest_snapshots_and_one_of_each_day(fabric, asked, kept):
    set_target(fabric, schedule="0 */6 * * *", keep_days=asked)
    fabric.advance(20 * DAY_MS)
    days = [each.status.started_at_ms // DAY_MS for each in fabric.snapshots().values()]
    assert len(set(days)) == kept
    assert kept < len(days) <= kept + OFFSITE_RECENT
    before = fabric.state
    set_target(fabric, schedule="0 */6 * * *", keep_days=5)
    assert f"{len(days) - len(fabric.snapshots())} snapshots of default/data now" in shortening(before, fabric.state)


def test_the_manual_snapshots_of_a_directory_go_to_the_target(fabric):
    set_target(fabric)
    directory = PersistentVolume(Metadata("media", "default"), VolumeSpec(node="a", directory=VolumeDirectory("/srv")))
    policy = policy_of(fabric.state, directory)
    assert (policy.schedule, policy.destination) == ("", protection_of(fabric.state).offsite.destination)


def test_an_imported_image_is_copied_under_its_tag_and_under_its_digest(fabric):
    digest = "sha256:" + "ab" * 32
    fabric.do(RecordImport("docker.io/library/db:1", "amd64", digest, configs={"sha256:cd": "amd64"}))
    for name, image in (("pinned", f"db@{digest}"), ("public", "db:2")):
        fabric.do(PutWorkload(Metadata(name, "default"), using(image=image, replicas=0)))
    assert [(each.name, each.digest) for each in coverage.used_images(fabric.state)] == [
        ("db:1", digest),
        (f"db@{digest}", digest),
    ]


def test_after_a_new_password_the_fabric_reads_the_earlier_snapshots_with_the_new_keys_and_names_them(fabric):
    set_target(fabric)
    (earlier,) = fabric.snapshots().values()
    set_target(fabric, key=b"rotated")
    assert (len(fabric.snapshots()), problems(fabric)) == (1, [])
    set_target(fabric, SECOND, key=b"newest")
    to = fabric.state.table(VolumeRepository)["default", earlier.status.repository].destination
    assert (
        destinations.credentials(fabric.state, ENVELOPE, "default", to, now_ms=0).items()
        >= values(FIRST, b"newest").items()
    )
    assert len({each.status.repository for each in fabric.snapshots().values()}) == 2
    (problem,) = problems(fabric)
    assert f"after 1 snapshot ({earlier.metadata.name})" in problem.cause

    fabric.do(DeleteVolumeSnapshot("default", earlier.metadata.name))
    fabric.do(SetOffsiteTarget())
    assert len(list(stored_credentials(fabric.state))) == 1  # for the snapshot that is left


def test_a_changed_password_in_a_secret_names_the_stranded_snapshots_and_starts_a_new_repository(fabric):
    fabric.declare("data", VolumeSpec(GIB, "a", SnapshotPolicy("@yearly", destination=OWN)))
    set_password(fabric, FIRST)
    (earlier,) = fabric.snapshots()
    assert not problems(fabric)
    fabric.advance(60_000)
    set_password(fabric, SECOND)
    (problem,) = problems(fabric)
    assert (problem.reason, earlier in problem.cause, "secret s3 had" in problem.cause) == (
        "PasswordChanged",
        True,
        True,
    )
    assert len({each.status.repository for each in shown(fabric) if each.status.root}) == 2
    assert len(fabric.told("volume.password_changed")) == 1
    set_password(fabric, FIRST + b"\n")
    assert earlier not in [each.metadata.name for each in shown(fabric) if each.status.message]


def test_the_warning_of_a_prune_is_a_problem_until_a_prune_frees_space(fabric):
    fabric.declare("data", VolumeSpec(GIB, "a", SnapshotPolicy(destination=OWN)))
    fabric.snapshot("data", "kept")
    fabric.holds = lambda task: task.prune
    done = VolumeTaskStatus(state=VolumeTaskState.DONE)
    for freed_bytes, message, reasons in ((1, "add a rule", 1), (0, "", 1), (1, "", 0)):
        fabric.snapshot("data", "gone")
        fabric.do(DeleteVolumeSnapshot("default", "gone"))
        (task,) = assigned_tasks(fabric.state, "a")
        fabric.do(RecordVolumeTask("a", replace(done, task_id=task.id, size_bytes=freed_bytes, message=message)))
        assert [each.reason for each in problems(fabric)] == ["BucketKeepsVersions"] * reasons
