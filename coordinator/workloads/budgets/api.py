"""DisruptionBudgetService."""

# ruff: noqa: N802 (gRPC names the handlers)

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any, Final

from cloudless.api.v1 import disruptionbudget_pb2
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
from cloudless.coordinator.workloads.budgets.state import TABLE, DeleteDisruptionBudget, PutDisruptionBudget
from cloudless.coordinator.workloads.core.disruption_budgets import budget_status
from cloudless.core.replacing import replace
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.errors import NotFound
from cloudless.resources.disruptionbudget.model import (
    DisruptionBudget,
    DisruptionBudgetSpec,
    validate_disruption_budget,
)

_DISRUPTIONBUDGETS: Final = Collection.of(TABLE)


class DisruptionBudgets:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    async def PutDisruptionBudget(self, request: Any, context: Any) -> Any:
        metadata, spec = await read_manifest(request, DisruptionBudgetSpec, validate_disruption_budget)
        put = PutDisruptionBudget(
            metadata, spec, request.expected_revision if request.HasField("expected_revision") else None
        )
        if request.dry_run:
            result, state = self._backend.dry_run(put)
        else:
            result, state = await self._backend.write(put), self._backend.state
        # Another call may have deleted it already.
        disruptionbudget = state.table(DisruptionBudget).get((metadata.namespace, metadata.name)) or DisruptionBudget(
            metadata, spec, result.revision
        )
        return disruptionbudget_pb2.PutDisruptionBudgetResponse(
            disruptionbudget=_to_proto(self._backend.state, disruptionbudget), changed=result.changed
        )

    async def GetDisruptionBudget(self, request: Any, context: Any) -> Any:
        namespace, name = key = _key(request)
        disruptionbudget = self._backend.state.table(DisruptionBudget).get(key)
        if disruptionbudget is None:
            raise NotFound(
                f"disruption budget {name!r} was not found in namespace {namespace}", reason="DisruptionBudgetNotFound"
            )
        return disruptionbudget_pb2.GetDisruptionBudgetResponse(
            disruptionbudget=_to_proto(self._backend.state, disruptionbudget)
        )

    async def ListDisruptionBudgets(self, request: Any, context: Any) -> Any:
        snapshot, options = self._backend.store.snapshot, request.options
        page = listing.page(
            _DISRUPTIONBUDGETS,
            snapshot.state,
            index=snapshot.index,
            query=listing.query(current(), options),
            page_size=options.page_size,
            page_token=options.page_token,
            render=lambda budget: _to_proto(snapshot.state, budget),
        )
        return disruptionbudget_pb2.ListDisruptionBudgetsResponse(
            disruptionbudgets=page.items, next_page_token=page.next_page_token, revision=page.revision
        )

    async def WatchDisruptionBudgets(self, request: Any, context: Any) -> AsyncIterator[Any]:
        query = listing.query(current(), request.options)
        async for event in watching.watch(
            self._backend.store, _DISRUPTIONBUDGETS, query, from_revision=request.from_revision
        ):
            response = disruptionbudget_pb2.WatchDisruptionBudgetsResponse(revision=event.revision)
            if isinstance(event, watching.Present):
                response.disruptionbudget.CopyFrom(_to_proto(event.state, event.item))
            elif isinstance(event, watching.Gone):
                response.deleted_namespace, response.deleted_name = event.key[0], event.key[1]
            else:
                response.synced = True
            yield response

    async def DeleteDisruptionBudget(self, request: Any, context: Any) -> Any:
        # The apply function decides whether it exists, so a retry gets the result of the first attempt.
        await self._backend.write(DeleteDisruptionBudget(*_key(request)))
        return disruptionbudget_pb2.DeleteDisruptionBudgetResponse()


def _key(request: Any) -> tuple[str, str]:
    metadata = Metadata(request.name, namespace_or_default(request.namespace))
    refuse_violations(validate_metadata(metadata))
    return metadata.namespace, metadata.name


def _to_proto(state: State, budget: DisruptionBudget) -> Any:
    return to_proto(replace(budget, status=budget_status(state, budget)), disruptionbudget_pb2.DisruptionBudget)


SERVICERS: Final = (
    Servicer(
        disruptionbudget_pb2.DESCRIPTOR.services_by_name["DisruptionBudgetService"],
        DisruptionBudgets,
        (
            Method("PutDisruptionBudget", operate(in_metadata), WRITE, "PUT /v1/disruptionbudgets/{name}"),
            Method("GetDisruptionBudget", view(in_namespace), READ, "GET /v1/disruptionbudgets/{name}"),
            Method("ListDisruptionBudgets", view_visible(in_options), READ, "GET /v1/disruptionbudgets"),
            Method("WatchDisruptionBudgets", view_visible(in_options), READ, "GET /v1/disruptionbudgets:watch"),
            Method("DeleteDisruptionBudget", operate(in_namespace), WRITE, "DELETE /v1/disruptionbudgets/{name}"),
        ),
    ),
)
