"""Converts Compose networks and host names. The namespace is one network, which policies divide where necessary."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import combinations
from typing import Final

from cloudless.core.containers.image_port import IMAGE_PORT
from cloudless.core.syntax.labels import APP, COMPOSE_PROJECT, COMPOSE_SERVICE
from cloudless.core.translated.compose_upgrade import DOCKER_RESOLVER
from cloudless.manifest.foreign.compose import fields
from cloudless.manifest.foreign.compose.files.merging import hosts_as_list
from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.ports import Ports
from cloudless.manifest.foreign.compose.project import Project, dns_label, label_value
from cloudless.manifest.foreign.compose.values import (
    append,
    at_of,
    external_name,
    keyed,
    native,
    put,
    set_entry,
    strings,
    switch,
)
from cloudless.manifest.foreign.reading import REMOVE_UNLESS_NEEDED, Reader, Writer
from cloudless.resources.networkpolicy.model import NAMESPACE_LABEL

_DEFAULT: Final = "default"
_MEMBER: Final = "network.compose.cloudless.dev/"  # + a policy's name: the label of the replicas that it selects
_ICC: Final = "com.docker.network.bridge.enable_icc"
_AS_APP: Final = "deploy the projects with `cloudlessctl compose up`"
_ACROSS: Final = f"for other namespaces, list them in x-cloudless.namespaces and {_AS_APP}"
_COMPARED_MAX: Final = 200  # distinct sets of networks; with more, policies are made without comparing them all


@dataclass(frozen=True, slots=True)
class Network:
    """Describes a Compose network. `stated` is its name outside the project, if the file gives it one."""

    is_internal: bool = False  # it has no route outside
    is_external: bool = False
    stated: str = ""
    namespaces: Mapping[str, At] = field(default_factory=dict)  # others whose apps may join


Networks = Mapping[str, Network]


@dataclass(slots=True)
class Attachment:
    """Holds a service's place in the network. `guest_of` is the service or container whose network it joins."""

    at: At
    networks: dict[str, At] = field(default_factory=dict)
    aliases: dict[str, At] = field(default_factory=dict)
    aliases_on: dict[str, dict[str, At]] = field(default_factory=dict)  # by network
    addresses: dict[tuple[str, str], At] = field(default_factory=dict)  # static ones, as (network, address)
    guest_of: str = ""
    is_cut_off: bool = False


def networks_of(source: Reader, used: set[str] | None = None, *, of_app: bool = False) -> Networks:
    """Takes the top-level definitions of networks, or only the `used` ones, and returns them by name."""
    found = {}
    for name in source.names():
        if used is not None and name not in used:
            continue
        network = source.inner(name, fields.NETWORK)
        outside, driver = external_name(network, name), network.word("driver")
        outside, own = outside or ("host" if driver == "host" else ""), network.inner("x-cloudless")
        if "namespaces" in own and not of_app:
            own.warn("namespaces", "ignored: only apps share a network across namespaces", _AS_APP)
        elif outside not in ("", "host") and not of_app:
            network.warn("external", "it joins the other projects of this namespace, and no others", _ACROSS)
        stated = network.word("name")
        found[name] = Network(switch(network, "internal"), bool(outside), outside or stated, strings(own, "namespaces"))
        own.close()
        if driver not in ("", "bridge", "overlay", "host", _DEFAULT):
            what = f"the driver {driver[:60]!r} is not supported: a replica has no address on the LAN"
            network.refuse("driver", what, "publish ports, or use network_mode: host")
        options = keyed(network, "driver_opts")
        for key in options.names():
            if key == _ICC and options.peek(key) == "false":
                options.refuse(key, "not supported: the services of one network can always reach each other")
            elif key not in ("encrypted", _ICC):
                options.warn(key, "ignored: the fabric's network has no driver options", REMOVE_UNLESS_NEEDED)
        network.close()
    return found


