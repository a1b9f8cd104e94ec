"""ServiceAccountService."""

# ruff: noqa: N802 (gRPC names the handlers)

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any, Final

from cloudless.api.v1 import serviceaccount_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.access.api_tokens import api as api_tokens
from cloudless.coordinator.access.login import api as login
from cloudless.coordinator.access.service_accounts import tokens
from cloudless.coordinator.access.service_accounts.state import TABLE, DeleteServiceAccount, PutServiceAccount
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
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.errors import NotFound
from cloudless.resources.serviceaccount.model import (
    ServiceAccount,
    ServiceAccountSpec,
    validate_service_account,
)

_SERVICEACCOUNTS: Final = Collection.of(TABLE)


class ServiceAccounts:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    async def PutServiceAccount(self, request: Any, context: Any) -> Any:
        metadata, spec = await read_manifest(request, ServiceAccountSpec, validate_service_account)
        put = PutServiceAccount(
            metadata, spec, request.expected_revision if request.HasField("expected_revision") else None
        )
        if request.dry_run:
            result, state = self._backend.dry_run(put)
        else:
            result, state = await self._backend.write(put), self._backend.state
        # Another call may have deleted it already.
        serviceaccount = state.table(ServiceAccount).get((metadata.namespace, metadata.name)) or ServiceAccount(
            metadata, spec, result.revision
        )
        return serviceaccount_pb2.PutServiceAccountResponse(
            serviceaccount=_to_proto(serviceaccount), changed=result.changed
        )

    async def GetServiceAccount(self, request: Any, context: Any) -> Any:
        namespace, name = key = _key(request)
        serviceaccount = self._backend.state.table(ServiceAccount).get(key)
        if serviceaccount is None:
            raise NotFound(
                f"service account {name!r} was not found in namespace {namespace}", reason="ServiceAccountNotFound"
            )
        return serviceaccount_pb2.GetServiceAccountResponse(serviceaccount=_to_proto(serviceaccount))

    async def ListServiceAccounts(self, request: Any, context: Any) -> Any:
        snapshot, options = self._backend.store.snapshot, request.options
        page = listing.page(
            _SERVICEACCOUNTS,
            snapshot.state,
            index=snapshot.index,
            query=listing.query(current(), options),
            page_size=options.page_size,
            page_token=options.page_token,
            render=_to_proto,
        )
        return serviceaccount_pb2.ListServiceAccountsResponse(
            serviceaccounts=page.items, next_page_token=page.next_page_token, revision=page.revision
        )

    async def WatchServiceAccounts(self, request: Any, context: Any) -> AsyncIterator[Any]:
        query = listing.query(current(), request.options)
        async for event in watching.watch(
            self._backend.store, _SERVICEACCOUNTS, query, from_revision=request.from_revision
        ):
            response = serviceaccount_pb2.WatchServiceAccountsResponse(revision=event.revision)
            if isinstance(event, watching.Present):
                response.serviceaccount.CopyFrom(_to_proto(event.item))
            elif isinstance(event, watching.Gone):
                response.deleted_namespace, response.deleted_name = event.key[0], event.key[1]
            else:
                response.synced = True
            yield response

    async def DeleteServiceAccount(self, request: Any, context: Any) -> Any:
        # The apply function decides whether it exists, so a retry gets the result of the first attempt.
        await self._backend.write(DeleteServiceAccount(*_key(request)))
        return serviceaccount_pb2.DeleteServiceAccountResponse()


def _key(request: Any) -> tuple[str, str]:
    metadata = Metadata(request.name, namespace_or_default(request.namespace))
    refuse_violations(validate_metadata(metadata))
    return metadata.namespace, metadata.name


def _to_proto(account: ServiceAccount) -> Any:
    return to_proto(account, serviceaccount_pb2.ServiceAccount)


SERVICERS: Final = (
    Servicer(
        serviceaccount_pb2.DESCRIPTOR.services_by_name["ServiceAccountService"],
        ServiceAccounts,
        (
            Method("PutServiceAccount", operate(in_metadata), WRITE, "PUT /v1/serviceaccounts/{name}"),
            Method("GetServiceAccount", view(in_namespace), READ, "GET /v1/serviceaccounts/{name}"),
            Method("ListServiceAccounts", view_visible(in_options), READ, "GET /v1/serviceaccounts"),
            Method("WatchServiceAccounts", view_visible(in_options), READ, "GET /v1/serviceaccounts:watch"),
            Method("DeleteServiceAccount", operate(in_namespace), WRITE, "DELETE /v1/serviceaccounts/{name}"),
        ),
    ),
    tokens.SERVICER,
    api_tokens.SERVICER,
    login.SERVICER,
)
