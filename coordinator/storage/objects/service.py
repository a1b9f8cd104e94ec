"""Implements the calls of ObjectService, without gRPC. It needs only a store, so the simulator runs it too."""

import asyncio
import hashlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from google.protobuf.message import Message

from cloudless.api.v1 import object_pb2 as pb
from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.buckets import grants
from cloudless.coordinator.storage.core.object_store import INLINE_BUDGET_BYTES
from cloudless.coordinator.storage.objects import anonymous, limits, listing, reads, uploads, writes
from cloudless.coordinator.storage.objects.commands import PARTS_MAX, StoredPart, StoredVersion
from cloudless.coordinator.storage.objects.committer import Committer, Write
from cloudless.coordinator.storage.objects.draft import ObjectEdits
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.tables.view import View
from cloudless.core.storage.bucket_access import UNSIGNED_KEYS
from cloudless.resources.bucket.model import Bucket

_DELETIONS_PER_CHANGE: Final = 32  # each may rewrite a version with all its attributes
_WITH_ATTRIBUTES_MAX: Final = 128  # of the largest objects' records, so many fit into a response
_OFFSET_MAX: Final = PARTS_MAX * limits.BLOB_BYTES_MAX


@dataclass(frozen=True, slots=True)
class Caller:
    """Identifies a gateway's call. `sent_s`: of a retry, when the request was first sent, by the store's timer."""

    node_id: str
    request_id: str = ""
    sent_s: float | None = None


