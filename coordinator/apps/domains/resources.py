"""Decides which resources give an app a domain. Pure.

They belong to the app and are in none of its revisions, so deployments and rollbacks leave them alone.
"""

import hashlib
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

import idna

from cloudless.changes.change import Resource
from cloudless.coordinator.apps.core.members import Members, metadata_of
from cloudless.core.model import WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.service import Service, ServicePort, ServiceSpec
from cloudless.core.spec import LabelSelector, Metadata, Protocol
from cloudless.core.syntax.label_matching import replica_labels, selects
from cloudless.core.syntax.labels import APP, COMPOSE_PROJECT, COMPOSE_SERVICE, DECLARED, DOMAIN
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.resources.ingress.authentication import IngressLogin
from cloudless.resources.ingress.hosts import hosts_of
from cloudless.resources.ingress.matching import port_index
from cloudless.resources.ingress.model import Ingress, IngressRule, IngressSpec
from cloudless.resources.networkpolicy.model import (
    NetworkPolicyPort,
    NetworkPolicyRule,
    NetworkPolicyRules,
    NetworkPolicySpec,
)
from cloudless.wording import listed

_NAME_PART_MAX: Final = 40
# SSH, mail, DNS, databases and queues. Such a port is chosen only if there is no other.
_NOT_HTTP: Final = frozenset({22, 25, 53, 465, 587, 993, 1433, 1883, 3306, 5432, 5672, 6379, 11211, 27017})
_TIMEOUT_MS: Final = 3_600_000  # uploads and long polls of an app whose needs are not known


@dataclass(frozen=True, slots=True)
class Wanted:
    """Describes the domain that a user asks for: its host, backend and audience."""

    host: str
    service: str
    port: int
    networks: tuple[str, ...]
    devices: bool
    login: IngressLogin | None
    image_ports: Mapping[str, int] = field(default_factory=dict)  # what the image of each workload exposes, if known
    removed_users: tuple[str, ...] = ()  # from every path of the host


def host_of(text: str) -> str:
    """Normalizes a host name as users paste it: with a scheme, with capitals, or in another script. Raises
    InvalidArgument."""
    host = re.sub(r"(?i)\Ahttps?://", "", text.strip()).removesuffix("/").removesuffix(".").lower()
    if not host or len(host) > 253 or re.search(r"[/:@\s]", host):
        raise InvalidArgument(
            f"{text[:80]!r} is not a host name", reason="BadDomain", remedy="write it as in photos.example.org"
        )
    if host.isascii():
        return host
    try:
        return idna.encode(host, uts46=True).decode()
    except idna.IDNAError as error:
        raise InvalidArgument(f"{text[:80]!r} is not a host name: {error}", reason="BadDomain") from None


def created_for(own: Members, host: str) -> dict[tuple[str, str], Ingress]:
    """Returns the app's resources that were created for this domain."""
    return {name: record for name, record in own.items() if metadata_of(record).annotations.get(DOMAIN) == host}


def planned(app: Metadata, own: Members, wanted: Wanted) -> list[Resource]:
    """Returns the resources to write so that the app has the wanted domain. `own` are the app's resources."""
    routes = [record for (kind, _), record in own.items() if kind == "Ingress" and wanted.host in hosts_of(record.spec)]
    of_files = [route for route in routes if DOMAIN not in route.metadata.annotations]
    shared = next((route.spec.login for route in routes if _has_root(route.spec)), None)
    others = [Resource("Ingress", _adopted(route), _restricted(route, wanted, shared)) for route in of_files]
    if any(_has_root(route.spec) for route in of_files):
        if wanted.service or wanted.port:
            message = f"the app's files route {wanted.host}, so only its audience can be changed here"
            raise FailedPrecondition(message, reason="DomainInFiles", remedy="leave out the service and the port")
        return others
    present = created_for(own, wanted.host)
    ingress = next((record for (kind, _), record in present.items() if kind == "Ingress"), None)
    if ingress is not None and not (wanted.service or wanted.port):
        kept = (
            Resource(kind, record.metadata, record.spec) for (kind, _), record in present.items() if kind != "Ingress"
        )
        return [*kept, Resource("Ingress", ingress.metadata, _with_audience(ingress.spec, wanted)), *others]
    return [*_created(app, own, wanted, ingress), *others]


def _adopted(ingress: Ingress) -> Metadata:
    """Returns the ingress's metadata with its audience marked as set by hand, so that the files cannot widen it."""
    annotations = ingress.metadata.annotations
    if DECLARED not in annotations or not _has_root(ingress.spec):
        return ingress.metadata
    others = (name for name in annotations[DECLARED].split(",") if name not in ("login", "allowFrom", "private"))
    return replace(ingress.metadata, annotations={**annotations, DECLARED: ",".join(others)})


def _has_root(spec: IngressSpec) -> bool:
    """Returns whether the ingress routes the root path unconditionally."""
    return spec.default_backend is not None or any(rule.path in ("", "/") and not rule.when for rule in spec.rules)


