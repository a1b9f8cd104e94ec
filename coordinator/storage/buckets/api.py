"""BucketService."""
# ruff: noqa: N802

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from functools import partial
from typing import Any, Final

from cloudless.api.v1 import bucket_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core.state import State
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
from cloudless.coordinator.rpc.request_reading import read_manifest
from cloudless.coordinator.storage.buckets import gateway_api, key_api, sealing
from cloudless.coordinator.storage.buckets.keys import bucket_not_found
from cloudless.coordinator.storage.buckets.state import TABLE, DeleteBucket
from cloudless.coordinator.storage.core.object_store import usage_of
from cloudless.coordinator.storage.core.storage_nodes import holders
from cloudless.core.model import Role
from cloudless.core.replacing import replace
from cloudless.core.rules.validation import validate_name
from cloudless.resources.bucket.model import Bucket, BucketSpec, BucketStatus, is_internal
from cloudless.resources.bucket.rules import validate_bucket, validate_bucket_name

_BUCKETS: Final = Collection.of(TABLE)


class Buckets:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._envelope = Envelope.of(backend.keyring)

    async def PutBucket(self, request: Any, context: Any) -> Any:
        metadata, spec = await read_manifest(request, BucketSpec, validate_bucket)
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
        return bucket_pb2.PutBucketResponse(bucket=_renderer(state)(bucket), changed=result.changed)

    async def GetBucket(self, request: Any, context: Any) -> Any:
        namespace, name = key = _key(request)
        bucket = self._backend.state.table(Bucket).get(key)
        if bucket is None:
            raise bucket_not_found(namespace, name)
        return bucket_pb2.GetBucketResponse(bucket=_renderer(self._backend.state)(bucket))

    async def ListBuckets(self, request: Any, context: Any) -> Any:
        snapshot, options = self._backend.store.snapshot, request.options
        page = listing.page(
            _BUCKETS,
            snapshot.state,
            index=snapshot.index,
            query=listing.query(current(), options, where=_is_shown),
            page_size=options.page_size,
            page_token=options.page_token,
            render=_renderer(snapshot.state),
        )
        return bucket_pb2.ListBucketsResponse(
            buckets=page.items, next_page_token=page.next_page_token, revision=page.revision
        )

    async def WatchBuckets(self, request: Any, context: Any) -> AsyncIterator[Any]:
        query = listing.query(current(), request.options, where=_is_shown)
        async for event in watching.watch(self._backend.store, _BUCKETS, query, from_revision=request.from_revision):
            response = bucket_pb2.WatchBucketsResponse(revision=event.revision)
            if isinstance(event, watching.Present):
                response.bucket.CopyFrom(_renderer(self._backend.state)(event.item))
            elif isinstance(event, watching.Gone):
                if is_internal(event.key[1]):
                    continue
                response.deleted_namespace, response.deleted_name = event.key[0], event.key[1]
            else:
                response.synced = True
            yield response

    async def DeleteBucket(self, request: Any, context: Any) -> Any:
        namespace, name = namespace_or_default(request.namespace), request.name
        # After the master key was lost, no node can empty an internal bucket, and its key would block a migration.
        if not (is_internal(name) and request.destroy_objects and current().caller.may(Role.ADMIN, "*")):
            namespace, name = _key(request)
        # The apply function decides whether the bucket exists, so a retry gets the result of the first attempt.
        await self._backend.write(DeleteBucket(namespace, name, destroy_objects=request.destroy_objects))
        return bucket_pb2.DeleteBucketResponse()


def _key(request: Any) -> tuple[str, str]:
    namespace = namespace_or_default(request.namespace)
    refuse_violations((*validate_name(namespace, "namespace"), *validate_bucket_name(request.name, "name")))
    return namespace, request.name


def _is_shown(bucket: Bucket) -> bool:
    return not is_internal(bucket.metadata.name)


def _renderer(state: State) -> Callable[[Bucket], Any]:
    nodes = sum(not holder.gone and not holder.draining for holder in holders(state).values())

    def render(bucket: Bucket) -> Any:
        usage = usage_of(state, bucket)
        status = BucketStatus(usage.objects, usage.versions, usage.uploads, usage.size_bytes, nodes)
        return to_proto(replace(bucket, status=status), bucket_pb2.Bucket)

    return render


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
