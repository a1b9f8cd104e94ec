"""What the fabric does and reports when the bucket of its off-site target loses objects."""

import contextlib
import itertools
from collections import defaultdict

import pytest

from cloudless.api.v1 import volume_pb2, volumesnapshot_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.backups.protection.report import backup_status
from cloudless.backups.repository.about import About
from cloudless.backups.repository.manifest import ROOT, Entry
from cloudless.backups.repository.repository import Reference, Repository, SnapshotWriter
from cloudless.coordinator.access.secrets import proposals
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.offsite import coverage, read_back
from cloudless.coordinator.apps.offsite.api import setting
from cloudless.coordinator.core.commands import AnnounceCoordinator
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.storage.buckets import sealing
from cloudless.coordinator.storage.snapshots import rules
from cloudless.coordinator.volumes.core.protection import OffsiteTarget, protection_of
from cloudless.coordinator.volumes.core.snapshots import is_restorable
from cloudless.coordinator.volumes.snapshots import losses
from cloudless.coordinator.volumes.snapshots.api import VolumeSnapshots
from cloudless.coordinator.volumes.snapshots.commands import ScheduleVolumeSnapshot
from cloudless.coordinator.volumes.snapshots.copies.starts import failover_source
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.errors import Corrupt, FailedPrecondition, Unavailable
from cloudless.problems.model import Facts
from cloudless.problems.rules import snapshots as snapshot_rules
from cloudless.resources.bucket.model import Bucket, BucketSpec
from cloudless.resources.bucket.snapshots import BucketSnapshotPolicy
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.policy import SnapshotDestination, SnapshotPolicy
from cloudless.testing.fakes.s3 import MemoryObjects
from cloudless.testing.fakes.snapshot_fabric import SnapshotFabric
from cloudless.testing.fakes.volume_fabric import GIB

ENVELOPE, KEY, HOUR_MS = Envelope(lambda purpose: bytes(32)), bytes(32), 3_600_000
TARGET = SnapshotDestination("https://s3.example.com", "", "fabric")
VALUES = {"AWS_ACCESS_KEY_ID": b"id", "AWS_SECRET_ACCESS_KEY": b"key", "PASSWORD": b"the first password of all"}
_TIMES = itertools.count(1)


class Directory(MemoryObjects):
    def __init__(self):
        super().__init__()
        self.times = {}

    def put(self, name, data):
        super().put(name, data)
        self.times[name] = next(_TIMES)

    def stamps(self):
        return {name: (size, self.times[name]) for name, size in self.sizes().items()}


def write(objects, number, parent=None, about=None):
    """Each snapshot has the same file, and a list of its own."""
    with contextlib.closing(SnapshotWriter(Repository(objects, KEY), number)) as writer:
        if parent is not None:
            with contextlib.suppress(Corrupt):  # as a capture does
                writer.build_on(Reference(parent.id, parent.root), compact=False)
        file = Entry((ROOT,), b"rows", 0o100644, size=4, pieces=writer.add([b"kept"]))
        writer.flush()
        return writer.finish([Entry((), ROOT, 0o40755, mtime_ns=number), file], {}, about).root


class Fabric(SnapshotFabric):
    """Its nodes write real snapshots."""

    def __init__(self):
        self.directories, self.opened = defaultdict(Directory), []
        self.reader = read_back.Reader(ENVELOPE, self._open)
        super().__init__("a", "b")

    def _open(self, location):
        self.opened.append(location.endpoint)
        return contextlib.nullcontext(self.directories[location.prefix.strip("/")])

    def _result(self, task):
        status, capture = super()._result(task), task.capture
        if capture is None:
            return status
        return replace(status, root=write(self.directories[task.repository], capture.snapshot_id, capture.parent))

    def read_back(self):
        for command in self.reader.changes(self.state, now_ms=self.now_ms):
            self.do(command)

    def replace_lost(self):
        for command in list(losses.replacements(self.state, now_ms=self.now_ms)):
            self.do(command)

    def restorable(self):
        ordered = sorted(self.snapshots().values(), key=lambda each: each.status.id)
        return [is_restorable(self.state, each) for each in ordered]

    def told_to_users(self):
        shown = (VolumeSnapshots.with_status(None, self.state, each) for each in self.snapshots().values())
        facts = Facts(
            self.now_ms,
            volumes=[to_proto(self.volume("data"), volume_pb2.PersistentVolume)],
            snapshots=[to_proto(each, volumesnapshot_pb2.VolumeSnapshot) for each in shown],
        )
        (data,) = (each for each in backup_status(facts).data if each.kind == "volume")
        pending = coverage.of(self.state, protection_of(self.state).offsite, lambda *_: True).pending
        return data, [each.reason for each in snapshot_rules.problems(facts)], list(pending)


@pytest.fixture
def fabric(monkeypatch):
    monkeypatch.setattr(read_back, "external_key", lambda password, repository: KEY)
    made = Fabric()
    made.do(AnnounceCoordinator("c1", "test", SCHEMA))
    made.declare("data", VolumeSpec(GIB, "a"))
    made.do(setting(made.state, ENVELOPE, OffsiteTarget(TARGET), VALUES))
    made.advance(HOUR_MS)
    made.read_back()
    assert made.restorable() == [True, True]
    return made


@pytest.fixture
def objects(fabric):
    (found,) = fabric.directories.values()
    return found


def harm(objects, how, which):
    """The first pack has the file, which both snapshots use."""
    names = sorted(objects.sizes(which.removeprefix("first ")), key=objects.times.get)
    for name in names[: 1 if which.startswith("first") else None]:
        data = objects.stored.pop(name)
        if how != "delete":
            objects.put(name, data[:-1] if how == "truncate" else bytes(len(data)))


