"""Decides how a coordinator that has moved calls its nodes: the datagram, and whom to call when. Pure.

A call says only "try my source address, at this port". It goes to the address from which the node last connected.
"""

from __future__ import annotations

import hashlib
from collections.abc import Container, Iterable, Mapping
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Final

from cloudless.discovery import choice

PER_SECOND: Final = 50
_DELAY_S_MAX: Final = 60.0
_MAGIC: Final = b"\x08call1"  # neither QUIC nor STUN starts with this byte (RFC 9443)


@dataclass(frozen=True, slots=True)
class Contact:
    """Describes how to call a node. A node's last session. `host`: its source address. `port`: where it takes calls
    (UDP); 0: nowhere. `through`: the coordinator's address at that time."""

    host: str
    port: int
    through: str


def datagram(key_sha256: str, *, port: int) -> bytes:
    """Returns the call for a node. Only members know the hash of its public key, so others cannot make it dial."""
    return _MAGIC + hashlib.sha256(_MAGIC + key_sha256.encode()).digest()[:16] + port.to_bytes(2, "big")


def is_call(received: bytes) -> bool:
    """Returns whether the datagram starts with a call's magic bytes, without verifying it."""
    return received.startswith(_MAGIC)


def hint(received: bytes, *, source: str, key_sha256: str) -> str:
    """Returns the address that a call to this node names, or "" for any other datagram."""
    port = int.from_bytes(received[-2:], "big")
    return choice.at_host(f":{port}", source) if port and received == datagram(key_sha256, port=port) else ""


def left_behind(contacts: Mapping[str, Contact], *, here: str, connected: Container[str]) -> list[str]:
    """Returns the nodes that have not connected since the coordinator moved to `here`."""
    return sorted(name for name, contact in contacts.items() if contact.through != here and name not in connected)


def to_call(contacts: Mapping[str, Contact], *, here: str, connected: Container[str]) -> list[str]:
    """Returns the nodes to call: those left behind that take calls.

    A coordinator behind NAT cannot see its public address change, so it also calls the absent nodes that connected from
    the internet.
    """
    behind_nat = choice.is_on_lan(choice.host_of(here))
    return [
        name
        for name, contact in contacts.items()
        if contact.port
        and name not in connected
        and (contact.through != here or (behind_nat and ip_address(contact.host).is_global))
    ]


def due(
    wanted: Iterable[str], called: Mapping[str, tuple[int, float]], *, now_s: float
) -> tuple[list[str], dict[str, tuple[int, float]]]:
    """Returns the nodes to call in this second, longest overdue first, and the next `called`.

    That has each node's count of calls and the time of its next one.
    """
    after = {name: called.get(name, (0, now_s)) for name in wanted}
    chosen = sorted((name for name in after if after[name][1] <= now_s), key=lambda name: after[name][1])[:PER_SECOND]
    for name in chosen:
        count = after[name][0]
        after[name] = (count + 1, now_s + min(2.0 ** min(count, 8), _DELAY_S_MAX))
    return chosen, after
