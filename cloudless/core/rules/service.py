"""Fills in a service's defaults and validates it, reporting all violations with their manifest paths."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cloudless.core.replacing import replace
from cloudless.core.rules.validation import validate_labels, validate_metadata, validate_name
from cloudless.core.service import (
    EVERYBODY,
    IP_FAMILIES,
    IPV6,
    ServiceBackend,
    ServiceInApp,
    ServicePort,
    ServiceSpec,
    SessionAffinity,
    addresses_overlap,
    is_reachable,
)
from cloudless.core.spec import Metadata, Protocol
from cloudless.core.syntax.host_names import HOST_NAME_REMEDY, is_host_name, parse_address
from cloudless.core.syntax.labels import is_dns_label
from cloudless.core.violations import Violation, bounded

PORTS_MAX: Final = 1024
ALIASES_MAX: Final = 64
ALIAS_LENGTH_MAX: Final = 160  # leaves room for the namespace and the fabric's domain
ALLOWED_MAX: Final = 64
RESERVED_MAX: Final = 256
NETWORKS_MAX: Final = 64
NETWORK_NAME_LENGTH_MAX: Final = 255
BACKENDS_MAX: Final = 16
WEIGHT_MAX: Final = 1000
ADDRESSES_MAX: Final = 64
_PORT_MAX: Final = 65_535


def with_defaults(spec: ServiceSpec) -> ServiceSpec:
    """Returns the spec with its defaults: TCP, the same port at the replica, no affinity, a weight of 1."""
    return replace(
        spec,
        ports=tuple(
            replace(port, protocol=port.protocol or Protocol.TCP, target_port=port.target_port or str(port.port))
            for port in spec.ports
        ),
        session_affinity=spec.session_affinity or SessionAffinity.NONE,
        backends=tuple(
            replace(backend, weight=1 if backend.weight is None else backend.weight) for backend in spec.backends
        ),
    )


def validate_service(metadata: Metadata, spec: ServiceSpec) -> tuple[Violation, ...]:
    return (*validate_metadata(metadata), *_spec(spec))


def _spec(spec: ServiceSpec) -> Iterator[Violation]:
    """Yields all violations of a service's spec."""
    yield from _aliases(spec.aliases, "spec.aliases")
    if spec.in_app is not None:
        yield from _in_app_violations(spec.in_app)
    if spec.external_name:
        yield from _external_name_violations(spec)
    elif not spec.backends:
        yield from _selection_violations(ServiceBackend(spec.workload, spec.selector), "spec", "the service")
    elif spec.selector or spec.workload:
        remedy = "move it into backends"
        yield Violation("spec.backends", "a service has backends, or a selector or workload, not both", remedy)
    yield from _backends(spec)
    if not spec.ports and spec.has_virtual_ip and not spec.all_ports:
        remedy = "write ports: [{port: 80}], allPorts: true or headless: true"
        yield Violation("spec.ports", "a service needs a port", remedy)
    if spec.all_ports and spec.headless:
        yield Violation("spec.allPorts", "a headless service has no virtual IP", "remove one of the two")
    if len(spec.ports) > PORTS_MAX:
        yield Violation("spec.ports", f"{len(spec.ports)} ports are too many", f"use at most {PORTS_MAX}")
        return
    yield from _ports(spec.ports)
    if spec.headless and spec.session_affinity is SessionAffinity.CLIENT_IP:
        remedy = "remove it: clients choose among the addresses themselves"
        yield Violation("spec.sessionAffinity", "a headless service does no load balancing", remedy)
    if spec.headless and spec.prefer_close:
        remedy = "remove it: clients choose among the addresses themselves"
        yield Violation("spec.preferClose", "a headless service does no load balancing", remedy)
    yield from _allowed(spec)
    yield from validate_labels(spec.node_selector, "spec.nodeSelector")
    if spec.node_selector and not any(port.is_published for port in spec.ports):
        yield Violation(
            "spec.nodeSelector", "nodeSelector applies only to node ports, and there are none", "give a port a nodePort"
        )
    if len(set(spec.ip_families)) < len(spec.ip_families) or not set(spec.ip_families) <= set(IP_FAMILIES):
        remedy = "write IPv4, IPv6, or both"
        yield Violation(
            "spec.ipFamilies", f"{', '.join(spec.ip_families)[:80]!r} is not a valid list of IP families", remedy
        )
    if IPV6 in spec.ip_families and all(backend.addresses for backend in spec.parts):
        yield Violation("spec.ipFamilies", "external addresses support only IPv4", "remove IPv6")
    if spec.headless and any(port.is_published for port in spec.ports):
        remedy = "remove headless, or the node ports"
        yield Violation("spec.ports", "a headless service cannot have node ports", remedy)


