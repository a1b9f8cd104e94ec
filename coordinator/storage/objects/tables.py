"""Declares the on-disk tables of objects and chunks. `bucket` is a bucket's uid, and `key` is UTF-8, which sorts
bytewise.

`data` identifies the body of one object version or multipart upload. Its parts are numbered from 1; a body that was not
uploaded in parts has only part 0.
"""

from typing import Final

from cloudless.coordinator.core.disk_table import DiskTable, columns_of
from cloudless.coordinator.storage.objects.commands import StoredPart, StoredTrash, StoredUpload, StoredVersion

WHOLE: Final = -1  # the `position` of a copy that is no shard


_VERSION: Final = {"bucket": int, **columns_of(StoredVersion)}
# The current version of each key, unless that is a delete marker. A listing reads nothing else.
OBJECTS: Final = DiskTable("objects", _VERSION, key=("bucket", "key"))
# Noncurrent versions, and all delete markers.
VERSIONS: Final = DiskTable(
    "object_versions", _VERSION, key=("bucket", "key", "rank"), indexes=(("bucket", "key", "version_id"),)
)
UPLOADS: Final = DiskTable("object_uploads", {"bucket": int, **columns_of(StoredUpload)}, key=("bucket", "key", "data"))
# Of uploads, and of the objects that they became.
PARTS: Final = DiskTable("object_parts", {"bucket": int, **columns_of(StoredPart)}, key=("bucket", "data", "part"))
# Where each part that is not empty starts in a completed object.
LAYOUT: Final = DiskTable(
    "object_layout", {"bucket": int, "data": bytes, "start": int, "part": int}, key=("bucket", "data", "start")
)
# The references to chunks. `start` is relative to the part. `chunk` is empty for inline data.
EXTENTS: Final = DiskTable(
    "object_extents",
    {
        "bucket": int,
        "data": bytes,
        "part": int,
        "start": int,
        "size": int,
        "chunk": bytes,
        "stored_size": int,
        "inline": bytes,
    },
    key=("bucket", "data", "part", "start"),
    indexes=(("chunk", "bucket", "stored_size"),),
)
# Copies and shards of chunks. A commit puts rows; only repair deletes them.
COPIES: Final = DiskTable(
    "chunk_copies",
    {
        "chunk": bytes,
        "position": int,  # WHOLE, or of a shard
        "node_id": str,
        "name": bytes,  # on the holder: the chunk's, or the shard's
        "size": int,  # stored size of the whole chunk
        "written": int,  # the log entry that put the row
        "verified_ms": int,  # 0: not since it was written
    },
    key=("chunk", "position", "node_id"),
    indexes=(("node_id", "name", "written"),),
)
# Parts `first_part` to `last_part` of data that was deleted by the log entry `entry`. They are still readable.
TRASH: Final = DiskTable("object_trash", columns_of(StoredTrash), key=("entry", "number"))
# The outcomes of recent writes, for their retries. `error` is empty, or the reason why `response` does not count.
RECEIPTS: Final = DiskTable(
    "object_receipts",
    {"entry": int, "number": int, "request": bytes, "error": str, "response": bytes},
    key=("entry", "number"),
    indexes=(("request",),),
)

OF_BUCKETS: Final = (OBJECTS, VERSIONS, UPLOADS, PARTS, LAYOUT, EXTENTS)  # their keys start with the bucket
ALL: Final = (*OF_BUCKETS, COPIES, TRASH, RECEIPTS)
