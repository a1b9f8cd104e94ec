"""Converts Compose networks and host names. The namespace is one network, which policies divide where necessary."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import combinations
from typing import Final

from cloudless.core.syntax.labels import COMPOSE_PROJECT, COMPOSE_SERVICE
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
from cloudless.manifest.foreign.reading import Reader, Writer

Networks = Mapping[str, bool]  # by name: whether it is internal, and has no route outside
_DEFAULT: Final = "default"
_MEMBER: Final = "network.compose.cloudless.dev/"  # + a policy's name: the label of the replicas that it selects
_ICC: Final = "com.docker.network.bridge.enable_icc"
_COMPARED_MAX: Final = 200  # distinct sets of networks; with more, policies are made without comparing them all


@dataclass(slots=True)
class Attachment:
    """A service's place in the network. `guest_of` is the service or container whose network it joins."""

    at: At
    networks: dict[str, At] = field(default_factory=dict)
    aliases: dict[str, At] = field(default_factory=dict)
    addresses: dict[str, At] = field(default_factory=dict)  # static ones, which are not assigned
    guest_of: str = ""
    is_cut_off: bool = False


def networks_of(source: Reader, used: set[str] | None = None, external: dict[str, str] | None = None) -> Networks:
    """Takes the definitions, or only the `used` ones. Adds the real name of each external one to `external`."""
    found = {}
    for name in source.names():
        if used is not None and name not in used:
            continue
        network = source.inner(name, fields.NETWORK)
        found[name] = switch(network, "internal")
        outside, driver = external_name(network, name), network.word("driver")
        if external is not None and (outside or driver == "host"):
            external[name] = outside or "host"
        if driver not in ("", "bridge", "overlay", "host", _DEFAULT):
            what = f"the driver {driver[:60]!r} is not supported: a replica has no address on the LAN"
            network.refuse("driver", what, "publish ports, or use network_mode: host")
        options = keyed(network, "driver_opts")
        for key in options.names():
            if key == _ICC and options.peek(key) == "false":
                options.refuse(key, "not supported: the services of one network can always reach each other")
            elif key not in ("encrypted", _ICC):
                options.warn(key, "ignored: the fabric's network has no driver options")
        network.close()
    return found


def connected(
    source: Reader, target: Writer, networks: Networks, ports: Ports, external: Mapping[str, str] | None = None
) -> Attachment:
    """Takes a service's networks and shared namespaces. Clears `ports` that Docker would not publish."""
    attachment = _attachment(source, networks)
    at, mode = source.place("network_mode"), source.word("network_mode")
    if mode and attachment.networks:
        source.refuse("network_mode", "it cannot be combined with networks", "remove one of the two")
    if any((external or {}).get(name) == "host" for name in attachment.networks):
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
            source.warn("network_mode", "ignored: the service is on the project's default network")
    if attachment.networks and all(networks.get(name) for name in attachment.networks):
        unpublished = "as in Docker, a service with only internal networks publishes no ports"
    if unpublished and mode != "host":
        put(target, "spec.egress", {}, attachment.at)
    if unpublished and ports.published:
        source.warn("ports", f"ignored: {unpublished}")
        ports.published.clear()
        ports.opened.clear()
    for key, old, own in (("hostPID", "pid", ()), ("hostIPC", "ipc", ("private", "shareable"))):
        if source.peek(old) in ("host", *own):
            put(target, f"spec.securityContext.{key}", source.word(old) == "host", source.place(old))
    return attachment


def _attachment(source: Reader, networks: Networks) -> Attachment:
    found, listed = Attachment(source.place("networks")), keyed(source, "networks")
    for name in listed.names():
        found.networks[name] = listed.place(name)
        terms = listed.inner(name, fields.ATTACHMENT)
        if name not in networks and name != _DEFAULT:
            listed.refuse(name, f"{name[:60]!r} is not defined", "add it under the top-level key networks")
        found.aliases |= strings(terms, "aliases")
        for key in ("ipv4_address", "ipv6_address"):
            found.addresses |= strings(terms, key)
        terms.close()
    return found


