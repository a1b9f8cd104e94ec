"""Stores services. Virtual IPs are allocated during apply, so that every member allocates the same one."""

from ipaddress import IPv4Network
from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.preconditions import expect_revision
from cloudless.coordinator.core.table import Key, Table
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.network.core import port_reports
from cloudless.coordinator.network.services import node_ports
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.service import Service, ServiceSpec
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import is_dns_label
from cloudless.errors import InvalidArgument, NotFound, ResourceExhausted

SERVICES_MAX: Final = 10_000  # every node receives all of them


@quick_frozen
class PutService(Command):
    """Creates or replaces a service. `expected_revision` of 0: it must not exist. A virtual IP is allocated from
    `network` (CIDR) if the service needs one and has none."""

    metadata: Metadata = Metadata()
    spec: ServiceSpec = ServiceSpec()
    expected_revision: int | None = None
    network: str = ""


@quick_frozen
class DeleteService(Command):
    namespace: str = ""
    name: str = ""
    expected_revision: int | None = None


def _invariants(services: Map[Key, Service], epoch: int) -> None:
    """Asserts that virtual IPs are unique, and that exactly the services that need one have one."""
    given = [service.virtual_ip for service in services.values() if service.virtual_ip]
    assert len(given) == len(set(given)), "two services have one virtual IP"
    for key, service in services.items():
        assert service.spec.has_virtual_ip is bool(service.virtual_ip), f"{key}: {service}"


TABLE: Final = Table(kind="service", record=Service, field="services", since=6, invariants=_invariants)


def put_service(t: Transition, command: PutService) -> ApplyResult:
    """Creates or updates a service, and allocates its virtual IP and node ports."""
    metadata, spec = command.metadata, command.spec
    if not is_dns_label(metadata.name) or not is_dns_label(metadata.namespace):
        raise InvalidArgument(f"{metadata.namespace!r}/{metadata.name!r} is no service name", reason="BadName")
    before = t.state.table(Service).get((metadata.namespace, metadata.name))
    expect_revision(before, command.expected_revision, resource=f"service {metadata.namespace}/{metadata.name}")
    if before is not None and before.metadata == metadata and before.spec == spec:
        return t.accepted("unchanged", revision=before.revision)
    allocated = node_ports.allocate(t.state, metadata, spec, before)
    if before is None and len(t.state.table(Service)) >= SERVICES_MAX:
        raise ResourceExhausted(
            f"there are {SERVICES_MAX} services, and no more are kept",
            reason="TooManyServices",
            remedy="delete services that nobody needs",
        )
    virtual_ip = before.virtual_ip if before is not None and spec.has_virtual_ip else ""
    if not virtual_ip and spec.has_virtual_ip:
        virtual_ip = _lowest_free(t, command.network)
    made = Service(metadata, spec, virtual_ip, created_at_ms=t.now_ms, updated_at_ms=t.now_ms, node_ports=allocated)
    if before is not None:
        made = replace(made, created_at_ms=before.created_at_ms)
    t.put(TABLE, made)
    changed = "created" if before is None else "updated"
    without = f"an alias of {spec.external_name}" if spec.external_name else "headless"
    _emit_events(
        t, metadata.namespace, metadata.name, changed, f"{changed}, {f'at {virtual_ip}' if virtual_ip else without}"
    )
    return t.accepted(changed)


def delete_service(t: Transition, command: DeleteService) -> ApplyResult:
    before = t.state.table(Service).get((command.namespace, command.name))
    if before is None:
        raise NotFound(f"service {command.namespace}/{command.name} does not exist", reason="ServiceUnknown")
    expect_revision(before, command.expected_revision, resource=f"service {command.namespace}/{command.name}")
    t.remove(TABLE, (command.namespace, command.name))
    _emit_events(t, command.namespace, command.name, "deleted", "deleted")
    return t.accepted("deleted")


def _lowest_free(t: Transition, text: str) -> str:
    """Returns the lowest unallocated address of the network, excluding its first and last address."""
    try:
        network = IPv4Network(text)
    except ValueError:
        raise InvalidArgument(f"{text[:40]!r} is no network of virtual IPs", reason="BadNetwork") from None
    taken = {service.virtual_ip for service in t.state.table(Service).values()}
    # At least one of the first len(taken) + 1 addresses is free.
    first = int(network.network_address)
    for n in range(first + 1, first + min(len(taken) + 2, network.num_addresses - 1)):
        address = f"{n >> 24}.{n >> 16 & 255}.{n >> 8 & 255}.{n & 255}"  # `ipaddress` takes ten times as long
        if address not in taken:
            return address
    raise ResourceExhausted(
        f"every virtual IP of {network} is taken",
        reason="NoVirtualIp",
        remedy="set network.services of the coordinators to a wider network; services keep the addresses they have",
    )


def _emit_events(t: Transition, namespace: str, name: str, word: str, description: str) -> None:
    t.emit(f"network.service_{word}", f"service/{namespace}/{name}", description, namespace=namespace)


COMMANDS: Final = (
    CommandType(PutService, put_service, since=6),
    CommandType(DeleteService, delete_service, since=6),
    port_reports.COMMAND,
)
TABLES: Final = (port_reports.TABLE,)
