"""Implements the coordinator's side of networking. Nodes route the traffic; this package computes what they need.

services      the Service kind, with its virtual IPs and node ports
policies      the NetworkPolicy kind, which nodes evaluate
core          pure: the endpoints of services, the subnets of nodes, and access to tunnels and images
ingress       the Ingress kind; `ingress.table` builds the routes, and `ingress.feed` sends them to the ingress nodes
proxy_configs the ProxyConfig kind, which `core.served` applies to the routes that come from a proxy's labels
certificates  the stored certificates of ingresses, which `ingress.issuance` orders and renews on the leader
acme          the ACME CA that an administrator chose, unless the settings name one
devices       private access: the devices of users, and the table of their WireGuard gateways
relay         serves STUN, and relays overlay packets between nodes that have no direct path

Endpoints and policies reach the nodes through the coordinator's `sessions`. On a node, see `agent.network`,
`agent.overlay` and `agent.ingress`.
"""

from typing import TYPE_CHECKING, Final

from cloudless.coordinator.core.subsystems import Loop, Subsystem

if TYPE_CHECKING:
    from cloudless.coordinator.rpc.backend import Backend


def _loops(backend: Backend) -> list[Loop]:
    """Returns a list of one loop, the certificate controller, which it imports on demand."""
    from cloudless.coordinator.network.ingress.issuance.controller import CertificateController

    return [CertificateController(backend)]


SUBSYSTEM: Final = Subsystem(
    state=("acme", "certificates", "devices", "ingress", "policies", "proxy_configs", "services"),
    api=("devices", "ingress", "policies", "proxy_configs", "services"),
    loops=_loops,
)
