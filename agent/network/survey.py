"""Reads the networks that this host uses apart from the fabric: its links, routes, routers and name servers."""

from __future__ import annotations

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
    return [server for path in _RESOLVERS for server in nameservers(_read(path))]


def survey(bridge: str, servers: Iterable[str] = ()) -> HostNetworks:
    """`servers`: other hosts that this one needs; names and IPv6 addresses are skipped. The links of agents do not
    count. Blocks. Raises OSError."""
    with Netlink() as kernel:
        links, addresses, routes = kernel.links(), kernel.all_addresses(), kernel.all_routes()
    ours = {each.index: each.name for each in links if each.group == LINK_GROUP or each.name == access_link(bridge)}
    own = [each for index, each in addresses if index not in ours and isinstance(each, IPv4Interface)]
    of_agents = {each.ip for index, each in addresses if index in ours}
    routes = [each for each in routes if each.link not in ours]
    gateways = [each for each in routes if each.gateway is not None]
    others = (*_addresses(servers), *_addresses(_neighbours(set(ours.values()))))
    return HostNetworks.of(
        on_link=(each.network for each in own),
        routes=(each.network for each in routes),
        routers=(each.gateway for each in gateways if each.gateway and not each.network.prefixlen),
        hosts=(
            *(each.ip for each in own),
            *(each.gateway for each in gateways if each.gateway),
            *(each for each in others if each not in of_agents),
        ),
    )


def _neighbours(skipped_links: set[str]) -> Iterator[str]:
    for address, _, flags, *_, link in map(str.split, _read(_NEIGHBOURS).splitlines()[1:]):
        if int(flags, 16) & _COMPLETE and link not in skipped_links:
            yield address


def _addresses(texts: Iterable[str]) -> Iterator[IPv4Address]:
    for text in texts:
        with contextlib.suppress(ValueError):
            yield IPv4Address(text)


def _read(path: Path) -> str:
    try:
        return path.read_text(errors="replace")
    except OSError:
        return ""
