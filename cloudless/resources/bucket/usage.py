"""Defines the usage counters of a bucket."""

from __future__ import annotations

from cloudless.core.quick import quick_frozen


@quick_frozen
class BucketUsage:
    """Counts a bucket's objects and bytes. The record of a deleted bucket stays until its last rows are removed."""

    bucket_uid: int = 0
    objects: int = 0  # that a listing shows
    versions: int = 0  # noncurrent versions, and delete markers
    uploads: int = 0  # incomplete multipart uploads
    size_bytes: int = 0  # of objects, versions and uploaded parts; the quota limits it
    inline_bytes: int = 0  # stored in the coordinators' tables, including deleted data that is still readable

    @property
    def empty(self) -> bool:
        """Returns whether S3 allows deleting the bucket. Incomplete uploads do not prevent that."""
        return not self.objects and not self.versions
