"""Which node may use which bucket with which key, and when that ends."""

import contextlib

import pytest

from cloudless.api.v1.s3_gateway_pb2 import BucketAccess
from cloudless.coordinator.access.api_tokens.state import ApiToken, CreateApiToken, RevokeApiToken
from cloudless.coordinator.access.secrets.master_keys import BeginRotation
from cloudless.coordinator.apps.offsite.state import SetOffsiteTarget
from cloudless.coordinator.core.commands import DeleteWorkload, PutUser, RevokeUser, UpdateNode
from cloudless.coordinator.network.ingress.state import DeleteIngress, PutIngress
from cloudless.coordinator.storage.buckets import grants, keys
from cloudless.coordinator.storage.buckets.state import ConfigureBucket, DeleteBucket
from cloudless.coordinator.volumes.core.protection import OffsiteTarget
from cloudless.coordinator.volumes.core.suspension import SuspendOffsiteTarget
from cloudless.core.access.master_key import SealedKey
from cloudless.core.model import Feature, Role, RoleBinding, User
from cloudless.core.replacing import replace
from cloudless.core.spec import BucketUse, Metadata
from cloudless.core.storage.bucket_access import ANONYMOUS_KEY, SITE_KEY
from cloudless.core.storage.storage_node import STORAGE_FEATURE
from cloudless.errors import CloudlessError
from cloudless.resources.bucket.model import BucketKey, BucketSpec
from cloudless.resources.bucket.snapshots import RESTORING
from cloudless.resources.ingress.buckets import IngressBucket
from cloudless.resources.ingress.model import INGRESS_LABEL, IngressRule, IngressSpec
from cloudless.resources.volume.policy import SnapshotDestination
from cloudless.testing.buckets import OWNER, add_key, put_bucket
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, device, refusal, service

GATEWAY = {grants.GATEWAY_LABEL: "true"}
OPERATOR = (RoleBinding(Role.OPERATOR, NAMESPACE),)
INTERNAL = "volume-" + "a" * 32
UNKNOWN = "InvalidAccessKeyId"


def accepted(fabric, *commands):
    for command in commands:
        result = fabric.apply(command).result
        assert result.accepted, result


@pytest.fixture
def fabric():
    made = Fabric()
    features = tuple(Feature(name, True) for name in (STORAGE_FEATURE, "containerd.secret-variables"))
    made.join("gateway")
    made.join("boaster", info=replace(device(), labels=GATEWAY))
    made.join("worker", info=replace(device(), features=features))
    accepted(made, UpdateNode("gateway", set_labels=GATEWAY), PutUser(OWNER), PutUser(User("bob", OPERATOR)))
    accepted(made, *(put_bucket(name, namespace=NAMESPACE) for name in ("photos", "logs", INTERNAL)))
    accepted(made, put_bucket("foreign", namespace="other"))
    return made


def outcome(fabric, key, bucket="photos", *, node="gateway", write=False, uid=0):
    access = BucketAccess(access_key_id=key, bucket=bucket, bucket_uid=uid)
    try:
        return grants.authorize(fabric.state, node, access, write=write, now_ms=fabric.now_ms).metadata.name
    except CloudlessError as error:
        return error.reason


def bobs(key_id="CLKBOB", **fields):
    return add_key(key_id, namespace=NAMESPACE, owner="user/bob", **fields)


def test_a_key_reaches_only_its_scope_and_only_through_a_gateway(fabric):
    accepted(fabric, bobs("ONE", bucket="photos"), bobs("READ", bucket="photos", read_only=True), bobs("ALL"))
    names = ("photos", "logs", "foreign", INTERNAL, "missing")
    denied = ["AccessDenied"]
    assert [outcome(fabric, "ONE", name, write=True) for name in names] == ["photos", *denied * 3, "NoSuchBucket"]
    assert [outcome(fabric, "ALL", name) for name in names] == ["photos", "logs", *denied * 2, "NoSuchBucket"]
    assert [outcome(fabric, "READ", write=write) for write in (False, True)] == ["photos", "AccessDenied"]
    assert {outcome(fabric, "ALL", node=node) for node in ("boaster", "worker", "removed")} == {UNKNOWN}
    assert {outcome(fabric, key, INTERNAL) for key in ("", grants.INTERNAL_KEY_PREFIX + INTERNAL)} == {UNKNOWN}
    assert outcome(fabric, "ALL", uid=1) == "StaleBucket"


