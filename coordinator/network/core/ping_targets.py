"""Resolves a service or replica to the address and port that a connectivity test connects to."""

from dataclasses import dataclass

from cloudless.coordinator.core.state import State
from cloudless.core.model import Replica
from cloudless.core.service import Service, is_reachable
from cloudless.core.spec import Protocol, WorkloadSpec
from cloudless.errors import FailedPrecondition


@dataclass(frozen=True, slots=True)
class Destination:
    """Holds a TCP address and port. `name` describes it for users."""

    name: str
    address: str
    port: int


def of_service(service: Service, port: int = 0) -> Destination:
    """Returns the service's virtual IP and port; `port` 0 selects its first TCP port. Raises FailedPrecondition if it
    has no address or no such port."""
    name = f"service {service.metadata.namespace}/{service.metadata.name}"
    if not service.virtual_ip:
        raise FailedPrecondition(
            f"{name} is {'a DNS alias' if service.spec.external_name else 'headless'}: it has no address of its own",
            reason="NoAddress",
            remedy="specify one of its replicas",
        )
    served = (entry for entry in service.spec.ports if not entry.node_only or service.spec.all_ports)
    ports = [entry.port for entry in served if (entry.protocol or Protocol.TCP) is Protocol.TCP]
    return Destination(name, service.virtual_ip, _chosen(name, ports, port))


def of_replica(state: State, replica: Replica, port: int = 0) -> Destination:
    """Returns the replica's address and port. Selects the port and raises as `of_service` does."""
    name = f"replica {replica.namespace}/{replica.id}"
    if not is_reachable(replica.status.address):
        raise FailedPrecondition(
            f"{name} currently has no address of its own", reason="NoAddress", remedy="specify its node instead"
        )
    return Destination(name, replica.status.address, _chosen(name, tcp_ports(state.spec_of(replica)), port))


def tcp_ports(spec: WorkloadSpec | None) -> list[int]:
    """Returns the TCP ports that the containers declare."""
    return [
        port.container_port
        for container in (spec.containers if spec is not None else ())
        for port in container.ports
        if (port.protocol or Protocol.TCP) is Protocol.TCP
    ]


def _chosen(name: str, ports: list[int], port: int) -> int:
    """Returns `port`, or the first of `ports` for 0. Raises FailedPrecondition for an undeclared port, so that read
    access cannot be used to scan for others."""
    if ports and port in (0, *ports):
        return port or ports[0]
    what = f"TCP port {port}" if port else "TCP port"
    remedy = f"it declares {', '.join(map(str, ports))}" if ports else "specify its node instead"
    raise FailedPrecondition(f"{name} declares no {what}", reason="NoPort", remedy=remedy)
