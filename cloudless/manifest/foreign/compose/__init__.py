"""Converts Compose projects. Each service becomes a workload and a Service; see docs/compose-files.md."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from graphlib import TopologicalSorter
from typing import Final

from cloudless.core.containers.image_port import IMAGE_PORT, IMAGE_PORT_NUMBER
from cloudless.core.syntax.labels import COMPOSE_RESTART_WITH, COMPOSE_SERVICE, COMPOSE_UNNAMED
from cloudless.manifest.compose_files import is_compose
from cloudless.manifest.foreign.compose import app_names, fields, sharing, sleeping, static_addresses
from cloudless.manifest.foreign.compose.build import built
from cloudless.manifest.foreign.compose.container import init_containers, labels_of, program
from cloudless.manifest.foreign.compose.dependencies import Need, check_needs, cycle_in, dependencies
from cloudless.manifest.foreign.compose.deploying import deployed
from cloudless.manifest.foreign.compose.files.loading import load_project
from cloudless.manifest.foreign.compose.networks import (
    Attachment,
    Member,
    Networks,
    connected,
    isolate,
    networks_of,
    resolver,
)
from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.ports import Ports, ports_of, service_of
from cloudless.manifest.foreign.compose.project import Project, dns_label, label_value, short_names
from cloudless.manifest.foreign.compose.proxy_labels import proxy_config
from cloudless.manifest.foreign.compose.proxy_labels.proxies import Proxy, docker_networks
from cloudless.manifest.foreign.compose.proxy_labels.proxy_services import proxy_program, take_proxies
from cloudless.manifest.foreign.compose.proxy_labels.routers import FROM_IMAGE, Labelled
from cloudless.manifest.foreign.compose.proxy_labels.routes import routed
from cloudless.manifest.foreign.compose.registries import add_pull_secrets
from cloudless.manifest.foreign.compose.security import privileges
from cloudless.manifest.foreign.compose.storage import private_files
from cloudless.manifest.foreign.compose.storage.binds import note_local_paths
from cloudless.manifest.foreign.compose.storage.configs import granted
from cloudless.manifest.foreign.compose.storage.mounts import Mount, Mounter, mounts_of
from cloudless.manifest.foreign.compose.storage.volumes import mounted
from cloudless.manifest.foreign.compose.updates import declare_updates
from cloudless.manifest.foreign.compose.values import (
    annotate,
    append,
    as_mapping,
    at_of,
    document,
    native,
    put,
    set_entry,
    strings,
    written,
)
from cloudless.manifest.foreign.kubernetes_values import items_below
from cloudless.manifest.foreign.reading import Reader, Translation, Writer, word
from cloudless.yamlfile.loader import Mapping, Node
from cloudless.yamlfile.problem import Level

ROUTED_PORT: Final = "route-"  # name prefix of a port that only a proxy's label declares
_SERVICE_NAME: Final = re.compile(r"[a-zA-Z0-9._-]+")
_DNS_NAME: Final = re.compile(r"(?=.{1,253}$)[\w-]{1,63}(\.[\w-]{1,63})*", re.ASCII)
_CREDENTIALS: Final = re.compile(  # viewers can read annotations
    r"traefik\..*\.basicauth\.users|caddy.*(basic_?auth|dns).*", re.IGNORECASE
)
_STRICTNESS: Final = ("Started", "Ready", "Completed")


@dataclass(slots=True)
class _Service:
    """Holds a service being converted. `label` is its name as a resource, `short` that name without the app's, and
    `aliases` are all its DNS names."""

    name: str
    label: str
    short: str
    source: Reader
    workload: Writer
    attachment: Attachment
    ports: Ports
    mounts: dict[str, Mount]
    needs: dict[str, Need] = field(default_factory=dict)
    aliases: dict[str, At] = field(default_factory=dict)
    everywhere: dict[str, At] = field(default_factory=dict)  # those of `aliases` that hold on each of its networks
    is_headless: bool = False
    labels: dict[str, tuple[str, At]] = field(default_factory=dict)
    routed: dict[int, At] = field(default_factory=dict)  # the ports that ingresses route to


def is_one(root: Node) -> bool:
    """Returns whether the document is a Compose file."""
    return is_compose(root)


def translate(translation: Translation, root: Mapping) -> list[Mapping]:
    """Returns the native documents of one Compose document, without access to files or variables."""
    return documents_of(*load_project(translation, [(translation.file, root)], None))


def documents_of(project: Project, tree: Node) -> list[Mapping]:
    """Returns the native documents of a loaded project, and adds its builds and uploads to `project`."""
    if not project.is_loaded:  # the rest would give misleading problems
        return []
    root = Reader(project.translation, tree, "", fields.PROJECT)
    root.take("name")
    project.sections = {key: root.take(key) for key in ("volumes", "configs", "secrets")}
    project.sections["networks"] = root.node.items.get("networks") if root.node is not None else None
    defined = root.detached("services")
    declared = list(defined.names())
    unselected: set[str] = set()
    enabled = dict(_enabled(defined, project, unselected))
    proxies, replaced = take_proxies(project, enabled)
    used = {"default", *(name for reader in enabled.values() for name in _networks(reader))}
    networks = networks_of(Reader(root.translation, root.take("networks"), "networks"), used, of_app=bool(project.app))
    own = root.inner("x-cloudless")
    declare_updates(project, own)
    sleep_after = sleeping.sleep_after(own)
    registries = own.take("registries")
    root.close()
    services: dict[str, _Service] = {}
    short = short_names(list(enabled))
    for name, label in project.resource_names(list(enabled)).items():
        source, ports = enabled[name], ports_of(enabled[name])
        workload = document("Workload", label, source.at)
        attachment = connected(source, workload, networks, ports)
        mounts = {target: replace(mount, owner=name) for target, mount in mounts_of(source).items()}
        services[name] = _Service(name, label, short[name], source, workload, attachment, ports, mounts)
    if not _relate(project, services, defined, replaced):
        return []
    _check_aliases(project, services)
    for service in services.values():
        _workload(project, service)
        sleeping.annotate(service.workload, project.sleep_after[service.name] or sleep_after)
    hosts = {service.label: service for service in services.values() if not service.attachment.guest_of}
    for service in services.values():
        if service.attachment.guest_of:
            host = hosts[project.workloads[service.name]]
            sharing.join(project.translation, service.workload, host.workload, service.attachment.at)
    add_pull_secrets(project, registries, [owner.workload for owner in hosts.values()])
    _order(project, services, hosts)
    members = {name: Member(owner.name, owner.workload, owner.attachment, owner.ports) for name, owner in hosts.items()}
    static_addresses.redirect(project, members)
    for name, numbers in _routes(project, services, proxies, frozenset(unselected)).items():
        services[name].routed = numbers
        members[project.workloads[name]].routed.update(numbers)
    isolate(project, list(members.values()), networks)
    made = [owner.workload.node for owner in hosts.values()]
    reserved = app_names.reserved([*declared, *(name for member in services.values() for name in member.aliases)])
    made += [_service(project, member, networks, reserved) for member in services.values()]
    return made + [writer.node for writer in project.documents.values()]


def _routes(
    project: Project, services: dict[str, _Service], proxies: dict[str, Proxy], unselected: frozenset[str]
) -> dict[str, dict[int, At]]:
    """Declares the ingresses that the proxies' labels ask for, and returns the routed ports of each service."""
    labelled = {name: _labelled(project, service) for name, service in services.items()}
    proxy = next((found for found in proxies.values() if found.program), None)
    context, labelled = proxy_config.context_of(project, proxy, labelled, unselected)
    return routed(project, labelled, {name: service.label for name, service in services.items()}, context)


