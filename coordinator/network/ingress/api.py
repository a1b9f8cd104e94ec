"""IngressService."""

# ruff: noqa: N802 (gRPC names the handlers)
from __future__ import annotations

from collections.abc import AsyncIterator
from functools import partial
from typing import Any, Final

from cloudless.aio import work_pool
from cloudless.api.v1 import ingress_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.access.core.policy.messages import denied
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.network.ingress import policies
from cloudless.coordinator.network.ingress.shares import check_shares
from cloudless.coordinator.network.ingress.state import TABLE, DeleteIngress, PutIngress
from cloudless.coordinator.network.ingress.status import Statuses, ingresses_touched
from cloudless.coordinator.network.ingress.users import Users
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
from cloudless.coordinator.rpc.services.admission import Admissions, role_in
from cloudless.core import allowance
from cloudless.core.policy import PolicyFinding
from cloudless.core.replacing import replace
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.errors import NotFound
from cloudless.resources.ingress.model import Ingress, IngressSpec
from cloudless.resources.ingress.validation import validate_ingress

_INGRESSES: Final = Collection.of(TABLE, derived=ingresses_touched)


class Ingresses:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._users = Users(Envelope.of(backend.keyring))
        self._statuses: tuple[int, Statuses] | None = None
        self._admissions = Admissions(backend)
        self._writing: list[tuple[Key, IngressSpec]] = []  # writes in flight, which already count against the shares

    def _statuses_of(self, state: State) -> Statuses:
        now_ms = self._backend.clock.now_ms()
        if allowance.is_background():  # the cached statuses are not thread-safe
            return Statuses(state, self._users, now_ms=now_ms)
        if self._statuses is None or self._statuses[0] != now_ms // 1000 or self._statuses[1].state is not state:
            self._statuses = now_ms // 1000, Statuses(state, self._users, now_ms=now_ms)
        return self._statuses[1]

    async def _shown(self, state: State, ingress: Ingress) -> Any:
        return await work_pool.compute(ingress.metadata.namespace, lambda: _to_proto(self._statuses_of(state), ingress))

    async def _admit(self, metadata: Metadata, spec: IngressSpec, *, dry_run: bool) -> tuple[PolicyFinding, ...]:
        """Returns the findings of audit rules. Raises PermissionDenied (PolicyDenied)."""
        state, caller = self._backend.state, current().caller
        role = role_in(caller, metadata.namespace)
        policies.refuse_denied_secrets(state, metadata, spec, actor=caller.actor, role=role)
        decision = policies.decide_hosts(state, metadata, spec, actor=caller.actor, role=role)
        if decision.allowed:
            return decision.audits
        remedy = f"use hosts that `cloudlessctl describe policy {decision.denials[0].policy}` allows"
        denial = denied(metadata.namespace, metadata.name, decision.denials, kind="ingress", remedy=remedy)
        if not dry_run:
            await self._admissions.tell(denial, metadata.namespace)
        raise denial

    async def PutIngress(self, request: Any, context: Any) -> Any:
        metadata, spec = await read_manifest(request, IngressSpec, validate_ingress)
        key = metadata.namespace, metadata.name
        audits = await self._admit(metadata, spec, dry_run=request.dry_run)
        stored = {at: each.spec for at, each in self._backend.state.table(Ingress).items()}
        check_shares(stored | dict(self._writing), key, spec)
        put = PutIngress(metadata, spec, request.expected_revision if request.HasField("expected_revision") else None)
        if request.dry_run:
            result, state = self._backend.dry_run(put)
        else:
            self._writing.append((key, spec))
            try:
                result, state = await self._backend.write(put), self._backend.state
            finally:
                self._writing.remove((key, spec))
            if audits and result.changed != "unchanged":
                await self._admissions.tell_audits(f"ingress/{key[0]}/{key[1]}", key[0], audits)
        # Another call may have deleted it already.
        ingress = state.table(Ingress).get(key) or Ingress(metadata, spec, result.revision)
        return ingress_pb2.PutIngressResponse(ingress=await self._shown(state, ingress), changed=result.changed)

    async def GetIngress(self, request: Any, context: Any) -> Any:
        namespace, name = key = _key(request)
        ingress = self._backend.state.table(Ingress).get(key)
        if ingress is None:
            raise NotFound(f"ingress {name!r} was not found in namespace {namespace}", reason="IngressNotFound")
        return ingress_pb2.GetIngressResponse(ingress=await self._shown(self._backend.state, ingress))

    async def ListIngresses(self, request: Any, context: Any) -> Any:
        snapshot, options = self._backend.store.snapshot, request.options
        query = listing.query(current(), options)

        def read() -> listing.Page:
            return listing.page(
                _INGRESSES,
                snapshot.state,
                index=snapshot.index,
                query=query,
                page_size=options.page_size,
                page_token=options.page_token,
                render=partial(_to_proto, self._statuses_of(snapshot.state)),
            )

        page = await work_pool.compute(current().caller.share, read)
        return ingress_pb2.ListIngressesResponse(
            ingresses=page.items, next_page_token=page.next_page_token, revision=page.revision
        )

    async def WatchIngresses(self, request: Any, context: Any) -> AsyncIterator[Any]:
        query = listing.query(current(), request.options)
        async for event in watching.watch(self._backend.store, _INGRESSES, query, from_revision=request.from_revision):
            response = ingress_pb2.WatchIngressesResponse(revision=event.revision)
            if isinstance(event, watching.Present):
                response.ingress.CopyFrom(await self._shown(event.state, event.item))
            elif isinstance(event, watching.Gone):
                response.deleted_namespace, response.deleted_name = event.key[0], event.key[1]
            else:
                response.synced = True
            yield response

    async def DeleteIngress(self, request: Any, context: Any) -> Any:
        # The apply function decides whether the ingress exists, so a retry gets the result of the first attempt.
        await self._backend.write(DeleteIngress(*_key(request)))
        return ingress_pb2.DeleteIngressResponse()


def _to_proto(statuses: Statuses, ingress: Ingress) -> Any:
    return to_proto(replace(ingress, status=statuses.of(ingress)), ingress_pb2.Ingress)


def _key(request: Any) -> tuple[str, str]:
    metadata = Metadata(request.name, namespace_or_default(request.namespace))
    refuse_violations(validate_metadata(metadata))
    return metadata.namespace, metadata.name


SERVICERS: Final = (
    Servicer(
        ingress_pb2.DESCRIPTOR.services_by_name["IngressService"],
        Ingresses,
        (
            Method("PutIngress", operate(in_metadata), WRITE, "PUT /v1/ingresses/{name}"),
            Method("GetIngress", view(in_namespace), READ, "GET /v1/ingresses/{name}"),
            Method("ListIngresses", view_visible(in_options), READ, "GET /v1/ingresses"),
            Method("WatchIngresses", view_visible(in_options), READ, "GET /v1/ingresses:watch"),
            Method("DeleteIngress", operate(in_namespace), WRITE, "DELETE /v1/ingresses/{name}"),
        ),
    ),
)
