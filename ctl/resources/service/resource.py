"""Defines the table columns and the description of services: DNS names and virtual IPs that route to replicas."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.describe import block, metadata_lines, pair, rows
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.service.published import host_port, published_ports
from cloudless.ctl.resources.standard import AGE_COLUMN, NAME_COLUMN, standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered
from cloudless.resources.service.publication import closed_ports, ports_of, summary_of

if TYPE_CHECKING:
    from cloudless.api.v1 import service_pb2

_PORTS_SHOWN: Final = 4
_STUB: Final = Stub(registered("Service"))


def _status(service: service_pb2.Service) -> dict[str, Any]:
    """Returns a dict of the service's virtual IP, endpoints, node ports and obstacles."""
    endpoints = [
        {
            "replica": endpoint.replica_id,
            "node": endpoint.node_id,
            "address": endpoint.address,
            "ports": list(endpoint.ports),
        }
        | ({"hostname": endpoint.hostname} if endpoint.hostname else {})
        | ({"ready": False} if endpoint.not_ready else {})
        | ({"relayed": True} if endpoint.relayed else {})
        for endpoint in service.endpoints
    ]
    allocated = {"nodePorts": list(service.node_ports)} if service.node_ports else {}
    status = {"virtualIP": service.virtual_ip or "None", "endpoints": endpoints, **allocated}
    if service.obstacles:
        status["obstacles"] = list(service.obstacles)
    if published := summary_of(service):
        closed = [{"port": port, "node": node, "cause": why} for port, node, why in closed_ports(service)]
        status |= {"published": published, "closedPorts": closed}
    return status


def name(service: Any) -> str:
    """Returns the service's full DNS name."""
    from cloudless.core.service import DOMAIN

    return f"{service.metadata.name}.{service.metadata.namespace}.{DOMAIN}"


def port(service: service_pb2.Service, port: service_pb2.ServicePort, node_port: int) -> str:
    """Formats a port: `80/TCP`; `80:8080/TCP` with a node port; `80:127.0.0.1:8080/TCP` with a node port on one
    address."""
    outer = f":{host_port(port.node_address, node_port) if port.node_address else node_port}" if node_port else ""
    return f"{_number(service, port)}{outer}/{field_word(port, 'protocol').upper()}"


def _number(service: service_pb2.Service, port: service_pb2.ServicePort) -> str:
    """Returns a port's number for display. A Compose service stores its image's port under a placeholder number; only
    its endpoints have the real one."""
    from cloudless.core.containers.image_port import IMAGE_PORT, IMAGE_PORT_NUMBER

    if (port.name, port.port) != (IMAGE_PORT, IMAGE_PORT_NUMBER):
        return str(port.port)
    index = list(service.spec.ports).index(port)
    numbers = {endpoint.ports[index] for endpoint in service.endpoints} - {0}
    return str(*numbers) if len(numbers) == 1 else "image"


def _ports(service: service_pb2.Service) -> str:
    listed = [port(service, *pair) for pair in ports_of(service)]
    if len(listed) > _PORTS_SHOWN:
        listed[_PORTS_SHOWN:] = [f"+{len(listed) - _PORTS_SHOWN} more"]
    return ",".join([*listed, "all"] if service.spec.all_ports else listed)


def selects(service: service_pb2.Service) -> str:
    """Describes the service's backends, such as `workload/web`, `app=web` or `workload/v1 (90), workload/v2 (10)`."""
    if service.spec.external_name:
        return str(service.spec.external_name)
    if service.spec.backends:
        return ", ".join(f"{_selected(backend)} ({backend.weight})" for backend in service.spec.backends)
    return _selected(service.spec)


def _selected(spec: Any) -> str:
    """Describes what a service's spec, or one of its backends, selects."""
    if spec.workload:
        return f"workload/{spec.workload}"
    if not spec.selector:
        return " ".join(spec.addresses) or "nothing"
    return ",".join(f"{label}={value}" for label, value in sorted(spec.selector.items()))


