"""QuotaService."""

# ruff: noqa: N802 (gRPC names the handlers)

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any, Final

from cloudless.api.v1 import quota_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.access.core.quotas.usage import namespace_use
from cloudless.coordinator.access.quotas.state import TABLE, DeleteQuota, PutQuota
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc import listing, watching
from cloudless.coordinator.rpc.access import (
    CLUSTER_ADMIN,
    in_namespace,
    in_options,
    namespace_or_default,
    view,
    view_visible,
)
from cloudless.coordinator.rpc.backend import Backend, refuse_violations
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.collection import Collection
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.coordinator.rpc.request_reading import read_manifest
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.core.replacing import replace
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.errors import NotFound
from cloudless.resources.quota.model import RUNS, Quota, QuotaSpec, QuotaStatus, format_amount, validate_quota

_QUOTAS: Final = Collection.of(TABLE)


class Quotas:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    async def PutQuota(self, request: Any, context: Any) -> Any:
        metadata, spec = await read_manifest(request, QuotaSpec, validate_quota)
        put = PutQuota(metadata, spec, request.expected_revision if request.HasField("expected_revision") else None)
        if request.dry_run:
            result, state = self._backend.dry_run(put)
        else:
            result, state = await self._backend.write(put), self._backend.state
        # Another call may have deleted it already.
        quota = state.table(Quota).get((metadata.namespace, metadata.name)) or Quota(metadata, spec, result.revision)
        return quota_pb2.PutQuotaResponse(quota=_to_proto(state, quota), changed=result.changed)

    async def GetQuota(self, request: Any, context: Any) -> Any:
        namespace, name = key = _key(request)
        quota = self._backend.state.table(Quota).get(key)
        if quota is None:
            raise NotFound(f"quota {name!r} was not found in namespace {namespace}", reason="QuotaNotFound")
        return quota_pb2.GetQuotaResponse(quota=_to_proto(self._backend.state, quota))

    async def ListQuotas(self, request: Any, context: Any) -> Any:
        snapshot, options = self._backend.store.snapshot, request.options
        page = listing.page(
            _QUOTAS,
            snapshot.state,
            index=snapshot.index,
            query=listing.query(current(), options),
            page_size=options.page_size,
            page_token=options.page_token,
            render=lambda quota: _to_proto(snapshot.state, quota),
        )
        return quota_pb2.ListQuotasResponse(
            quotas=page.items, next_page_token=page.next_page_token, revision=page.revision
        )

    async def WatchQuotas(self, request: Any, context: Any) -> AsyncIterator[Any]:
        query = listing.query(current(), request.options)
        async for event in watching.watch(self._backend.store, _QUOTAS, query, from_revision=request.from_revision):
            response = quota_pb2.WatchQuotasResponse(revision=event.revision)
            if isinstance(event, watching.Present):
                response.quota.CopyFrom(_to_proto(event.state, event.item))
            elif isinstance(event, watching.Gone):
                response.deleted_namespace, response.deleted_name = event.key[0], event.key[1]
            else:
                response.synced = True
            yield response

    async def DeleteQuota(self, request: Any, context: Any) -> Any:
        # The apply function decides whether the quota exists, so a retry gets the result of the first attempt.
        await self._backend.write(DeleteQuota(*_key(request)))
        return quota_pb2.DeleteQuotaResponse()


def _key(request: Any) -> tuple[str, str]:
    metadata = Metadata(request.name, namespace_or_default(request.namespace))
    refuse_violations(validate_metadata(metadata))
    return metadata.namespace, metadata.name


def _to_proto(state: State, quota: Quota) -> Any:
    use = namespace_use(state, quota.metadata.namespace, quota.spec.hard)
    if RUNS in quota.spec.hard:
        versions = state.table(WorkflowVersion).values()
        use[RUNS] = sum(each.live_runs for each in versions if each.namespace == quota.metadata.namespace)
    status = QuotaStatus({name: format_amount(name, use[name]) for name in quota.spec.hard})
    return to_proto(replace(quota, status=status), quota_pb2.Quota)


SERVICERS: Final = (
    Servicer(
        quota_pb2.DESCRIPTOR.services_by_name["QuotaService"],
        Quotas,
        (
            Method("PutQuota", CLUSTER_ADMIN, WRITE, "PUT /v1/quotas/{name}"),
            Method("GetQuota", view(in_namespace), READ, "GET /v1/quotas/{name}"),
            Method("ListQuotas", view_visible(in_options), READ, "GET /v1/quotas"),
            Method("WatchQuotas", view_visible(in_options), READ, "GET /v1/quotas:watch"),
            Method("DeleteQuota", CLUSTER_ADMIN, WRITE, "DELETE /v1/quotas/{name}"),
        ),
    ),
)
