"""Defines the states in which a node reports its node ports. Any other state is the reason why a port is closed."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

OPEN: Final = "open"
ABSENT: Final = "absent"  # the node does not have the port's address
# A node on which an admin or a join token has set this label to "false" opens no node port.
NODE_PORTS_LABEL: Final = "network.cloudless.io/node-ports"


def opens_node_ports(labels: Mapping[str, str]) -> bool:
    """Returns True unless the node's labels set the node-ports label to "false"."""
    return labels.get(NODE_PORTS_LABEL) != "false"


def port_key(protocol: str, port: int, address: str = "") -> str:
    return f"{port}/{protocol.lower()}" + (f"@{address}" if address else "")
