"""Defines the table columns and the description of buckets."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cloudless.core.syntax.quantity import format_age
from cloudless.ctl.app import App
from cloudless.ctl.output.table import safe
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.bucket import snapshots
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.describe import block, labels, metadata_lines, pair
from cloudless.ctl.resources.replica.calls import list_workloads
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import AGE_COLUMN, NAME_COLUMN, standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

if TYPE_CHECKING:
    from cloudless.api.v1 import bucket_pb2

STUB: Final = Stub(registered("Bucket"))


def _is_degraded(bucket: bucket_pb2.Bucket) -> bool:
    """Returns whether there are fewer storage nodes than the bucket's replication factor."""
    return bool(bucket.status.storage_nodes < bucket.spec.replication_factor)


def _copies(bucket: bucket_pb2.Bucket) -> str:
    """Returns the replication factor as text, or "nodes/factor (degraded)" with too few nodes."""
    factor = bucket.spec.replication_factor
    return f"{bucket.status.storage_nodes}/{factor} (degraded)" if _is_degraded(bucket) else str(factor)


def _size(bucket: bucket_pb2.Bucket) -> str:
    """Formats the bucket's rounded size, followed by its quota if it has one."""
    size, quota = bucket.status.size_bytes, bucket.spec.quota_bytes
    return rough_bytes(size) + (f" of {rough_bytes(quota)}" if quota else "")


def _status(bucket: bucket_pb2.Bucket) -> dict[str, object]:
    """Returns the bucket's counts, size, degradation and snapshots as data for JSON or YAML output."""
    status = bucket.status
    return {
        "objects": status.objects,
        "versions": status.versions,
        "uploads": status.uploads,
        "sizeBytes": status.size_bytes,
        "storageNodes": status.storage_nodes,
        "degraded": _is_degraded(bucket),
    } | ({"snapshots": snapshots.data(bucket)} if bucket.HasField("snapshots") else {})


def _describe(app: App, bucket: bucket_pb2.Bucket) -> Iterator[str]:
    from cloudless.ctl.resources.bucket.health import describe_health

    namespace, name, spec, status = bucket.metadata.namespace, bucket.metadata.name, bucket.spec, bucket.status
    yield from metadata_lines(bucket)
    yield pair("Class", spec.storage_class)
    yield pair("Copies", _copies(bucket))
    if _is_degraded(bucket):
        yield pair("", f"each copy needs a storage node of its own, and the fabric has {status.storage_nodes}")
    yield from describe_health(app, namespace, name)
    yield pair("Versioning", spec.versioning or "off")
    yield pair("Public", _public(bucket))
    yield pair("Size", _size(bucket))
    yield pair("Objects", f"{status.objects}; {status.versions} earlier versions, {status.uploads} incomplete uploads")
    yield from snapshots.describe_snapshots(bucket, app.clock.now_ms())
    users = [workload.metadata.name for workload in list_workloads(app, namespace) if workload.spec.bucket.name == name]
    yield pair("Workloads", ", ".join(users) or "none")
    yield pair("Tags", labels({tag.key: tag.value for tag in spec.tags}))
    yield pair("Created", f"{age(bucket.created_at_ms, app.clock.now_ms())} ago")
    yield from block("Expiry", (safe(_expiry(rule)) for rule in spec.expiry))
    yield from block("CORS", (safe(f"{', '.join(rule.methods)} from {', '.join(rule.origins)}") for rule in spec.cors))


def _public(bucket: bucket_pb2.Bucket) -> str:
    """Returns the public access mode as text, with a note of any policy or public-read ACL."""
    permissions = (("has a policy", bucket.permissions.policy), ("ACL public-read", bucket.permissions.listable))
    return ", ".join((bucket.spec.public_access or "blocked", *(text for text, is_set in permissions if is_set)))


def _expiry(rule: bucket_pb2.ExpiryRule) -> str:
    """Formats an expiry rule as its prefix and tags, followed by its ages and whether it is disabled."""
    ages = (("objects", rule.after_ms), ("versions", rule.noncurrent_after_ms), ("uploads", rule.uploads_after_ms))
    scope = " ".join((f"{rule.prefix}*", *(f"{tag.key}={tag.value}" for tag in rule.tags)))
    what = ", ".join(f"{noun} after {format_age(age_ms)}" for noun, age_ms in ages if age_ms)
    return f"{scope}: {what}" + (" (disabled)" if rule.disabled else "")


def _audience(bucket: bucket_pb2.Bucket) -> str:
    """Returns who can reach the bucket, as text."""
    from cloudless.exposure.audience import of_bucket

    access = bucket.spec.public_access
    return f"{of_bucket(access)}{ {'policy': ', by policy', 'site': ', and its routes'}.get(access, '') }"


_COLUMNS: Final = (
    NAME_COLUMN,
    Column("CLASS", lambda bucket, _: bucket.spec.storage_class),
    Column("COPIES", lambda bucket, _: _copies(bucket)),
    Column("OBJECTS", lambda bucket, _: str(bucket.status.objects)),
    Column("SIZE", lambda bucket, _: _size(bucket)),
    AGE_COLUMN,
    Column("OPEN TO", lambda bucket, _: _audience(bucket)),
    Column("VERSIONING", lambda bucket, _: bucket.spec.versioning or "off", wide=True),
    Column("PUBLIC", lambda bucket, _: bucket.spec.public_access or "blocked", wide=True),
)
BUCKET: Final = standard(STUB, _COLUMNS, describe=_describe, status=_status)
