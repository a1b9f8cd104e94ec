"""DiscoveryService: writes, reads and watches services. Responses include each service's current endpoints."""

# ruff: noqa: N802 (gRPC names the handlers)

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator, Iterable
from typing import Any, Final

from cloudless.api.v1 import discovery_pb2, service_pb2
from cloudless.api.v1.convert import fill, from_proto, to_proto
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.network.core import port_reports
from cloudless.coordinator.network.core.endpoints import Selection, endpoints_of, entrances_of, services_touched
from cloudless.coordinator.network.services.state import TABLE, DeleteService, PutService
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
from cloudless.coordinator.rpc.backend import Backend, refuse_violations, required
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.collection import Collection
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.coordinator.rpc.request_reading import read
from cloudless.core.model import Role
from cloudless.core.rules import defaults
from cloudless.core.rules.service import validate_service, with_defaults
from cloudless.core.service import Service, ServiceSpec
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import NAME_LENGTH_MAX, is_dns_label
from cloudless.core.violations import Violation
from cloudless.errors import NotFound, PermissionDenied

SERVICE_BYTES_MAX: Final = 64 * 2**10


def _touched(before: State, after: State, changes: Iterable[Change]) -> Iterable[Key]:
    """For watches: the services whose endpoints or published ports may differ."""
    changes = tuple(changes)
    touched = services_touched(before, after, changes)
    if any(port_reports.affects_publication(before, after, change) for change in changes):
        services = after.table(Service).items()
        return touched | {key for key, each in services if any(port.is_published for port in each.spec.ports)}
    return touched


_SERVICES: Final = Collection.of(TABLE, derived=_touched)


class Discovery:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    async def PutService(self, request: Any, context: Any) -> Any:
        expected = request.expected_revision if request.HasField("expected_revision") else None
        put = PutService(*await read(request, _read), expected, network=self._backend.config.network.services)
        _check_node_ports(self._backend.state, put.metadata, put.spec)
        if request.dry_run:
            result, state = self._backend.dry_run(put)
        else:
            result, state = await self._backend.write(put), self._backend.state
        stored = state.table(Service).get((put.metadata.namespace, put.metadata.name)) or Service(
            put.metadata, put.spec
        )
        return discovery_pb2.PutServiceResponse(service=_to_proto(state, stored), changed=result.changed)

    async def GetService(self, request: Any, context: Any) -> Any:
        state = self._backend.state
        return discovery_pb2.GetServiceResponse(service=_to_proto(state, _find(state, request)))

    async def ListServices(self, request: Any, context: Any) -> Any:
        snapshot = self._backend.store.snapshot
        selection = Selection(snapshot.state)
        page = listing.page(
            _SERVICES,
            snapshot.state,
            index=snapshot.index,
            query=listing.query(current(), request.options),
            page_size=request.options.page_size,
            page_token=request.options.page_token,
            render=lambda service: _to_proto(snapshot.state, service, selection),
        )
        return discovery_pb2.ListServicesResponse(
            services=page.items, next_page_token=page.next_page_token, revision=page.revision
        )

    async def WatchServices(self, request: Any, context: Any) -> AsyncIterator[Any]:
        query = listing.query(current(), request.options)
        async for message in watching.watch(self._backend.store, _SERVICES, query, from_revision=request.from_revision):
            answer = discovery_pb2.WatchServicesResponse(revision=message.revision)
            if isinstance(message, watching.Present):
                answer.service.CopyFrom(_to_proto(message.state, message.item))
            elif isinstance(message, watching.Gone):
                answer.deleted_namespace, answer.deleted_name = message.key  # type: ignore[str-unpack]
            else:
                answer.synced = True
            yield answer

    async def DeleteService(self, request: Any, context: Any) -> Any:
        if not self._backend.remembers():  # on a retry, the first attempt has already deleted it
            _find(self._backend.state, request)
        expected = request.expected_revision if request.HasField("expected_revision") else None
        await self._backend.write(DeleteService(namespace_or_default(request.namespace), request.name, expected))
        return discovery_pb2.DeleteServiceResponse()


def _check_node_ports(state: State, metadata: Metadata, spec: ServiceSpec) -> None:
    """Opening node ports requires the admin role in the namespace. Other users may change the rest of the service."""
    stored = state.table(Service).get((metadata.namespace, metadata.name))
    same_nodes = stored is not None and stored.spec.node_selector == spec.node_selector
    before = _published(stored.spec) if stored is not None and same_nodes else Counter()
    if _published(spec) <= before or current().caller.may(Role.ADMIN, metadata.namespace):
        return
    raise PermissionDenied(
        f"opening node ports needs the role admin in namespace {metadata.namespace}",
        reason="RoleRequired",
        remedy="ask an administrator, or leave out nodePort",
    )


def _published(spec: ServiceSpec) -> Counter[tuple[object, ...]]:
    """The node ports that a spec asks for. An automatic one keeps its number only while `port` stays the same."""
    return Counter(
        (port.node_port, port.protocol or "TCP", port.node_address, port.port if port.auto_node_port else 0)
        for port in spec.ports
        if port.is_published
    )


def _read(message: Any) -> tuple[Metadata, ServiceSpec]:
    """Validates a service and fills in its defaults. Raises InvalidArgument that lists every violation."""
    metadata = defaults.metadata_of(from_proto(message.metadata, Metadata))
    spec = from_proto(message.spec, ServiceSpec)
    violations = list(validate_service(metadata, spec))
    size_bytes = message.metadata.ByteSize() + message.spec.ByteSize()
    if size_bytes > SERVICE_BYTES_MAX:
        large = Violation("spec", f"the service has {size_bytes} bytes", f"use at most {SERVICE_BYTES_MAX}")
        violations.insert(0, large)
    refuse_violations(violations)
    return metadata, with_defaults(spec)


def _find(state: State, request: Any) -> Service:
    namespace, name = namespace_or_default(request.namespace), required(request.name, "name")
    found = state.table(Service).get((namespace, name)) if is_dns_label(name) and is_dns_label(namespace) else None
    if found is None:
        raise NotFound(
            f"service {name[:NAME_LENGTH_MAX]!r} was not found in namespace {namespace[:NAME_LENGTH_MAX]}",
            reason="ServiceNotFound",
        )
    return found


def _to_proto(state: State, service: Service, selection: Selection | None = None) -> Any:
    message = to_proto(service, service_pb2.Service)
    for endpoint in endpoints_of(state, service, selection):
        fill(endpoint, message.endpoints.add())
    message.entrances.extend(entrances_of(state, service))
    if any(port.node_port for port in service.ports):
        message.publication.CopyFrom(service_pb2.Publication(nodes=port_reports.publication(state, service)))
    return message


SERVICERS: Final = (
    Servicer(
        discovery_pb2.DESCRIPTOR.services_by_name["DiscoveryService"],
        Discovery,
        (
            Method("PutService", operate(in_metadata), WRITE, "PUT /v1/services/{name}"),
            Method("DeleteService", operate(in_namespace), WRITE, "DELETE /v1/services/{name}"),
            Method("GetService", view(in_namespace), READ, "GET /v1/services/{name}"),
            Method("ListServices", view_visible(in_options), READ, "GET /v1/services"),
            Method("WatchServices", view_visible(in_options), READ, "GET /v1/services:watch"),
        ),
    ),
)
