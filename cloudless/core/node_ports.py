"""The states in which a node reports its node ports. Any other state is the reason why a port is closed."""

from __future__ import annotations

from typing import Final

OPEN: Final = "open"
ABSENT: Final = "absent"  # the node does not have the port's address


def port_key(protocol: str, port: int, address: str = "") -> str:
    return f"{port}/{protocol.lower()}" + (f"@{address}" if address else "")
