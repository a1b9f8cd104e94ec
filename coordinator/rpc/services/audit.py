"""Implements AuditService, which lists and exports the audit log."""

from collections.abc import AsyncIterator, Iterable
from typing import Any, Final

import structlog

from cloudless.api.v1 import audit_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.access.audit import queries
from cloudless.coordinator.access.core.audit import RECORDS, ResetAudit
from cloudless.coordinator.access.core.rbac import EVERYWHERE
from cloudless.coordinator.rpc.access import (
    CERTIFIED_ADMIN,
    CLUSTER_ADMIN,
    Rule,
    Scope,
    in_filter,
    namespace_or_default,
)
from cloudless.coordinator.rpc.backend import Backend, BaseHandlers
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, WRITE, Audit, Method, Servicer
from cloudless.coordinator.rpc.records import listing
from cloudless.core.access.audit import OUTCOMES, AuditRecord
from cloudless.core.model import Role
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, Unavailable
from cloudless.identity.spiffe import USER

log = structlog.get_logger(__name__)

_CHECKPOINTS_PER_MESSAGE: Final = 200
_TOKEN_LENGTH_MAX: Final = 18


class AuditService(BaseHandlers):
    async def ListAuditRecords(
        self, request: pb.ListAuditRecordsRequest, context: object
    ) -> pb.ListAuditRecordsResponse:
        """Returns a filtered page of audit records, from only the namespaces that the caller administers."""
        if request.outcome and request.outcome not in OUTCOMES:
            raise InvalidArgument("the outcome is not known", reason="BadOutcome", remedy=f"use {', '.join(OUTCOMES)}")
        caller = current().caller
        namespaces: set[str] | None = {namespace_or_default(request.namespace)}
        if request.all_namespaces:
            own = {binding.namespace for binding in caller.bindings if caller.may(Role.ADMIN, binding.namespace)}
            namespaces = None if caller.may(Role.ADMIN, EVERYWHERE) else own
        wanted = queries.Filter(
            namespaces,
            since_ms=request.since_ms,
            until_ms=request.until_ms,
            actor=request.actor,
            resource=request.resource,
            action=request.action,
            outcome=request.outcome,
        )
        return pb.ListAuditRecordsResponse(**await page(self._backend, wanted, request))

    async def ExportAuditLog(
        self, request: pb.ExportAuditLogRequest, context: object
    ) -> AsyncIterator[pb.ExportAuditLogResponse]:
        """Streams the audit log's checkpoints and records. Raises Unavailable (AuditLogPruned) if records are pruned
        first."""
        backend, store = self._backend, self._backend.store
        signed = True
        await backend.audit_recorder.commit(counts=True)
        try:
            await backend.audit_checkpoints.sign()
        except CloudlessError as error:  # the client reports the records that no checkpoint covers
            log.warning("audit.checkpoint_failed", reason=error.reason, cause=error.message)
            signed = False
        state = store.snapshot.state
        newest = state.audit_checkpoint
        message = pb.ExportAuditLogResponse(trust_domain=backend.trust_domain, coordinator=backend.config.id)
        async for checkpoint in queries.checkpoints(store, newest.first_sequence, newest.sequence - 1):
            message.checkpoints.append(to_proto(checkpoint, pb.AuditCheckpoint))
            if len(message.checkpoints) == _CHECKPOINTS_PER_MESSAGE:
                yield message
                message = pb.ExportAuditLogResponse()
        if newest.signature:
            message.checkpoints.append(to_proto(newest, pb.AuditCheckpoint))
        yield message
        following = newest.first_sequence
        async for rows in queries.rows(store, following, newest.sequence if signed else state.audit_sequence):
            if rows[0][0] != following and store.snapshot.state.audit_checkpoint.first_sequence > following:
                raise _pruned()
            following = rows[-1][0] + 1
            records = (AuditRecord(*queries.typed(RECORDS, row)) for row in rows)
            yield pb.ExportAuditLogResponse(records=_messages(records))
        if following <= newest.sequence and store.snapshot.state.audit_checkpoint.first_sequence > following:
            raise _pruned()

    async def ResetAuditLog(self, request: pb.ResetAuditLogRequest, context: object) -> pb.ResetAuditLogResponse:
        """Resets the audit log, and refuses unless its checkpoints are damaged."""
        backend = self._backend
        if not backend.remembers() and not await backend.audit_checkpoints.damaged():
            raise FailedPrecondition(
                f"coordinator {backend.config.id} can still sign and prune its audit log, so it is not reset",
                reason="AuditLogUsable",
            )
        await backend.write(ResetAudit())
        return pb.ResetAuditLogResponse()


async def page(backend: Backend, wanted: queries.Filter, request: listing.Paging) -> dict[str, Any]:
    """Returns the fields of a list response for one page of records. Raises InvalidArgument (BadPageSize,
    BadPageToken)."""
    size, token = listing.page_size(request), request.page_token
    if token and not (token.isascii() and token.isdigit() and len(token) <= _TOKEN_LENGTH_MAX):
        raise InvalidArgument(
            "the page token was not issued for this list", reason="BadPageToken", remedy="start again without one"
        )
    if not token:
        await backend.audit_recorder.commit()
    records, following = await queries.newest(backend.store, wanted, before=int(token or 0), limit=size)
    return {"records": _messages(records), "next_page_token": str(following) if following else ""}


def _messages(records: Iterable[AuditRecord]) -> list[pb.AuditRecord]:
    return [to_proto(record, pb.AuditRecord) for record in records]


def _pruned() -> Unavailable:
    """Returns the error that the oldest records were pruned during an export."""
    return Unavailable(
        "the oldest audit records were pruned during the export", reason="AuditLogPruned", remedy="start it again"
    )


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["AuditService"],
    AuditService,
    (
        Method(
            "ListAuditRecords", Rule(frozenset({USER}), Role.ADMIN, Scope.VISIBLE, in_filter), READ, "GET /v1/audit"
        ),
        Method("ExportAuditLog", CLUSTER_ADMIN, READ, "GET /v1/audit:export", audit=Audit.CALLS),
        Method("ResetAuditLog", CERTIFIED_ADMIN, WRITE, "POST /v1/audit:reset"),
    ),
)
