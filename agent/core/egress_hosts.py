"""Tracks the addresses that replicas resolved for each name. A `host` rule in `spec.egress` allows these addresses."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final

# Since it was last told. Programs keep addresses for longer than a resolver may; a connection that stands needs none.
KEPT_S: Final = 3600.0
ADDRESSES_MAX: Final = 1024  # of one name: whoever answers for it does not fill the kernel


def is_meant(host: str, name: str) -> bool:
    """Whether a rule for `host` is about this name: the same, or one below it after `*.`. Both in lower case."""
    return name.endswith(host[1:]) and len(name) >= len(host) if host.startswith("*.") else name == host


class NamedAddresses:
    """What is known now, by `host`; whatever nobody allows any more is forgotten."""

    def __init__(self, now_s: Callable[[], float]) -> None:
        self._now_s = now_s
        self._until_s: dict[str, dict[str, float]] = {}

    def learn(self, host: str, addresses: Iterable[str]) -> bool:
        """Whether one of them is new."""
        known = self._until_s.setdefault(host, {})
        before, until_s = set(known), self._now_s() + KEPT_S
        for address in addresses:
            known.pop(address, None)  # the newest are last
            known[address] = until_s
        for surplus in list(known)[:-ADDRESSES_MAX]:
            del known[surplus]
        return not known.keys() <= before

    def current(self, hosts: Iterable[str]) -> Mapping[str, frozenset[str]]:
        """Of these names; the others are forgotten."""
        now_s = self._now_s()
        self._until_s = {
            host: {address: until_s for address, until_s in self._until_s.get(host, {}).items() if until_s > now_s}
            for host in hosts
        }
        return {host: frozenset(known) for host, known in self._until_s.items()}