def connected(source: Reader, target: Writer, networks: Networks, ports: Ports) -> Attachment:
    """Takes a service's networks and shared namespaces. Clears `ports` that Docker would not publish."""
    attachment = _attachment(source, networks)
    at, mode = source.place("network_mode"), source.word("network_mode")
    if mode and attachment.networks:
        source.refuse("network_mode", "it cannot be combined with networks", "remove one of the two")
    if any(network.is_external and network.stated == "host" for network in definitions(attachment, networks).values()):
        mode = "host"
    unpublished = ""
    if mode == "host":
        target.switch("spec.securityContext.hostNetwork", on=True, at=at)
        attachment.networks, unpublished = {}, "on the host's network the container's own ports are the node's"
    elif mode.startswith(("service:", "container:")):
        attachment.guest_of, attachment.at = mode, at
    elif mode == "none":
        attachment.is_cut_off, unpublished = True, "the service has no network"
    elif not attachment.networks:
        attachment.networks[_DEFAULT] = attachment.at
        if mode not in ("", "bridge", _DEFAULT):
            source.warn(
                "network_mode", "ignored: the service is on the project's default network", REMOVE_UNLESS_NEEDED
            )
    if attachment.networks and all(network.is_internal for network in definitions(attachment, networks).values()):
        unpublished = "as in Docker, a service with only internal networks publishes no ports"
    if unpublished and mode != "host":
        put(target, "spec.egress", {}, attachment.at)
    if unpublished and ports.published:
        source.warn("ports", f"ignored: {unpublished}", REMOVE_UNLESS_NEEDED)
        ports.published.clear()
        ports.opened.clear()
    for key, old, own in (("hostPID", "pid", ()), ("hostIPC", "ipc", ("private", "shareable"))):
        if source.peek(old) in ("host", *own):
            put(target, f"spec.securityContext.{key}", source.word(old) == "host", source.place(old))
    return attachment


def definitions(attachment: Attachment, networks: Networks) -> Networks:
    """Returns the definitions of a service's networks. `default` needs none in the file."""
    return {name: networks.get(name, Network()) for name in attachment.networks}


def _attachment(source: Reader, networks: Networks) -> Attachment:
    """Reads the networks that a service joins, with its aliases and static addresses."""
    found, listed = Attachment(source.place("networks")), keyed(source, "networks")
    for name in listed.names():
        found.networks[name] = listed.place(name)
        terms = listed.inner(name, fields.ATTACHMENT)
        if name not in networks and name != _DEFAULT:
            listed.refuse(name, f"{name[:60]!r} is not defined", "add it under the top-level key networks")
        found.aliases_on[name] = strings(terms, "aliases")
        found.aliases |= found.aliases_on[name]
        for key in ("ipv4_address", "ipv6_address"):
            found.addresses |= {(name, address): at for address, at in strings(terms, key).items() if address}
        terms.close()
    return found


def resolver(source: Reader, target: Writer, attachment: Attachment) -> None:
    """Converts `hostname`, `domainname`, `extra_hosts` and the DNS settings."""
    for key in ("hostname", "domainname"):
        put(target, f"spec.{key}", source.word(key), source.place(key))
    for new, old in (("nameservers", "dns"), ("searches", "dns_search"), ("options", "dns_opt")):
        nodes = [native(text, at) for text, at in strings(source, old).items() if text not in ("", ".")]
        if old == "dns" and attachment.networks:  # programs such as nginx are configured with this address
            nodes = [
                native(DOCKER_RESOLVER, source.at),
                *(server for server in nodes if server != native(DOCKER_RESOLVER, at_of(server))),
            ]
        put(target, f"spec.dns.{new}", nodes, source.place(old))
    hosts: dict[str, dict[str, At]] = {}
    for node in hosts_as_list(source.take("extra_hosts")):
        text = source.text_of(node, "extra_hosts")
        name, _, addresses = text.partition("=" if "=" in text else ":")
        for address in addresses.split(","):
            hosts.setdefault(address.strip("[] "), {})[name.strip()] = at_of(node)
    for address, names in hosts.items():
        row = {"ip": address, "hostnames": [native(name, at) for name, at in names.items()]}
        append(target, "spec.hostAliases", row, next(iter(names.values())))
    for link, at in strings(source, "external_links").items():
        name, _, alias = link.partition(":")
        if alias not in ("", name):
            what = "a service outside the project cannot be given an alias here"
            source.translation.report(at, "", what, "add the alias to that service, or use its own name")


