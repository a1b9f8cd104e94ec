"""Converts the ports of a Compose service, and gives it a Service under its names."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from ipaddress import ip_address
from typing import Final

from cloudless.core.rules.service import PORTS_MAX
from cloudless.manifest.foreign.compose import fields
from cloudless.manifest.foreign.compose.dependencies import dependencies as dependencies
from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.values import append, at_of, document, put, strings
from cloudless.manifest.foreign.reading import Reader
from cloudless.yamlfile.loader import Mapping as MappingNode

_RANGE: Final = re.compile(r"([0-9]{1,5})(?:-([0-9]{1,5}))?")
_EVERY_ADDRESS: Final = ("", "0.0.0.0", "::")  # noqa: S104 (as the file asks)


@dataclass(frozen=True, slots=True)
class Published:
    """Describes a published port. `node_port` is 0 for any. With `automatic`, another port is used if it is taken."""

    target: int
    protocol: str
    node_port: int
    automatic: bool
    address: str


@dataclass(slots=True)
class Ports:
    """Holds a service's ports. `places` has a service's listed ports by number and protocol, and `opened` the fixed
    node ports of each."""

    places: dict[tuple[str, str], At] = field(default_factory=dict)
    opened: dict[tuple[str, str], list[str]] = field(default_factory=dict)
    published: dict[Published, At] = field(default_factory=dict)


def ports_of(source: Reader) -> Ports:
    """Takes `ports` and `expose` from a service."""
    found = Ports()
    for text, at in strings(source, "expose").items():
        number, _, protocol = text.partition("/")
        if len(_numbers(number)) == 1 and protocol.upper() in ("", "TCP", "UDP"):  # the rest is open anyway
            found.places.setdefault((str(_numbers(number)[0]), protocol.upper() or "TCP"), at)
    for index, node in enumerate(source.nodes("ports")):
        if isinstance(node, MappingNode):
            port = Reader(source.translation, node, f"{source.below('ports')}[{index}]", fields.PORT)
            address, published, target, protocol = map(port.word, ("host_ip", "published", "target", "protocol"))
            port.close()
        else:
            text, _, protocol = source.text_of(node, "ports").partition("/")
            address, published, target = ["", "", *text.rsplit(":", 2)][-3:]
        at, path = at_of(node), f"{source.below('ports')}[{index}]"
        try:
            entries = _published(address.strip("[]"), published, target, protocol.upper() or "TCP")
        except ValueError as error:
            source.translation.report(at, path, *error.args)
            continue
        if entries[0].address == "::1":
            source.translation.warn(at, path, "ignored: ports cannot be published on ::1", "publish it on 127.0.0.1")
            continue
        if len(found.published) + len(entries) > PORTS_MAX:
            remedy = "publish fewer, or use network_mode: host"
            source.translation.report(at, path, f"the service publishes more than {PORTS_MAX} ports", remedy)
            break
        source.translation.count(at, values=5 * len(entries))
        for entry in entries:
            key = (str(entry.target), entry.protocol)
            found.places.setdefault(key, at)
            if entry not in found.published and entry.node_port:
                found.opened.setdefault(key, []).append(str(entry.node_port))
            found.published.setdefault(entry, at)
    return found


def _numbers(text: str) -> range:
    """Parses a port or a range of ports; the result is empty if the text is not valid."""
    match = _RANGE.fullmatch(text)
    numbers = range(int(match[1]), int(match[2] or match[1]) + 1) if match else range(0)
    return numbers if numbers and numbers[0] > 0 and numbers[-1] < 2**16 else range(0)


def _published(address: str, published: str, target: str, protocol: str) -> list[Published]:
    """Expands one `ports` entry to its published ports. Raises ValueError with a message and a remedy."""
    is_any = published in ("", "0")
    inside, outside = _numbers(target), _numbers(published)
    if not inside or not (outside or is_any):
        raise ValueError("this is not [ADDRESS:][PUBLISHED:]PORT with ports from 1 to 65535", 'write it like "8080:80"')
    if protocol not in ("TCP", "UDP"):
        raise ValueError(f"the protocol {protocol[:20].lower()!r} is not supported", "use tcp or udp")
    if outside and len(inside) not in (1, len(outside)):
        raise ValueError("the two ranges differ in length", "give each published port one target")
    try:
        address = "" if address in _EVERY_ADDRESS else str(ip_address(address))
    except ValueError:
        raise ValueError(f"{address[:60]!r} is not an IP address", "write one such as 127.0.0.1") from None
    automatic = len(outside) != len(inside)
    return [
        Published(port, protocol, outside[n] if outside else 0, automatic, address) for n, port in enumerate(inside)
    ]


def service_of(source: Reader, name: str, ports: Ports, at: At, workload: str = "") -> list[MappingNode]:
    """Returns a Service that behaves like Docker's network: every port is reachable, whether or not the container is
    healthy."""
    target = document("Service", name, at)
    target.text("spec.workload", workload or name, at)
    put(target, "spec.allPorts", True, at)
    put(target, "spec.publishNotReady", True, at)
    first: dict[tuple[str, str], Published] = {}
    for entry in ports.published:
        first.setdefault((str(entry.target), entry.protocol), entry)
    for key, place in ports.places.items():
        row = {"name": f"{key[1].lower()}-{key[0]}", "port": int(key[0]), "protocol": key[1]}
        append(target, "spec.ports", row | (_node_port(first[key]) if key in first else {}), place)
    for entry, place in ports.published.items():
        if entry is not first[str(entry.target), entry.protocol]:
            row = {"port": entry.target, "protocol": entry.protocol, "nodeOnly": True}
            append(target, "spec.ports", row | _node_port(entry), place)
    source.translation.count(at, values=len(ports.places))
    return [target.node]


def _node_port(entry: Published) -> dict[str, object]:
    """Returns the node port fields of a published port that are set."""
    stated = {"nodePort": entry.node_port, "autoNodePort": entry.automatic, "nodeAddress": entry.address}
    return {key: value for key, value in stated.items() if value}