class ObjectStore:
    """Serves one coordinator's object metadata, with a method for each RPC, which raises CloudlessError."""

    def __init__(self, store: Store[State], *, inline_budget_bytes: int = INLINE_BUDGET_BYTES) -> None:
        self._store = store
        self._committer = Committer(store, inline_budget_bytes=inline_budget_bytes)

    async def GetObject(self, caller: Caller, request: pb.GetObjectRequest) -> pb.GetObjectResponse:
        """Returns an object version's metadata, and its extents or parts if requested."""
        key = limits.key_bytes(request.key)
        return await self._read(caller, request, lambda view, bucket: reads.get_object(view, bucket, key, request))

    async def ListExtents(self, caller: Caller, request: pb.ListExtentsRequest) -> pb.ListExtentsResponse:
        limits.check_range("start", request.start, 0, _OFFSET_MAX)
        limits.check_range("stop", request.stop, request.start + 1, _OFFSET_MAX)
        return await self._read(caller, request, lambda view, bucket: reads.list_extents(view, bucket, request))

    async def ListObjects(self, caller: Caller, request: pb.ListObjectsRequest) -> pb.ListObjectsResponse:
        most = _WITH_ATTRIBUTES_MAX if request.with_attributes else limits.LIST_MAX
        limits.check_range("limit", request.limit, 1, most)
        return await self._read(caller, request, lambda view, bucket: listing.list_objects(view, bucket, request))

    async def ListUploads(self, caller: Caller, request: pb.ListUploadsRequest) -> pb.ListUploadsResponse:
        limits.check_range("limit", request.limit, 1, limits.LIST_MAX)
        return await self._read(caller, request, lambda view, bucket: listing.list_uploads(view, bucket, request))

    async def ListParts(self, caller: Caller, request: pb.ListPartsRequest) -> pb.ListPartsResponse:
        key = limits.key_bytes(request.key)
        limits.check_range("limit", request.limit, 0, PARTS_MAX)
        return await self._read(caller, request, lambda view, bucket: reads.list_parts(view, bucket, key, request))

    async def PutObject(self, caller: Caller, request: pb.PutObjectRequest) -> pb.PutObjectResponse:
        """Validates and commits the metadata of an object whose chunks are already stored."""
        limits.check_etag(request.etag)
        blob = limits.packed(request.blob)
        version = StoredVersion(
            limits.key_bytes(request.key),
            size=request.blob.size,
            etag=request.etag,
            checksum=limits.checksum_bytes(request.attributes.checksum),
            attributes=limits.attribute_bytes(request.attributes),
        )
        return await self._write(
            caller,
            request,
            [version.key],
            pb.PutObjectResponse,
            lambda draft: writes.put_object(draft, version, blob, request.condition),
        )

    async def TagObject(self, caller: Caller, request: pb.TagObjectRequest) -> pb.TagObjectResponse:
        """Replaces the tags of an object version."""
        key = limits.key_bytes(request.key)
        limits.check_tags(request.tags)
        return await self._write(
            caller,
            request,
            [key],
            pb.TagObjectResponse,
            lambda draft: writes.tag_object(draft, key, request),
        )

    async def DeleteObjects(self, caller: Caller, request: pb.DeleteObjectsRequest) -> pb.DeleteObjectsResponse:
        """Deletes the objects in slices. As in S3, the deletions are not atomic as a whole."""
        limits.check_range("the number of objects", len(request.objects), 1, limits.DELETIONS_MAX)

        async def delete(first: int) -> pb.DeleteObjectsResponse:
            """Deletes the slice of the request's objects that starts at index `first`."""
            some = request.objects[first : first + _DELETIONS_PER_CHANGE]
            keys = [deletion.key.encode() for deletion in some]
            return await self._write(
                caller, request, keys, pb.DeleteObjectsResponse, lambda draft: writes.delete_objects(draft, some), first
            )

        slices = map(delete, range(0, len(request.objects), _DELETIONS_PER_CHANGE))
        response = pb.DeleteObjectsResponse()
        for outcome in await asyncio.gather(*slices, return_exceptions=True):
            if isinstance(outcome, BaseException):
                raise outcome
            response.MergeFrom(outcome)
        return response

    async def CreateUpload(self, caller: Caller, request: pb.CreateUploadRequest) -> pb.CreateUploadResponse:
        key = limits.key_bytes(request.key)
        attributes = limits.attribute_bytes(request.attributes)
        if limits.checksum_bytes(request.attributes.checksum):
            attributes += pb.ObjectAttributes(checksum=request.attributes.checksum).SerializeToString()
        return await self._write(
            caller, request, [key], pb.CreateUploadResponse, lambda draft: uploads.create_upload(draft, key, attributes)
        )

    async def PutPart(self, caller: Caller, request: pb.PutPartRequest) -> pb.PutPartResponse:
        """Validates and commits the metadata of an upload's part whose chunks are already stored."""
        key, blob = limits.key_bytes(request.key), limits.packed(request.blob)
        limits.check_range("the part number", request.number, 1, PARTS_MAX)
        limits.check_etag(request.etag)
        checksum = limits.checksum_bytes(request.checksum)
        part = StoredPart(part=request.number, size=request.blob.size, etag=request.etag, checksum=checksum)
        return await self._write(
            caller,
            request,
            [key],
            pb.PutPartResponse,
            lambda draft: uploads.put_part(draft, key, request.upload_id, part, blob),
        )

    async def CompleteUpload(self, caller: Caller, request: pb.CompleteUploadRequest) -> pb.CompleteUploadResponse:
        key, parts = limits.key_bytes(request.key), request.parts
        limits.check_listed_parts(parts)
        checksum = limits.checksum_bytes(request.checksum)
        return await self._write(
            caller,
            request,
            [key],
            pb.CompleteUploadResponse,
            lambda draft: uploads.complete_upload(draft, key, request.upload_id, parts, checksum, request.condition),
        )

    async def AbortUpload(self, caller: Caller, request: pb.AbortUploadRequest) -> pb.AbortUploadResponse:
        key = limits.key_bytes(request.key)
        return await self._write(
            caller,
            request,
            [key],
            pb.AbortUploadResponse,
            lambda draft: uploads.abort_upload(draft, key, request.upload_id),
        )

    async def _read[T](self, caller: Caller, request: Any, query: Callable[[View, Bucket], T]) -> T:
        """Waits for a read barrier, authorizes the caller, and runs the query on the bucket's rows."""
        await self._store.read_barrier()
        state, now_ms = self._store.snapshot.state, self._store.now_ms()
        bucket = grants.authorize(state, caller.node_id, request.access, write=False, now_ms=now_ms)
        if request.access.access_key_id in UNSIGNED_KEYS:
            return await self._store.tables.read(
                lambda view: anonymous.read(bucket, request, lambda: query(view, bucket))
            )
        return await self._store.tables.read(lambda view: query(view, bucket))

    async def _write[M: Message](
        self,
        caller: Caller,
        request: Any,
        keys: Sequence[bytes],
        response: type[M],
        decide: Callable[[ObjectEdits], M],
        slice_number: int = 0,
    ) -> M:
        """Commits an authorized, deduplicated write to the keys, and returns its decoded response."""
        assert caller.request_id, "a write needs a request id"
        access = request.access
        # With the keys, so that two attempts with the same digest always conflict.
        identity = (caller.node_id, caller.request_id, response.__name__, access.bucket, slice_number, list(keys))
        digest = hashlib.blake2b(ascii(identity).encode(), digest_size=16).digest()

        def authorize(state: State) -> Bucket:
            return grants.authorize(state, caller.node_id, access, write=True, now_ms=self._store.now_ms())

        encoded = await self._committer.commit(Write(authorize, keys, decide, digest, caller.sent_s))
        decoded: M = response.FromString(encoded)
        return decoded
