"""Decides which names a gateway's certificate may have. It is pure.

It is valid for servers only and has no SPIFFE id, so it passes as no member of the fabric. Members verify a coordinator
by one reserved name, and HTTP clients by the host that they dialled, so it gets neither.
"""

from collections.abc import Collection, Iterable
from typing import Final

from cloudless.core.syntax.host_names import is_host_name, parse_address
from cloudless.errors import InvalidArgument

_LOOPBACK: Final = ("localhost", "127.0.0.1", "::1")
_NAMES_MAX: Final = 32


def allowed_names(asked: Collection[str], *, reserved: str, coordinators: Iterable[str], peer: str) -> list[str]:
    """Returns the allowed hosts of `asked` and loopback, with a wildcard for buckets below each DNS name.
    `coordinators` are their hosts, which are allowed only if the gateway calls from a coordinator's machine; `peer` is
    its address."""
    if len(asked) > _NAMES_MAX:
        raise InvalidArgument(f"a gateway may have at most {_NAMES_MAX} names", reason="TooManyNames")
    taken = {_canonical(host) for host in coordinators}
    if _is_loopback(peer) or _canonical(peer) in taken:
        taken = set()
    taken = {host for host in taken if not _is_loopback(host)} | {reserved}
    names = []
    for host in dict.fromkeys(map(_canonical, (*asked, *_LOOPBACK))):
        if host in taken or f"*.{host.partition('.')[2]}" in taken:
            continue
        if parse_address(host) is not None:
            names.append(host)
        elif is_host_name(host):
            names.append(host)
            if not any(_covers(host, other) for other in taken):
                names.append(f"*.{host}")
    return names


def _canonical(host: str) -> str:
    """Returns a name in lower case without a final dot, or an address in its standard, unmapped form."""
    address = parse_address(host)
    return host.lower().rstrip(".") if address is None else str(getattr(address, "ipv4_mapped", None) or address)


def _is_loopback(host: str) -> bool:
    address = parse_address(_canonical(host))
    return host == "localhost" if address is None else address.is_loopback


def _covers(domain: str, host: str) -> bool:
    """Returns whether `*.domain` matches the host, or a wildcard name of a coordinator."""
    return host.partition(".")[2] == domain
