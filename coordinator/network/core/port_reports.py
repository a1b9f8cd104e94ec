"""Stores which node ports each node has open, and derives from that where a service is published. Pure."""

import dataclasses
from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Final

from cloudless.api.v1 import service_pb2
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult, Change
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.network.core.endpoints import entrances_of
from cloudless.core.model import Node, NodeState
from cloudless.core.nodes.node_ports import ABSENT, OPEN, port_key
from cloudless.core.quick import quick_frozen
from cloudless.core.service import Service
from cloudless.core.spec import Metadata
from cloudless.errors import NotFound

SCHEMA: Final = 17
PORTS_MAX: Final = 16_384  # per report
_BYTES_MAX: Final = 512 * 1024  # of a report's strings; a log entry is limited to 1 MiB
_TEXT_MAX: Final = 120


@quick_frozen
class ReportNodePorts(Command):
    node_id: str = ""
    host: str = ""
    ports: Mapping[str, str] = dataclasses.field(default_factory=dict)


@quick_frozen
class NodePorts:
    """Holds the last `NodePortReport` of a node."""

    metadata: Metadata = Metadata()
    host: str = ""
    ports: Mapping[str, str] = dataclasses.field(default_factory=dict)
    enrolled_at_ms: int = 0
    revision: int = 0


TABLE: Final = Table(kind="nodeports", record=NodePorts, field="node_ports", since=11)


def report_node_ports(t: Transition, command: ReportNodePorts) -> ApplyResult:
    """Stores the node's report of its ports; a first report also removes those of deleted nodes."""
    node = t.state.nodes.get(command.node_id)
    if node is None:
        raise NotFound(f"node {command.node_id} does not exist", reason="NodeNotFound")
    if ("", node.id) not in t.state.table(NodePorts):
        for key in sorted(key for key in t.state.table(NodePorts) if key[1] not in t.state.nodes):
            t.remove(TABLE, key)
    t.put(TABLE, NodePorts(Metadata(node.id, ""), command.host, command.ports, node.enrolled_at_ms))
    return t.accepted("updated")


COMMAND: Final = CommandType(ReportNodePorts, report_node_ports, since=SCHEMA)


def command_of(node_id: str, report: service_pb2.NodePortReport) -> ReportNodePorts:
    """Converts a node's report into a command. A node is not trusted, so its texts are bounded."""
    ports, size = {}, 0
    for key, state in sorted(islice(report.ports.items(), PORTS_MAX)):
        size += len(key[:_TEXT_MAX].encode()) + len(state[:_TEXT_MAX].encode())
        if size <= _BYTES_MAX:
            ports[_text(key)] = _text(state)
    return ReportNodePorts(node_id, _text(report.host), ports)


def needs_entry(state: State, command: ReportNodePorts) -> bool:
    """Returns whether the report changes anything."""
    node = state.nodes.get(command.node_id)
    if node is None:
        return False
    known = _report(state, node)
    return bool(command.ports) if known is None else (known.host, known.ports) != (command.host, command.ports)


def publication(state: State, service: Service) -> Iterator[service_pb2.ServiceNode]:
    """Yields each ready node that should open the service's node ports, with its reported state of them."""
    keys = {
        at: port_key(port.protocol or "TCP", port.node_port, port.node_address)
        for at, port in enumerate(service.ports)
        if port.node_port
    }
    entrances = entrances_of(state, service)
    selected = sorted(state.nodes) if entrances is None else entrances
    reports = {node.id: _report(state, node) for node in map(state.nodes.__getitem__, selected) if _forwards(node)}
    # Of the agents that share a host, one binds the port, and it answers at the addresses of all.
    by_host: dict[str, list[NodePorts]] = {}
    for reported in filter(None, reports.values()):
        by_host.setdefault(reported.host or reported.metadata.name, []).append(reported)
    for node_id, report in reports.items():
        found = service_pb2.ServiceNode(node_id=node_id)
        if report is None or not all(map(report.ports.__contains__, keys.values())):
            found.pending = True
        else:
            siblings = by_host[report.host or node_id]
            for at, key in keys.items():
                if (said := report.ports[key]) == ABSENT:
                    found.absent.append(at)
                elif said != OPEN and not any(sibling.ports.get(key) == OPEN for sibling in siblings):
                    found.closed[at] = said
        yield found


def affects_publication(before: State, after: State, change: Change) -> bool:
    """Returns whether the change is a port report, or alters whether a node forwards node ports."""
    if change.kind != "node":
        return change.kind == TABLE.kind
    was, now = (state.nodes.get(change.key) for state in (before, after))
    return (was is not None and _forwards(was)) != (now is not None and _forwards(now))


def _report(state: State, node: Node) -> NodePorts | None:
    """Returns the node's last port report, or None if there is none or it is from an earlier node of that name."""
    record = state.table(NodePorts).get(("", node.id))
    return record if record is not None and record.enrolled_at_ms == node.enrolled_at_ms else None


def _forwards(node: Node) -> bool:
    """Returns whether the node is ready and can forward the traffic of services."""
    return node.state is NodeState.READY and node.device.has_feature("containerd.services")


def _text(text: str) -> str:
    """Truncates a node's text and replaces its unprintable characters with spaces."""
    return "".join(char if char.isprintable() else " " for char in text[:_TEXT_MAX])
