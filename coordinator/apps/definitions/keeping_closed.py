"""Changes the content of a rollback so that it opens nothing that is closed now."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from cloudless.api.v1 import app_pb2 as pb
from cloudless.changes.change import Resource, Stored
from cloudless.changes.finding import Finding
from cloudless.changes.owners import belongs
from cloudless.changes.reach import password_users
from cloudless.coordinator.apps.definitions import resources
from cloudless.core.spec import Metadata, all_containers

if TYPE_CHECKING:
    from cloudless.api.v1 import service_pb2, spec_pb2


def keep_closed(before: Stored, app: Metadata, content: pb.AppContent, refusals: Sequence[Finding]) -> None:
    """Edits `content` so that each refused resource keeps its present exposure. A workload, a service and a secret
    still return to the rest of their earlier state."""
    wanted = resources.by_name(content, app)
    bypasses = {(refusal.kind, refusal.name) for refusal in refusals if refusal.breaks_property}
    for name in dict.fromkeys((refusal.kind, refusal.name) for refusal in refusals):
        present, earlier = before.get((name[0], app.namespace, name[1])), wanted.get(name)
        has_passwords = name[0] == "Secret" and password_users(before, app.namespace, name[1])
        if present is not None and name[0] == "Ingress" and present.spec.proxy is not None:
            wanted |= _present_proxies(before, app)
        if present is not None and earlier is None and not belongs(present.metadata, app):
            continue  # another app's route, behind this one's proxy
        if name in bypasses and present is not None:  # it would lead to restricted data, whatever its ports
            wanted[name] = pb.AppResource(stored={"kind": name[0], "name": name[1]})
        elif name in bypasses:
            wanted.pop(name, None)
        elif earlier is not None and name[0] == "Service":
            _publish_alike(earlier.service.spec, present)
        elif earlier is not None and name[0] == "Workload":
            _use_the_host_alike(earlier.workload.spec, present)
        elif earlier is not None and name[0] == "Secret" and present is not None and not has_passwords:
            earlier.secret.audiences[:] = present.spec
        elif present is None:
            del wanted[name]
        else:
            wanted[name] = pb.AppResource(stored={"kind": name[0], "name": name[1]})
    kept = pb.AppContent(resources=wanted.values())
    content.ClearField("resources")
    content.MergeFrom(kept)


def _present_proxies(before: Stored, app: Metadata) -> dict[tuple[str, str], pb.AppResource]:
    """Returns entries that keep each ProxyConfig of the app as it is stored."""
    names = (proxy.metadata.name for proxy in before.all("ProxyConfig", app.namespace) if belongs(proxy.metadata, app))
    return {("ProxyConfig", name): pb.AppResource(stored={"kind": "ProxyConfig", "name": name}) for name in names}


def _publish_alike(spec: service_pb2.ServiceSpec, present: Resource | None) -> None:
    """Limits a service spec's published ports and `allow_from` to those of the present service."""
    published = {port.port: port for port in (present.spec.ports if present else ()) if port.is_published}
    for port in list(spec.ports):
        if not (port.node_port or port.auto_node_port):
            continue
        if (now := published.pop(port.port, None)) is not None:
            port.node_port, port.auto_node_port, port.node_address = now.node_port, now.auto_node_port, now.node_address
        elif port.node_only:
            spec.ports.remove(port)
        else:
            port.node_port, port.auto_node_port, port.node_address = 0, False, ""
    if not any(port.node_port or port.auto_node_port for port in spec.ports):
        spec.ClearField("node_selector")
    admitted = present.spec.allow_from if present else ()
    spec.allow_from[:] = [source for source in spec.allow_from if source in admitted or "*" in admitted]


def _use_the_host_alike(spec: spec_pb2.WorkloadSpec, present: Resource | None) -> None:
    """Removes from a workload spec the host ports and host network that the present workload does not have."""
    opened = (
        {port.host_port for container in all_containers(present.spec) for port in container.ports} if present else set()
    )
    for port in (port for container in (*spec.init_containers, *spec.containers) for port in container.ports):
        port.host_port = port.host_port if port.host_port in opened else 0
    context = present.spec.security_context if present else None
    if spec.security_context.host_network and not (context and context.host_network):
        spec.security_context.ClearField("host_network")
