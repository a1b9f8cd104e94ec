"""Reads the networks that this host uses apart from the fabric: its links, routes, routers and name servers."""

import contextlib
from collections.abc import Iterable, Iterator
from ipaddress import IPv4Address, IPv4Interface
from pathlib import Path
from typing import Final

from cloudless.agent.network.addresses import LINK_GROUP, access_link
from cloudless.agent.network.dns.upstream import RESOLV_CONF, nameservers
from cloudless.agent.network.kernel.netlink import Netlink
from cloudless.core.overlay.host_networks import HostNetworks

# With systemd-resolved, /etc/resolv.conf names only its stub.
_RESOLVERS: Final = (RESOLV_CONF, Path("/run/systemd/resolve/resolv.conf"))
_NEIGHBOURS: Final = Path("/proc/thread-self/net/arp")
_COMPLETE: Final = 0x2  # ATF_COM


def name_servers() -> list[str]:
    """Returns the name servers in all of the host's resolver files, including any duplicates."""
    return [server for path in _RESOLVERS for server in nameservers(_read(path))]


def survey(bridge: str, servers: Iterable[str] = ()) -> HostNetworks:
    """Reads the host's networks, without the links of agents. `servers` are other hosts that this one needs; names and
    IPv6 addresses are skipped. Blocks. Raises OSError."""
    with Netlink() as kernel:
        links, addresses, routes = kernel.links(), kernel.all_addresses(), kernel.all_routes()
    ours = {link.index: link.name for link in links if link.group == LINK_GROUP or link.name == access_link(bridge)}
    own = [address for index, address in addresses if index not in ours and isinstance(address, IPv4Interface)]
    of_agents = {address.ip for index, address in addresses if index in ours}
    routes = [route for route in routes if route.link not in ours]
    gateways = [route for route in routes if route.gateway is not None]
    others = (*_addresses(servers), *_addresses(_neighbours(set(ours.values()))))
    return HostNetworks.of(
        on_link=(address.network for address in own),
        routes=(route.network for route in routes),
        routers=(route.gateway for route in gateways if route.gateway and not route.network.prefixlen),
        hosts=(
            *(address.ip for address in own),
            *(route.gateway for route in gateways if route.gateway),
            *(host for host in others if host not in of_agents),
        ),
    )


def _neighbours(skipped_links: set[str]) -> Iterator[str]:
    """Yields the addresses of the complete ARP entries, except those on the skipped links."""
    for address, _, flags, *_, link in map(str.split, _read(_NEIGHBOURS).splitlines()[1:]):
        if int(flags, 16) & _COMPLETE and link not in skipped_links:
            yield address


def _addresses(texts: Iterable[str]) -> Iterator[IPv4Address]:
    """Yields the texts that are valid IPv4 addresses, parsed."""
    for text in texts:
        with contextlib.suppress(ValueError):
            yield IPv4Address(text)


def _read(path: Path) -> str:
    """Returns the file's text, or "" if it cannot be read."""
    try:
        return path.read_text(errors="replace")
    except OSError:
        return ""
