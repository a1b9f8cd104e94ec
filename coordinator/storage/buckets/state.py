"""Stores buckets. Each has a sealed data key, whose name also makes the bucket's name unique in the fabric."""

from typing import Annotated, Final

from cloudless.coordinator.access.core.quotas.pools import share_excess
from cloudless.coordinator.access.secrets import sealed_keys
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import expect_revision
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.storage.buckets import keys
from cloudless.coordinator.storage.core.object_store import usage_of
from cloudless.core.access.master_key import SealedKey
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.since import Since
from cloudless.core.spec import Metadata
from cloudless.errors import AlreadyExists, FailedPrecondition, InvalidArgument, ResourceExhausted
from cloudless.resources.bucket.model import (
    Bucket,
    BucketKey,
    BucketPermissions,
    BucketSpec,
    is_internal,
    with_defaults,
)

BUCKETS_MAX: Final = 10_000  # every coordinator holds all records in memory
CONFIGURABLE: Final = ("versioning", "expiry", "cors", "tags")  # the fields that S3 clients set
PERMISSIONS: Final = ("policy", "listable")


@quick_frozen
class PutBucket(Command):
    metadata: Metadata = Metadata()
    spec: BucketSpec = BucketSpec()
    expected_revision: int | None = None
    data_key: SealedKey | None = None  # used if the bucket is new


@quick_frozen
class DeleteBucket(Command):
    namespace: str = ""
    name: str = ""
    uid: int = 0  # 0: any
    destroy_objects: bool = False


@quick_frozen
class ConfigureBucket(Command):
    """Replaces one field of a bucket's spec or permissions. A field that schema 16 lacks needs `permissions`, even if
    that is empty, so that clearing the field also needs schema 17."""

    namespace: str = ""
    name: str = ""
    uid: int = 0
    field: str = ""
    spec: BucketSpec = BucketSpec()
    permissions: Annotated[BucketPermissions | None, Since(17)] = None


TABLE: Final = Table(kind="bucket", record=Bucket, field="buckets", since=10)
TABLES: Final = (keys.TABLE,)


def data_key_name(bucket: str) -> str:
    return f"bucket/{bucket}"


def bucket_named(state: State, name: str) -> Bucket | None:
    """Returns the bucket of this name in any namespace, or None. A stored bucket has its defaults filled in."""
    key = sealed_keys.find(state, data_key_name(name))
    return None if key is None else state.table(Bucket)[key.namespace, name]


def put_bucket(t: Transition, command: PutBucket) -> ApplyResult:
    """Updates the bucket, or creates it with its data key if the name is free and limits allow."""
    metadata, spec = command.metadata, with_defaults(command.spec)
    before = t.state.table(Bucket).get((metadata.namespace, metadata.name))
    expect_revision(before, command.expected_revision, resource=f"bucket {metadata.namespace}/{metadata.name}")
    if before is not None:
        return _update(t, before, metadata, spec)
    if bucket_named(t.state, metadata.name) is not None:
        raise AlreadyExists(
            f"another namespace has a bucket named {metadata.name}",
            reason="BucketAlreadyExists",
            remedy="choose another name: as in S3, bucket names are unique in the fabric",
        )
    # Internal buckets are limited by the number of volumes, and other buckets must not block their snapshots.
    if len(t.state.table(Bucket)) >= BUCKETS_MAX and not is_internal(metadata.name):
        raise ResourceExhausted(
            f"the limit of {BUCKETS_MAX} buckets is reached", reason="TooManyBuckets", remedy="delete unused ones"
        )
    held = ((namespace, 1) for namespace, _ in t.state.table(Bucket))
    why = share_excess(t.state, metadata.namespace, held, pool=BUCKETS_MAX, what=f"{BUCKETS_MAX} buckets")
    if why and not is_internal(metadata.name):
        raise ResourceExhausted(why, reason="TooManyBuckets", remedy="delete unused ones")
    sealed_keys.add(t, command.data_key, name=data_key_name(metadata.name), namespace=metadata.namespace)
    t.put(TABLE, Bucket(metadata, spec, created_at_ms=t.now_ms, updated_at_ms=t.now_ms, uid=t.index))
    return t.accepted("created")


