"""Derives how long a replica has been without traffic from successive lists of its tracked connections. Pure."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field

from cloudless.agent.network.kernel.conntrack import Connection
from cloudless.agent.network.quiet_ports import QUIET_PORTS


@dataclass(slots=True)
class Activity:
    """Tracks when a replica last had traffic. A health check comes from the node's address, like a request of its
    ingress proxy. So checks are counted, and each one accounts for one new connection from the node to its port."""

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
        """Updates the time of the last traffic from a list of connections. `node_addresses` are this node's addresses,
        and `all_nodes` those of every node."""
        foreign = [flow for flow in connections if flow.client not in self.own]
        foreign = [flow for flow in foreign if not (flow.client_port in QUIET_PORTS and flow.client in all_nodes)]
        for flow in foreign:
            if flow.id in self._known:
                is_traffic = flow.is_open
            else:
                is_traffic = not (flow.client in node_addresses and self._take_check(flow.port))
            if is_traffic:
                self.active_at_s = now_s
                self.last = "" if flow.client in all_nodes else flow.client, flow.port, now_s
        self._known = frozenset(flow.id for flow in foreign)
        self._late_checks, self.checks = self.checks, Counter()

    def _take_check(self, port: int) -> bool:
        """Uses up one counted health check for this port, and returns whether there was one."""
        for checks in (self._late_checks, self.checks):
            if checks[port]:
                checks[port] -= 1
                return True
        return False
