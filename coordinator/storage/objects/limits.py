"""Checks what a gateway sends, as far as that needs no state. The limits keep every change within one log entry."""

import re
import struct
from collections.abc import Sequence
from typing import Final

from cloudless.api.v1.bucket_pb2 import BucketTag
from cloudless.api.v1.object_pb2 import Blob, Checksum, ObjectAttributes, PartRecord
from cloudless.coordinator.storage.objects.commands import PARTS_MAX, PackedBlob, PackedExtent
from cloudless.errors import InvalidArgument

KEY_BYTES_MAX: Final = 1024
HEADER_BYTES_MAX: Final = 8192  # S3's limit for all headers of a PUT
TAGS_MAX: Final = 10
BLOB_BYTES_MAX: Final = 5 * 2**30
EXTENTS_MAX: Final = 8192  # a copy of a multipart object has a short chunk at the end of each part
HOLDERS_MAX: Final = 16  # of one chunk
NODES_MAX: Final = 2048  # of one blob
LIST_MAX: Final = 1000
DELETIONS_MAX: Final = 1000
_CHUNK_BYTES_MAX: Final = 2**20
_NAME_BYTES: Final = 32
_NODE_ID_MAX: Final = 63
_CIPHER_BYTES_MAX: Final = 128  # that encryption adds to a chunk
_CHECKSUM_BYTES_MAX: Final = 128
_ETAG: Final = re.compile(r"[0-9a-f]{32}")


def key_bytes(key: str) -> bytes:
    """Encodes an object key as UTF-8. Raises InvalidArgument if it is empty or too long."""
    encoded = key.encode()
    if not encoded:
        raise _invalid("the key is empty")
    if len(encoded) > KEY_BYTES_MAX:
        raise _invalid(f"the key has {len(encoded)} bytes; the limit is {KEY_BYTES_MAX}", "KeyTooLongError")
    return encoded


def check_etag(etag: str) -> None:
    if not _ETAG.fullmatch(etag):
        raise _invalid("the ETag must be an MD5 digest in lower-case hex")


def check_range(name: str, value: int, low: int, high: int) -> None:
    if not low <= value <= high:
        raise _invalid(f"{name} must be from {low} to {high}, not {value}")


def check_tags(tags: Sequence[BucketTag]) -> None:
    if len(tags) > TAGS_MAX:
        raise _invalid(f"an object may have {TAGS_MAX} tags, not {len(tags)}", "InvalidTag")
    if not all(1 <= len(tag.key) <= 128 and len(tag.value) <= 256 for tag in tags):
        raise _invalid("a tag's key must have 1 to 128 characters, and its value at most 256", "InvalidTag")
    if len({tag.key for tag in tags}) < len(tags):
        raise _invalid("two tags have the same key", "InvalidTag")


def checksum_bytes(checksum: Checksum) -> bytes:
    """Returns the serialized checksum, and raises InvalidArgument if it is too long."""
    encoded: bytes = checksum.SerializeToString()
    if len(encoded) > _CHECKSUM_BYTES_MAX:
        raise _invalid("the checksum is too long")
    return encoded


def attribute_bytes(attributes: ObjectAttributes) -> bytes:
    """Validates and encodes an object's attributes, without the checksum."""
    check_tags(attributes.tags)
    stored = ObjectAttributes(headers=attributes.headers)
    if stored.ByteSize() > HEADER_BYTES_MAX:
        raise _invalid(f"the object's headers exceed {HEADER_BYTES_MAX} bytes", "MetadataTooLarge")
    stored.public_read = attributes.public_read
    for tag in attributes.tags:
        stored.tags.add(key=tag.key, value=tag.value)
    encoded: bytes = stored.SerializeToString(deterministic=True)
    return encoded


def check_listed_parts(parts: Sequence[PartRecord]) -> None:
    """Raises if there are no parts or too many, or their numbers are not strictly ascending."""
    if not 1 <= len(parts) <= PARTS_MAX:
        raise _invalid(f"an object needs 1 to {PARTS_MAX} parts, not {len(parts)}", "MalformedXML")
    numbers = [part.number for part in parts]
    if numbers != sorted(set(numbers)):
        raise _invalid("the parts are not in ascending order", "InvalidPartOrder")


def packed(blob: Blob) -> PackedBlob:
    """Validates a blob and returns its packed form, without `data` and `part`. Raises InvalidArgument."""
    if blob.size > BLOB_BYTES_MAX or len(blob.extents) > EXTENTS_MAX:
        raise InvalidArgument(
            f"one request may store 5 GiB in up to {EXTENTS_MAX} chunks",
            reason="EntityTooLarge",
            remedy="use a multipart upload",
        )
    nodes: dict[str, int] = {}
    extents, offset = [], 0
    for extent in blob.extents:
        size, holders = extent.size, list(dict.fromkeys(extent.holders))
        if extent.offset != offset or not 0 < size <= _CHUNK_BYTES_MAX:
            raise _invalid(f"the extent at {extent.offset} does not follow the one before, or has a wrong size")
        offset += size
        if inline := extent.inline:
            if extent.chunk or holders or len(inline) > size + _CIPHER_BYTES_MAX:
                raise _invalid("inline data has a chunk name or holders, or is longer than its extent")
            extents.append(PackedExtent(size, inline=inline))
            continue
        if len(extent.chunk) != _NAME_BYTES or not 0 < extent.stored_size <= size + _CIPHER_BYTES_MAX:
            raise _invalid(f"the chunk at {extent.offset} has a wrong name or stored size")
        if not 1 <= len(holders) <= HOLDERS_MAX:
            raise _invalid(f"a chunk must have 1 to {HOLDERS_MAX} holders")
        positions = [nodes.setdefault(node_id, len(nodes)) for node_id in holders]
        if len(nodes) > NODES_MAX:
            raise _invalid(f"a blob may have {NODES_MAX} holders")
        extents.append(PackedExtent(size, extent.chunk, extent.stored_size, pack_positions(positions)))
    if offset != blob.size:
        raise _invalid(f"the extents have {offset} bytes, and the blob {blob.size}")
    if any(len(node_id.encode()) > _NODE_ID_MAX for node_id in nodes):
        raise _invalid("a holder's id is too long")
    return PackedBlob(ticket=blob.ticket, nodes=tuple(nodes), extents=tuple(extents))


def pack_positions(positions: Sequence[int]) -> bytes:
    """Packs the positions as big-endian 16-bit integers."""
    return struct.pack(f">{len(positions)}H", *positions)


def _invalid(message: str, reason: str = "InvalidArgument") -> InvalidArgument:
    return InvalidArgument(message, reason=reason)