@dataclass(frozen=True, slots=True)
class Member:
    service: str
    workload: Writer
    attachment: Attachment
    ports: Ports
    routed: dict[int, At] = field(default_factory=dict)  # the ports that ingresses route to


def isolate(project: Project, members: list[Member], networks: Networks) -> None:
    """Declares a policy for each network, if some services share none.

    Policies select by their own labels, so a policy left over from an earlier version of the project selects nothing.
    """
    sets = {frozenset(member.attachment.networks) for member in members} - {frozenset[str]()}
    is_divided = len(sets) > _COMPARED_MAX or any(first.isdisjoint(other) for first, other in combinations(sets, 2))
    for member in members:
        if not (member.attachment.is_cut_off or (is_divided and member.attachment.networks)):
            continue
        at = member.attachment.at
        for key, value in ((COMPOSE_PROJECT, project.name), (COMPOSE_SERVICE, member.service)):
            if value:
                set_entry(member.workload, "spec.replicaLabels", key, label_value(value), at)
        for name, rules in _policies(project, member, networks):
            set_entry(member.workload, "spec.replicaLabels", _MEMBER + name, "member", at)
            policy = project.declare("NetworkPolicy", name, at)
            put(policy, "spec", {"selector": {"matchLabels": {_MEMBER + name: "member"}}, **rules}, at)


def _policies(project: Project, member: Member, networks: Networks) -> Iterator[tuple[str, dict[str, object]]]:
    """Yields the name and rules of each network policy that a service needs."""

    def named(text: str, kind: str) -> str:
        return dns_label(project.scoped(text), unique_by=f"{kind} {project.name} {text}")

    if member.attachment.is_cut_off:
        yield named("none", "mode"), {"ingress": {"allow": []}, "egress": {"allow": []}}
    others = {"key": COMPOSE_PROJECT, "operator": "NotIn", "values": [label_value(project.name)]}
    for network, definition in definitions(member.attachment, networks).items():
        name = named(network, "network")
        peers: list[object] = [{"replicas": {"matchLabels": {_MEMBER + name: "member"}}}]
        if definition.is_external:
            peers.append({"replicas": {"matchExpressions": [others]}})
        if project.app:  # of the other apps, the nodes admit only those that are on the network
            apps = [others, *({"key": key, "operator": "Exists"} for key in (APP, COMPOSE_PROJECT))]
            anywhere = {"matchExpressions": [{"key": NAMESPACE_LABEL, "operator": "Exists"}]}
            peers.append({"replicas": {"matchExpressions": apps}, "namespaces": anywhere})
        yield name, {"ingress": {"allow": [{"peers": peers}]}}
    if member.ports.published:
        rule = {"peers": [{"cidr": "0.0.0.0/0"}, {"cidr": "::/0"}], "ports": _ranges(member.ports)}
        yield named(f"{member.service}-ports", "ports"), {"ingress": {"allow": [rule]}}
    if member.routed and not member.attachment.is_cut_off:
        what = "a routed port is also open to services on other networks"
        project.translation.warn(
            next(iter(member.routed.values())), "", what, "to keep them out, move the service to a namespace of its own"
        )
        rule = {"ports": [{"protocol": "TCP", "port": port or IMAGE_PORT} for port in member.routed]}
        yield named(f"{member.service}-routes", "routes"), {"ingress": {"allow": [rule]}}


def _ranges(ports: Ports) -> list[dict[str, object]]:
    """Returns the published target ports as a network policy's ports, with consecutive ones merged into ranges."""
    spans: list[tuple[str, int, int]] = []
    for protocol, port in sorted({(entry.protocol, entry.target) for entry in ports.published}):
        continues = bool(spans) and (spans[-1][0], spans[-1][2]) == (protocol, port - 1)
        spans.append((protocol, spans.pop()[1] if continues else port, port))
    return [{"protocol": kind, "port": low, "endPort": high if high > low else None} for kind, low, high in spans]
