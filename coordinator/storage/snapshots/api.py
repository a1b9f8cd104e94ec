"""Serves BucketSnapshotService."""

import asyncio
import secrets
from typing import Final

from cloudless.api.v1 import bucket_pb2
from cloudless.api.v1 import bucket_snapshot_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.access.secrets import destinations
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import AGENT, in_namespace, namespace_or_default, operate
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import current, note_for_audit
from cloudless.coordinator.rpc.method import WRITE, Audit, Method, Servicer
from cloudless.coordinator.storage.buckets import grants, sealing
from cloudless.coordinator.storage.buckets.keys import bucket_not_found
from cloudless.coordinator.storage.buckets.snapshot_policy import with_policy
from cloudless.coordinator.storage.buckets.state import bucket_named
from cloudless.coordinator.storage.objects.expiry_rules import clock_doubt
from cloudless.coordinator.storage.snapshots import rules
from cloudless.core.replacing import replace
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.resources.bucket.model import Bucket
from cloudless.resources.volume.policy import KEEP


class BucketSnapshots:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._envelope = Envelope.of(backend.keyring)

    async def RequestBucketSnapshot(
        self, request: pb.RequestBucketSnapshotRequest, context: object
    ) -> pb.RequestBucketSnapshotResponse:
        """Marks a snapshot of the bucket as requested, without waiting for it; raises if none can be taken."""
        namespace, name = namespace_or_default(request.namespace), request.name[:80]

        def prepare(state: State) -> Command:
            """Returns the command that requests a snapshot of the bucket. Raises if none can be taken."""
            if (bucket := state.table(Bucket).get((namespace, name))) is None:
                raise bucket_not_found(namespace, name)
            if (bucket := with_policy(state, bucket)).spec.snapshots is None:
                remedy = "run `cloudlessctl backup target --cover all`, or set spec.snapshots"
                raise FailedPrecondition(f"bucket {name} has no destination", reason="NoDestination", remedy=remedy)
            if why := grants.snapshot_obstacle(state, bucket):
                raise FailedPrecondition(why, reason="NoGateway" if grants.unserved(state, bucket) else "BucketInUse")
            return rules.record(bucket, replace(bucket.current_snapshots(), requested=True))

        await self._backend.store.read_barrier()
        await self._backend.write_prepared(prepare)
        return pb.RequestBucketSnapshotResponse()

    async def BeginBucketSnapshot(
        self, request: pb.BeginBucketSnapshotRequest, context: object
    ) -> pb.BeginBucketSnapshotResponse:
        """Records the start of a due snapshot on the calling node, and returns its repository and retention."""
        backend, node_id = self._backend, current().caller.name
        await backend.store.read_barrier()
        state, index, now_ms = backend.state, backend.store.snapshot.index, backend.store.now_ms()
        bucket = bucket_named(state, request.bucket)
        bucket = bucket and with_policy(state, bucket)
        if bucket is None or not rules.is_due(state, bucket, node_id, now_ms=now_ms):
            raise rules.not_assigned(request.bucket)
        namespace, policy = bucket.metadata.namespace, bucket.spec.snapshots
        assert policy is not None
        assert policy.destination is not None
        note_for_audit(namespace=namespace, resource=f"bucket/{request.bucket}")
        new = secrets.token_hex(16)
        suffix = f"#{new}"  # a retry begins another snapshot, because the first one's keys never arrived
        try:
            values = destinations.credentials(state, self._envelope, namespace, policy.destination, now_ms=now_ms)
            fingerprint = sealing.fingerprint(state, self._envelope, bucket, values["PASSWORD"])
        except CloudlessError as error:
            last = replace(bucket.current_snapshots(), requested=False, started_at_ms=now_ms)
            await backend.write(rules.record(bucket, rules.failed(last, "", str(error), now_ms=now_ms)), suffix=suffix)
            raise
        begun = rules.begun(bucket, node_id, index=index, now_ms=now_ms, fingerprint=fingerprint, new_repository=new)
        await backend.write(rules.record(bucket, begun), suffix=suffix)
        expires = policy.keep_for_ms and not clock_doubt(now_ms, backend.store.clock_stability, state.nodes.values())
        return pb.BeginBucketSnapshotResponse(
            snapshots=to_proto(begun, bucket_pb2.BucketSnapshots),
            repository=await asyncio.to_thread(destinations.opened, policy.destination, begun.repository, values),
            fabric=backend.trust_domain,
            keep=policy.keep or KEEP,
            expire_before_ms=max(0, now_ms - policy.keep_for_ms) if expires else 0,
        )

    async def ReportBucketSnapshot(
        self, request: pb.ReportBucketSnapshotRequest, context: object
    ) -> pb.ReportBucketSnapshotResponse:
        backend, node_id = self._backend, current().caller.name

        def prepare(state: State) -> Command:
            """Returns the command that records the node's report."""
            if (bucket := bucket_named(state, request.bucket)) is None:
                raise rules.not_assigned(request.bucket)
            bucket = with_policy(state, bucket)
            return rules.record(bucket, rules.reported(bucket, node_id, request, now_ms=backend.store.now_ms()))

        await backend.store.read_barrier()
        await backend.write_prepared(prepare)
        return pb.ReportBucketSnapshotResponse()


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["BucketSnapshotService"],
        BucketSnapshots,
        (
            Method("RequestBucketSnapshot", operate(in_namespace), WRITE, "POST /v1/buckets/{name}:snapshot"),
            Method("BeginBucketSnapshot", AGENT, WRITE, None, audit=Audit.SECRET),
            Method("ReportBucketSnapshot", AGENT, WRITE, None, audit=Audit.DENIALS),
        ),
    ),
)
