"""The golden log of the nodes' reports on their node ports."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command, CreateToken, EnrollNode
from cloudless.coordinator.network.core.port_reports import ReportNodePorts
from cloudless.core.model import JoinToken


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    report = ReportNodePorts("vps", "host", {"53/udp": "open", "80/tcp": "in use", "81/tcp@192.0.2.1": "absent"})
    yield "node/vps", report  # rejected: there is no such node
    yield "user/alice", CreateToken(JoinToken(id="join", node_pattern="*", max_uses=1, expires_at_ms=2**60))
    yield "node/vps", EnrollNode("join", "vps", "key")
    yield "node/vps", report
    yield "node/vps", ReportNodePorts("vps", "host", {"53/udp": "open"})
