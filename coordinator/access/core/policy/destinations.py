"""Matches a workload's egress rules against the networks, host names and ports in a policy.

Host names are compared as written and never resolved. A workload without egress rules may connect anywhere.
"""

from functools import cached_property
from ipaddress import IPv4Network, IPv6Network, ip_network

from cloudless.coordinator.access.core.policy.patterns import Ranges
from cloudless.core.policy import EgressCondition
from cloudless.core.spec import EgressRule


class Destinations:
    """Holds a set of networks, host names and ports. Raises ValueError for an invalid port."""

    def __init__(self, condition: EgressCondition) -> None:
        self._words = condition.destinations
        self._every = not self._words or "*" in self._words
        self._ports = Ranges(condition.ports)
        self._names = tuple(word for word in self._words if _network(word) is None)

    @cached_property
    def _networks(self) -> tuple[IPv4Network | IPv6Network, ...]:
        return tuple(network for word in self._words if (network := _network(word)) is not None)

    def meet(self, rule: EgressRule | None) -> bool:
        """Returns whether the rule lets a workload connect to any of these destinations. None allows every
        connection."""
        if rule is None:
            return True
        if rule.ports and not any(map(self._ports.match, rule.ports)):
            return False
        if self._every:
            return True
        if rule.host:
            return any(_is_within(rule.host, name) or _is_within(name, rule.host) for name in self._names)
        reached = ip_network(rule.cidr, strict=False)
        return any(reached.version == network.version and reached.overlaps(network) for network in self._networks)

    def cover(self, rule: EgressRule | None) -> bool:
        """Returns whether everything that the rule allows is among these destinations."""
        if self._ports.words and (rule is None or not rule.ports or not all(map(self._ports.match, rule.ports))):
            return False
        if self._every:
            return True
        if rule is None:
            return False
        if rule.host:
            return any(_is_within(rule.host, name) for name in self._names)
        reached = ip_network(rule.cidr, strict=False)
        return any(_is_part(reached, network) for network in self._networks)


def _network(word: str) -> IPv4Network | IPv6Network | None:
    """Parses an IP address or network, or returns None for any other word."""
    try:
        return ip_network(word, strict=False)
    except ValueError:
        return None


def _is_part(one: IPv4Network | IPv6Network, other: IPv4Network | IPv6Network) -> bool:
    """Returns whether `one` is a subnet of `other`, of the same IP version."""
    if isinstance(one, IPv4Network):
        return isinstance(other, IPv4Network) and one.subnet_of(other)
    return isinstance(other, IPv6Network) and one.subnet_of(other)


def _is_within(name: str, other: str) -> bool:
    """Returns whether `other` matches every host that `name` matches. `*.example.com` matches all subdomains."""
    return name == other or (other.startswith("*.") and name.removeprefix("*").endswith(other[1:]))
