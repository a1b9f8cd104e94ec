"""Serves LogService."""

import weakref
from collections.abc import AsyncIterator
from contextlib import aclosing
from typing import Final, NamedTuple

from cloudless.api.v1 import replica_log_pb2 as pb
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc import access
from cloudless.coordinator.rpc.backend import Backend, BaseHandlers
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, WRITE, Audit, Method, Servicer
from cloudless.coordinator.sessions.hub import SessionHub
from cloudless.coordinator.storage.buckets import sealing
from cloudless.coordinator.storage.buckets.state import bucket_named
from cloudless.coordinator.storage.core import log_archive
from cloudless.coordinator.storage.core.log_archive import BUCKET, LABEL, NAMESPACE
from cloudless.coordinator.storage.core.object_store import usage_of
from cloudless.coordinator.storage.core.storage_nodes import holders
from cloudless.coordinator.storage.logs import intake
from cloudless.coordinator.storage.logs.archive import Archive
from cloudless.coordinator.storage.logs.query import Query
from cloudless.coordinator.storage.logs.relay import ChunkRelay
from cloudless.coordinator.storage.logs.selection import selection_of
from cloudless.core.model import Role
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.errors import AlreadyExists, FailedPrecondition, InvalidArgument
from cloudless.resources.bucket.model import Bucket, BucketSpec, ExpiryRule

_HOUR_MS: Final = 3_600_000
RETENTION_MS: Final = 7 * 24 * _HOUR_MS
RETENTION_MS_MAX: Final = 3650 * 24 * _HOUR_MS
QUOTA_BYTES_MIN: Final = 16 * 2**20
APPEND_BYTES_MAX: Final = 2 * 2**20
APPEND_LINES_MAX: Final = 40_000


class Parts(NamedTuple):
    archive: Archive
    intake: intake.Intake


_PARTS: Final[weakref.WeakKeyDictionary[SessionHub, Parts]] = weakref.WeakKeyDictionary()


def parts_of(backend: Backend) -> Parts:
    """Returns this coordinator's archive and intake, created on first use. The intake's `run` must be running."""
    if backend.hub not in _PARTS:
        envelope = Envelope.of(backend.keyring)
        relay = ChunkRelay(backend.store, weakref.proxy(backend.hub))
        archive = Archive(backend.store, relay, lambda state: sealing.data_key(state, envelope, NAMESPACE, BUCKET))
        _PARTS[backend.hub] = Parts(archive, intake.Intake(archive))
    return _PARTS[backend.hub]


