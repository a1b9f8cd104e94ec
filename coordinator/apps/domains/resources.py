"""Decides which resources give an app a domain. Pure.

They belong to the app and are in none of its revisions, so deployments and rollbacks leave them alone.
"""

from __future__ import annotations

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
    host: str
    service: str
    port: int
    networks: tuple[str, ...]
    devices: bool
    login: IngressLogin | None
    image_ports: Mapping[str, int] = field(default_factory=dict)  # what the image of each workload exposes, if known
    removed_users: tuple[str, ...] = ()  # from every path of the host


def host_of(text: str) -> str:
    """Accepts a name as people paste it: from the address bar, with capitals, or in another script."""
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
    return {name: each for name, each in own.items() if metadata_of(each).annotations.get(DOMAIN) == host}


def planned(app: Metadata, own: Members, wanted: Wanted) -> list[Resource]:
    """All that should be written. `own` are the app's resources."""
    routes = [each for (kind, _), each in own.items() if kind == "Ingress" and wanted.host in hosts_of(each.spec)]
    of_files = [each for each in routes if DOMAIN not in each.metadata.annotations]
    shared = next((route.spec.login for route in routes if _has_root(route.spec)), None)
    others = [Resource("Ingress", _adopted(each), _restricted(each, wanted, shared)) for each in of_files]
    if any(_has_root(each.spec) for each in of_files):
        if wanted.service or wanted.port:
            message = f"the app's files route {wanted.host}, so only its audience can be changed here"
            raise FailedPrecondition(message, reason="DomainInFiles", remedy="leave out the service and the port")
        return others
    present = created_for(own, wanted.host)
    ingress = next((each for (kind, _), each in present.items() if kind == "Ingress"), None)
    if ingress is not None and not (wanted.service or wanted.port):
        kept = (Resource(kind, each.metadata, each.spec) for (kind, _), each in present.items() if kind != "Ingress")
        return [*kept, Resource("Ingress", ingress.metadata, _admitting(ingress.spec, wanted)), *others]
    return [*_created(app, own, wanted, ingress), *others]


def _adopted(ingress: Ingress) -> Metadata:
    """Marks the audience as set by hand even where it equals that of the files, which then cannot widen it."""
    annotations = ingress.metadata.annotations
    if DECLARED not in annotations or not _has_root(ingress.spec):
        return ingress.metadata
    others = (name for name in annotations[DECLARED].split(",") if name not in ("login", "allowFrom", "private"))
    return replace(ingress.metadata, annotations={**annotations, DECLARED: ",".join(others)})


def _has_root(spec: IngressSpec) -> bool:
    return spec.default_backend is not None or any(each.path in ("", "/") and not each.when for each in spec.rules)


def _admitting(spec: IngressSpec, wanted: Wanted) -> IngressSpec:
    return replace(spec, allow_from=wanted.networks, private=wanted.devices, login=wanted.login)


def _restricted(ingress: Ingress, wanted: Wanted, shared: IngressLogin | None) -> IngressSpec:
    """A path with rules of its own, such as /admin, keeps them, and gets the new restrictions too. One that has the
    host's present login, `shared`, gets the new one."""
    spec = ingress.spec
    if len(hosts := hosts_of(spec)) > 1:
        name = ingress.metadata.name
        raise FailedPrecondition(
            f"ingress/{name} has one audience for {listed(hosts)}",
            reason="DomainInFiles",
            remedy=f"change it for all of them: cloudlessctl -n {ingress.metadata.namespace} edit ingress/{name}",
        )
    if _has_root(spec):
        return _admitting(spec, wanted)
    if not (spec.allow_from or spec.private):
        spec = replace(spec, allow_from=wanted.networks, private=wanted.devices)
    if spec.login is None or (spec.login == shared and wanted.login):
        return replace(spec, login=wanted.login)
    return replace(spec, login=without(spec.login, wanted.removed_users))


def without(login: IngressLogin, users: tuple[str, ...]) -> IngressLogin:
    """Raises FailedPrecondition if nobody would be left."""
    removed = {name.removeprefix("user/").lower() for name in users}
    left = tuple(name for name in login.users if name.removeprefix("user/").lower() not in removed)
    if not (left or login.groups):
        message, remedy = f"without {listed(users)}, nobody could log in", "name another user, or remove the domain"
        raise FailedPrecondition(message, reason="BadDomain", remedy=remedy)
    return replace(login, users=left)


def backend_of(own: Members, host: str) -> tuple[str, int]:
    """Returns the service of a domain as the app's files name it, and the port on which that listens."""
    ingress = next((each for (kind, _), each in created_for(own, host).items() if kind == "Ingress"), None)
    if ingress is None or not ingress.spec.rules or ("Service", ingress.spec.rules[0].service) not in own:
        return "", 0
    service = own["Service", ingress.spec.rules[0].service]
    index = port_index(service.spec.ports, ingress.spec.rules[0].port)
    names = (label(record) for (kind, _), record in own.items() if kind == "Workload" and _selects(service, record))
    return next(names, ""), 0 if index is None else _target(service.spec.ports[index])


