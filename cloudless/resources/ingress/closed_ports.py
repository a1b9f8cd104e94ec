"""Describes the ports of an ingress node that clients cannot use, although its proxy runs."""

from __future__ import annotations

from typing import Final

from cloudless.core.quick import quick_frozen

TAKEN: Final = "PortTaken"
BLOCKED: Final = "PortBlocked"


@quick_frozen
class IngressClosedPort:
    scheme: str = ""  # http or https
    port: int = 0
    reason: str = ""
    cause: str = ""
    remedy: str = ""

    def on(self, node_id: str) -> str:
        """Returns the message that clients cannot reach this port of the given node, with the cause."""
        return f"clients cannot reach port {self.port} ({self.scheme.upper()}) of node {node_id}: {self.cause}"