@pytest.mark.parametrize(
    "end",
    [
        keys.RemoveBucketKey(NAMESPACE, "CLKBOB"),
        RevokeUser("bob"),
        PutUser(User("bob", (RoleBinding(Role.VIEWER, NAMESPACE),))),
        UpdateNode("gateway", remove_labels=tuple(GATEWAY)),
    ],
    ids=lambda command: type(command).__name__,
)
def test_a_key_stops_working(fabric, end):
    accepted(fabric, bobs())
    assert outcome(fabric, "CLKBOB") == "photos"
    accepted(fabric, end)
    assert outcome(fabric, "CLKBOB") == UNKNOWN


@pytest.mark.parametrize("revoked", [False, True])
def test_a_key_ends_with_its_token_and_is_removed_later(fabric, revoked):
    accepted(fabric, CreateApiToken(ApiToken("t", "user/bob", bindings=OPERATOR), 1000), bobs(token_id="t"))
    assert keys.find(fabric.state, "CLKBOB").expires_at_ms == fabric.now_ms + 1000
    assert outcome(fabric, "CLKBOB") == "photos"
    if revoked:
        accepted(fabric, RevokeApiToken("t"))
    else:
        fabric.now_ms += 1000
    assert outcome(fabric, "CLKBOB") == UNKNOWN
    accepted(fabric, bobs("NEXT"))
    assert [name for _, name in fabric.state.table(SealedKey) if name.startswith("accesskey")] == ["accesskey/NEXT"]


def test_racing_requests_make_one_key_and_the_number_is_limited(fabric, monkeypatch):
    first, second = bobs("A"), bobs("B")
    accepted(fabric, first, replace(second, key=replace(second.key, name=first.key.name)))
    assert len(fabric.state.table(BucketKey)) == 1
    monkeypatch.setattr(keys, "KEYS_PER_NAMESPACE_MAX", 1)
    assert refusal(fabric.apply(second))[1] == "TooManyAccessKeys"
    accepted(fabric, add_key("C", namespace="other"))


def test_a_key_does_not_open_a_later_bucket_of_the_same_name(fabric):
    accepted(
        fabric, bobs(bucket="photos"), DeleteBucket(NAMESPACE, "photos"), put_bucket("photos", namespace=NAMESPACE)
    )
    assert outcome(fabric, "CLKBOB") == UNKNOWN


def test_refused_changes_of_buckets(fabric):
    def reason(command):
        return refusal(fabric.apply(command))[1]

    assert reason(put_bucket("foreign", namespace=NAMESPACE)) == "BucketAlreadyExists"
    assert reason(DeleteBucket(NAMESPACE, "photos", uid=1)) == "BucketNotFound"
    assert reason(ConfigureBucket(NAMESPACE, "photos", 0, "quota_bytes")) == "InvalidArgument"
    accepted(fabric, ConfigureBucket(NAMESPACE, "photos", 0, "versioning", BucketSpec(versioning="suspended")))
    assert reason(ConfigureBucket(NAMESPACE, "photos", 0, "versioning")) == "VersioningCannotBeOff"
    assert reason(put_bucket("photos", namespace=NAMESPACE)) == "VersioningCannotBeOff"
    accepted(fabric, BeginRotation())
    assert reason(put_bucket("late")) == reason(bobs()) == "DecidedBefore"