def _created(app: Metadata, own: Members, wanted: Wanted, present: Ingress | None) -> Iterator[Resource]:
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
    yield Resource("Ingress", metadata, _admitting(replace(earlier, rules=(rule,)), wanted))


def label(workload: WorkloadRecord) -> str:
    return workload.metadata.labels.get(COMPOSE_SERVICE) or workload.metadata.name


def _workload(own: Members, wanted: Wanted, present: Ingress | None) -> WorkloadRecord:
    workloads: list[WorkloadRecord] = [each for (kind, _), each in own.items() if kind == "Workload"]
    routed = own.get(("Service", present.spec.rules[0].service)) if present and present.spec.rules else None
    if wanted.service:
        found = [each for each in workloads if wanted.service in (label(each), each.metadata.name)]
    elif routed is not None:
        found = [each for each in workloads if _selects(routed, each)]
    else:
        found = workloads if len(workloads) == 1 else _likely(own, workloads, wanted)
    if len(found) == 1:
        return found[0]
    if not workloads:
        raise FailedPrecondition("no service of the app is deployed", reason="BadDomain", remedy="deploy the app first")
    if (named := own.get(("Service", wanted.service))) is not None:
        message = f"a domain needs the name of the workload behind service/{wanted.service}"
        workloads = [each for each in workloads if _selects(named, each)] or workloads
    elif wanted.service:
        message = f"the app has no service {wanted.service[:63]!r}"
    else:
        message = "the app has several services that could serve the domain"
    remedy = f"name one of: {listed(sorted(map(label, workloads)))}"
    raise InvalidArgument(message, reason="BadDomain", remedy=remedy)


def _likely(own: Members, workloads: list[WorkloadRecord], wanted: Wanted) -> list[WorkloadRecord]:
    """Prefers a port that may speak HTTP, and then one that the files declare over one that only the image does."""
    declared = [(workload, _ports(workload, _services(own, workload))) for workload in workloads]
    exposed = [(workload, _exposed(workload, wanted)) for workload in workloads]
    for candidates, unlikely in ((declared, _NOT_HTTP), (exposed, _NOT_HTTP), (declared, frozenset[int]())):
        if found := [one for one, ports in candidates if (wanted.port in ports if wanted.port else ports - unlikely)]:
            return found
    return []


def _exposed(workload: WorkloadRecord, wanted: Wanted) -> set[int]:
    return {wanted.image_ports.get(workload.metadata.name, 0)} - {0}


def _selects(service: Service, workload: WorkloadRecord) -> bool:
    spec, labels = service.spec, replica_labels(workload.metadata, workload.spec)
    return spec.workload == workload.metadata.name or (bool(spec.selector) and spec.selector.items() <= labels.items())


def _services(own: Members, workload: WorkloadRecord) -> list[Service]:
    of_files = (e for (kind, _), e in own.items() if kind == "Service" and DOMAIN not in e.metadata.annotations)
    return [each for each in of_files if _selects(each, workload)]


def _target(port: ServicePort) -> int:
    """0 unless it is a numbered TCP port."""
    text = port.target_port or str(port.port)
    return int(text) if text.isdecimal() and port.protocol in (None, Protocol.TCP) else 0


def _ports(workload: WorkloadRecord, services: list[Service]) -> set[int]:
    declared = (port for each in workload.spec.containers for port in each.ports if port.protocol is not Protocol.UDP)
    served = (_target(port) for each in services for port in each.spec.ports)
    return {*(each.container_port for each in declared), *served} - {0}


def _only_port(workload: WorkloadRecord, candidates: set[int]) -> int:
    if len(ports := sorted(candidates - _NOT_HTTP or candidates)) == 1:
        return ports[0]
    what = f"has the ports {listed([str(each) for each in ports])}" if ports else "declares no port"
    raise InvalidArgument(
        f"service {label(workload)} {what}",
        reason="BadDomain",
        remedy="choose the port on which its container serves HTTP",
    )


def _rules_for(services: list[Service], port: int) -> Iterator[IngressRule]:
    """The app's own service is preferred: the proxy removes forged identity headers on all routes of one service."""
    for service in services:
        ports = service.spec.ports
        for index in (i for i, each in enumerate(ports) if _target(each) == port and not each.node_only):
            if port_index(ports, str(ports[index].port)) == index:
                yield IngressRule(service=service.metadata.name, port=str(ports[index].port))


def _is_on_a_separate_network(own: Members, workload: WorkloadRecord) -> bool:
    """The policies of Compose networks do not admit the proxy. One that a user wrote is not widened unasked."""
    labels = replica_labels(workload.metadata, workload.spec)
    policies = (each for (kind, _), each in own.items() if kind == "NetworkPolicy" and each.spec.ingress is not None)
    return {COMPOSE_PROJECT, COMPOSE_SERVICE} <= labels.keys() and any(
        COMPOSE_PROJECT in each.metadata.labels and selects(each.spec.selector, labels) for each in policies
    )
