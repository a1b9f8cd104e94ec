"""Which node takes a bucket's snapshot when, and what its reports change."""

import pytest

from cloudless.api.v1 import bucket_snapshot_pb2 as pb
from cloudless.api.v1.s3_gateway_pb2 import BucketAccess
from cloudless.coordinator.apps.offsite.state import SetOffsiteTarget
from cloudless.coordinator.core.commands import UpdateNode
from cloudless.coordinator.metrics import bucket_snapshots as metrics
from cloudless.coordinator.storage.buckets import grants
from cloudless.coordinator.storage.buckets.snapshot_policy import with_policy
from cloudless.coordinator.storage.buckets.state import bucket_named
from cloudless.coordinator.storage.core.object_store import RESTORE_GAP
from cloudless.coordinator.storage.holders.state import ReportStorageNode
from cloudless.coordinator.storage.snapshots import rules
from cloudless.coordinator.volumes.core.protection import OffsiteTarget, protection_of
from cloudless.coordinator.volumes.core.suspension import SuspendOffsiteTarget
from cloudless.core.replacing import replace
from cloudless.core.storage.storage_node import StorageNode
from cloudless.errors import CloudlessError, NotFound
from cloudless.resources.bucket.model import BucketSpec
from cloudless.resources.bucket.rules import validate_bucket_spec
from cloudless.resources.bucket.snapshots import BucketSnapshotPolicy
from cloudless.resources.volume.policy import SnapshotDestination
from cloudless.testing.buckets import put_bucket
from cloudless.testing.fakes.fabric_model import Fabric

TO = SnapshotDestination("https://s3.example.com", bucket="backups", secret="offsite")
MINUTE, DAY = 60_000, 86_400_000