def _labelled(project: Project, service: _Service) -> Labelled:
    """Collects what proxy labels need of a service: its labels, ports, environment, names and networks."""
    variables = items_below(items_below(service.workload.node, "spec", "containers")[0], "env")
    return Labelled(
        service.labels,
        ports=tuple(int(port) for port, protocol in service.ports.places if protocol == "TCP"),
        environment={word(row, "name"): (word(row, "value"), at_of(row)) for row in variables},
        names=frozenset(name.lower() for name in (service.name, *service.aliases)),
        is_guest=bool(service.attachment.guest_of),
        is_published=bool(service.ports.published),
        networks=docker_networks(project, service.source),
    )


def _enabled(defined: Reader, project: Project, unselected: set[str]) -> Iterator[tuple[str, Reader]]:
    """Yields the services of the enabled profiles. The others' mounts still decide which directories hold data, and the
    programs of their proxies are added to `unselected`."""
    profiles: set[str] = set()
    is_empty = bool(defined.names())
    for name in defined.names():
        source = defined.inner(name, fields.SERVICE)
        extension = source.inner("x-cloudless")
        note_local_paths(source, extension, project)
        private_files.note(source, project)
        project.sleep_after[name] = sleeping.sleep_after(extension)
        own = set(strings(source, "profiles"))
        profiles |= own
        if not _SERVICE_NAME.fullmatch(name):
            defined.refuse(name, f"{name[:60]!r} is not a service name", "use letters, digits, ., _ and -")
        elif not own or own & project.profiles or "*" in project.profiles:
            is_empty = False
            yield name, source
        elif proxy := proxy_program(project, source):
            unselected.add(proxy)
    if is_empty and profiles:
        remedy = f"enable one with --profile: {', '.join(sorted(profiles))[:200]}"
        project.translation.warn(defined.at, "services", "every service is in a profile that is not enabled", remedy)


