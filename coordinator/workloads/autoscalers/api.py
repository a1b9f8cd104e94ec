"""AutoscalerService."""

# ruff: noqa: N802 (gRPC names the handlers)

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any, Final

from cloudless.api.v1 import autoscaler_pb2
from cloudless.api.v1.convert import to_proto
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
from cloudless.coordinator.workloads.autoscalers.state import TABLE, DeleteAutoscaler, PutAutoscaler
from cloudless.coordinator.workloads.core.autoscaling.targets import why_inactive
from cloudless.core.replacing import replace
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.errors import NotFound
from cloudless.resources.autoscaler.model import Autoscaler, AutoscalerSpec, AutoscalerStatus, validate_autoscaler

_AUTOSCALERS: Final = Collection.of(TABLE)


class Autoscalers:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    async def PutAutoscaler(self, request: Any, context: Any) -> Any:
        metadata, spec = await read_manifest(request, AutoscalerSpec, validate_autoscaler)
        put = PutAutoscaler(
            metadata, spec, request.expected_revision if request.HasField("expected_revision") else None
        )
        if request.dry_run:
            result, state = self._backend.dry_run(put)
        else:
            result, state = await self._backend.write(put), self._backend.state
        # Another call may have deleted it already.
        autoscaler = state.table(Autoscaler).get((metadata.namespace, metadata.name)) or Autoscaler(
            metadata, spec, result.revision
        )
        return autoscaler_pb2.PutAutoscalerResponse(
            autoscaler=_to_proto(self._backend.state, autoscaler), changed=result.changed
        )

    async def GetAutoscaler(self, request: Any, context: Any) -> Any:
        namespace, name = key = _key(request)
        autoscaler = self._backend.state.table(Autoscaler).get(key)
        if autoscaler is None:
            raise NotFound(f"autoscaler {name!r} was not found in namespace {namespace}", reason="AutoscalerNotFound")
        return autoscaler_pb2.GetAutoscalerResponse(autoscaler=_to_proto(self._backend.state, autoscaler))

    async def ListAutoscalers(self, request: Any, context: Any) -> Any:
        snapshot, options = self._backend.store.snapshot, request.options
        page = listing.page(
            _AUTOSCALERS,
            snapshot.state,
            index=snapshot.index,
            query=listing.query(current(), options),
            page_size=options.page_size,
            page_token=options.page_token,
            render=lambda autoscaler: _to_proto(snapshot.state, autoscaler),
        )
        return autoscaler_pb2.ListAutoscalersResponse(
            autoscalers=page.items, next_page_token=page.next_page_token, revision=page.revision
        )

    async def WatchAutoscalers(self, request: Any, context: Any) -> AsyncIterator[Any]:
        query = listing.query(current(), request.options)
        async for event in watching.watch(
            self._backend.store, _AUTOSCALERS, query, from_revision=request.from_revision
        ):
            response = autoscaler_pb2.WatchAutoscalersResponse(revision=event.revision)
            if isinstance(event, watching.Present):
                response.autoscaler.CopyFrom(_to_proto(event.state, event.item))
            elif isinstance(event, watching.Gone):
                response.deleted_namespace, response.deleted_name = event.key[0], event.key[1]
            else:
                response.synced = True
            yield response

    async def DeleteAutoscaler(self, request: Any, context: Any) -> Any:
        # The apply function decides whether the autoscaler exists, so a retry gets the result of the first attempt.
        await self._backend.write(DeleteAutoscaler(*_key(request)))
        return autoscaler_pb2.DeleteAutoscalerResponse()


def _key(request: Any) -> tuple[str, str]:
    metadata = Metadata(request.name, namespace_or_default(request.namespace))
    refuse_violations(validate_metadata(metadata))
    return metadata.namespace, metadata.name


def _to_proto(state: State, autoscaler: Autoscaler) -> Any:
    if why := why_inactive(state, autoscaler):  # the controller records nothing for it
        autoscaler = replace(autoscaler, status=AutoscalerStatus(message=why))
    return to_proto(autoscaler, autoscaler_pb2.Autoscaler)


SERVICERS: Final = (
    Servicer(
        autoscaler_pb2.DESCRIPTOR.services_by_name["AutoscalerService"],
        Autoscalers,
        (
            Method("PutAutoscaler", operate(in_metadata), WRITE, "PUT /v1/autoscalers/{name}"),
            Method("GetAutoscaler", view(in_namespace), READ, "GET /v1/autoscalers/{name}"),
            Method("ListAutoscalers", view_visible(in_options), READ, "GET /v1/autoscalers"),
            Method("WatchAutoscalers", view_visible(in_options), READ, "GET /v1/autoscalers:watch"),
            Method("DeleteAutoscaler", operate(in_namespace), WRITE, "DELETE /v1/autoscalers/{name}"),
        ),
    ),
)
