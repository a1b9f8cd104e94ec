"""Chooses the coordinator addresses to dial, the hints to verify, and when to search. Pure.

An address is host:port.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Sequence
from ipaddress import IPv4Network, ip_address
from typing import Final

NAME, LOCALHOST, MDNS, PEERS, CALLS = METHODS = ("name", "localhost", "mdns", "peers", "calls")

HINTS_MAX: Final = 16  # verified per method and search, so that one method's hints cannot crowd out another's
FOUND_MAX: Final = 3
SEARCH_DELAY_S_FIRST: Final = 2.0  # an ordinary reconnect is faster
SEARCH_DELAY_S_MAX: Final = 30.0

_LANS: Final = tuple(map(IPv4Network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")))  # RFC 1918
_ROOTS_MAX: Final = 8


def host_of(address: str) -> str:
    return address.rpartition(":")[0].strip("[]")


def at_host(address: str, host: str) -> str:
    """Returns the address with its host replaced."""
    port = address.rpartition(":")[2]
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def is_on_lan(host: str) -> bool:
    """Returns whether this is a private IPv4 address. Only those are announced, searched for and accepted over mDNS."""
    return _is_ip(host) and any(ip_address(host) in lan for lan in _LANS)


def node_name(key_sha256: str) -> str:
    """Returns the name under which a node is announced. Only members of its fabric can tell which node has it."""
    return hashlib.sha256(f"node {key_sha256}".encode()).hexdigest()[:24]


def any_on_lan(addresses: Iterable[str]) -> bool:
    return any(is_on_lan(host_of(address)) for address in addresses)


def is_elsewhere(address: str) -> bool:
    """Returns whether a peer's address can mean the same on this machine: it is not loopback, link-local or
    unspecified."""
    if not _is_ip(host_of(address)):
        return host_of(address) not in ("", "localhost")
    host = ip_address(host_of(address))
    return not (host.is_loopback or host.is_link_local or host.is_unspecified)


def are_several(advertised: Sequence[str]) -> bool:
    """Returns whether these are more addresses than a single coordinator has by default: its IP address, then its
    name."""
    return len(advertised) > 1 and [_is_ip(host_of(address)) for address in advertised] != [True, False]


def _is_ip(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return False
    return True


def moves(current: str, *, outbound: str, still_own: bool) -> bool:
    """Returns whether a coordinator that advertises the host `current` changes to its `outbound` one.

    `outbound` is loopback without a route. An address that still works stays, although a VPN or a second link has taken
    the default route.
    """
    if outbound == current or ip_address(outbound).is_loopback:
        return False
    return (
        not still_own or ip_address(current).is_loopback or ip_address(outbound).version < ip_address(current).version
    )


def to_dial(*, configured: Iterable[str], learnt: Iterable[str], found: Iterable[str] = ()) -> tuple[str, ...]:
    """Returns the distinct addresses to dial: configured, then last advertised (`learnt`), then verified hints."""
    return tuple(dict.fromkeys([*configured, *learnt, *found]))


def to_verify(hints: Iterable[str], *, known: Sequence[str], jitter: Callable[[], float]) -> list[str]:
    """Returns the hints that are new. Of too many, a random sample, so that forged ones cannot hide the true one
    long."""
    return sorted((hint for hint in dict.fromkeys(hints) if hint not in known), key=lambda _: jitter())[:HINTS_MAX]


def with_found(found: Sequence[str], address: str) -> tuple[str, ...]:
    """Returns the latest verified hints with `address` added, newest first."""
    return tuple(dict.fromkeys([address, *found]))[:FOUND_MAX]


def on_localhost(known: Iterable[str]) -> list[str]:
    """Returns hints for a coordinator on this machine, which a changed address does not move."""
    return list(dict.fromkeys(at_host(address, "127.0.0.1") for address in known))


def entrances(stored: Sequence[str], *, coordinators: Iterable[str]) -> tuple[str, ...]:
    """Returns the enrolment addresses to try.

    A coordinator that moves keeps its ports, so the `stored` ports are tried first on each host of `coordinators` that
    is new.
    """
    old = {host_of(address) for address in stored}
    hosts = [host for host in map(host_of, coordinators) if host not in old]
    return tuple(dict.fromkeys([*(at_host(address, host) for host in hosts for address in stored), *stored]))


def search_delay_s(searches: int) -> float:
    """Returns the delay before the next search, after this many without a session."""
    return float(min(SEARCH_DELAY_S_FIRST * 2 ** min(searches, 8), SEARCH_DELAY_S_MAX))


def fabric_tags(roots_pem: bytes) -> tuple[str, ...]:
    """Returns a short hash of each of the last root certificates.

    Members of one fabric share a tag, even if one has missed a CA rotation. Roots are public: the enrolment listener
    presents them.
    """
    bodies = (b"".join(part.partition(b"-----END")[0].split()) for part in roots_pem.split(b"-----BEGIN")[1:])
    return tuple(dict.fromkeys(hashlib.sha256(b"mdns" + body).hexdigest()[:16] for body in bodies))[-_ROOTS_MAX:]
