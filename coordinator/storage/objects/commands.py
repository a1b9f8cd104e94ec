"""Defines the log commands of object metadata. Each class has the fields of its message in object_log.proto, and a
class whose name starts with Stored has the columns of its table."""

from typing import Final

from cloudless.coordinator.core.commands import Command
from cloudless.core.quick import quick_frozen
from cloudless.resources.bucket.usage import BucketUsage

DIGEST_BYTES: Final = 8
PARTS_MAX: Final = 10_000

# The verdicts on one change. Any other one is the reason of a refusal, which is recorded like an outcome.
APPLIED: Final = "Applied"
STALE: Final = "Stale"  # nothing was recorded: read again and decide again


@quick_frozen
class StoredVersion:
    key: bytes = b""
    rank: int = 0  # lower is newer
    version_id: str = ""
    data: bytes = b""  # empty: a delete marker
    size: int = 0
    etag: str = ""
    modified_ms: int = 0
    replaced_ms: int = 0  # when it became noncurrent; 0: it is the latest
    part_count: int = 0
    checksum: bytes = b""  # an encoded Checksum
    attributes: bytes = b""  # an encoded ObjectAttributes, without the checksum

    @property
    def visible(self) -> bool:
        """Returns whether this is the latest version and not a delete marker. Only these are in the table OBJECTS."""
        return bool(self.data) and not self.replaced_ms


@quick_frozen
class VersionKey:
    key: bytes = b""
    rank: int = 0
    visible: bool = False


@quick_frozen
class StoredUpload:
    key: bytes = b""
    data: bytes = b""
    created_ms: int = 0
    attributes: bytes = b""


@quick_frozen
class StoredPart:
    data: bytes = b""
    part: int = 0
    size: int = 0
    etag: str = ""
    modified_ms: int = 0
    checksum: bytes = b""


@quick_frozen
class PackedExtent:
    size: int = 0
    chunk: bytes = b""
    stored_size: int = 0
    holders: bytes = b""  # positions in `PackedBlob.nodes`, as big-endian 16-bit numbers
    inline: bytes = b""


@quick_frozen
class PackedBlob:
    """Holds a blob's extents. It names each holder once, so that the largest blob fits into a log entry."""

    data: bytes = b""
    part: int = 0
    ticket: int = 0
    nodes: tuple[str, ...] = ()
    extents: tuple[PackedExtent, ...] = ()


@quick_frozen
class PartStart:
    part: int = 0
    start: int = 0


@quick_frozen
class PartRange:
    data: bytes = b""
    first_part: int = 0
    last_part: int = 0


@quick_frozen
class ObjectChange:
    """Holds what the proposer decided for one request. It is applied as a whole, or not at all."""

    request: bytes = b""  # identifies the request for its retries; empty: it has none
    response: bytes = b""
    error: str = ""  # the reason why the proposer refused it; it then changes no object
    digests: bytes = b""  # joined, of every key whose rows the decision read
    namespace: str = ""
    bucket: str = ""
    bucket_revision: int = 0
    usage: BucketUsage = BucketUsage()  # to add
    removed_versions: tuple[VersionKey, ...] = ()
    versions: tuple[StoredVersion, ...] = ()
    started_upload: StoredUpload | None = None
    ended_upload: StoredUpload | None = None  # only its key and data
    layout: tuple[PartStart, ...] = ()  # of `ended_upload`, if it was completed
    part: StoredPart | None = None  # replaces the part with its number
    blob: PackedBlob | None = None
    trash: tuple[PartRange, ...] = ()


@quick_frozen
class ChangeObjects(Command):
    """Applies a batch of changes. `ApplyResult.changed` has one verdict for each, separated by commas."""

    read_index: int = 0  # of the rows from which the changes were decided
    inline_budget_bytes: int = 0
    changes: tuple[ObjectChange, ...] = ()


@quick_frozen
class StoredTrash:
    entry: int = 0
    number: int = 0
    bucket: int = 0
    data: bytes = b""
    first_part: int = 0
    last_part: int = 0


@quick_frozen
class TrashRelease:
    trash: StoredTrash = StoredTrash()
    through_part: int = 0  # the row stays in the trash if this is below its last part
    inline_bytes: int = 0


@quick_frozen
class EmptyObjectTrash(Command):
    """Removes the references of deleted data, and old receipts."""

    read_index: int = 0
    releases: tuple[TrashRelease, ...] = ()
    receipts_through: int = 0  # a log index


@quick_frozen
class PurgeBucketRows(Command):
    """Removes up to `limit` rows of a deleted bucket from each table."""

    bucket_uid: int = 0
    limit: int = 0
    last: bool = False  # no more than that are left


@quick_frozen
class SetExpiryTime(Command):
    time_ms: int = 0