def _with_audience(spec: IngressSpec, wanted: Wanted) -> IngressSpec:
    return replace(spec, allow_from=wanted.networks, private=wanted.devices, login=wanted.login)


def _restricted(ingress: Ingress, wanted: Wanted, shared: IngressLogin | None) -> IngressSpec:
    """Returns the ingress's spec with the wanted audience. A path with rules of its own, such as /admin, keeps them,
    and gets the new restrictions too. One that has the host's present login, `shared`, gets the new one."""
    spec = ingress.spec
    if len(hosts := hosts_of(spec)) > 1:
        name = ingress.metadata.name
        raise FailedPrecondition(
            f"ingress/{name} has one audience for {listed(hosts)}",
            reason="DomainInFiles",
            remedy=f"change it for all of them: cloudlessctl -n {ingress.metadata.namespace} edit ingress/{name}",
        )
    if _has_root(spec):
        return _with_audience(spec, wanted)
    if not (spec.allow_from or spec.private):
        spec = replace(spec, allow_from=wanted.networks, private=wanted.devices)
    if spec.login is None or (spec.login == shared and wanted.login):
        return replace(spec, login=wanted.login)
    return replace(spec, login=without(spec.login, wanted.removed_users))


def without(login: IngressLogin, users: tuple[str, ...]) -> IngressLogin:
    """Returns the login without these users. Raises FailedPrecondition if nobody would be left."""
    removed = {name.removeprefix("user/").lower() for name in users}
    left = tuple(name for name in login.users if name.removeprefix("user/").lower() not in removed)
    if not (left or login.groups):
        message, remedy = f"without {listed(users)}, nobody could log in", "name another user, or remove the domain"
        raise FailedPrecondition(message, reason="BadDomain", remedy=remedy)
    return replace(login, users=left)


def backend_of(own: Members, host: str) -> tuple[str, int]:
    """Returns the service of a domain as the app's files name it, and the port on which that listens."""
    ingress = next((record for (kind, _), record in created_for(own, host).items() if kind == "Ingress"), None)
    if ingress is None or not ingress.spec.rules or ("Service", ingress.spec.rules[0].service) not in own:
        return "", 0
    service = own["Service", ingress.spec.rules[0].service]
    index = port_index(service.spec.ports, ingress.spec.rules[0].port)
    names = (label(record) for (kind, _), record in own.items() if kind == "Workload" and _selects(service, record))
    return next(names, ""), 0 if index is None else _target(service.spec.ports[index])


def _created(app: Metadata, own: Members, wanted: Wanted, present: Ingress | None) -> Iterator[Resource]:
    """Yields the domain's ingress, and a service and a network policy if it needs them."""
    digest = hashlib.sha256(wanted.host.encode()).hexdigest()[:6]
    name = f"domain-{re.sub('[^a-z0-9]+', '-', wanted.host)[:_NAME_PART_MAX].strip('-')}-{digest}"
    metadata = Metadata(name, app.namespace, {APP: app.name}, {DOMAIN: wanted.host})
    workload = _workload(own, wanted, present)
    services = _services(own, workload)
    port = wanted.port or _only_port(workload, _ports(workload, services) or _exposed(workload, wanted))
    rule = next(_rules_for(services, port), None)
    if rule is None:
        spec = ServiceSpec(workload=workload.metadata.name, ports=(ServicePort("http", port, str(port)),))
        yield Resource("Service", metadata, spec)
    if _is_on_a_separate_network(own, workload):
        rules = NetworkPolicyRules((NetworkPolicyRule(ports=(NetworkPolicyPort(Protocol.TCP, str(port)),)),))
        labels = replica_labels(workload.metadata, workload.spec)
        selector = LabelSelector({key: labels[key] for key in (COMPOSE_PROJECT, COMPOSE_SERVICE)})
        yield Resource("NetworkPolicy", metadata, NetworkPolicySpec(selector, rules))
    rule = replace(rule or IngressRule(service=name, port=str(port)), host=wanted.host)
    earlier = present.spec if present else IngressSpec(timeout_ms=_TIMEOUT_MS)
    yield Resource("Ingress", metadata, _with_audience(replace(earlier, rules=(rule,)), wanted))


def label(workload: WorkloadRecord) -> str:
    """Returns the workload's Compose service name, or else its own name."""
    return workload.metadata.labels.get(COMPOSE_SERVICE) or workload.metadata.name