def configure_bucket(t: Transition, command: ConfigureBucket) -> ApplyResult:
    """Sets one field of a bucket's spec or permissions, as an S3 client requested."""
    if command.permissions is not None and command.field in PERMISSIONS:
        return _permit(t, command)
    if command.field not in CONFIGURABLE and (command.permissions is None or command.field != "website"):
        raise InvalidArgument(f"an S3 client can set only {', '.join(CONFIGURABLE)}", reason="InvalidArgument")
    before = _existing(t.state, command.namespace, command.name, command.uid)
    spec = replace(before.spec, **{command.field: getattr(command.spec, command.field)})
    return _update(t, before, before.metadata, spec)


def _permit(t: Transition, command: ConfigureBucket) -> ApplyResult:
    """Replaces one field of a bucket's permissions."""
    before = _existing(t.state, command.namespace, command.name, command.uid)
    old = before.permissions or BucketPermissions()
    new = replace(old, **{command.field: getattr(command.permissions, command.field)})
    if new == old:
        return t.accepted("unchanged", revision=before.revision)
    t.put(TABLE, replace(before, permissions=new))
    return t.accepted("updated")


def _update(t: Transition, before: Bucket, metadata: Metadata, spec: BucketSpec) -> ApplyResult:
    """Stores the bucket's new metadata and spec, and refuses to switch versioning off."""
    if (before.metadata, before.spec) == (metadata, spec):
        return t.accepted("unchanged", revision=before.revision)
    if before.spec.versioning and not spec.versioning:
        raise FailedPrecondition(
            f"versioning of bucket {metadata.namespace}/{metadata.name} is {before.spec.versioning}, and cannot be "
            "switched off",
            reason="VersioningCannotBeOff",
            remedy="set spec.versioning to enabled or suspended",
        )
    t.put(TABLE, replace(before, metadata=metadata, spec=spec, updated_at_ms=t.now_ms))
    return t.accepted("updated")


def delete_bucket(t: Transition, command: DeleteBucket) -> ApplyResult:
    """Deletes a bucket that no workload uses, which must be empty unless its objects are destroyed."""
    namespace, name = command.namespace, command.name
    bucket = _existing(t.state, namespace, name, command.uid)
    if users := _workloads_using(t.state, namespace, name):
        raise FailedPrecondition(
            f"bucket {namespace}/{name} is used by workload {', '.join(users[:5])}",
            reason="BucketInUse",
            remedy="delete the workload or remove its spec.bucket, and wait until its replicas have stopped",
        )
    if not command.destroy_objects and not usage_of(t.state, bucket).empty:
        raise FailedPrecondition(
            f"bucket {namespace}/{name} has objects or versions",
            reason="BucketNotEmpty",
            remedy=f"`cloudlessctl bucket delete {name} --destroy-objects -n {namespace}` deletes them too",
        )
    _remove(t, bucket)
    return t.accepted("deleted")


def remove_internal(t: Transition, namespace: str, name: str) -> None:
    """Deletes an internal bucket, if it exists. Its remaining objects are purged afterwards."""
    if is_internal(name) and (bucket := t.state.table(Bucket).get((namespace, name))) is not None:
        _remove(t, bucket)


def _remove(t: Transition, bucket: Bucket) -> None:
    """Removes the bucket with its data key and the access keys that are limited to it."""
    name = bucket.metadata.name
    for key_id in sorted(key.id for key in t.state.table(BucketKey).values() if key.bucket == name):
        keys.remove(t, key_id)
    sealed_keys.remove(t, data_key_name(name))
    t.remove(TABLE, TABLE.key(bucket))


def _existing(state: State, namespace: str, name: str, uid: int) -> Bucket:
    """Returns the bucket, or raises NotFound if it is missing or has another uid; 0 matches any uid."""
    bucket = state.table(Bucket).get((namespace, name))
    if bucket is None or uid not in (0, bucket.uid):
        raise keys.bucket_not_found(namespace, name)
    return bucket


def _workloads_using(state: State, namespace: str, name: str) -> list[str]:
    """Returns the workloads that name the bucket, or still have a replica of a generation that did."""
    users = []
    for key, record in state.workloads.items():
        if key[0] == namespace:
            specs = (record.spec, *map(state.spec_of, state.replicas_of(*key)))
            if any(spec is not None and spec.bucket is not None and spec.bucket.name == name for spec in specs):
                users.append(key[1])
    return sorted(users)


COMMANDS: Final = (
    CommandType(PutBucket, put_bucket, since=16),
    CommandType(DeleteBucket, delete_bucket, since=16),
    CommandType(ConfigureBucket, configure_bucket, since=16),
    *keys.COMMANDS,
)
