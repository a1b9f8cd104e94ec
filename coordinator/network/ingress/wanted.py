"""Lists the hosts that need certificates, and the nodes that serve them."""

from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core.served import is_ingress_node, served
from cloudless.core.model import Node, NodeState
from cloudless.core.quick import quick_frozen
from cloudless.resources.ingress.hosts import tls_of
from cloudless.resources.ingress.model import ACME, FABRIC, NONE, SECRET

_RANKS: Final = {SECRET: 0, ACME: 1, FABRIC: 2}


@quick_frozen
class TlsHost:
    namespace: str
    ingress: str
    issuer: str  # ACME, FABRIC or SECRET
    secret_name: str = ""


def tls_hosts(state: State) -> dict[str, TlsHost]:
    """Returns the source of each host's single certificate. Where its ingresses disagree, a stated source wins over the
    default, then a secret over ACME over the fabric's CA, then the first name. Only a secret can serve the empty
    host."""
    best: dict[str, tuple[tuple[bool, int, str, str], TlsHost]] = {}
    for (namespace, name), ingress in served(state):
        for host, source in tls_of(ingress.spec).items():
            if source.issuer != NONE:
                rank = (not source.explicit, _RANKS.get(source.issuer, len(_RANKS)), name, namespace)
                if host not in best or rank < best[host][0]:
                    best[host] = rank, TlsHost(namespace, name, source.issuer, source.secret)
    return {host: best[host][1] for host in sorted(best)}


def ingress_nodes(state: State) -> list[str]:
    """Returns the ids of the ingress nodes that are connected."""
    return sorted(node.id for node in state.nodes.values() if is_ingress_node(node) and is_present(node))


def is_present(node: Node) -> bool:
    """Returns whether the node is ready."""
    return node.state is NodeState.READY
