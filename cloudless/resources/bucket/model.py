"""Defines buckets and their access keys. Each class has the fields of its message in bucket.proto."""

from __future__ import annotations

from typing import Annotated, Final

from cloudless.core.fields import quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.since import Since
from cloudless.core.spec import Metadata
from cloudless.core.storage.bucket_access import is_internal as is_internal
from cloudless.resources.bucket.snapshots import BucketSnapshotPolicy, BucketSnapshots, location_of

REPLICATION_FACTOR: Final = 3
HOT: Final = "hot"
COLD: Final = "cold"
ENABLED: Final = "enabled"
SUSPENDED: Final = "suspended"
BLOCKED: Final = "blocked"
POLICY: Final = "policy"
SITE: Final = "site"
READ: Final = "read"
PUBLIC_ACCESS: Final = (BLOCKED, POLICY, SITE, READ)
INDEX_PAGE: Final = "index.html"
ERROR_PAGE: Final = "404.html"


@quick_frozen
class BucketTag:
    key: str = ""
    value: str = ""


@quick_frozen
class ExpiryRule:
    """Deletes objects after a time. An object must match the prefix and all tags."""

    id: str = ""
    disabled: bool = False
    prefix: str = ""
    tags: tuple[BucketTag, ...] = ()
    after_ms: int = quantity("age", key="after")
    noncurrent_after_ms: int = quantity("age", key="noncurrentAfter")
    uploads_after_ms: int = quantity("age", key="uploadsAfter")


@quick_frozen
class CorsRule:
    """Allows web pages of other origins to send requests to the bucket."""

    id: str = ""
    origins: tuple[str, ...] = ()
    methods: tuple[str, ...] = ()
    headers: tuple[str, ...] = ()
    expose_headers: tuple[str, ...] = ()
    max_age_seconds: int = 0


@quick_frozen
class BucketWebsite:
    """The pages of a bucket that an ingress serves as a site."""

    index_page: str = ""
    error_page: str = ""
    single_page: bool = False


@quick_frozen
class BucketPermissions:
    """Holds what S3 clients have made public. It is not part of the spec, so applying a manifest keeps it."""

    policy: str = ""  # JSON, as it was sent
    listable: bool = False  # the bucket's ACL is public-read


@quick_frozen
class BucketSpec:
    """Specifies how a bucket stores its objects. A bucket's name is unique in the fabric, as in S3."""

    replication_factor: int = 0
    storage_class: str = ""
    quota_bytes: int = quantity("bytes", key="quota")
    versioning: str = ""
    expiry: tuple[ExpiryRule, ...] = ()
    cors: tuple[CorsRule, ...] = ()
    tags: tuple[BucketTag, ...] = ()
    snapshots: Annotated[BucketSnapshotPolicy | None, Since(17)] = None
    public_access: Annotated[str, Since(17)] = ""
    website: Annotated[BucketWebsite | None, Since(17)] = None


@quick_frozen
class BucketStatus:
    objects: int = 0
    versions: int = 0  # noncurrent versions and delete markers
    uploads: int = 0  # incomplete multipart uploads
    size_bytes: int = 0  # of objects, versions and uploaded parts
    storage_nodes: int = 0  # with fewer than the replication factor, the bucket is degraded


@quick_frozen
class Bucket:
    metadata: Metadata = Metadata()
    spec: BucketSpec = BucketSpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0
    uid: int = 0  # the log index of its creation; a later bucket of the same name has another
    status: BucketStatus | None = None  # only in responses
    snapshots: Annotated[BucketSnapshots | None, Since(17)] = None  # may be of an earlier destination
    permissions: Annotated[BucketPermissions | None, Since(17)] = None

    def current_snapshots(self) -> BucketSnapshots:
        """Returns what is known of the snapshots at the destination that the spec names now."""
        policy = self.spec.snapshots
        location = location_of(policy.destination) if policy and policy.destination else ""
        return self.snapshots if self.snapshots and self.snapshots.location == location else BucketSnapshots(location)


@quick_frozen
class BucketKey:
    """Describes an S3 access key, without its secret."""

    id: str = ""
    namespace: str = ""
    bucket: str = ""  # empty: every bucket of the namespace, and it may create and delete them
    read_only: bool = False
    name: str = ""  # tells the keys of one owner apart
    owner: str = ""
    token_id: str = ""  # of the API token that requested it; empty for a certificate
    created_at_ms: int = 0
    expires_at_ms: int = 0  # 0: never
    revision: int = 0


def with_defaults(spec: BucketSpec) -> BucketSpec:
    factor, storage_class = spec.replication_factor or REPLICATION_FACTOR, spec.storage_class or HOT
    return replace(spec, replication_factor=factor, storage_class=storage_class)
