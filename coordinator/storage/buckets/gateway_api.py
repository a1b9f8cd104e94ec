"""Serves S3GatewayService, which gives access keys and buckets to the nodes that serve them."""

from typing import Final

from cloudless.api.v1 import bucket_pb2
from cloudless.api.v1 import s3_gateway_pb2 as pb
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import AGENT
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import current, note_for_audit
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.coordinator.storage.buckets import grants, sealing
from cloudless.coordinator.storage.buckets.grants import Grant
from cloudless.coordinator.storage.buckets.state import (
    CONFIGURABLE,
    PERMISSIONS,
    ConfigureBucket,
    DeleteBucket,
    bucket_named,
)
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.errors import Conflict, InvalidArgument, NotFound
from cloudless.resources.bucket import policy, public
from cloudless.resources.bucket.model import POLICY, Bucket, BucketPermissions, BucketSpec
from cloudless.resources.bucket.rules import validate_bucket_name, validate_bucket_spec

_INVALID: Final = {"versioning": "MalformedXML", "cors": "InvalidRequest", "tags": "InvalidTag"}  # S3's codes


class S3Gateway:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._envelope = Envelope.of(backend.keyring)

    async def ResolveAccessKey(
        self, request: pb.ResolveAccessKeyRequest, context: object
    ) -> pb.ResolveAccessKeyResponse:
        """Returns an access key's secret and scope to a gateway, after a read barrier."""
        await self._backend.store.read_barrier()  # a node must not get a revoked key by asking for a stale read
        state, grant = self._backend.state, self._grant(request.access_key_id)
        if grant.derived_for:
            secret = sealing.derived_secret(state, self._envelope, grant)
        else:
            secret = sealing.stored_secret(state, self._envelope, request.access_key_id)
        # Gateways cache this, and the rights of an internal key change with the node's tasks. Each write is checked.
        read_only = grant.read_only and not request.access_key_id.startswith(grants.INTERNAL_KEY_PREFIX)
        return pb.ResolveAccessKeyResponse(
            secret_access_key=secret, namespace=grant.namespace, bucket=grant.bucket, read_only=read_only
        )

    async def OpenBucket(self, request: pb.OpenBucketRequest, context: object) -> pb.OpenBucketResponse:
        """Authorizes read access after a read barrier, and returns the bucket with its plain data key."""
        await self._backend.store.read_barrier()
        bucket = self._authorize(request.access, write=False)
        key = sealing.data_key(self._backend.state, self._envelope, bucket.metadata.namespace, bucket.metadata.name)
        return pb.OpenBucketResponse(bucket=to_proto(bucket, bucket_pb2.Bucket), data_key=key)

    async def ListS3Buckets(self, request: pb.ListS3BucketsRequest, context: object) -> pb.ListS3BucketsResponse:
        """Returns the name, creation time and uid of each bucket that the access key covers."""
        await self._backend.store.read_barrier()
        grant, answer = self._grant(request.access_key_id), pb.ListS3BucketsResponse()
        covered = filter(grant.covers, self._backend.state.table(Bucket).values())
        for name, created_at_ms, uid in sorted(
            (bucket.metadata.name, bucket.created_at_ms, bucket.uid) for bucket in covered
        ):
            # Without specs and labels, which would not fit into one response.
            metadata = {"name": name, "namespace": grant.namespace}
            answer.buckets.add(metadata=metadata, created_at_ms=created_at_ms, uid=uid)
        return answer

    async def CreateS3Bucket(self, request: pb.CreateS3BucketRequest, context: object) -> pb.CreateS3BucketResponse:
        """Creates the bucket in the key's namespace, or reports that a bucket that the key covers exists."""
        backend, name = self._backend, request.access.bucket
        grant = await self._grant_for_change(request.access)
        for violation in validate_bucket_name(name, "name"):
            raise InvalidArgument(violation.message, reason="InvalidBucketName", remedy=violation.remedy)
        existing = bucket_named(backend.state, name)
        if existing is not None and grant.covers(existing):
            return pb.CreateS3BucketResponse(existed=True)
        _refuse_limited(grant, "create")
        if not grants.reaches(backend.state, current().caller.name, grant.namespace, name):
            raise grants.denied(f"this endpoint does not serve bucket {name}")
        spec = BucketSpec(public_access=POLICY if request.public_read else "")

        def put(state: State) -> Command:
            return sealing.put_bucket(state, self._envelope, Metadata(name, grant.namespace), spec, 0)

        try:
            await sealing.write_sealed(backend, put)
        except Conflict:
            if (grant.namespace, name) not in backend.state.table(Bucket):
                raise
            return pb.CreateS3BucketResponse(existed=True)
        return pb.CreateS3BucketResponse()

    async def ConfigureS3Bucket(
        self, request: pb.ConfigureS3BucketRequest, context: object
    ) -> pb.ConfigureS3BucketResponse:
        await self._grant_for_change(request.access)
        await self._write(_configuration(self._authorize(request.access, write=True), request))
        return pb.ConfigureS3BucketResponse()

    async def DeleteS3Bucket(self, request: pb.DeleteS3BucketRequest, context: object) -> pb.DeleteS3BucketResponse:
        grant, uid = await self._grant_for_change(request.access), -1  # no bucket has this uid
        if not self._backend.remembers():  # a repeat gets the first result
            uid = self._authorize(request.access, write=True).uid
        _refuse_limited(grant, "delete")
        await self._write(DeleteBucket(grant.namespace, request.access.bucket[:80], uid))
        return pb.DeleteS3BucketResponse()

    async def GetCorsRules(self, request: pb.GetCorsRulesRequest, context: object) -> pb.GetCorsRulesResponse:
        """Returns the bucket's CORS rules, or none if it is missing or the calling node does not serve it."""
        state, node_id = self._backend.state, current().caller.name
        bucket = bucket_named(state, request.bucket)
        rules = bucket.spec.cors if bucket is not None and grants.answers_for(state, node_id, bucket) else ()
        return pb.GetCorsRulesResponse(rules=[to_proto(rule, bucket_pb2.CorsRule) for rule in rules])

    def _grant(self, access_key_id: str) -> Grant:
        """Returns what the access key grants through the calling node."""
        backend = self._backend
        return grants.grant_of(backend.state, current().caller.name, access_key_id, now_ms=backend.clock.now_ms())

    def _authorize(self, access: pb.BucketAccess, *, write: bool) -> Bucket:
        """Returns the bucket if the calling node may read or write it with this access, or raises."""
        state, now_ms = self._backend.state, self._backend.clock.now_ms()
        return grants.authorize(state, current().caller.name, access, write=write, now_ms=now_ms)

    async def _grant_for_change(self, access: pb.BucketAccess) -> Grant:
        """Returns the key's grant after a read barrier, refusing internal keys, and notes it for audit."""
        await self._backend.store.read_barrier()
        grant = self._grant(access.access_key_id)
        if access.access_key_id.startswith(grants.INTERNAL_KEY_PREFIX):
            raise grants.denied("an internal bucket cannot be changed")
        name = "(invalid)" if any(validate_bucket_name(access.bucket, "")) else access.bucket
        detail = f"with key {access.access_key_id} of {grant.owner}"
        note_for_audit(namespace=grant.namespace, resource=f"bucket/{name}", detail=detail)
        return grant

    async def _write(self, command: ConfigureBucket | DeleteBucket) -> None:
        """Commits the command, and converts NotFound to S3's NoSuchBucket."""
        try:
            await self._backend.write(command)
        except NotFound:
            raise grants.no_such_bucket(command.name) from None


