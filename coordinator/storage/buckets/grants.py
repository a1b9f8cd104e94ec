"""Decides which node may use which bucket, and on whose behalf. It is pure. The reasons of errors are S3 error codes.

    a stored access key           on gateway nodes
    a replica's key               on the replica's node and on gateway nodes, until the replica ends
    a workflow step's key         on the node of the step's replica, until the replica is removed
    an internal bucket's key      on nodes that have a task for that bucket
    a snapshot's key              on the node that takes the snapshot of that bucket, for reading
    no key                        on nodes that serve the bucket, for reading what is public

An ingress node counts as a gateway node for the buckets that ingresses publish as S3 endpoints.

An unknown key is NotFound, not Unauthenticated: the caller is the node, whose own identity is valid.
"""

from typing import TYPE_CHECKING, Final, NamedTuple

from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.buckets import keys, published
from cloudless.coordinator.storage.buckets.snapshot_policy import with_policy
from cloudless.coordinator.storage.buckets.state import bucket_named
from cloudless.coordinator.volumes.core.protection import protection_of
from cloudless.coordinator.volumes.core.tasks import bucket_grants
from cloudless.core.model import Node, Replica, ReplicaPhase
from cloudless.core.spec import BucketUse
from cloudless.core.storage.bucket_access import (
    CLI_KEY_NAME,
    REPLICA_KEY_PREFIX,
    SITE_KEY,
    SNAPSHOT_KEY_PREFIX,
    STEP_KEY_PREFIX,
    UNSIGNED_KEYS,
)
from cloudless.core.storage.bucket_access import GATEWAY_LABEL as GATEWAY_LABEL
from cloudless.errors import FailedPrecondition, NotFound, PermissionDenied
from cloudless.resources.bucket import public
from cloudless.resources.bucket.model import Bucket, BucketKey, is_internal
from cloudless.resources.bucket.snapshots import RESTORING
from cloudless.resources.ingress.buckets import S3, SITE

if TYPE_CHECKING:
    from cloudless.api.v1 import s3_gateway_pb2

INTERNAL_KEY_PREFIX: Final = "CLI-"  # followed by the bucket's name
_ENDED: Final = (ReplicaPhase.SUCCEEDED, ReplicaPhase.FAILED, ReplicaPhase.LOST)


class Grant(NamedTuple):
    """Describes what an access key may use."""

    namespace: str
    bucket: str  # empty: every bucket of the namespace, except internal ones
    read_only: bool
    owner: str  # as the audit log names it
    derived_for: str = ""  # if set, the secret is derived from this and the bucket's secret; otherwise it is stored

    def covers(self, bucket: Bucket) -> bool:
        """Returns whether the bucket is in the grant's namespace and is the named one, or any non-internal."""
        name = bucket.metadata.name
        named = name == self.bucket if self.bucket else not is_internal(name)
        return named and bucket.metadata.namespace == self.namespace


def is_gateway(node: Node) -> bool:
    """Returns whether an administrator has labelled the node as a gateway. A label that the device states does not
    count."""
    return node.labels.get(GATEWAY_LABEL) == "true"


def in_use(state: State) -> bool:
    """Returns whether the fabric has a bucket or an access key."""
    return bool(state.table(Bucket) or state.table(BucketKey))


def serves_buckets(state: State, node_id: str) -> bool:
    """Returns whether the node needs a storage process to answer S3 requests."""
    node = state.nodes.get(node_id)
    if node is None:
        return False
    if bucket_grants(state, node_id):
        return True
    if not in_use(state):
        return False
    replicas = state.replicas_on(node_id)
    if is_gateway(node) or published.on(state, node):
        return True
    return any(bucket_use(state, replica) or _step_bucket(state, replica) for replica in replicas)


def serves(state: State, node_id: str, bucket: Bucket) -> bool:
    """Returns whether the node can read the bucket: as a gateway, or for a replica that names it."""
    node, namespace = state.nodes.get(node_id), bucket.metadata.namespace
    if node is None or is_gateway(node):
        return node is not None
    uses = (bucket_use(state, replica) for replica in state.replicas_on(node_id) if replica.namespace == namespace)
    return any(use is not None and use.name == bucket.metadata.name for use in uses)