class Logs(BaseHandlers):
    async def ReadLogs(self, request: pb.ReadLogsRequest, context: object) -> AsyncIterator[pb.ReadLogsResponse]:
        backend = self._backend
        selection = selection_of(backend.state, access.namespace_or_default(request.namespace), request)
        query = Query(backend.store, parts_of(backend).archive, backend.hub.open_channel, selection)
        tail_lines = request.tail_lines if request.HasField("tail_lines") else None
        async with aclosing(query.run(tail_lines=tail_lines, follow=request.follow)) as responses:
            async for response in responses:
                yield response

    async def GetLogArchive(self, request: pb.GetLogArchiveRequest, context: object) -> pb.GetLogArchiveResponse:
        return pb.GetLogArchiveResponse(archive=_described(self._backend))

    async def SetLogArchive(self, request: pb.SetLogArchiveRequest, context: object) -> pb.SetLogArchiveResponse:
        """Validates retention and quota, and writes the archive's bucket with them, enabled or disabled."""
        backend = self._backend
        if request.retention_ms and not _HOUR_MS <= request.retention_ms <= RETENTION_MS_MAX:
            raise InvalidArgument("the retention must be from 1h to 3650d", reason="BadLogArchive")
        if request.quota_bytes and request.quota_bytes < QUOTA_BYTES_MIN:
            raise InvalidArgument("the quota must be at least 16Mi", reason="BadLogArchive")
        await backend.store.read_barrier()
        if request.enabled or log_archive.archive_bucket(backend.state) is not None:
            await sealing.write_sealed(backend, lambda state: self._put(state, request))
        return pb.SetLogArchiveResponse(archive=_described(backend))

    def _put(self, state: State, request: pb.SetLogArchiveRequest) -> Command:
        """Builds the command that creates or updates the archive's bucket with the requested settings."""
        bucket = log_archive.archive_bucket(state)
        if bucket is None and (other := bucket_named(state, BUCKET)) is not None:
            raise AlreadyExists(
                f"the log archive needs the bucket name {BUCKET}, which namespace {other.metadata.namespace} uses",
                reason="BucketAlreadyExists",
                remedy="move its objects to another bucket, and delete it",
            )
        first = BucketSpec(quota_bytes=intake.QUOTA_BYTES, expiry=(ExpiryRule("retention", after_ms=RETENTION_MS),))
        bucket = bucket or Bucket(Metadata(BUCKET, NAMESPACE), first)
        spec = replace(bucket.spec, quota_bytes=request.quota_bytes or bucket.spec.quota_bytes)
        if request.retention_ms:
            partial_rules = (rule for rule in spec.expiry if rule.prefix or rule.tags)
            spec = replace(spec, expiry=(ExpiryRule("retention", after_ms=request.retention_ms), *partial_rules))
        labels = {**bucket.metadata.labels, LABEL: "enabled" if request.enabled else "disabled"}
        metadata = replace(bucket.metadata, labels=labels)
        return sealing.put_bucket(state, Envelope.of(self._backend.keyring), metadata, spec, bucket.revision)

    async def AppendLogs(self, request: pb.AppendLogsRequest, context: object) -> pb.AppendLogsResponse:
        """Appends the blocks that are accepted from the calling node to the archive, which must be enabled."""
        backend = self._backend
        size_bytes, count = (
            sum(len(block.data) for block in request.blocks),
            sum(block.data.count(b"\n") for block in request.blocks),
        )
        if max(count, len(request.blocks)) > APPEND_LINES_MAX or size_bytes > APPEND_BYTES_MAX:
            raise InvalidArgument(f"a call may have {APPEND_LINES_MAX} lines in 2 MiB", reason="TooManyLines")
        if not log_archive.is_archiving(backend.state):
            raise FailedPrecondition("the log archive is disabled", reason="NoLogArchive")
        blocks = intake.accepted(backend.state, current().caller.name, request.blocks)
        await parts_of(backend).intake.append(list(blocks))
        return pb.AppendLogsResponse()


def _described(backend: Backend) -> pb.LogArchive:
    """Returns the archive's settings, and its usage if the caller may view its namespace."""
    state = backend.state
    if (bucket := log_archive.archive_bucket(state)) is None:
        return pb.LogArchive()
    enabled, retention_ms = log_archive.is_archiving(state), log_archive.retention_ms(bucket)
    archive = pb.LogArchive(enabled=enabled, retention_ms=retention_ms, namespace=NAMESPACE, bucket=BUCKET)
    archive.holders = sum(not holder.gone for holder in holders(state).values())
    if current().caller.may(Role.VIEWER, NAMESPACE):
        usage = usage_of(state, bucket)
        archive.quota_bytes, archive.size_bytes = bucket.spec.quota_bytes, usage.size_bytes
        archive.objects, archive.failure = usage.objects, parts_of(backend).intake.failure()
    return archive


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["LogService"],
        Logs,
        (
            # Output may reveal secrets, so viewers have no access.
            Method("ReadLogs", access.operate(access.in_namespace), READ, "GET /v1/logs"),
            Method("GetLogArchive", access.ANY_USER, READ, "GET /v1/log-archive"),
            Method("SetLogArchive", access.CLUSTER_ADMIN, WRITE, "PUT /v1/log-archive"),
            # Lines are data traffic, which would drown the audit log.
            Method("AppendLogs", access.AGENT, WRITE, None, audit=Audit.DENIALS),
        ),
    ),
)
