"""Tracks the addresses that replicas resolved for each name. A `host` rule in `spec.egress` allows these addresses."""

from collections.abc import Callable, Iterable, Mapping
from typing import Final

# Counted from the last DNS answer. Programs cache addresses beyond their TTL; established connections need no entry.
KEPT_S: Final = 3600.0
ADDRESSES_MAX: Final = 1024  # per name, so that its DNS server cannot exhaust kernel memory


def host_matches(host: str, name: str) -> bool:
    """Returns whether a rule for `host` matches `name`: exactly, or as a subdomain for `*.`. Both are in lower case."""
    return name.endswith(host[1:]) and len(name) >= len(host) if host.startswith("*.") else name == host


class NamedAddresses:
    """Holds the resolved addresses by `host`. Hosts that no rule allows any more are dropped."""

    def __init__(self, now_s: Callable[[], float]) -> None:
        self._now_s = now_s
        self._until_s: dict[str, dict[str, float]] = {}

    def learn(self, host: str, addresses: Iterable[str]) -> bool:
        """Records the addresses, and returns whether any is new."""
        known = self._until_s.setdefault(host, {})
        before, until_s = set(known), self._now_s() + KEPT_S
        for address in addresses:
            known.pop(address, None)  # the newest are last
            known[address] = until_s
        for surplus in list(known)[:-ADDRESSES_MAX]:
            del known[surplus]
        return not known.keys() <= before

    def current(self, hosts: Iterable[str]) -> Mapping[str, frozenset[str]]:
        """Returns the unexpired addresses of these hosts, and drops all other hosts."""
        now_s = self._now_s()
        self._until_s = {
            host: {address: until_s for address, until_s in self._until_s.get(host, {}).items() if until_s > now_s}
            for host in hosts
        }
        return {host: frozenset(known) for host, known in self._until_s.items()}