def reaches(state: State, node_id: str, namespace: str, name: str) -> bool:
    """Returns whether clients outside the fabric may use the bucket at this node. An empty name: any of the
    namespace."""
    node = state.nodes[node_id]
    return is_gateway(node) or published.has(state, node, namespace=namespace, name=name, mode=S3)


def answers_for(state: State, node_id: str, bucket: Bucket, modes: tuple[str, ...] = (S3, SITE)) -> bool:
    """Returns whether the node answers unsigned requests for the bucket, in one of these modes."""
    node, namespace, name = state.nodes.get(node_id), bucket.metadata.namespace, bucket.metadata.name
    if node is not None and any(
        published.has(state, node, namespace=namespace, name=name, mode=mode) for mode in modes
    ):
        return True
    return S3 in modes and serves(state, node_id, bucket)


def unserved(state: State, bucket: Bucket) -> str:
    """Returns why no node can take a snapshot of the bucket; empty if one can."""
    if any(serves(state, node_id, bucket) for node_id in state.nodes):
        return ""
    label = f"cloudlessctl label node NAME {GATEWAY_LABEL}=true"
    return f"no node may read the bucket; an administrator can choose one: {label}"


def snapshot_obstacle(state: State, bucket: Bucket) -> str:
    """Returns why no snapshot of the bucket can be taken; empty if one can."""
    if RESTORING in bucket.metadata.labels:
        return f"its restore is incomplete; finish it, or remove its label {RESTORING}"
    return unserved(state, bucket)


def _step_bucket(state: State, replica: Replica) -> str:
    """Returns the bucket of the replica's workflow step, or "" if it may use none."""
    spec = state.spec_of(replica)
    if spec is None or spec.step is None or replica.status.phase is ReplicaPhase.LOST or is_internal(spec.step.bucket):
        return ""
    return spec.step.bucket


def bucket_use(state: State, replica: Replica) -> BucketUse | None:
    """Returns the bucket that the replica uses; None if it names none or has ended. A stopping replica keeps it, for
    its shutdown."""
    spec = state.spec_of(replica)
    if spec is None or spec.bucket is None or replica.status.phase in _ENDED or is_internal(spec.bucket.name):
        return None
    return spec.bucket


def internal_grant(bucket: Bucket, node_id: str, *, write: bool) -> Grant:
    """Returns a node's grant on a bucket. Each node has its own secret, so that one whose task has ended cannot use the
    gateway of the next."""
    return Grant(bucket.metadata.namespace, bucket.metadata.name, not write, f"node/{node_id}", f"internal/{node_id}")


def grant_of(state: State, node_id: str, access_key_id: str, *, now_ms: int) -> Grant:
    """Returns what an access key may use. Raises NotFound (InvalidAccessKeyId), also for a key that this node may not
    serve."""
    node = state.nodes.get(node_id)
    grant = None if node is None else _grant(state, node, access_key_id, now_ms)
    if grant is None:
        raise NotFound(
            "the access key is unknown, revoked, expired or not valid at this endpoint",
            reason="InvalidAccessKeyId",
            remedy="get one with `cloudlessctl bucket credentials`",
        )
    return grant