@pytest.mark.parametrize("is_new_leader", [False, True])
@pytest.mark.parametrize("which", ["", "packs/", "roots/", "first packs/"])
@pytest.mark.parametrize("how", ["delete", "truncate", "replace"])
def test_lost_snapshots_stop_counting_and_a_whole_one_follows(fabric, objects, how, which, is_new_leader):
    harm(objects, how, which)
    if is_new_leader:
        fabric.reader = replace(fabric.reader)
    fabric.read_back()
    data, problems, pending = fabric.told_to_users()
    assert (list(data.copies), "lost: " in data.warning, problems) == ([], True, ["SnapshotsLost"])
    assert (len(pending), failover_source(fabric.state, fabric.volume("data"))) == (1, ("", ""))

    fabric.advance(1000)
    fabric.replace_lost()
    fabric.read_back()
    fabric.replace_lost()
    assert (fabric.restorable(), len(fabric.told("volume.snapshots_lost"))) == ([False, False, True], 1)
    status = fabric.snapshots()[failover_source(fabric.state, fabric.volume("data"))[0]].status
    repository = Repository(fabric.directories[status.repository], KEY)
    root = repository.root(Reference(status.id, status.root))
    assert [data for _, data in repository.fetch(repository.chunk_sizes(root), root.locations)] == [b"kept"]
    data, _, pending = fabric.told_to_users()
    assert (data.protection, pending) == ("External", [])


def test_a_pass_without_a_change_costs_one_listing_and_no_entry(fabric, objects):
    requests, entries = [], len(fabric.log)
    objects.before = lambda verb, name: requests.append(verb)
    fabric.read_back()
    assert (requests, len(fabric.log)) == (["list"], entries)


def test_the_loss_of_an_older_snapshot_needs_no_new_one_and_ends_when_its_objects_return(fabric, objects):
    stored = dict(objects.stored)
    harm(objects, "delete", "first roots/")
    fabric.read_back()
    fabric.replace_lost()
    assert fabric.restorable() == [False, True]
    for name, data in reversed(stored.items()):
        objects.put(name, data)
    fabric.read_back()
    assert fabric.restorable() == [True, True]


def test_a_capture_that_may_count_on_lost_packs_begins_again(fabric, objects):
    fabric.holds = lambda task: task.capture
    fabric.do(ScheduleVolumeSnapshot("default", "data", fabric.now_ms))
    running = max(each.status.id for each in fabric.snapshots().values())
    harm(objects, "delete", "packs/")
    fabric.read_back()
    fabric.advance(1000)
    fabric.replace_lost()
    assert [each.status.id > running for each in fabric.snapshots().values() if not each.status.root] == [True]


def refuse(objects, error):
    def before(verb, name):
        raise error

    objects.before = before


def test_an_endpoint_that_does_not_answer_is_no_loss_and_the_status_says_since_when(fabric, objects):
    refuse(objects, Unavailable("no answer"))
    fabric.read_back()
    since_ms = fabric.now_ms
    fabric.holds = lambda task: True
    fabric.advance(1_200_000)
    fabric.read_back()
    data, problems, (pending,) = fabric.told_to_users()
    assert (data.protection, data.copies[0].unreachable_since_ms) == ("External", since_ms)
    assert (problems, pending.failed) == (["SnapshotsUnreadable"], True)
    assert "could not be read back for 20m: no answer" in data.warning
    objects.before = lambda verb, name: None
    fabric.read_back()
    assert fabric.told_to_users()[1:] == ([], [])


def test_a_deleted_bucket_is_a_loss(fabric, objects):
    refuse(objects, FailedPrecondition("gone", reason="NoSuchBucket"))
    fabric.read_back()
    assert fabric.restorable() == [False, False]


def test_the_coordinator_calls_no_endpoint_that_only_a_user_has_named(fabric):
    fabric.do(proposals.put_secret(fabric.state, ENVELOPE, Metadata("s3", "default"), "Opaque", VALUES))
    own = SnapshotDestination("https://elsewhere.example.com", "", "own", "", "s3")
    fabric.declare("own", VolumeSpec(GIB, "a", SnapshotPolicy("@daily", destination=own)))
    fabric.read_back()
    assert (len(fabric.restorable()), set(fabric.opened)) == (3, {TARGET.endpoint})


@pytest.mark.parametrize("which", ["", "first packs/", "roots/"])
def test_a_bucket_whose_snapshot_is_lost_has_none_and_asks_for_one(fabric, which):
    def last():
        return fabric.state.table(Bucket)["default", "photos"].current_snapshots()

    fabric.do(proposals.put_secret(fabric.state, ENVELOPE, Metadata("s3", "default"), "Opaque", VALUES))
    spec = BucketSpec(snapshots=BucketSnapshotPolicy(destination=replace(TARGET, secret="s3")))
    fabric.do(sealing.put_bucket(fabric.state, ENVELOPE, Metadata("photos", "default"), spec))
    write(fabric.directories["r"], 7, about=About(name="photos.1"))
    taken = replace(last(), repository="r", id=7, floor_id=7, latest="photos.1", taken_at_ms=1)
    fabric.do(rules.record(fabric.state.table(Bucket)["default", "photos"], taken))
    fabric.read_back()
    assert last() == taken
    harm(fabric.directories["r"], "delete", which)
    fabric.read_back()
    assert (last().taken_at_ms, last().requested, last().floor_id, "is lost" in last().message) == (0, True, 8, True)
