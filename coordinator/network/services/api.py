"""Implements DiscoveryService, which writes, reads and watches services, with their current endpoints."""

from collections import Counter
from collections.abc import Callable, Iterable
from functools import partial
from itertools import islice
from typing import Final

from google.protobuf.message import Message

from cloudless.api.v1 import discovery_pb2, service_pb2
from cloudless.api.v1.convert import fill, from_proto, to_proto
from cloudless.coordinator.core.outcome import ApplyResult, Change
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.network.core import port_reports
from cloudless.coordinator.network.core.endpoints import (
    Selection,
    endpoints_of,
    entrances_of,
    obstacles_of,
    services_touched,
)
from cloudless.coordinator.network.services.node_ports import require_addresses
from cloudless.coordinator.network.services.state import TABLE, DeleteService, PutService
from cloudless.coordinator.rpc.access import Named, namespace_or_default
from cloudless.coordinator.rpc.backend import refuse_violations
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.kind import KindHandlers, PutRequest
from cloudless.coordinator.rpc.records import listing
from cloudless.coordinator.rpc.request_reading import expected_revision
from cloudless.core.model import Role
from cloudless.core.rules import defaults
from cloudless.core.rules.service import validate_service, with_defaults
from cloudless.core.service import Service, ServiceSpec
from cloudless.core.spec import Metadata
from cloudless.core.violations import Violation
from cloudless.errors import PermissionDenied

SERVICE_BYTES_MAX: Final = 64 * 2**10
_OBSTACLES_MAX: Final = 16


def _touched(before: State, after: State, changes: Iterable[Change]) -> Iterable[Key]:
    """Returns the services whose endpoints or published ports may differ, for watches."""
    changes = tuple(changes)
    touched = services_touched(before, after, changes)
    if any(port_reports.affects_publication(before, after, change) for change in changes):
        services = after.table(Service).items()
        return touched | {key for key, record in services if any(port.is_published for port in record.spec.ports)}
    return touched


class Discovery(KindHandlers[Service, ServiceSpec]):
    service = discovery_pb2.DESCRIPTOR.services_by_name["DiscoveryService"]
    table = TABLE
    noun = "service"
    derived = staticmethod(_touched)

    def parse(self, request: PutRequest) -> tuple[Metadata, ServiceSpec]:
        """Validates the request's service, and returns its metadata and spec with defaults applied."""
        metadata = defaults.metadata_of(from_proto(request.metadata, Metadata))
        spec = from_proto(request.spec, ServiceSpec)
        violations = list(validate_service(metadata, spec))
        size_bytes = request.metadata.ByteSize() + request.spec.ByteSize()
        if size_bytes > SERVICE_BYTES_MAX:
            large = Violation("spec", f"the service has {size_bytes} bytes", f"use at most {SERVICE_BYTES_MAX}")
            violations.insert(0, large)
        refuse_violations(violations)
        return metadata, with_defaults(spec)

    async def write(self, request: PutRequest, metadata: Metadata, spec: ServiceSpec) -> tuple[ApplyResult, State]:
        """Checks the service's node ports and addresses, and then stores it or dry-runs that."""
        _check_node_ports(self._backend.state, metadata, spec)
        network, before = (
            self._backend.config.network,
            self._backend.state.table(Service).get((metadata.namespace, metadata.name)),
        )
        require_addresses(
            self._backend.state, spec, before, own=(network.replicas, network.devices, *network.own_subnets)
        )
        put = PutService(metadata, spec, expected_revision(request), network=network.services)
        return await self._backend.write_or_dry_run(put, dry_run=request.dry_run)

    def deletion(self, request: Named) -> DeleteService:
        """Returns the command that deletes the service, after checking that it exists unless retried."""
        if not self._backend.remembers():  # on a retry, the first attempt has already deleted it
            self.find(self._backend.state, request)
        return DeleteService(namespace_or_default(request.namespace), request.name, expected_revision(request))

    def key(self, request: Named) -> Key:
        return listing.checked_key(self.noun, request)

    def renderer(self, state: State) -> Callable[[Service], Message]:
        return partial(_render, state, Selection(state))


def _render(state: State, selection: Selection, service: Service) -> service_pb2.Service:
    """Returns the service's message with its endpoints, obstacles, entrances and publishing nodes."""
    message = to_proto(service, service_pb2.Service)
    for endpoint in endpoints_of(state, service, selection):
        fill(endpoint, message.endpoints.add())
    message.obstacles.extend(islice(obstacles_of(state, service, selection), _OBSTACLES_MAX))
    message.entrances.extend(entrances_of(state, service) or ())
    if any(port.node_port for port in service.ports):
        message.publication.CopyFrom(service_pb2.Publication(nodes=port_reports.publication(state, service)))
    return message


def _check_node_ports(state: State, metadata: Metadata, spec: ServiceSpec) -> None:
    """Raises PermissionDenied if a caller without the admin role in the namespace opens node ports. Other users may
    change the rest of the service."""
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
    """Counts the node ports that a spec asks for. An automatic one keeps its number only while `port` stays the
    same."""
    return Counter(
        (port.node_port, port.protocol or "TCP", port.node_address, port.port if port.auto_node_port else 0)
        for port in spec.ports
        if port.is_published
    )


SERVICERS: Final = (Discovery.servicer(),)
