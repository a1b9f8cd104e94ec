"""Serves BucketService."""

from collections.abc import Callable
from functools import partial
from typing import Final

from google.protobuf.message import Message

from cloudless.api.v1 import bucket_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.rpc.access import Named, namespace_or_default
from cloudless.coordinator.rpc.backend import Backend, refuse_violations
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.kind import KindHandlers, PutRequest
from cloudless.coordinator.rpc.request_reading import expected_revision
from cloudless.coordinator.storage.buckets import gateway_api, grants, key_api, sealing
from cloudless.coordinator.storage.buckets.keys import bucket_not_found
from cloudless.coordinator.storage.buckets.snapshot_policy import with_policy
from cloudless.coordinator.storage.buckets.state import TABLE, DeleteBucket
from cloudless.coordinator.storage.core.object_store import usage_of
from cloudless.coordinator.storage.core.storage_nodes import holders
from cloudless.core.model import Role
from cloudless.core.replacing import replace
from cloudless.core.rules.validation import validate_name
from cloudless.core.spec import Metadata
from cloudless.errors import NotFound
from cloudless.resources.bucket.model import Bucket, BucketSpec, BucketStatus, is_internal
from cloudless.resources.bucket.rules import validate_bucket, validate_bucket_name
from cloudless.resources.bucket.snapshots import BucketSnapshots


class Buckets(KindHandlers[Bucket, BucketSpec]):
    service = bucket_pb2.DESCRIPTOR.services_by_name["BucketService"]
    table = TABLE
    spec_type = BucketSpec
    validate = staticmethod(validate_bucket)

    def __init__(self, backend: Backend) -> None:
        super().__init__(backend)
        self._envelope = Envelope.of(backend.keyring)

    async def write(self, request: PutRequest, metadata: Metadata, spec: BucketSpec) -> tuple[ApplyResult, State]:
        """Creates or updates the bucket with a sealed data key, or dry-runs that."""
        expected = expected_revision(request)
        put = partial(
            sealing.put_bucket, envelope=self._envelope, metadata=metadata, spec=spec, expected_revision=expected
        )
        if request.dry_run:
            return self._backend.dry_run(put(self._backend.state))
        return await sealing.write_sealed(self._backend, put), self._backend.state

    def deletion(self, request: bucket_pb2.DeleteBucketRequest) -> DeleteBucket:  # type: ignore[override]
        """Returns the command that deletes the bucket; only an admin may name an internal one."""
        namespace, name = namespace_or_default(request.namespace), request.name
        # After the master key was lost, no node can empty an internal bucket, and its key would block a migration.
        if not (is_internal(name) and request.destroy_objects and current().caller.may(Role.ADMIN, "*")):
            namespace, name = self.key(request)
        return DeleteBucket(namespace, name, destroy_objects=request.destroy_objects)

    def key(self, request: Named) -> Key:
        """Returns the request's namespace and bucket name, and raises if either is invalid."""
        namespace = namespace_or_default(request.namespace)
        refuse_violations((*validate_name(namespace, "namespace"), *validate_bucket_name(request.name, "name")))
        return namespace, request.name

    def not_found(self, namespace: str, name: str) -> NotFound:
        return bucket_not_found(namespace, name)

    def is_listed(self, name: str) -> bool:
        return not is_internal(name)

    def renderer(self, state: State) -> Callable[[Bucket], Message]:
        """Returns a function that converts a bucket to its message, with usage and snapshot status."""
        nodes = sum(not holder.gone and not holder.draining for holder in holders(state).values())

        def render(bucket: Bucket) -> Message:
            """Returns the bucket's message with its usage and the status of its snapshots."""
            usage = usage_of(state, bucket)
            status = BucketStatus(usage.objects, usage.versions, usage.uploads, usage.size_bytes, nodes)
            return to_proto(replace(bucket, status=status, snapshots=_snapshots(state, bucket)), bucket_pb2.Bucket)

        return render


def _snapshots(state: State, bucket: Bucket) -> BucketSnapshots | None:
    """Returns the status of the bucket's snapshots with any obstacle as its message; None if it has no policy."""
    if (bucket := with_policy(state, bucket)).spec.snapshots is None:
        return None
    known = bucket.current_snapshots()
    return replace(known, message=grants.snapshot_obstacle(state, bucket) or known.message)


SERVICERS: Final = (Buckets.servicer(), key_api.SERVICER, gateway_api.SERVICER)
