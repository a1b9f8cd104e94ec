"""Services become fact. Their virtual IPs are given here, so that every member gives the same one."""

from __future__ import annotations

from ipaddress import IPv4Network
from typing import Final

from cloudless.coordinator.core.commands import DeleteService, PutService
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.core.workloads import resources
from cloudless.core.labels import is_dns_label
from cloudless.core.replacing import replace
from cloudless.core.service import Service, ServiceSpec
from cloudless.core.spec import Metadata
from cloudless.errors import Conflict, InvalidArgument, NotFound, ResourceExhausted

SERVICES_MAX: Final = 10_000  # every node knows them all


def put_service(t: Transition, command: PutService) -> ApplyResult:
    metadata, spec = command.metadata, command.spec
    if not is_dns_label(metadata.name) or not is_dns_label(metadata.namespace):
        raise InvalidArgument(f"{metadata.namespace!r}/{metadata.name!r} is no service name", reason="BadName")
    before = t.state.services.get((metadata.namespace, metadata.name))
    _expect(before, metadata.namespace, metadata.name, command.expected_revision)
    if before is not None and before.metadata == metadata and before.spec == spec:
        return t.accepted("unchanged", revision=before.revision)
    _check_node_ports(t, metadata, spec)
    if before is None and len(t.state.services) >= SERVICES_MAX:
        raise ResourceExhausted(
            f"there are {SERVICES_MAX} services, and no more are kept",
            reason="TooManyServices",
            remedy="delete services that nobody needs",
        )
    virtual_ip = "" if before is None or spec.headless else before.virtual_ip
    if not virtual_ip and not spec.headless:
        virtual_ip = _lowest_free(t, command.network)
    made = Service(metadata, spec, virtual_ip, created_at_ms=t.now_ms, updated_at_ms=t.now_ms)
    if before is not None:
        made = replace(made, created_at_ms=before.created_at_ms)
    t.put_service(made)
    changed = "created" if before is None else "updated"
    _tell(
        t, metadata.namespace, metadata.name, changed, f"{changed}, {f'at {virtual_ip}' if virtual_ip else 'headless'}"
    )
    return t.accepted(changed)


def delete_service(t: Transition, command: DeleteService) -> ApplyResult:
    before = t.state.services.get((command.namespace, command.name))
    if before is None:
        raise NotFound(f"service {command.namespace}/{command.name} does not exist", reason="ServiceUnknown")
    _expect(before, command.namespace, command.name, command.expected_revision)
    t.remove_service(command.namespace, command.name)
    _tell(t, command.namespace, command.name, "deleted", "deleted")
    return t.accepted("deleted")


def _lowest_free(t: Transition, text: str) -> str:
    """The lowest address of the network that no service has; its first and last are never given."""
    try:
        network = IPv4Network(text)
    except ValueError:
        raise InvalidArgument(f"{text[:40]!r} is no network of virtual IPs", reason="BadNetwork") from None
    taken = {service.virtual_ip for service in t.state.services.values()}
    # Among one more than are taken, one is free.
    for offset in range(1, min(len(taken) + 2, network.num_addresses - 1)):
        address = str(network[offset])
        if address not in taken:
            return address
    raise ResourceExhausted(
        f"every virtual IP of {network} is taken",
        reason="NoVirtualIp",
        remedy="set network.services of the coordinators to a wider network; services keep the addresses they have",
    )


def _check_node_ports(t: Transition, metadata: Metadata, spec: ServiceSpec) -> None:
    """A port of the nodes belongs to one service, or to workloads."""
    wanted = resources.node_ports_of(spec)
    if not wanted:
        return
    for key, service in sorted(t.state.services.items()):
        if key != (metadata.namespace, metadata.name):
            _refuse_shared(wanted & resources.node_ports_of(service.spec), f"service {key[0]}/{key[1]}")
    for key, workload in sorted(t.state.workloads.items()):
        _refuse_shared(wanted & resources.host_ports_of(workload.spec), f"workload {key[0]}/{key[1]}")


def _refuse_shared(taken: frozenset[tuple[int, str]], holder: str) -> None:
    for port, protocol in sorted(taken):
        raise Conflict(
            f"port {port}/{protocol} of the nodes belongs to {holder}",
            reason="NodePortInUse",
            remedy="choose another nodePort",
        )


def _expect(before: Service | None, namespace: str, name: str, expected: int | None) -> None:
    actual = 0 if before is None else before.revision
    if expected is None or expected == actual:
        return
    story = "does not exist" if before is None else f"exists at revision {actual}"
    wanted = "that it does not exist" if expected == 0 else f"revision {expected}"
    raise Conflict(
        f"service {namespace}/{name} {story}, expected {wanted}",
        reason="RevisionMismatch",
        remedy="read it again and repeat the change",
    )


def _tell(t: Transition, namespace: str, name: str, word: str, description: str) -> None:
    t.emit(f"network.service_{word}", f"service/{namespace}/{name}", description, namespace=namespace)