class Story:
    def __init__(self):
        self.fabric, self.index = Fabric(), 100
        for node in ("a", "b", "other"):
            self.fabric.join(node)
            self.apply(ReportStorageNode(StorageNode(node, "disk", coordinator_id="c1")))
        for node in "ab":
            self.apply(UpdateNode(node, set_labels={grants.GATEWAY_LABEL: "true"}))
        self.configure(TO)
        self.now_ms = (self.fabric.now_ms // DAY + 1) * DAY + MINUTE

    def apply(self, command):
        result = self.fabric.apply(command).result
        assert result.accepted, result

    def configure(self, to):
        self.apply(put_bucket("photos", BucketSpec(snapshots=to and BucketSnapshotPolicy(destination=to))))

    @property
    def bucket(self):
        return with_policy(self.fabric.state, bucket_named(self.fabric.state, "photos"))

    @property
    def last(self):
        return self.bucket.current_snapshots()

    def due(self, after_ms=0):
        nodes = sorted(self.fabric.state.nodes)
        return "".join(n for n in nodes if rules.due_on(self.fabric.state, n, now_ms=self.now_ms + after_ms))

    def begin(self, node="a", password="one"):
        self.index += 1
        options = {"index": self.index, "now_ms": self.now_ms, "new_repository": f"r{self.index}"}
        self.apply(rules.record(self.bucket, rules.begun(self.bucket, node, fingerprint=password, **options)))
        return self.last

    def report(self, *stages, node="a", id=None, **fields):
        for stage in stages:
            request = pb.ReportBucketSnapshotRequest(
                id=id or self.last.id, stage=f"BUCKET_SNAPSHOT_STAGE_{stage}", **fields
            )
            self.apply(rules.record(self.bucket, rules.reported(self.bucket, node, request, now_ms=self.now_ms)))
        return self.last

    def access(self, node, *, write=False):
        access = BucketAccess(access_key_id="CLB-photos", bucket="photos")
        try:
            return grants.authorize(self.fabric.state, node, access, write=write, now_ms=self.now_ms).metadata.name
        except CloudlessError as error:
            return error.reason

    def gauges(self, after_ms=0):
        found = metrics.samples(self.fabric.state, now_ms=self.now_ms + after_ms, named_max=9)
        return {name.removeprefix("cloudless_bucket_snapshot_"): value for name, value, _ in found}


@pytest.fixture
def story():
    return Story()


def test_the_first_is_due_at_once_and_the_next_by_the_schedule(story):
    revision = story.bucket.revision
    assert story.due() == "ab"
    story.begin()
    last = story.report("RUNNING", "STORED", "STORED", "DONE", objects=3, kept=1)
    assert (last.taken_at_ms, last.objects, last.kept, last.node_id) == (story.now_ms, 3, 1, "")
    assert (story.due(DAY - 2 * MINUTE), story.due(DAY), story.due(-DAY)) == ("", "ab", "ab")
    assert story.gauges(DAY) == {"overdue_seconds": 60, "failed": False, "age_seconds": 86_400}
    assert story.bucket.revision == revision


def test_only_the_node_of_the_running_snapshot_reads_and_reports(story):
    first = story.begin()
    assert [story.access("a"), story.access("a", write=True)] == ["photos", "AccessDenied"]
    assert (story.due(), story.due(rules.SILENCE_MS)) == ("a", "ab")
    story.apply(UpdateNode("a", remove_labels=(grants.GATEWAY_LABEL,)))
    assert (story.due(), story.access("a"), story.access("b")) == ("b", "InvalidAccessKeyId", "InvalidAccessKeyId")
    assert story.begin("b").repository == first.repository
    for node, number in (("a", first.id), ("b", first.id), ("a", story.last.id)):
        with pytest.raises(NotFound):
            story.report("STORED", node=node, id=number)
    story.configure(None)
    assert (story.due(DAY), story.access("b")) == ("", "InvalidAccessKeyId")


def test_a_failure_is_retried_with_backoff_and_first_by_another_node(story):
    for delay_ms in (MINUTE, 2 * MINUTE):
        story.begin()
        assert story.report("FAILED", message="no\nroute").message == "node a: noroute"
        assert (story.due(delay_ms - 1), story.due(delay_ms), story.due(delay_ms + MINUTE)) == ("", "b", "ab")
    assert story.gauges()["failed"]
    story.begin()
    assert story.report("PAUSED").failures == 2
    assert story.due() == "ab"
    story.begin()
    assert (story.report("STORED", "DONE").failures, story.last.message) == (0, "")


def test_a_snapshot_that_lacks_objects_is_a_failure_and_a_failed_prune_is_not(story):
    story.begin()
    last = story.report("STORED", "DONE", unreadable=2, message="'a'")
    assert (last.latest, last.failures, last.node_id) == ("", 1, "")
    assert last.message.endswith("lacks 2 unreadable objects, such as 'a'")
    story.begin()
    last = story.report("STORED", "FAILED", message="denied")
    assert (last.taken_at_ms, last.failures, last.message) == (
        story.now_ms,
        0,
        "old snapshots were not deleted: denied",
    )


def test_nothing_is_reused_after_damage(story):
    damaged = story.begin()
    story.report("FAILED", reason="SnapshotCorrupt")
    following = story.begin()
    assert damaged.id < following.floor_id < following.id
    assert story.report("DONE").failures == 2  # it has not reported a stored snapshot


def test_a_new_password_destination_or_restored_fabric_starts_another_repository(story):
    repositories = [story.begin().repository, story.begin().repository, story.begin(password="two").repository]
    story.index += RESTORE_GAP
    repositories.append(story.begin(password="two").repository)
    story.report("STORED", "DONE")
    story.configure(replace(TO, prefix="elsewhere/"))
    assert (story.last.latest, story.due()) == ("", "ab")
    repositories.append(story.begin(password="two").repository)
    assert repositories[0] == repositories[1]
    assert len(set(repositories)) == 4


def test_a_policy_needs_a_valid_destination_and_schedule():
    def paths(**fields):
        return [each.path for each in validate_bucket_spec(BucketSpec(snapshots=BucketSnapshotPolicy(**fields)))]

    assert paths(destination=TO, keep=30) == []
    assert paths() == ["spec.snapshots.destination"]
    assert paths(destination=replace(TO, secret=""), schedule="often") == [
        "spec.snapshots.schedule",
        "spec.snapshots.destination.secret",
    ]


def test_a_bucket_without_a_destination_follows_a_target_that_covers_all(story):
    story.configure(None)
    story.apply(SetOffsiteTarget(OffsiteTarget(TO)))
    assert story.due() == ""
    story.apply(SetOffsiteTarget(OffsiteTarget(TO, keep_days=90, covers_all=True)))
    assert (story.due(), story.bucket.spec.snapshots.keep) == ("ab", 90)
    story.begin()
    assert (story.access("a"), story.access("b") != "photos") == ("photos", True)
    assert story.report("STORED", "DONE", objects=3).latest
    assert story.due() == ""
    story.apply(SetOffsiteTarget(OffsiteTarget(replace(TO, secret="another password"), covers_all=True)))
    assert (story.due(), story.last.latest) == ("ab", "")


def test_a_fabric_that_came_from_its_target_copies_nothing_unasked(story):
    story.apply(SetOffsiteTarget(OffsiteTarget(TO, covers_all=True)))
    assert story.due() == "ab"
    story.apply(SuspendOffsiteTarget(5))
    record = protection_of(story.fabric.state)
    assert (record.offsite, record.suspended.destination, story.due()) == (None, TO, "")