def _in_app_violations(in_app: ServiceInApp) -> Iterator[Violation]:
    yield from _aliases(in_app.aliases, "spec.inApp.aliases")
    yield from _aliases(in_app.reserved, "spec.inApp.reserved", RESERVED_MAX)
    if (count := len(in_app.networks)) > NETWORKS_MAX:
        yield Violation("spec.inApp.networks", f"{count} networks are too many", f"use at most {NETWORKS_MAX}")
        return
    for index, network in enumerate(in_app.networks):
        path = f"spec.inApp.networks[{index}]"
        if not 0 < len(network.name) <= NETWORK_NAME_LENGTH_MAX or not network.name.isprintable():
            remedy = f"use 1 to {NETWORK_NAME_LENGTH_MAX} printable characters"
            yield Violation(f"{path}.name", f"{network.name[:80]!r} is not a network's name", remedy)
        yield from _aliases(network.aliases, f"{path}.aliases")
        yield from _namespaces(network.namespaces, f"{path}.namespaces")


def _aliases(aliases: tuple[str, ...], path: str, count_max: int = ALIASES_MAX) -> Iterator[Violation]:
    """Checks the number and syntax of DNS aliases."""
    if len(aliases) > count_max:
        yield Violation(path, f"{len(aliases)} aliases are too many", f"use at most {count_max}")
        return
    for index, alias in enumerate(aliases):
        if not is_host_name(alias, ALIAS_LENGTH_MAX):
            remedy = f"{HOST_NAME_REMEDY}, and at most {ALIAS_LENGTH_MAX} characters in all"
            yield Violation(f"{path}[{index}]", f"{alias[:80]!r} is not a DNS name", remedy)


def _external_name_violations(spec: ServiceSpec) -> Iterator[Violation]:
    name = spec.external_name
    if parse_address(name) is not None:
        remedy = "write backends: [{addresses: [ADDRESS]}] instead"
        yield Violation("spec.externalName", f"{name} is an address, not a DNS name", remedy)
    elif not is_host_name(name.removesuffix(".")):
        yield Violation("spec.externalName", f"{name[:80]!r} is not a DNS name", HOST_NAME_REMEDY)
    excluded = {
        "selector": spec.selector,
        "workload": spec.workload,
        "backends": spec.backends,
        "headless": spec.headless,
        "allPorts": spec.all_ports,
        "publishNotReady": spec.publish_not_ready,
        "preferClose": spec.prefer_close,
        "allowFrom": spec.allow_from,
        "sessionAffinity": spec.session_affinity is SessionAffinity.CLIENT_IP,
        "ports": any(port.is_published for port in spec.ports),
    }
    for key in (key for key, given in excluded.items() if given):
        remedy = "remove the node ports" if key == "ports" else f"remove {key}"
        yield Violation(f"spec.{key}", "a service with an externalName is only a DNS alias", remedy)


def _selection_violations(backend: ServiceBackend, path: str, what: str) -> Iterator[Violation]:
    """Checks that a backend selects its endpoints in exactly one way. `what` names it in the messages."""
    if backend.addresses and (backend.selector or backend.workload):
        remedy = "use a separate backend for each"
        yield Violation(f"{path}.addresses", f"{what} has addresses or replicas, not both", remedy)
    elif backend.addresses:
        return
    elif backend.selector and backend.workload:
        yield Violation(f"{path}.workload", f"{what} has a selector or a workload, not both", "remove one of the two")
    elif not backend.selector and not backend.workload and backend.weight != 0:
        remedy = "write workload: NAME, or selector: with labels of workloads"
        yield Violation(path, f"{what} selects no replicas", remedy)
    yield from validate_labels(backend.selector, f"{path}.selector")
    if backend.workload:
        yield from validate_name(backend.workload, f"{path}.workload")


def _backends(spec: ServiceSpec) -> Iterator[Violation]:
    """Checks the number, selection, weights and addresses of a service's backends."""
    if len(spec.backends) > BACKENDS_MAX:
        yield Violation("spec.backends", f"{len(spec.backends)} are too many", f"use at most {BACKENDS_MAX}")
        return
    if spec.headless and any(backend.selector or backend.workload for backend in spec.backends):
        remedy = "write selector: with a label that all of the workloads have"
        yield Violation("spec.backends", "a headless service does no load balancing", remedy)
    for index, backend in enumerate(spec.backends):
        path = f"spec.backends[{index}]"
        yield from _selection_violations(backend, path, "the backend")
        if backend.weight is not None:
            yield from bounded(backend.weight, f"{path}.weight", lowest=0, highest=WEIGHT_MAX)
    yield from _outside(spec)


