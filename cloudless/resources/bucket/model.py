"""Buckets and their validation. Each class has the fields of its message in bucket.proto."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.core.fields import quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.core.validation import validate_metadata
from cloudless.core.violations import Violation


@quick_frozen
class BucketTag:
    """A tag of an object or a bucket."""

    key: str = ""
    value: str = ""


@quick_frozen
class ExpiryRule:
    """Deletes objects after a time. An object must match the prefix and all tags."""

    id: str = ""
    disabled: bool = False
    prefix: str = ""
    tags: tuple[BucketTag, ...] = ()
    after_ms: int = quantity("duration", key="after")
    noncurrent_after_ms: int = quantity("duration", key="noncurrentAfter")
    uploads_after_ms: int = quantity("duration", key="uploadsAfter")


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
class BucketSpec:
    """How a bucket stores its objects. Its name is unique in the fabric, as in S3."""

    replication_factor: int = 0
    storage_class: str = ""
    quota_bytes: int = quantity("bytes", key="quota")
    versioning: str = ""
    expiry: tuple[ExpiryRule, ...] = ()
    cors: tuple[CorsRule, ...] = ()
    tags: tuple[BucketTag, ...] = ()


@quick_frozen
class Bucket:
    metadata: Metadata = Metadata()
    spec: BucketSpec = BucketSpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0
    uid: int = 0  # the log index of its creation; a later bucket of the same name has another


def validate_bucket(metadata: Metadata, spec: BucketSpec) -> Iterator[Violation]:
    yield from validate_metadata(metadata)
