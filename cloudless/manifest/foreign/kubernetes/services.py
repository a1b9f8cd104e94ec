"""Converts a Kubernetes Service, together with the Endpoints of one that has no selector."""

from __future__ import annotations

from typing import Final

from cloudless.core.service import is_reachable
from cloudless.manifest.foreign.kubernetes.objects import ObjectIndex, service_of
from cloudless.manifest.foreign.kubernetes_values import (
    below,
    integer,
    is_off,
    items_below,
    put_switch,
    put_texts,
    switch,
    text_below,
    text_map,
    words,
)
from cloudless.manifest.foreign.reading import Reader, Writer, texts
from cloudless.yamlfile.loader import Mapping as MappingNode
from cloudless.yamlfile.loader import Node

ALLOW_FROM: Final = "cloudless.dev/allow-from"
_TYPES: Final = ("ClusterIP", "NodePort", "LoadBalancer", "ExternalName")
_NEAR: Final = ("PreferClose", "PreferSameZone", "PreferSameNode")  # ours: the node, then the zone, then the region
_EVERYWHERE: Final = "0.0.0.0/0"


def service(source: Reader, target: Writer, configs: ObjectIndex, namespace: str) -> bool:
    """Converts a Kubernetes Service into the native manifest, and returns True."""
    target.text("kind", "Service", source.at)
    spec = source.inner("spec")
    target.put("spec", Writer(spec.at).node, spec.at)
    kind, address = spec.word("type") or "ClusterIP", spec.word("clusterIP")
    if kind not in _TYPES:
        spec.refuse("type", f"{kind[:40]!r} is not a type of Service", f"use one of {', '.join(_TYPES)}")
    headless = address == "None" and kind != "ExternalName"
    if headless:
        target.switch("spec.headless", on=True, at=spec.place("clusterIP"))
    elif address not in ("", "None"):
        spec.warn("clusterIP", "ignored: the fabric allocates the service's address", "use its DNS name")
    endpoints = configs.endpoints.get((namespace, text_below(source.node, "metadata", "name")), [])
    target_ports = _backends(spec, target, kind, endpoints)
    ports = [row for port in spec.items("ports") for row in _ports(port, kind, target_ports)]
    target.list("spec.ports", ports, spec.place("ports"))
    put_switch(target, "spec.publishNotReady", spec, "publishNotReadyAddresses")
    _balancing(spec, target, has_address=not headless and kind != "ExternalName")
    families = words(spec, "ipFamilies")
    if spec.word("ipFamilyPolicy") == "RequireDualStack" and len(families) < 2:
        families = texts(["IPv4", "IPv6"], spec.place("ipFamilyPolicy"))
    target.list("spec.ipFamilies", families if kind != "ExternalName" else [], spec.place("ipFamilies"))
    ranges = [text_below(item) for item in words(spec, "loadBalancerSourceRanges")]
    if ranges and _EVERYWHERE not in ranges:
        remedy = "leave it out, and restrict the clients with a NetworkPolicy"
        spec.refuse("loadBalancerSourceRanges", "not supported: the ports would be open to every address", remedy)
    _other_namespaces(source, target, configs, namespace)
    return True


def _backends(spec: Reader, target: Writer, kind: str, endpoints: list[Node]) -> dict[str, str]:
    """Writes the service's backends. Returns the target ports that Endpoints give, by name."""
    selector, name, at = text_map(spec, "selector"), spec.word("externalName").removesuffix("."), spec.at
    if kind == "ExternalName" and not is_reachable(name):
        if not name:
            spec.refuse("externalName", "a Service of type ExternalName needs a name", "write the DNS name")
        target.text("spec.externalName", name, spec.place("externalName"))
        return {}
    if kind != "ExternalName" and selector:
        put_texts(target, "spec.selector", selector, spec.place("selector"))
        return {}
    if kind == "ExternalName":
        addresses, ports = [name], dict[str, str]()
        target.switch("spec.allPorts", on=True, at=spec.place("externalName"))
    else:
        addresses, ports = _listed(spec, endpoints)
    backend = Writer(at)
    backend.list("addresses", texts(addresses, at), at)
    if not addresses:
        backend.number("weight", 0, at)
        message = "the Service has no selector and no addresses in these files, so nothing answers"
        spec.translation.warn(at, spec.path, message, "apply it together with its Endpoints or EndpointSlice")
    target.list("spec.backends", [backend.node], at)
    return ports


