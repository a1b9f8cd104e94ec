"""Converts the ports of Compose services and the dependencies between them."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import Final

from cloudless.manifest import schema
from cloudless.manifest.foreign.reading import ANYTHING, Reader, Writer, plain
from cloudless.manifest.loader import Mapping as MappingNode
from cloudless.manifest.loader import Sequence as SequenceNode

_PORT: Final = re.compile(
    r"(?:(?P<ip>[0-9]+(?:\.[0-9]+){3}|\[[0-9a-f:]+\]):)?(?:(?P<published>\d+):)?(?P<target>\d+)(?:/(?P<kind>tcp|udp))?"
)


@dataclass(slots=True)
class Ports:
    """A service's own, by number and protocol; `opened`: which ports of the nodes lead to each."""

    places: dict[tuple[str, str], tuple[int, int]] = field(default_factory=dict)
    opened: dict[tuple[str, str], list[str]] = field(default_factory=dict)


def ports_of(source: Reader) -> Ports:
    found = Ports()
    for node in source.nodes("expose"):
        number, _, kind = source.text_of(node, "expose").partition("/")
        found.places.setdefault((number, kind.upper() or "TCP"), (node.line, node.column))
    for index, node in enumerate(source.nodes("ports")):
        at = (node.line, node.column)
        if isinstance(node, MappingNode):
            port = Reader(source.translation, node, f"{source.below('ports')}[{index}]")
            target, published, kind = port.word("target"), port.word("published"), port.word("protocol")
            port.passes("mode", "ingress")
            port.passes("name", ANYTHING)
            port.passes("app_protocol", ANYTHING)
            port.passes("host_ip", "0.0.0.0", "::")  # noqa: S104 (where it is reached anyway)
            port.hints(
                {
                    "mode": "leave it out: every node routes to the service",
                    "host_ip": ("a published port listens on all addresses"),
                }
            )
            port.close()
        else:
            match = _PORT.fullmatch(source.text_of(node, "ports"))
            if match is None or match["ip"] not in (None, "0.0.0.0", "[::]"):  # noqa: S104
                what = "a published port listens on all addresses" if match else "this is not PORT or PUBLISHED:PORT"
                source.translation.report(at, f"{source.below('ports')}[{index}]", what, 'write "8080:80"')
                continue
            target, published, kind = match["target"], match["published"] or "", match["kind"] or ""
        key = (target, kind.upper() or "TCP")
        found.places.setdefault(key, at)
        if published and published not in found.opened.setdefault(key, []):
            found.opened[key].append(published)
    return found


def service_of(source: Reader, name: str, ports: Ports, at: tuple[int, int]) -> list[MappingNode]:
    """A port of the nodes leads to one of the service: where there are several, each gets one of its own number."""
    if not ports.places:
        return []
    target = Writer(at)
    target.text("apiVersion", schema.API_VERSION, at)
    target.text("kind", "Service", at)
    target.text("metadata.name", name, at)
    target.text("spec.workload", name, at)
    rows = []
    for (number, kind), place in ports.places.items():
        opened = ports.opened.get((number, kind), [""])
        first, *others = sorted(opened, key=lambda published: published != number)  # its own number is taken already
        rows.append(_port(number, "", kind, first, place))
        for published in others:
            if (published, kind) in ports.places:
                what = f"{published} is already a port of the service and cannot also forward to {number}"
                source.refuse("ports", what, "publish another port")
                continue
            rows.append(_port(published, number, kind, published, place))
    target.list("spec.ports", rows, at)
    return [target.node]


def _port(number: str, target: str, kind: str, published: str, at: tuple[int, int]) -> MappingNode:
    row = Writer(at)
    row.text("name", f"{kind.lower()}-{number}", at)
    row.put("port", plain(number, at))
    row.text("protocol", kind, at)
    for key, text in (("targetPort", target), ("nodePort", published)):
        if text:
            row.put(key, plain(text, at))
    return row.node


def dependencies(source: Reader) -> list[tuple[str, tuple[int, int]]]:
    """The others that it connects to. In which order they start does not matter: who finds nobody is started again."""
    found = []
    for key in ("depends_on", "links"):
        node = source.take(key)
        if isinstance(node, SequenceNode):
            found += [(source.text_of(item, key), (item.line, item.column)) for item in node.items]
            continue
        inner = Reader(source.translation, node, source.below(key))
        for name in inner.names():
            terms = inner.inner(name)
            terms.passes("condition", "service_started")
            terms.passes("required", ANYTHING)
            terms.passes("restart", "false")
            terms.hints(
                {"condition": ("leave it out: a program that exits because a dependency is not ready is restarted")}
            )
            terms.close()
            found.append((name, inner.place(name)))
    return found