def test_a_replica_has_its_bucket_on_a_capable_node_until_it_ends(fabric):
    assert not grants.serves_buckets(fabric.state, "worker")
    fabric.put("app", replace(service(replicas=3), bucket=BucketUse("photos", read_only=True)))
    fabric.settle()
    assert fabric.places("app") == ["worker"] * 3
    assert [grants.serves_buckets(fabric.state, node) for node in ("worker", "boaster")] == [True, False]
    key = grants.REPLICA_KEY_PREFIX + fabric.replicas("app")[0].id
    assert [outcome(fabric, key, node=node) for node in ("worker", "gateway", "boaster")] == ["photos"] * 2 + [UNKNOWN]
    assert outcome(fabric, key, "logs", node="worker") == outcome(fabric, key, write=True) == "AccessDenied"

    accepted(fabric, DeleteWorkload(NAMESPACE, "app"))
    assert outcome(fabric, key, node="worker") == "photos"  # for its shutdown
    assert refusal(fabric.apply(DeleteBucket(NAMESPACE, "photos")))[1] == "BucketInUse"
    fabric.settle()
    assert outcome(fabric, key, node="worker") == UNKNOWN
    assert not grants.serves_buckets(fabric.state, "worker")
    accepted(fabric, DeleteBucket(NAMESPACE, "photos"))


def test_only_the_restore_uses_a_bucket_that_a_restored_fabric_has_not_filled_yet(fabric):
    """An app would take the missing objects for a first start, and what it wrote would take their place."""

    def outcomes():
        return [outcome(fabric, key) for key in (replica, "CLKBOB", ANONYMOUS_KEY, "CLOUDLESSCTL")]

    def label(labels):
        put = put_bucket("photos", BucketSpec(public_access="read"), namespace=NAMESPACE)
        accepted(fabric, replace(put, metadata=replace(put.metadata, labels=labels)))

    fabric.put("app", replace(service(replicas=1), bucket=BucketUse("photos")))
    fabric.settle()
    replica = grants.REPLICA_KEY_PREFIX + fabric.replicas("app")[0].id
    target = OffsiteTarget(SnapshotDestination(endpoint="https://s3.example", bucket="backups", secret="offsite/a"))
    accepted(fabric, bobs(), bobs("CLOUDLESSCTL"), SetOffsiteTarget(target))
    label({RESTORING: "an empty bucket of a working fabric"})
    assert outcomes() == ["photos"] * 4
    accepted(fabric, SuspendOffsiteTarget(5))
    assert outcomes() == ["ServiceUnavailable"] * 3 + ["photos"]
    label({RESTORING: "the chosen snapshot"})
    assert outcomes() == ["ServiceUnavailable"] * 3 + ["photos"]
    label({})
    assert outcomes() == ["photos"] * 4


@pytest.mark.parametrize(("mode", "usable"), [("s3", {"CLKPHOTOS", ANONYMOUS_KEY}), ("site", {SITE_KEY})])
def test_an_ingress_node_opens_only_what_is_published(fabric, mode, usable):
    def keys_for(node, bucket):
        found = set()
        for key in ("CLKPHOTOS", "CLKLOGS", ANONYMOUS_KEY, SITE_KEY):
            with contextlib.suppress(CloudlessError):
                grants.authorize(
                    fabric.state, node, BucketAccess(access_key_id=key, bucket=bucket), write=False, now_ms=0
                )
                found.add(key)
        return found

    for name in ("photos", "logs"):
        accepted(fabric, put_bucket(name, BucketSpec(public_access="read"), namespace=NAMESPACE))
        accepted(fabric, add_key(f"CLK{name.upper()}", bucket=name, namespace=NAMESPACE))
    accepted(fabric, UpdateNode("worker", set_labels={INGRESS_LABEL: "true"}))
    assert not grants.serves_buckets(fabric.state, "worker")
    rule = IngressRule("a.test", bucket=IngressBucket("photos", mode))
    accepted(fabric, PutIngress(Metadata("web", NAMESPACE), IngressSpec((rule,))))
    assert grants.serves_buckets(fabric.state, "worker")
    assert keys_for("worker", "photos") == usable
    assert keys_for("worker", "logs") == keys_for("boaster", "photos") == set()
    accepted(fabric, DeleteIngress(NAMESPACE, "web"), PutIngress(Metadata("web", "other"), IngressSpec((rule,))))
    assert keys_for("worker", "photos") == set()