def resolver(source: Reader, target: Writer, attachment: Attachment) -> None:
    """Takes `hostname`, `domainname`, `extra_hosts` and the DNS settings."""
    for key in ("hostname", "domainname"):
        put(target, f"spec.{key}", source.word(key), source.place(key))
    for new, old in (("nameservers", "dns"), ("searches", "dns_search"), ("options", "dns_opt")):
        nodes = [native(text, at) for text, at in strings(source, old).items() if text not in ("", ".")]
        if old == "dns" and attachment.networks:  # programs such as nginx are configured with this address
            nodes = [
                native(DOCKER_RESOLVER, source.at),
                *(each for each in nodes if each != native(DOCKER_RESOLVER, at_of(each))),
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


def isolate(project: Project, members: list[Member], external: Mapping[str, str]) -> None:
    """Declares a policy for each network, if some services share none.

    Policies select by their own labels, so a policy left over from an earlier version of the project selects nothing.
    """
    sets = {frozenset(member.attachment.networks) for member in members} - {frozenset[str]()}
    is_divided = len(sets) > _COMPARED_MAX or any(one.isdisjoint(other) for one, other in combinations(sets, 2))
    for member in members:
        if not (member.attachment.is_cut_off or (is_divided and member.attachment.networks)):
            continue
        at = member.attachment.at
        for key, value in ((COMPOSE_PROJECT, project.name), (COMPOSE_SERVICE, member.service)):
            if value:
                set_entry(member.workload, "spec.replicaLabels", key, label_value(value), at)
        for name, rules in _policies(project, member, external):
            set_entry(member.workload, "spec.replicaLabels", _MEMBER + name, "member", at)
            policy = project.declare("NetworkPolicy", name, at)
            put(policy, "spec", {"selector": {"matchLabels": {_MEMBER + name: "member"}}, **rules}, at)


def _policies(project: Project, member: Member, external: Mapping[str, str]) -> Iterator[tuple[str, dict[str, object]]]:
    def named(text: str, kind: str) -> str:
        return dns_label(project.scoped(text), unique_by=f"{kind} {project.name} {text}")

    if member.attachment.is_cut_off:
        yield named("none", "mode"), {"ingress": {"allow": []}, "egress": {"allow": []}}
    for network in member.attachment.networks:
        name = named(network, "network")
        peers: list[object] = [{"replicas": {"matchLabels": {_MEMBER + name: "member"}}}]
        if network in external:
            others = {"key": COMPOSE_PROJECT, "operator": "NotIn", "values": [label_value(project.name)]}
            peers.append({"replicas": {"matchExpressions": [others]}})
        yield name, {"ingress": {"allow": [{"peers": peers}]}}
    if member.ports.published:
        rule = {"peers": [{"cidr": "0.0.0.0/0"}, {"cidr": "::/0"}], "ports": _ranges(member.ports)}
        yield named(f"{member.service}-ports", "ports"), {"ingress": {"allow": [rule]}}
    if member.routed and not member.attachment.is_cut_off:
        what = "the proxy is on none of the project's networks, so this route's port is open to all of them"
        project.translation.warn(next(iter(member.routed.values())), "", what)
        rule = {"ports": [{"protocol": "TCP", "port": port} for port in member.routed]}
        yield named(f"{member.service}-routes", "routes"), {"ingress": {"allow": [rule]}}


def _ranges(ports: Ports) -> list[dict[str, object]]:
    spans: list[tuple[str, int, int]] = []
    for protocol, port in sorted({(each.protocol, each.target) for each in ports.published}):
        continues = bool(spans) and (spans[-1][0], spans[-1][2]) == (protocol, port - 1)
        spans.append((protocol, spans.pop()[1] if continues else port, port))
    return [{"protocol": kind, "port": low, "endPort": high if high > low else None} for kind, low, high in spans]
