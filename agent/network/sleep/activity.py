"""Derives how long a replica has been without traffic from successive lists of its tracked connections. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field

from cloudless.agent.network.kernel.conntrack import Connection
from cloudless.agent.network.quiet_ports import QUIET_PORTS


@dataclass(slots=True)
class Activity:
    """A health check comes from the node's address, like a request of its ingress proxy. So checks are counted, and
    each one accounts for one new connection from the node to its port."""

    active_at_s: float
    asked_at_s: float
    own: frozenset[str] = frozenset()  # the addresses of its group
    checks: Counter[int] = field(default_factory=Counter)  # by port, since the last list
    last: tuple[str, int, float] | None = None  # the last client (empty: a node), its port here, and the time
    _late_checks: Counter[int] = field(default_factory=Counter)  # their connections were not in the last list yet
    _known: frozenset[bytes] = frozenset()

    def observe(
        self,
        connections: Iterable[Connection],
        *,
        node_addresses: frozenset[str],
        now_s: float,
        all_nodes: frozenset[str] = frozenset(),
    ) -> None:
        """`node_addresses`: of this node. `all_nodes`: of every node."""
        foreign = [each for each in connections if each.client not in self.own]
        foreign = [each for each in foreign if not (each.client_port in QUIET_PORTS and each.client in all_nodes)]
        for each in foreign:
            if each.id in self._known:
                is_traffic = each.is_open
            else:
                is_traffic = not (each.client in node_addresses and self._take_check(each.port))
            if is_traffic:
                self.active_at_s = now_s
                self.last = "" if each.client in all_nodes else each.client, each.port, now_s
        self._known = frozenset(each.id for each in foreign)
        self._late_checks, self.checks = self.checks, Counter()

    def _take_check(self, port: int) -> bool:
        for checks in (self._late_checks, self.checks):
            if checks[port]:
                checks[port] -= 1
                return True
        return False