def _describe(app: App, service: service_pb2.Service) -> Iterator[str]:
    yield from metadata_lines(service)
    yield pair("DNS name", name(service))
    if service.spec.aliases:
        yield pair("Aliases", ", ".join(service.spec.aliases))
    if service.spec.HasField("in_app"):
        yield pair("Private names", ", ".join(service.spec.in_app.aliases))
        networks = [(n.name, ", ".join(n.aliases), ", ".join(n.namespaces)) for n in service.spec.in_app.networks]
        yield from block("Networks", rows(("NAME", "NAMES ON IT", "OTHER NAMESPACES"), networks))
    if service.spec.external_name:
        yield pair("Alias of", service.spec.external_name)
        return
    yield pair("Virtual IP", service.virtual_ip or "none: it is headless")
    if service.spec.all_ports:
        yield pair("Other ports", "forwarded to the same port of a replica")
    if service.spec.publish_not_ready:
        yield pair("Not ready", "replicas are endpoints before they are ready")
    yield pair("IP families", ", ".join(service.spec.ip_families) or "IPv4")
    yield pair("Serves", selects(service))
    yield pair("Session affinity", field_word(service.spec, "session_affinity"))
    yield pair("Routes to", "the closest endpoints" if service.spec.prefer_close else "all endpoints equally")
    yield pair("Allowed from", ", ".join([service.metadata.namespace, *service.spec.allow_from]))
    yield pair("Revision", f"{service.revision}, changed {age(service.updated_at_ms, app.clock.now_ms())} ago")
    cells = [
        (entry.name, port(service, entry, number), entry.target_port + (" (node port only)" if entry.node_only else ""))
        for entry, number in ports_of(service)
    ]
    yield from block("Ports", rows(("NAME", "PORT", "TARGET"), cells))
    places = [
        (f"{place.port}/{place.protocol}", place.node, place.address, place.problem or "open")
        for place in published_ports(app, [service])
    ]
    if places:
        yield from block("Published", rows(("NODE PORT", "NODE", "ADDRESS", "STATE"), places))
    ready = [
        (_endpoint(endpoint), endpoint.node_id, endpoint.address or "relayed", _targets(service, endpoint))
        for endpoint in service.endpoints
    ]
    yield from block("Endpoints", rows(("REPLICA", "NODE", "ADDRESS", "PORTS"), ready))
    if service.obstacles:
        yield from block("Cannot reach", list(service.obstacles))


def _endpoint(endpoint: service_pb2.ServiceEndpoint) -> str:
    """Returns the endpoint's replica id with its host name and unreadiness, or "outside" without one."""
    notes = ", ".join(filter(None, (endpoint.hostname, "not ready" if endpoint.not_ready else "")))
    return f"{endpoint.replica_id} ({notes})" if notes else endpoint.replica_id or "outside"


def _targets(service: service_pb2.Service, endpoint: service_pb2.ServiceEndpoint) -> str:
    """Returns the endpoint's port numbers as text, naming the target ports that it lacks."""
    missing = [
        entry.target_port for entry, number in zip(service.spec.ports, endpoint.ports, strict=True) if not number
    ]
    numbers = ",".join(str(number) for number in endpoint.ports if number)
    return f"{numbers} (it has no port {', '.join(missing)})" if missing else numbers


def _audience(service: service_pb2.Service) -> str:
    """Returns who can reach the service's published ports."""
    from cloudless.exposure.audience import of_port

    published = (entry for entry in service.spec.ports if entry.node_port or entry.auto_node_port)
    return ", ".join(sorted({str(of_port(entry.node_address)) for entry in published})) or "-"


_COLUMNS: Final = (
    NAME_COLUMN,
    Column("VIRTUAL IP", lambda s, _: s.virtual_ip or "None"),
    Column("PORTS", lambda s, _: _ports(s)),
    Column("ENDPOINTS", lambda s, _: str(len(s.endpoints))),
    AGE_COLUMN,
    Column("PUBLISHED", lambda s, _: summary_of(s) or "-"),
    Column("OPEN TO", lambda s, _: _audience(s)),
    Column("SERVES", lambda s, _: selects(s), wide=True),
    Column("DNS NAME", lambda s, _: name(s), wide=True),
)
SERVICE: Final = standard(_STUB, _COLUMNS, describe=_describe, status=_status)