def _grant(state: State, node: Node, access_key_id: str, now_ms: int) -> Grant | None:
    """Returns what a replica, step, internal, snapshot or user key grants on this node, or None."""
    if access_key_id.startswith(REPLICA_KEY_PREFIX):
        replica = state.replicas.get(access_key_id.removeprefix(REPLICA_KEY_PREFIX))
        if replica is None or not replica.node_id:
            return None
        # Also covers the assignment, in case an id is used again.
        use, subject = bucket_use(state, replica), f"replica/{replica.id}/{replica.node_id}/{replica.created_at_ms}"
        if use is None or not (replica.node_id == node.id or reaches(state, node.id, replica.namespace, use.name)):
            return None
        return Grant(replica.namespace, use.name, use.read_only, f"replica/{replica.id}", subject)
    if access_key_id.startswith(STEP_KEY_PREFIX):
        replica = state.replicas.get(access_key_id.removeprefix(STEP_KEY_PREFIX))
        if replica is None or replica.node_id != node.id or not (name := _step_bucket(state, replica)):
            return None
        subject = f"step/{replica.id}/{node.id}/{replica.created_at_ms}"
        return Grant(replica.namespace, name, False, f"replica/{replica.id}", subject)
    if access_key_id.startswith(INTERNAL_KEY_PREFIX):
        name = access_key_id.removeprefix(INTERNAL_KEY_PREFIX)
        bucket, write = bucket_named(state, name), bucket_grants(state, node.id).get(name)
        return None if bucket is None or write is None else internal_grant(bucket, node.id, write=write)
    if access_key_id.startswith(SNAPSHOT_KEY_PREFIX):
        bucket = bucket_named(state, access_key_id.removeprefix(SNAPSHOT_KEY_PREFIX))
        taker = bucket and with_policy(state, bucket).current_snapshots().node_id
        if bucket is None or taker != node.id or not serves(state, node.id, bucket):
            return None
        return internal_grant(bucket, node.id, write=False)
    key = keys.find(state, access_key_id)
    if key is None or not reaches(state, node.id, key.namespace, key.bucket) or not keys.works(state, key, now_ms):
        return None
    return Grant(key.namespace, key.bucket, key.read_only, key.owner)


def authorize(state: State, node_id: str, access: s3_gateway_pb2.BucketAccess, *, write: bool, now_ms: int) -> Bucket:
    """Checks a `BucketAccess` message and returns its bucket. Raises NotFound (InvalidAccessKeyId, NoSuchBucket),
    PermissionDenied (AccessDenied), FailedPrecondition (StaleBucket, ServiceUnavailable). Without a key, the caller
    must also check each object."""
    key_id = access.access_key_id
    grant = None if key_id in UNSIGNED_KEYS else grant_of(state, node_id, key_id, now_ms=now_ms)
    bucket = bucket_named(state, access.bucket)
    if bucket is None:
        raise no_such_bucket(access.bucket)
    if grant is None:
        site = key_id == SITE_KEY
        is_open = public.is_open(bucket.spec.public_access, site=site)
        if write or not is_open or not answers_for(state, node_id, bucket, (SITE if site else S3,)):
            raise public.not_public()
    elif not grant.covers(bucket):
        raise denied(f"the access key is not for bucket {access.bucket}")
    elif not grant.bucket and not reaches(state, node_id, grant.namespace, access.bucket):
        raise denied(f"this endpoint does not serve bucket {access.bucket}")
    elif write and grant.read_only:
        raise denied("the access key is read-only")
    if access.bucket_uid not in (0, bucket.uid):
        raise FailedPrecondition(f"bucket {access.bucket} was deleted and created again", reason="StaleBucket")
    if RESTORING in bucket.metadata.labels and protection_of(state).suspended is not None:
        _admit_only_restore(state, key_id, access.bucket)
    return bucket


def _admit_only_restore(state: State, access_key_id: str, bucket: str) -> None:
    """Raises FailedPrecondition for any key but the CLI's, which restores the bucket. An app would take the missing
    objects for a first start, and the restore would keep what it then wrote."""
    if (key := keys.find(state, access_key_id)) is None or key.name != CLI_KEY_NAME:
        raise FailedPrecondition(
            f"bucket {bucket} is being restored",
            reason="ServiceUnavailable",
            remedy="try again later; `cloudlessctl get problems` tells an administrator how to finish the restore",
        )


def no_such_bucket(name: str) -> NotFound:
    return NotFound(f"bucket {name[:80]!r} does not exist", reason="NoSuchBucket")


def denied(message: str) -> PermissionDenied:
    return PermissionDenied(message, reason="AccessDenied")
