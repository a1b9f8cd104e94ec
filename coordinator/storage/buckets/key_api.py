"""Serves the RPCs of BucketService for S3 access keys and endpoints."""

from typing import Final

from cloudless.api.v1 import bucket_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.rpc.access import in_namespace, namespace_or_default, operate, view
from cloudless.coordinator.rpc.backend import Backend, refuse_violations
from cloudless.coordinator.rpc.call import current, note_for_audit
from cloudless.coordinator.rpc.method import READ, WRITE, Audit, Method, Servicer
from cloudless.coordinator.storage.buckets import grants, keys, sealing
from cloudless.coordinator.storage.core.storage_nodes import STARTING, holders, s3_endpoints
from cloudless.core.model import Role
from cloudless.core.rules.validation import validate_name
from cloudless.errors import Conflict, InvalidArgument, PermissionDenied
from cloudless.resources.bucket.model import Bucket, BucketKey
from cloudless.resources.bucket.rules import validate_bucket_name


class BucketKeys:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._envelope = Envelope.of(backend.keyring)

    async def IssueBucketKey(self, request: pb.IssueBucketKeyRequest, context: object) -> pb.IssueBucketKeyResponse:
        """Returns the caller's matching access key with its secret, and creates one only if there is none."""
        backend, wanted, created = self._backend, _wanted(request), False
        await backend.store.read_barrier()  # a stale read could return a revoked key
        if keys.find_like(backend.state, wanted) is None:
            _note(wanted)
            result = await sealing.write_sealed(backend, lambda now: sealing.add_key(now, self._envelope, wanted))
            created = result.changed == "created"
        key = keys.find_like(backend.state, wanted)
        if key is None:
            raise Conflict("the access key was revoked meanwhile", reason="AccessKeyRevoked", remedy="try again")
        _note(key)
        secret = sealing.stored_secret(backend.state, self._envelope, key.id)
        return pb.IssueBucketKeyResponse(key=to_proto(key, pb.BucketKey), secret_access_key=secret, created=created)

    async def ListBucketKeys(self, request: pb.ListBucketKeysRequest, context: object) -> pb.ListBucketKeysResponse:
        """Lists the namespace's keys that cover the bucket, or all of them, and marks the inactive ones."""
        state, now_ms = self._backend.state, self._backend.clock.now_ms()
        namespace, bucket = namespace_or_default(request.namespace), request.bucket
        if bucket and (namespace, bucket) not in state.table(Bucket):
            raise keys.bucket_not_found(namespace[:80], bucket[:80])
        found = [
            key
            for key in state.table(BucketKey).values()
            if key.namespace == namespace and (not bucket or key.bucket in ("", bucket))
        ]
        found.sort(key=lambda key: key.revision)
        return pb.ListBucketKeysResponse(
            keys=[to_proto(key, pb.BucketKey) for key in found],
            inactive_ids=[key.id for key in found if not keys.works(state, key, now_ms)],
        )

    async def RevokeBucketKey(self, request: pb.RevokeBucketKeyRequest, context: object) -> pb.RevokeBucketKeyResponse:
        """Deletes an access key that the caller owns, or any in a namespace of which the caller is admin."""
        backend, caller, namespace = self._backend, current().caller, namespace_or_default(request.namespace)
        await backend.store.read_barrier()
        key = keys.find(backend.state, request.id)
        if not backend.remembers():
            # An unknown id stays out of both logs: it may be a secret that was given in its place.
            if key is None or key.namespace != namespace:
                note_for_audit(resource="accesskey")
                raise keys.key_not_found(namespace[:80])
            _note(key)
            if key.owner != caller.actor and not caller.may(Role.ADMIN, namespace):
                raise PermissionDenied(
                    f"the key belongs to {key.owner}; revoking it needs role admin in namespace {namespace}",
                    reason="Forbidden",
                )
        await backend.write(keys.RemoveBucketKey(namespace, key.id if key else ""))
        return pb.RevokeBucketKeyResponse()

    async def ListS3Endpoints(self, request: pb.ListS3EndpointsRequest, context: object) -> pb.ListS3EndpointsResponse:
        """Returns the S3 endpoints, the gateway nodes, and whether a holder is still starting."""
        state = self._backend.state
        return pb.ListS3EndpointsResponse(
            endpoints=s3_endpoints(state),
            nodes=sorted(node.id for node in state.nodes.values() if grants.is_gateway(node)),
            starting=any(holder.refusing == STARTING for holder in holders(state).values()),
        )


def _note(key: BucketKey) -> None:
    """Notes the access key and its scope in the call's audit record."""
    access = "read-only" if key.read_only else "read-write"
    note_for_audit(resource=f"accesskey/{key.id}", detail=f"bucket={key.bucket or '*'} {access}")


def _wanted(request: pb.IssueBucketKeyRequest) -> BucketKey:
    """Validates the request, and returns the key that it asks for, with a new id."""
    caller, namespace, name = current().caller, namespace_or_default(request.namespace), request.name or "default"
    if caller.actor.startswith("serviceaccount/"):
        raise PermissionDenied(
            "a service account cannot have an access key",
            reason="Forbidden",
            remedy="name the bucket in the workload's spec.bucket, which gives each replica a key",
        )
    if bool(request.bucket) == request.all_buckets:
        raise InvalidArgument("set either bucket or all_buckets", reason="FieldRequired")
    refuse_violations((*validate_name(namespace, "namespace"), *validate_name(name, "name")))
    if request.bucket:
        refuse_violations(validate_bucket_name(request.bucket, "bucket"))
    return BucketKey(
        sealing.new_key_id(), namespace, request.bucket, request.read_only, name, caller.actor, caller.token_id
    )


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["BucketService"],
    BucketKeys,
    (
        Method("IssueBucketKey", operate(in_namespace), WRITE, "POST /v1/bucket-keys", audit=Audit.SECRET),
        Method("ListBucketKeys", view(in_namespace), READ, "GET /v1/bucket-keys"),
        Method("RevokeBucketKey", operate(in_namespace), WRITE, "DELETE /v1/bucket-keys/{id}"),
        Method("ListS3Endpoints", view(in_namespace), READ, "GET /v1/s3-endpoints"),
    ),
)
