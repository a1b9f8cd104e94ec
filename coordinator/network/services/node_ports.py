"""Decides which node ports a service gets. A node port belongs to one service for each address, or to workloads."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from ipaddress import ip_address, ip_network
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.records import resources
from cloudless.core.service import Service, ServicePort, ServiceSpec, addresses_overlap
from cloudless.core.spec import Metadata
from cloudless.errors import Conflict, FailedPrecondition, ResourceExhausted

AUTOMATIC: Final = range(30_000, 32_768)  # as in Kubernetes; below the kernel's ephemeral ports

type _Port = tuple[int, str]  # number and protocol


class _Holders:
    """Holds the node ports in use, each with its addresses and their holders."""

    def __init__(self) -> None:
        self._held: defaultdict[_Port, list[tuple[str, str]]] = defaultdict(list)

    def add(self, port: _Port, address: str, holder: str) -> None:
        self._held[port].append((address, holder))

    def of(self, port: _Port, address: str) -> str:
        """Returns the holder of the port at this address, or "" if it is free."""
        return next((holder for other, holder in self._held.get(port, ()) if addresses_overlap(address, other)), "")


def allocate(state: State, metadata: Metadata, spec: ServiceSpec, before: Service | None) -> tuple[int, ...]:
    """Checks the fixed node ports, allocates the automatic ones, and returns the value of `Service.node_ports`. Raises
    Conflict (NodePortInUse) and ResourceExhausted (NoNodePort)."""
    if not any(port.is_published for port in spec.ports):
        return ()
    holders, order = _holders(state, (metadata.namespace, metadata.name))
    fixed = [port for port in spec.ports if port.node_port and not port.auto_node_port]
    conflicts = [
        (order[holder], key, holder)
        for port in fixed
        if (holder := holders.of(key := _key(port, port.node_port), port.node_address))
    ]
    if conflicts:
        _, (number, protocol), holder = min(conflicts)
        raise Conflict(
            f"port {number}/{protocol} of the nodes belongs to {holder}",
            reason="NodePortInUse",
            remedy="choose another nodePort",
        )
    if not any(port.auto_node_port for port in spec.ports):
        return ()
    for port in fixed:
        holders.add(_key(port, port.node_port), port.node_address, "itself")
    return _automatic(spec.ports, before, holders)


def require_addresses(state: State, spec: ServiceSpec, before: Service | None, *, own: Iterable[str]) -> None:
    """Raises FailedPrecondition (AddressNotFound) if a published port would close for an address that no node has.
    Nodes do not report their addresses in the fabric's `own` networks."""
    if before is None or not (asked := {port.node_address for port in spec.ports if port.is_published} - {""}):
        return
    known = {address for node in state.nodes.values() for address in node.device.addresses}
    networks = [ip_network(cidr) for cidr in own]

    def may_exist(text: str) -> bool:
        """Returns whether a node has reported the address, or it is one that nodes do not report."""
        address = ip_address(text or "::")
        is_unreported = address.is_unspecified or address.is_loopback or address.is_link_local
        return is_unreported or text in known or any(address in network for network in networks)

    absent = {address for address in asked if known and not may_exist(address)}
    for old in (port for port in before.spec.ports if absent and port.is_published and may_exist(port.node_address)):
        now = {
            port.node_address
            for port in spec.ports
            if port.is_published and (port.port, port.protocol) == (old.port, old.protocol)
        }
        if now and now <= absent:
            raise FailedPrecondition(
                f"no node has the address {min(now)}, so port {old.node_port or old.port} of service "
                f"{before.metadata.name} would close",
                reason="AddressNotFound",
                remedy="correct the address, or first add the node that has it",
            )


def _automatic(ports: tuple[ServicePort, ...], before: Service | None, holders: _Holders) -> tuple[int, ...]:
    """Returns each port's node port, with a free number for each automatic one, preferably its earlier or requested
    number."""
    numbers = [0 if port.auto_node_port else port.node_port for port in ports]
    kept: defaultdict[tuple[object, ...], list[int]] = defaultdict(list)
    if before is not None:
        for port, number in zip(before.spec.ports, before.node_ports, strict=False):
            if port.auto_node_port:
                kept[_identity(port)].append(number)
    unused: dict[tuple[object, str], Iterator[int]] = defaultdict(lambda: iter(AUTOMATIC))
    # In three rounds, so that a new port never takes the number that a later one has or prefers.
    for candidates in (
        lambda port: kept[_identity(port)],
        lambda port: [port.node_port] if port.node_port else [],
        lambda port: unused[port.protocol, port.node_address],
    ):
        for at, port in enumerate(ports):
            if port.auto_node_port and not numbers[at]:
                free = (
                    candidate
                    for candidate in candidates(port)
                    if not holders.of(_key(port, candidate), port.node_address)
                )
                numbers[at] = next(free, 0)
                if numbers[at]:
                    holders.add(_key(port, numbers[at]), port.node_address, "itself")
    if any(port.auto_node_port and not number for port, number in zip(ports, numbers, strict=True)):
        raise ResourceExhausted(
            f"every node port from {AUTOMATIC[0]} to {AUTOMATIC[-1]} is taken",
            reason="NoNodePort",
            remedy="set nodePort to a free port, or delete unused services",
        )
    return tuple(numbers)


def _holders(state: State, own: tuple[str, str]) -> tuple[_Holders, dict[str, int]]:
    """Returns the node ports of workloads and other services, and each holder's rank. A conflict error names the first
    holder, and its text is replicated state."""
    holders, order = _Holders(), dict[str, int]()
    for key, service in sorted(state.table(Service).items()):
        for port in service.ports if key != own else ():
            if port.node_port:
                order.setdefault(holder := f"service {key[0]}/{key[1]}", len(order))
                holders.add(_key(port, port.node_port), port.node_address, holder)
    for key, workload in sorted(state.workloads.items()):
        for taken in resources.host_ports_of(workload.spec):
            order.setdefault(holder := f"workload {key[0]}/{key[1]}", len(order))
            holders.add(taken, "", holder)
    return holders, order


def _key(port: ServicePort, number: int) -> _Port:
    return number, port.protocol or "TCP"


def _identity(port: ServicePort) -> tuple[object, ...]:
    """Returns the fields that must stay the same for a port to keep its allocation."""
    return port.port, port.protocol, port.node_port