def _networks(source: Reader) -> list[str]:
    """Returns the names in the `networks` entry of the source, or an empty list."""
    listed = as_mapping(source.node.items.get("networks")) if source.node is not None else None
    return list(listed.items) if isinstance(listed, Mapping) else []


def _relate(project: Project, services: dict[str, _Service], defined: Reader, replaced: set[str]) -> bool:
    """Resolves references between services. Returns False if that reported a problem."""
    lenders, before = {}, len(project.translation.problems)
    containers = {
        member.source.peek("container_name") or f"{project.name}-{name}-1": name for name, member in services.items()
    }
    for service in services.values():
        for link, at in dependencies(service.source, service.needs):
            name, _, alias = link.partition(":")
            if alias and name in services:
                services[name].aliases[alias] = at
        lenders[service.name] = sharing.lenders(service.source, service.needs, containers)
        joined = service.attachment
        joined.guest_of = sharing.service_named(joined.guest_of, containers, project.translation, joined.at)
        if joined.guest_of:
            service.needs[joined.guest_of] = replace(service.needs.get(joined.guest_of, Need(joined.at)), required=True)
        for name in sorted(service.needs.keys() & replaced):
            at = service.needs.pop(name).at
            if name in (joined.guest_of, *(entry[0] for entry in lenders[service.name])):
                what = f"the ingress replaces {name[:60]}, so it has no network or volumes to share"
                project.translation.report(at, "", what, "remove this service, or its network_mode or volumes_from")
    graph = {name: service.needs for name, service in services.items()}
    check_needs(project.translation, graph, defined.node.items if defined.node is not None else {})
    if len(project.translation.problems) > before:
        return False
    for name in TopologicalSorter(graph).static_order():
        service = services[name]
        project.workloads[name] = project.workloads.get(service.attachment.guest_of, service.label)
        for lender, read_only, at in lenders[name]:
            if lender in services:
                project.translation.count(at, values=len(services[lender].mounts))
                service.mounts = sharing.borrowed(services[lender].mounts, read_only=read_only) | service.mounts
    return True


def _check_aliases(project: Project, services: dict[str, _Service]) -> None:
    """Refuses an alias that is also a name of another service, since a name resolves in the whole namespace here. In
    Docker a link's alias holds for one service, and a network's for one network."""
    owners = {name.lower(): service for name, service in services.items()}
    for is_link in (False, True):
        for service in services.values():
            for alias, at in (service.aliases if is_link else service.attachment.aliases).items():
                first = owners.setdefault(alias.lower(), service)
                is_apart = is_link or first.attachment.networks.keys().isdisjoint(service.attachment.networks)
                if first is not service and is_apart:
                    what = f"{alias[:60]!r} is also a name of {first.name[:60]}, and names hold for all services here"
                    project.translation.report(at, "", what, "choose another alias")


def _workload(project: Project, service: _Service) -> None:
    """Converts a service's keys into its workload."""
    source, target, at = service.source, service.workload, service.source.at
    container = Writer(at)
    container.text("name", dns_label(f"with-{service.short}") if service.attachment.guest_of else "main", at)
    built(source, service.name, container, project)
    program(source, target, container, project)
    privileges(source, target, container)
    deploy = source.inner("deploy")
    if deploy.peek("endpoint_mode") == "dnsrr":
        service.is_headless = bool(deploy.word("endpoint_mode")) and not service.ports.published
    labels = labels_of(source, deploy, project)
    _label(project, service, target)
    service.labels = labels
    annotate(target, {key: entry for key, entry in labels.items() if not _CREDENTIALS.fullmatch(key)})
    if project.name and not project.is_named:
        set_entry(target, "metadata.annotations", COMPOSE_UNNAMED, "true", at)
    project.record_directory(target, at)
    deployed(source, target, container, deploy)
    _names(service)
    resolver(source, target, service.attachment)
    mounted(source, target, container, project, service.mounts.values())
    granted(Mounter(source, target, container), project)
    init_containers(source, target, container)
    append(target, "spec.containers", container.node, at)
    _local_logging(source)
    source.close()


