"""The golden log of object metadata."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.storage.buckets.state import DeleteBucket
from cloudless.coordinator.storage.objects import commands as c
from cloudless.core.quick import replace
from cloudless.resources.bucket.model import BucketSpec
from cloudless.resources.bucket.usage import BucketUsage
from cloudless.testing.buckets import put_bucket


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    actor, small, large = "system/objects", b"s" * 16, b"l" * 16
    base = c.ObjectChange(b"request", b"response", "", b"digest-a", "default", "photos", 1)
    first = c.StoredVersion(b"a", 0, "null", small, 3, "e" * 32, 1000, 0, 0, b"checksum", b"attributes")
    inline = c.PackedBlob(small, extents=(c.PackedExtent(3, inline=b"abc"),))
    put = replace(base, usage=BucketUsage(0, 1, 0, 0, 3, 3), versions=(first,), blob=inline)
    upload = c.StoredUpload(b"a", large, 2000, b"attributes")
    part = c.StoredPart(large, 2, 60, "f" * 32, 3000, b"checksum")
    blob = c.PackedBlob(large, 2, 1, ("n1", "n2"), (c.PackedExtent(60, b"c" * 32, 110, b"\0\1\0\0"),))
    put_part = replace(base, usage=BucketUsage(size_bytes=60), part=part, blob=blob)
    second = c.StoredVersion(b"a", -7168, "null", large, 60, "d" * 32 + "-1", 4000, 0, 1)

    def changed(read_index: int, *changes: c.ObjectChange, budget: int = 100) -> tuple[str, Command]:
        return actor, c.ChangeObjects(read_index, budget, tuple(changes))

    yield "user/alice", put_bucket("photos", BucketSpec(quota_bytes=100))
    yield changed(0, put, budget=2)  # InlineRefused
    yield changed(2, put, replace(base, request=b"other", digests=b"digest-b", error="NoSuchKey"))
    yield changed(2, put)  # stale
    yield changed(3, replace(base, usage=BucketUsage(uploads=1), started_upload=upload))
    yield changed(5, put_part)
    yield changed(6, put_part)  # QuotaExceeded
    yield changed(
        7,
        replace(
            base,
            usage=BucketUsage(uploads=-1, size_bytes=-3),
            versions=(second,),
            ended_upload=upload,
            layout=(c.PartStart(2, 0),),
            trash=(c.PartRange(small, 0, 0),),
        ),
    )
    release = c.TrashRelease(c.StoredTrash(8, 0, 1, small, 0, 0), 0, 3)
    yield actor, c.EmptyObjectTrash(8, (release,), 5)
    yield actor, c.EmptyObjectTrash(8, (release,), 5)  # rejected: stale
    yield actor, c.SetExpiryTime(1_700_000_000_000)
    yield changed(
        9,
        replace(
            base,
            usage=BucketUsage(objects=-1, size_bytes=-60),
            removed_versions=(c.VersionKey(b"a", -7168, True),),
            trash=(c.PartRange(large, 0, c.PARTS_MAX),),
        ),
    )
    yield actor, c.PurgeBucketRows(1, 100, True)  # rejected: the bucket exists
    yield "user/alice", DeleteBucket("default", "photos")
    yield actor, c.PurgeBucketRows(1, 100, True)