def _workload(own: Members, wanted: Wanted, present: Ingress | None) -> WorkloadRecord:
    """Chooses the workload that serves the domain. Raises InvalidArgument or FailedPrecondition unless one fits."""
    workloads: list[WorkloadRecord] = [record for (kind, _), record in own.items() if kind == "Workload"]
    routed = own.get(("Service", present.spec.rules[0].service)) if present and present.spec.rules else None
    if wanted.service:
        found = [workload for workload in workloads if wanted.service in (label(workload), workload.metadata.name)]
    elif routed is not None:
        found = [workload for workload in workloads if _selects(routed, workload)]
    else:
        found = workloads if len(workloads) == 1 else _likely(own, workloads, wanted)
    if len(found) == 1:
        return found[0]
    if not workloads:
        raise FailedPrecondition("no service of the app is deployed", reason="BadDomain", remedy="deploy the app first")
    if (named := own.get(("Service", wanted.service))) is not None:
        message = f"a domain needs the name of the workload behind service/{wanted.service}"
        workloads = [workload for workload in workloads if _selects(named, workload)] or workloads
    elif wanted.service:
        message = f"the app has no service {wanted.service[:63]!r}"
    else:
        message = "the app has several services that could serve the domain"
    remedy = f"name one of: {listed(sorted(map(label, workloads)))}"
    raise InvalidArgument(message, reason="BadDomain", remedy=remedy)


def _likely(own: Members, workloads: list[WorkloadRecord], wanted: Wanted) -> list[WorkloadRecord]:
    """Returns the workloads that most likely serve the domain. Prefers a port that may speak HTTP, and then one that
    the files declare over one that only the image does."""
    declared = [(workload, _ports(workload, _services(own, workload))) for workload in workloads]
    exposed = [(workload, _exposed(workload, wanted)) for workload in workloads]
    for candidates, unlikely in ((declared, _NOT_HTTP), (exposed, _NOT_HTTP), (declared, frozenset[int]())):
        if found := [
            workload for workload, ports in candidates if (wanted.port in ports if wanted.port else ports - unlikely)
        ]:
            return found
    return []


def _exposed(workload: WorkloadRecord, wanted: Wanted) -> set[int]:
    """Returns the port that the workload's image exposes as a set, which is empty if it is unknown."""
    return {wanted.image_ports.get(workload.metadata.name, 0)} - {0}


def _selects(service: Service, workload: WorkloadRecord) -> bool:
    """Returns whether the service names the workload, or has a selector that matches its replicas."""
    spec, labels = service.spec, replica_labels(workload.metadata, workload.spec)
    return spec.workload == workload.metadata.name or (bool(spec.selector) and spec.selector.items() <= labels.items())


def _services(own: Members, workload: WorkloadRecord) -> list[Service]:
    """Returns the services of the app's files that select the workload."""
    of_files = (
        record for (kind, _), record in own.items() if kind == "Service" and DOMAIN not in record.metadata.annotations
    )
    return [service for service in of_files if _selects(service, workload)]


def _target(port: ServicePort) -> int:
    """Returns the container port that a service port targets, or 0 unless it is a numbered TCP port."""
    text = port.target_port or str(port.port)
    return int(text) if text.isdecimal() and port.protocol in (None, Protocol.TCP) else 0


def _ports(workload: WorkloadRecord, services: list[Service]) -> set[int]:
    """Returns the TCP ports that the workload's containers declare or its services target."""
    declared = (
        port for container in workload.spec.containers for port in container.ports if port.protocol is not Protocol.UDP
    )
    served = (_target(port) for service in services for port in service.spec.ports)
    return {*(port.container_port for port in declared), *served} - {0}


def _only_port(workload: WorkloadRecord, candidates: set[int]) -> int:
    """Returns the only candidate, ignoring well-known non-HTTP ports if others exist. Raises InvalidArgument."""
    if len(ports := sorted(candidates - _NOT_HTTP or candidates)) == 1:
        return ports[0]
    what = f"has the ports {listed([str(port) for port in ports])}" if ports else "declares no port"
    raise InvalidArgument(
        f"service {label(workload)} {what}",
        reason="BadDomain",
        remedy="choose the port on which its container serves HTTP",
    )


def _rules_for(services: list[Service], port: int) -> Iterator[IngressRule]:
    """Yields an ingress rule for each service port that targets this container port. The app's own service is
    preferred: the proxy removes forged identity headers on all routes of one service."""
    for service in services:
        ports = service.spec.ports
        for index in (i for i, declared in enumerate(ports) if _target(declared) == port and not declared.node_only):
            if port_index(ports, str(ports[index].port)) == index:
                yield IngressRule(service=service.metadata.name, port=str(ports[index].port))


def _is_on_a_separate_network(own: Members, workload: WorkloadRecord) -> bool:
    """Returns whether the policy of a Compose network, which does not admit the proxy, selects the workload. A policy
    that a user wrote does not count, so it is not widened unasked."""
    labels = replica_labels(workload.metadata, workload.spec)
    policies = (
        record for (kind, _), record in own.items() if kind == "NetworkPolicy" and record.spec.ingress is not None
    )
    return {COMPOSE_PROJECT, COMPOSE_SERVICE} <= labels.keys() and any(
        COMPOSE_PROJECT in policy.metadata.labels and selects(policy.spec.selector, labels) for policy in policies
    )