def _local_logging(source: Reader) -> None:
    """Notes that `logging` is ignored if it names a local driver: that only tunes rotation, which a node does
    anyway."""
    stated = source.node.items.get("logging") if source.node is not None else None
    if isinstance(stated, Mapping) and stated.items and word(stated, "driver") in ("", "json-file", "local"):
        source.warn("logging", f"ignored: {fields.SERVICE.fields['logging'].text}", level=Level.DETAIL)


def _names(service: _Service) -> None:
    """Collects a service's DNS names, and makes them resolve to the replica's own address, as in Docker, so that
    programs can bind to them."""
    source = service.source
    service.everywhere = {service.name: source.at, **strings(source, "container_name")}
    own = service.everywhere | service.attachment.aliases
    own = {name: at for name, at in own.items() if name and (name != service.name or _DNS_NAME.fullmatch(name))}
    if own and written(service.workload, "spec.securityContext.hostNetwork") is None:
        row = {"ip": "self", "hostnames": [native(name, at) for name, at in own.items()]}
        append(service.workload, "spec.hostAliases", row, source.at)
    if _DNS_NAME.fullmatch(hostname := source.peek("hostname")) and hostname != "localhost":
        own.setdefault(hostname, source.place("hostname"))
        service.everywhere.setdefault(hostname, own[hostname])
    service.aliases = own | service.aliases


def _label(project: Project, service: _Service, target: Writer) -> None:
    """Puts the project's and the service's labels on a document."""
    project.label(target, service.source.at)
    set_entry(target, "metadata.labels", COMPOSE_SERVICE, label_value(service.name), service.source.at)


def _service(project: Project, service: _Service, networks: Networks, reserved: list[str]) -> Mapping:
    """Returns the native Service of a Compose service, with its ports and aliases."""
    at = service.source.at
    target = Writer(at)
    (target.node,) = service_of(service.source, service.label, service.ports, at, project.workloads[service.name])
    for port, place in service.routed.items():
        if port == FROM_IMAGE:
            row = {"name": IMAGE_PORT, "port": IMAGE_PORT_NUMBER, "targetPort": IMAGE_PORT}
            append(target, "spec.ports", row, place)
        elif (str(port), "TCP") not in service.ports.places:
            append(target, "spec.ports", {"name": f"{ROUTED_PORT}{port}", "port": port}, place)
    _label(project, service, target)
    aliases = {name.lower(): place for name, place in service.aliases.items() if name.lower() != service.label}
    if service.label == service.short:  # also in an app: the namespace may rely on the names of an adopted service
        put(target, "spec.aliases", [native(name, place) for name, place in aliases.items()], at)
    if project.app:
        names = app_names.Names(service.name, {service.short: at, **service.aliases}, service.everywhere)
        put(target, "spec.inApp", app_names.in_app(project, names, service.attachment, networks, reserved), at)
    if service.is_headless:
        target.switch("spec.allPorts", on=False, at=at)
        target.switch("spec.headless", on=True, at=at)
    return target.node


def _order(project: Project, services: dict[str, _Service], hosts: dict[str, _Service]) -> None:
    """Writes each workload's `dependsOn`, except between services of one replica, which start together."""
    graph: dict[str, dict[str, Need]] = {name: {} for name in hosts}
    for service in sorted(services.values(), key=lambda member: bool(member.attachment.guest_of)):
        own = project.workloads[service.name]
        for name, need in service.needs.items():
            other = project.workloads[name]
            if word(written(hosts[other].workload, "spec") or hosts[other].workload.node, "replicas") == "0":
                continue  # nothing would ever start
            is_joined = service.attachment.guest_of or services[name].attachment.guest_of
            project.translation.count(need.at, values=len(graph) if is_joined else 0)
            if is_joined and cycle_in({**graph, own: {**graph[own], other: need}}):
                if other != own or need.condition != "Started":
                    what = "ignored: services that share a network start together, as one replica"
                    project.translation.warn(need.at, "", what, "remove this dependency, and let the service retry")
                continue
            both = (graph[own].get(other, need), need)
            graph[own][other] = max(both, key=lambda candidate: _STRICTNESS.index(candidate.condition))
    for name, needs in graph.items():
        for other, need in needs.items():
            row = {"workload": other, "condition": need.condition, "optional": not need.required or None}
            append(hosts[name].workload, "spec.dependsOn", row, need.at)
        # An annotation, because a new field of the spec would replace the replicas of an unchanged service.
        if restarts := " ".join(other for other, need in needs.items() if need.restart):
            host = hosts[name]
            set_entry(host.workload, "metadata.annotations", COMPOSE_RESTART_WITH, restarts, host.source.at)
