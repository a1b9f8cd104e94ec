"""Services as the program sends, lists and shows them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from cloudless.api.v1 import discovery_pb2
from cloudless.ctl.app import App
from cloudless.ctl.client.client import gather
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.times import instant
from cloudless.errors import CloudlessError

if TYPE_CHECKING:
    from cloudless.ctl.resources import Query
    from cloudless.manifest import ServiceManifest


def put(app: App, manifests: Sequence[ServiceManifest], *, dry_run: bool) -> Iterator[tuple[ServiceManifest, Any]]:
    """Each service with the answer. They are put side by side; raises CloudlessError for the first that is refused."""
    from cloudless.api.v1 import convert

    def job(manifest: ServiceManifest) -> Callable[[], Any]:
        request = discovery_pb2.PutServiceRequest(dry_run=dry_run)
        convert.fill(manifest.metadata, request.metadata)
        convert.fill(manifest.spec, request.spec)
        return lambda: app.client.call("Discovery", "PutService", request, write=not dry_run)

    for manifest, answer in zip(manifests, gather(list(map(job, manifests))), strict=True):
        if isinstance(answer, CloudlessError):
            raise answer
        yield manifest, answer


def listed(app: App, query: Query) -> tuple[list[Any], int]:
    request = discovery_pb2.ListServicesRequest(options=query.options())
    return app.client.pages("Discovery", "ListServices", request, "services")


def get(app: App, name: str) -> Any:
    request = discovery_pb2.GetServiceRequest(namespace=app.namespace, name=name)
    return app.client.call("Discovery", "GetService", request).service


def delete(app: App, namespace: str, name: str) -> Callable[[], Any]:
    request = discovery_pb2.DeleteServiceRequest(namespace=namespace, name=name)
    return lambda: app.client.call("Discovery", "DeleteService", request, write=True)


def document(service: Any) -> dict[str, Any]:
    """The manifest, with what is known beside it."""
    from cloudless.api.v1.convert import from_proto
    from cloudless.core.service import ServiceSpec
    from cloudless.core.spec import Metadata
    from cloudless.manifest.encode import service_manifest

    made = service_manifest(from_proto(service.metadata, Metadata), from_proto(service.spec, ServiceSpec))
    made["metadata"] |= {
        "revision": service.revision,
        "createdAt": instant(service.created_at_ms),
        "updatedAt": instant(service.updated_at_ms),
    }
    endpoints = [
        {"replica": e.replica_id, "node": e.node_id, "address": e.address, "ports": list(e.ports)}
        for e in service.endpoints
    ]
    made["status"] = {"virtualIP": service.virtual_ip or "None", "endpoints": endpoints}
    return made


def name(service: Any) -> str:
    """Its full DNS name."""
    from cloudless.core.service import DOMAIN

    return f"{service.metadata.name}.{service.metadata.namespace}.{DOMAIN}"


def port(port: Any) -> str:
    """`80/TCP`; `80:8080/TCP` with a port of the nodes."""
    return f"{port.port}{f':{port.node_port}' if port.node_port else ''}/{field_word(port, 'protocol').upper()}"


def selects(service: Any) -> str:
    """Whose replicas serve: `workload/web`, `app=web`, `workload/v1 (90), workload/v2 (10)`."""
    if service.spec.backends:
        return ", ".join(f"{_selected(backend)} ({backend.weight})" for backend in service.spec.backends)
    return _selected(service.spec)


def _selected(spec: Any) -> str:
    """Of a service's spec, or of one of its backends."""
    if spec.workload:
        return f"workload/{spec.workload}"
    if not spec.selector:
        return " ".join(spec.addresses)
    return ",".join(f"{label}={value}" for label, value in sorted(spec.selector.items()))


def description(service: Any, now_ms: int) -> Iterator[str]:
    """What `describe` shows."""
    from cloudless.ctl.output.times import age
    from cloudless.ctl.resources.describe import block, labels, pair, rows

    yield pair("Name", service.metadata.name)
    yield pair("Namespace", service.metadata.namespace)
    yield pair("Labels", labels(service.metadata.labels))
    yield pair("DNS name", name(service))
    yield pair("Virtual IP", service.virtual_ip or "none: it is headless")
    yield pair("Names have", ", ".join(service.spec.ip_families) or "IPv4")
    yield pair("Serves", selects(service))
    yield pair("Session affinity", field_word(service.spec, "session_affinity"))
    yield pair("Leads to", "what is close" if service.spec.prefer_close else "all alike")
    yield pair("Allowed from", ", ".join([service.metadata.namespace, *service.spec.allow_from]))
    yield pair("Revision", f"{service.revision}, changed {age(service.updated_at_ms, now_ms)} ago")
    cells = [(p.name, port(p), p.target_port) for p in service.spec.ports]
    yield from block("Ports", rows(("NAME", "PORT", "TARGET"), cells))
    ready = [(e.replica_id or "outside", e.node_id, e.address, _targets(service, e)) for e in service.endpoints]
    yield from block("Endpoints", rows(("REPLICA", "NODE", "ADDRESS", "PORTS"), ready))


def _targets(service: Any, endpoint: Any) -> str:
    missing = [p.target_port for p, number in zip(service.spec.ports, endpoint.ports, strict=True) if not number]
    numbers = ",".join(str(number) for number in endpoint.ports if number)
    return f"{numbers} (it has no port {', '.join(missing)})" if missing else numbers
