"""Allows replica traffic through iptables, which Docker, ufw and others set to drop by default.

An accept in the agent's own tables cannot override a drop in another table. So the agent appends rules to a chain whose
policy is DROP: to FORWARD for its links, to INPUT for DNS queries from its bridge. Explicit rules earlier in the chain
still apply; `firewalls` reports those. The appended rules have the name of the agent's table as their comment, and are
removed with it. iptables keeps its rules in nftables, or in the kernel's older filter (`iptables_legacy`).
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Final

import structlog

from cloudless.agent.network.addresses import access_link, mesh_link
from cloudless.agent.network.firewall import iptables_legacy
from cloudless.agent.network.kernel import netfilter, nft
from cloudless.agent.network.kernel.netfilter import Chain
from cloudless.agent.network.ports import table_name

log = structlog.get_logger(__name__)
# The chains of iptables, each with its tables. The resolver has no IPv6 address.
_SHARED: Final = {"FORWARD": ("ip filter", "ip6 filter"), "INPUT": ("ip filter",)}
_DUAL_STACK: Final = dict.fromkeys(_SHARED, ("ip filter", "ip6 filter"))
_DNS: Final = ("udp", "tcp")


def allow_forwarding(bridge: str) -> None:
    """Appends the missing rules for forwarding and DNS. It is idempotent, and takes microseconds if none is missing.
    Raises OSError and the errors of `nft.run`."""
    comment, links = table_name(bridge), (bridge, mesh_link(bridge))
    for chain in _shared_chains():
        if chain.drops and not netfilter.rules_with(comment, chain):
            if chain.name == "INPUT":
                rules = [f'iifname "{bridge}" {protocol} dport 53' for protocol in _DNS]
            else:
                rules = [f'{direction} "{link}"' for link in links for direction in ("iifname", "oifname")]
            add = f"add rule {chain.table} {chain.name}"
            nft.run("".join(f'{add} {rule} counter accept comment "{comment}"\n' for rule in rules))
            log.info("network.forwarding_allowed", chain=f"{chain.table} {chain.name}", bridge=bridge)
    accept = ("-m", "comment", "--comment", comment, "-j", "ACCEPT")
    for old in _legacy_chains():
        if old.drops and not old.with_comment(comment):
            if old.chain == "INPUT":
                old.append(("-i", bridge, "-p", protocol, "--dport", "53", *accept) for protocol in _DNS)
            else:
                old.append((direction, link, *accept) for link in links for direction in ("-i", "-o"))
            log.info("network.forwarding_allowed", chain=old.name, bridge=bridge)


def allow_storage_ports(bridge: str, ports: Collection[tuple[str, int]], *, replace: bool) -> None:
    """Appends rules for the TCP ports of the object store where they are missing, each for one of the agent's links.
    `replace`: existing rules may be for other ports. Raises as `allow_forwarding`."""
    _allow_ports(_storage_comment(bridge), ports, replace=replace)


def allow_relay_ports(bridge: str, ports: Collection[tuple[str, int]], *, replace: bool) -> None:
    """Appends rules as `allow_storage_ports` does, for the listeners of relayed endpoints."""
    _allow_ports(_relay_comment(bridge), ports, replace=replace)


def _allow_ports(comment: str, ports: Collection[tuple[str, int]], *, replace: bool) -> None:
    """Adds rules that accept the TCP ports to the INPUT chains that drop, under the given comment."""
    if replace:
        _remove(comment)
    for chain in _shared_chains():
        if ports and chain.name == "INPUT" and chain.drops and not netfilter.rules_with(comment, chain):
            rules = (f'iifname "{link}" tcp dport {port} counter accept comment "{comment}"' for link, port in ports)
            nft.run("".join(f"add rule {chain.table} INPUT {rule}\n" for rule in rules))
    accept = ("-m", "comment", "--comment", comment, "-j", "ACCEPT")
    for old in _legacy_chains():
        if old.chain == "INPUT" and old.drops and not old.with_comment(comment):
            old.append(("-i", link, "-p", "tcp", "--dport", str(port), *accept) for link, port in ports)


def allow_devices(bridge: str, port: int, *, replace: bool) -> None:
    """Appends rules for a gateway's UDP port and for its tunnel, whose traffic `access.rules` filters. `replace`:
    existing rules may be for another port. Raises as `allow_forwarding`."""
    comment, link = _devices_comment(bridge), access_link(bridge)
    if replace:
        _remove(comment)
    for chain in _shared_chains(_DUAL_STACK):
        if chain.name == "INPUT" and chain.drops and not netfilter.rules_with(comment, chain):
            rules = (
                f'{match} counter accept comment "{comment}"' for match in (f"udp dport {port}", f'iifname "{link}"')
            )
            nft.run("".join(f"add rule {chain.table} INPUT {rule}\n" for rule in rules))
    accept = ("-m", "comment", "--comment", comment, "-j", "ACCEPT")
    for old in iptables_legacy.chains("INPUT"):
        if old.drops and not old.with_comment(comment):
            old.append([("-p", "udp", "--dport", str(port), *accept), ("-i", link, *accept)])


def remove_device_rules(bridge: str) -> None:
    """Removes the rules of `allow_devices`. Idempotent. Raises as `allow_forwarding`."""
    _remove(_devices_comment(bridge))


def _devices_comment(bridge: str) -> str:
    return f"{table_name(bridge)}:devices"


def remove_rules(bridge: str) -> None:
    """Removes all rules that the agent appended. Idempotent. Raises as `allow_forwarding`."""
    _remove(table_name(bridge))
    _remove(_storage_comment(bridge))
    _remove(_relay_comment(bridge))


def _relay_comment(bridge: str) -> str:
    return f"{table_name(bridge)}:relays"


def _storage_comment(bridge: str) -> str:
    return f"{table_name(bridge)}:storage"


def _remove(comment: str) -> None:
    """Deletes all rules with this comment, in nftables and in the legacy filter."""
    for chain in _shared_chains(_DUAL_STACK):
        if found := netfilter.rules_with(comment, chain):
            nft.run("".join(f"delete rule {chain.table} {chain.name} handle {handle}\n" for handle in found))
    for old in (chain for name in _SHARED for chain in iptables_legacy.chains(name)):
        old.delete(old.with_comment(comment))


def closed_chains(links: Collection[str]) -> tuple[str, ...]:
    """Returns the forward chains with a drop policy and no rule of the agent whose bridge is in `links`. Raises
    OSError."""
    ours = [table_name(link) for link in links]
    new = (
        f"{chain.table} {chain.name}"
        for chain in netfilter.base_chains("forward")
        if chain.drops and not any(netfilter.rules_with(comment, chain) for comment in ours)
    )
    old = (
        chain.name
        for chain in iptables_legacy.chains("FORWARD")
        if chain.drops and not any(map(chain.with_comment, ours))
    )
    return (*new, *old)


def _shared_chains(shared: Mapping[str, Collection[str]] = _SHARED) -> Iterator[Chain]:
    """Yields the nftables base chains that iptables manages, by the given names and tables."""
    for name, tables in shared.items():
        yield from (
            chain for chain in netfilter.base_chains(name.lower()) if chain.table in tables and chain.name == name
        )


def _legacy_chains() -> Iterator[iptables_legacy.LegacyChain]:
    """Yields the legacy FORWARD chains of IPv4 and IPv6, and the INPUT chains of IPv4 only."""
    yield from iptables_legacy.chains("FORWARD")
    yield from (chain for chain in iptables_legacy.chains("INPUT") if not chain.name.startswith("ip6"))
