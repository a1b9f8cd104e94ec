"""Computes with sets of client addresses, given as the lists of networks that a manifest has."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network, ip_address
from typing import Final, TypeAlias

from cloudless.core.syntax.host_names import parse_network

Span: TypeAlias = tuple[int, int]  # the first address and the one after the last; IPv6 comes after IPv4

ALL: Final = ("0.0.0.0/0", "::/0")
LOOPBACK: Final = ("127.0.0.0/8", "::1/128")
PRIVATE: Final = (
    *LOOPBACK,
    *("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "169.254.0.0/16", "fc00::/7", "fe80::/10"),
)
_IPV6_START: Final = 2**32
_BROAD: Final = {4: 2**31, 6: 2**124}  # half of the addresses that the internet can have


def _span(network: IPv4Network | IPv6Network) -> Span:
    """Returns a network's half-open range of integers, with IPv6 placed after IPv4."""
    start = int(network.network_address) + (_IPV6_START if network.version == 6 else 0)
    return start, start + network.num_addresses


@lru_cache(maxsize=256)
def spans(networks: tuple[str, ...], without: tuple[str, ...] = ()) -> tuple[Span, ...]:
    """Returns the addresses of `networks` minus `without`, as sorted, disjoint spans. Invalid texts are ignored."""
    merged: list[Span] = []
    for start, end in sorted(_span(network) for text in networks if (network := parse_network(text)) is not None):
        if merged and start <= merged[-1][1]:
            merged[-1] = merged[-1][0], max(end, merged[-1][1])
        else:
            merged.append((start, end))
    return minus(merged, spans(without)) if without else tuple(merged)


def minus(whole: Iterable[Span], removed: Sequence[Span]) -> tuple[Span, ...]:
    """Returns the half-open address ranges of `whole` that are left without the sorted `removed`."""
    left: list[Span] = []
    for first, end in whole:
        start = first
        for low, high in (span for span in removed if span[0] < end and span[1] > first):
            left += [(start, low)] if start < low else []
            start = high
        left += [(start, end)] if start < end else []
    return tuple(left)


def contains(networks: tuple[str, ...], address: str) -> bool:
    return not minus(spans((str(ip_address(address)),)), spans(networks))


def common(one: tuple[str, ...], other: tuple[str, ...]) -> tuple[str, ...]:
    """Returns the networks of the addresses that are in both lists."""
    ours = [network for network in one if not minus(spans((network,)), spans(other))]
    theirs = [network for network in other if not minus(spans((network,)), spans(one))]
    return tuple(dict.fromkeys(network for network in (*ours, *theirs) if spans((network,))))


def is_broad(addresses: Sequence[Span]) -> bool:
    """Returns whether the addresses are most of the internet, as `0.0.0.0/0` is without a few networks."""
    ipv4 = sum(min(end, _IPV6_START) - start for start, end in addresses if start < _IPV6_START)
    return ipv4 >= _BROAD[4] or sum(end - start for start, end in addresses) - ipv4 >= _BROAD[6]