def _listed(spec: Reader, endpoints: list[Node]) -> tuple[list[str], dict[str, str]]:
    """Returns the ready addresses of Endpoints and EndpointSlices, and their ports by name."""
    groups: list[tuple[list[str], Node]] = []
    for root in endpoints:
        spec.translation.count(spec.at, values=root.size)
        for subset in items_below(root, "subsets"):
            groups.append(([text_below(entry, "ip") for entry in items_below(subset, "addresses")], subset))
        ready = [item for item in items_below(root, "endpoints") if not is_off(text_below(item, "conditions", "ready"))]
        groups.append(([text_below(first) for item in ready for first in items_below(item, "addresses")[:1]], root))
    ports = [
        {text_below(port, "name"): text_below(port, "port") for port in items_below(group, "ports")}
        for addresses, group in groups
        if addresses
    ]
    if any(other != ports[0] for other in ports):
        message = "not supported: the addresses in its Endpoints have different ports"
        spec.translation.report(spec.at, spec.path, message, "write a Service for each set of ports")
    return list(dict.fromkeys(address for addresses, _ in groups for address in addresses)), ports[0] if ports else {}


def _ports(source: Reader, kind: str, target_ports: dict[str, str]) -> list[Node]:
    """Converts one port of a Service. A LoadBalancer port that also has a node port becomes two."""
    name, protocol, at = source.word("name"), source.word("protocol"), source.place("nodePort")
    port, node_port, stated = integer(source, "port"), integer(source, "nodePort"), source.word("targetPort")
    first, second = Writer(source.at), Writer(source.at)
    for row in (first, second):
        row.number("port", port, source.place("port"))
        row.text("targetPort", target_ports.get(name) or ("" if stated == "0" else stated), source.place("targetPort"))
        row.text("protocol", protocol, source.place("protocol"))
    first.text("name", name, source.place("name"))
    first.number("nodePort", port if kind == "LoadBalancer" else node_port or None, at)
    if kind == "LoadBalancer" or (kind == "NodePort" and not node_port):
        first.switch("autoNodePort", on=True, at=at)
    if kind != "LoadBalancer" or node_port in (None, 0, port):
        return [first.node]
    second.number("nodePort", node_port, at)
    second.switch("nodeOnly", on=True, at=at)
    return [first.node, second.node]


def _balancing(spec: Reader, target: Writer, *, has_address: bool) -> None:
    """Converts session affinity and traffic policies, which, as in Kubernetes, have no effect without a virtual IP."""
    affinity = spec.word("sessionAffinity")
    target.text("spec.sessionAffinity", affinity if has_address else "", spec.place("sessionAffinity"))
    distribution, policy = spec.word("trafficDistribution"), spec.word("internalTrafficPolicy")
    if distribution not in ("", *_NEAR):
        spec.refuse("trafficDistribution", f"{distribution[:40]!r} is not known", f"use one of {', '.join(_NEAR)}")
    if policy == "Local":
        spec.warn("internalTrafficPolicy", "replicas on the client's node are preferred, but others are the fallback")
    elif policy not in ("", "Cluster"):
        spec.refuse("internalTrafficPolicy", f"{policy[:40]!r} is not known", "use Cluster or Local")
    if has_address and (distribution or policy == "Local"):
        target.switch("spec.preferClose", on=True, at=spec.place("trafficDistribution"))


def _other_namespaces(source: Reader, target: Writer, configs: ObjectIndex, namespace: str) -> None:
    """Writes `allowFrom` from the Service's annotation, or warns that other namespaces in the files cannot connect.
    Namespaces are isolated here and open in Kubernetes, and opening one is the user's decision."""
    at = source.place("metadata")
    allowed = text_below(source.node, "metadata", "annotations", ALLOW_FROM).replace(",", " ").split()
    target.list("spec.allowFrom", texts(allowed, at), at)
    other = next((name for name in configs.workload_namespaces if name != namespace), None)
    if other is not None and not allowed and below(target.node, "spec", "externalName") is None:
        message = "namespaces are isolated, so the workloads of other namespaces in these files cannot connect"
        source.translation.warn(at, "metadata", message, f"to allow it, add the annotation {ALLOW_FROM}: NAMESPACE")


def endpoints(source: Reader, _target: Writer, configs: ObjectIndex, namespace: str) -> bool:
    """Checks an Endpoints or EndpointSlice object. Its Service takes the addresses."""
    assert source.node is not None
    name = service_of(source.node)
    owner = configs.objects.get(("Service", namespace, name))
    if owner is None:
        source.refuse("metadata", f"there is no Service {name[:60]!r} in these files", "apply the two together")
    elif isinstance(selector := below(owner, "spec", "selector"), MappingNode) and selector.items:
        source.warn("metadata", "ignored: the Service has a selector, which decides its endpoints")
    for subset in source.items("subsets"):
        for address in subset.items("addresses"):
            address.word("ip")
        _take_endpoint_ports(subset)
    for endpoint in source.items("endpoints"):
        words(endpoint, "addresses")
        switch(endpoint.inner("conditions"), "ready")
    _take_endpoint_ports(source)
    return False


def _take_endpoint_ports(source: Reader) -> None:
    """Marks the names and numbers of an Endpoints object's ports as read, and discards them."""
    for port in source.items("ports"):
        port.word("name")
        port.number("port")