def _outside(spec: ServiceSpec) -> Iterator[Violation]:
    """Checks the backends' addresses outside the fabric, and that the ports suit them."""
    given = [
        (address, f"spec.backends[{at}].addresses[{number}]")
        for at, backend in enumerate(spec.backends)
        for number, address in enumerate(backend.addresses)
    ]
    if len(given) > ADDRESSES_MAX:
        yield Violation("spec.backends", f"{len(given)} addresses are too many", f"use at most {ADDRESSES_MAX}")
        return
    places: dict[str, str] = {}
    for address, path in given:
        if not is_reachable(address):
            remedy = "write an IPv4 address that every node can reach, such as 192.168.1.20"
            yield Violation(path, f"{address[:80]!r} is not reachable from another machine", remedy)
        elif places.setdefault(address, path) != path:
            yield Violation(path, f"{address} is already listed in {places[address]}", "remove one of the two")
    for index, port in enumerate(spec.ports if given else ()):
        if port.target_port and not port.target_port.isdigit():
            remedy = "use the port's number"
            yield Violation(f"spec.ports[{index}].targetPort", "external addresses have no named ports", remedy)
        if port.is_published:
            remedy = "remove it, or the addresses"
            yield Violation(f"spec.ports[{index}].nodePort", "node ports route only to replicas", remedy)


def _allowed(spec: ServiceSpec) -> Iterator[Violation]:
    """Checks `allowFrom`."""
    if spec.allow_from and not spec.ports:
        yield Violation("spec.allowFrom", "it has no effect without ports", "write ports: [{port: 80}]")
    yield from _namespaces(spec.allow_from, "spec.allowFrom")


def _namespaces(namespaces: tuple[str, ...], path: str) -> Iterator[Violation]:
    """Checks a list of namespace names, which may include the wildcard."""
    if len(namespaces) > ALLOWED_MAX:
        remedy = f"use at most {ALLOWED_MAX}, or {EVERYBODY!r}"
        yield Violation(path, f"{len(namespaces)} namespaces are too many", remedy)
        return
    for index, namespace in enumerate(namespaces):
        if namespace != EVERYBODY:
            yield from validate_name(namespace, f"{path}[{index}]")


def _ports(ports: tuple[ServicePort, ...]) -> Iterator[Violation]:
    """Checks the names, numbers, targets and node ports of a service's ports."""
    names: set[str] = set()
    numbers: set[tuple[Protocol, int]] = set()
    node_ports: dict[tuple[Protocol, int], list[str]] = {}
    listed = sum(not port.node_only for port in ports)
    for index, port in enumerate(ports):
        path = f"spec.ports[{index}]"
        if port.name and not is_dns_label(port.name):
            yield from validate_name(port.name, f"{path}.name")
        elif port.name and port.name in names:
            yield Violation(f"{path}.name", f"the name {port.name!r} is taken", "give each port its own name")
        elif not port.name and not port.node_only and listed > 1:
            yield Violation(f"{path}.name", "a name is required when there are several ports", "name each of them")
        names.add(port.name)
        yield from bounded(port.port, f"{path}.port", lowest=1, highest=_PORT_MAX)
        key = (port.protocol or Protocol.TCP, port.port)
        if key in numbers and not port.node_only:
            yield Violation(
                f"{path}.port", f"{key[0]} port {key[1]} is already listed", "give each port its own number"
            )
        if not port.node_only:
            numbers.add(key)
        yield from _target(port.target_port, f"{path}.targetPort")
        yield from bounded(port.node_port, f"{path}.nodePort", lowest=0, highest=_PORT_MAX)
        outer = (key[0], port.node_port)
        if port.node_port and not port.auto_node_port:
            others = node_ports.setdefault(outer, [])
            if any(addresses_overlap(port.node_address, other) for other in others):
                what = f"{outer[0]} port {outer[1]} is already listed"
                yield Violation(f"{path}.nodePort", what, "choose another one")
            others.append(port.node_address)
        yield from _node_address_violations(port, path)


def _node_address_violations(port: ServicePort, path: str) -> Iterator[Violation]:
    for key, given in (("nodeAddress", port.node_address), ("nodeOnly", port.node_only)):
        if given and not port.is_published:
            yield Violation(f"{path}.{key}", f"{key} needs a node port", "add nodePort, or autoNodePort: true")
    if not port.node_address:
        return
    address, path = parse_address(port.node_address), f"{path}.nodeAddress"
    if address is None or address.is_multicast or getattr(address, "ipv4_mapped", None):
        yield Violation(path, f"{port.node_address[:80]!r} is not a node's IP address", "write it like 127.0.0.1")
    elif address.version == 6 and (address.is_loopback or address.is_link_local):
        yield Violation(path, f"the kernel cannot forward connections to {address}", "use 127.0.0.1")
    elif str(address) != port.node_address:
        yield Violation(path, f"{port.node_address} is not in its usual form", f"write {address}")


def _target(text: str, path: str) -> Iterator[Violation]:
    """Checks that a target port is a valid number or name."""
    if text.isascii() and text.isdigit():
        # Skip the conversion of a number that is too long for a port.
        yield from bounded(int(text) if len(text) < 8 else -1, path, lowest=1, highest=_PORT_MAX)
    elif text and not is_dns_label(text):
        yield Violation(path, f"{text[:80]!r} is not a port number or name", "use a number or a port's name")
