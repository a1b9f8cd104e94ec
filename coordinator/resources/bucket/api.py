"""BucketService."""
# ruff: noqa: N802

from __future__ import annotations

from collections.abc import AsyncIterator
from functools import partial
from typing import Any, Final

from cloudless.api.v1 import bucket_pb2
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.coordinator.resources.bucket import gateway_api, key_api, sealing
from cloudless.coordinator.resources.bucket.keys import bucket_not_found
from cloudless.coordinator.resources.bucket.state import TABLE, DeleteBucket
from cloudless.coordinator.resources.secret.encryption import Envelope
from cloudless.coordinator.rpc import listing, watching
from cloudless.coordinator.rpc.access import (
    in_metadata,
    in_namespace,
    in_options,
    namespace_or_default,
    operate,
    view,
    view_visible,
)
from cloudless.coordinator.rpc.backend import Backend, refuse_violations
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.collection import Collection
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.core import defaults
from cloudless.core.spec import Metadata
from cloudless.core.validation import validate_name
from cloudless.resources.bucket.model import Bucket, BucketSpec
from cloudless.resources.bucket.rules import validate_bucket, validate_bucket_name

_BUCKETS: Final = Collection.of(TABLE)


class Buckets:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._envelope = Envelope.of(backend.keyring)

    async def PutBucket(self, request: Any, context: Any) -> Any:
        metadata, spec = (
            defaults.metadata_of(from_proto(request.metadata, Metadata)),
            from_proto(request.spec, BucketSpec),
        )
        refuse_violations(validate_bucket(metadata, spec))
        expected = request.expected_revision if request.HasField("expected_revision") else None
        put = partial(
            sealing.put_bucket, envelope=self._envelope, metadata=metadata, spec=spec, expected_revision=expected
        )
        if request.dry_run:
            result, state = self._backend.dry_run(put(self._backend.state))
        else:
            result, state = await sealing.write_sealed(self._backend, put), self._backend.state
        # Another call may have deleted it already.
        bucket = state.table(Bucket).get((metadata.namespace, metadata.name)) or Bucket(metadata, spec, result.revision)
        return bucket_pb2.PutBucketResponse(bucket=_to_proto(bucket), changed=result.changed)

    async def GetBucket(self, request: Any, context: Any) -> Any:
        namespace, name = key = _key(request)
        bucket = self._backend.state.table(Bucket).get(key)
        if bucket is None:
            raise bucket_not_found(namespace, name)
        return bucket_pb2.GetBucketResponse(bucket=_to_proto(bucket))

    async def ListBuckets(self, request: Any, context: Any) -> Any:
        snapshot, options = self._backend.store.snapshot, request.options
        page = listing.page(
            _BUCKETS,
            snapshot.state,
            index=snapshot.index,
            query=listing.query(current(), options),
            page_size=options.page_size,
            page_token=options.page_token,
            render=_to_proto,
        )
        return bucket_pb2.ListBucketsResponse(
            buckets=page.items, next_page_token=page.next_page_token, revision=page.revision
        )

    async def WatchBuckets(self, request: Any, context: Any) -> AsyncIterator[Any]:
        query = listing.query(current(), request.options)
        async for event in watching.watch(self._backend.store, _BUCKETS, query, from_revision=request.from_revision):
            response = bucket_pb2.WatchBucketsResponse(revision=event.revision)
            if isinstance(event, watching.Present):
                response.bucket.CopyFrom(_to_proto(event.item))
            elif isinstance(event, watching.Gone):
                response.deleted_namespace, response.deleted_name = event.key[0], event.key[1]
            else:
                response.synced = True
            yield response

    async def DeleteBucket(self, request: Any, context: Any) -> Any:
        # The apply function decides whether the bucket exists, so a retry gets the result of the first attempt.
        await self._backend.write(DeleteBucket(*_key(request)))
        return bucket_pb2.DeleteBucketResponse()


def _key(request: Any) -> tuple[str, str]:
    namespace = namespace_or_default(request.namespace)
    refuse_violations((*validate_name(namespace, "namespace"), *validate_bucket_name(request.name, "name")))
    return namespace, request.name


def _to_proto(bucket: Bucket) -> Any:
    return to_proto(bucket, bucket_pb2.Bucket)


SERVICERS: Final = (
    Servicer(
        bucket_pb2.DESCRIPTOR.services_by_name["BucketService"],
        Buckets,
        (
            Method("PutBucket", operate(in_metadata), WRITE, "PUT /v1/buckets/{name}"),
            Method("GetBucket", view(in_namespace), READ, "GET /v1/buckets/{name}"),
            Method("ListBuckets", view_visible(in_options), READ, "GET /v1/buckets"),
            Method("WatchBuckets", view_visible(in_options), READ, "GET /v1/buckets:watch"),
            Method("DeleteBucket", operate(in_namespace), WRITE, "DELETE /v1/buckets/{name}"),
        ),
    ),
    key_api.SERVICER,
    gateway_api.SERVICER,
)
