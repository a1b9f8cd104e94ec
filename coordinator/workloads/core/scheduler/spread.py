"""Says which services are rebalanced to regain their spread, and which nodes may get a replica for that. Pure."""

from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.topology import domain_of
from cloudless.coordinator.workloads.core.scheduler.relations import selects
from cloudless.core.model import DeviceClass, Node, NodeState, Replica, WorkloadRecord
from cloudless.core.rules.annotation import REBALANCE
from cloudless.core.spec import Metadata, WorkloadSpec, WorkloadType
from cloudless.core.syntax.label_matching import replica_labels

SCHEMA: Final = 18
STAYED_MS: Final = 5 * 60_000  # after one loss; each further recent loss triples it
PORTABLE_STAYED_MS: Final = 12 * 3_600_000  # longer than a day's use of a laptop
_STAYED_MS_MAX: Final = 24 * 3_600_000
_LOSSES_MAX: Final = 10


def skews(metadata: Metadata, spec: WorkloadSpec) -> list[tuple[str, int]]:
    """Returns the topology keys of a service's spread, with their allowed skews. A preferred anti-affinity to itself
    counts too: it is the older way to ask Kubernetes for a spread."""
    placement = spec.placement
    if spec.type not in (WorkloadType.SERVICE, None) or not (placement.spread or placement.anti_affinity):
        return []
    own = partial(selects, owner=metadata.name, name=metadata.name, labels=replica_labels(metadata, spec))
    apart = [(term.topology_key, 1) for term in placement.anti_affinity if not term.required and own(term)]
    return [(term.topology_key, max(1, term.max_skew)) for term in placement.spread] + apart


def regains(record: WorkloadRecord) -> bool:
    """Returns whether the service is moved to regain its spread. If the rebalance annotation is set, it is not."""
    return (
        record.regains_spread
        and REBALANCE not in record.metadata.annotations
        and bool(skews(record.metadata, record.spec))
    )


def has_stayed(node: Node, now_ms: int) -> bool:
    """Returns whether the node has been ready for long enough that a replica is unlikely to be lost with it soon."""
    losses = min(node.reliability.losses_milli / 1000, _LOSSES_MAX) if node.reliability else 0
    needed_ms = min(STAYED_MS * 3 ** max(0, round(losses) - 1), _STAYED_MS_MAX)
    if node.device.device_class in (DeviceClass.LAPTOP, DeviceClass.PHONE):
        needed_ms = max(needed_ms, PORTABLE_STAYED_MS)
    return node.state is NodeState.READY and bool(now_ms - node.state_since_ms >= needed_ms)


def improved_by(state: State, record: WorkloadRecord, replica: Replica) -> Callable[[Node], bool]:
    """Returns a test of whether moving the replica to a node reduces an excessive skew, and causes no other."""
    nodes = [
        state.nodes[peer.node_id]
        for peer in state.replicas_of(replica.namespace, replica.workload)
        if peer.node_id in state.nodes
    ]
    here = state.nodes[replica.node_id]
    terms = [
        (key, skew, Counter(domain_of(host, key) for host in nodes))
        for key, skew in skews(record.metadata, record.spec)
    ]

    def improves(node: Node) -> bool:
        """Returns whether a move to the node reduces an excessive skew without causing another."""
        gaps = [
            (counts[domain_of(here, key)] - counts[domain_of(node, key)], skew)
            for key, skew, counts in terms
            if domain_of(here, key) != domain_of(node, key)
        ]
        return any(gap > skew for gap, skew in gaps) and all(2 - gap <= skew for gap, skew in gaps)

    return improves