def _configuration(bucket: Bucket, request: pb.ConfigureS3BucketRequest) -> ConfigureBucket:
    """Validates an S3 client's change to one field of a bucket, and returns the command for it."""
    name, field = bucket.metadata.name, request.field
    command = ConfigureBucket(bucket.metadata.namespace, name, bucket.uid, field)
    if field in PERMISSIONS:
        permissions = BucketPermissions(**{field: getattr(request.permissions, field)})
        if permissions.policy:
            policy.parse(permissions.policy, name)
        if permissions != BucketPermissions() and not public.is_open(bucket.spec.public_access):
            raise public.blocked(name)
        return replace(command, permissions=permissions)
    if field == "website":
        command = replace(command, permissions=BucketPermissions())
    elif field not in CONFIGURABLE:
        raise InvalidArgument(f"an S3 client cannot set {field[:40]!r}", reason="InvalidArgument")
    change = {field: getattr(from_proto(request.spec, BucketSpec), field)}
    for violation in validate_bucket_spec(replace(bucket.spec, **change)):
        raise InvalidArgument(str(violation), reason=_INVALID.get(field, "InvalidArgument"))
    return replace(command, spec=BucketSpec(**change))


def _refuse_limited(grant: Grant, verb: str) -> None:
    """Raises PermissionDenied if the grant is read-only or limited to one bucket."""
    if grant.bucket or grant.read_only:
        raise grants.denied(f"only a key from `cloudlessctl bucket credentials --all-buckets` can {verb} buckets")


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["S3GatewayService"],
    S3Gateway,
    (
        Method("ResolveAccessKey", AGENT, READ, None, own_barrier=True),
        Method("OpenBucket", AGENT, READ, None, own_barrier=True),
        Method("ListS3Buckets", AGENT, READ, None, own_barrier=True),
        Method("CreateS3Bucket", AGENT, WRITE, None),
        Method("ConfigureS3Bucket", AGENT, WRITE, None),
        Method("DeleteS3Bucket", AGENT, WRITE, None),
        Method("GetCorsRules", AGENT, READ, None),
    ),
)
