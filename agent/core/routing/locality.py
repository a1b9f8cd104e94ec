"""Ranks a service's replicas by locality: same node, same zone, same region, or elsewhere."""

from collections.abc import Callable, Iterable, Mapping

from cloudless.core.service import CatalogueNode, ServiceEndpoint

type Distance = Callable[[str], int]  # by node id; 0: this node

_SAME_ZONE, _SAME_REGION, _ELSEWHERE = 1, 2, 3


def distance_from(node_id: str, nodes: Mapping[str, CatalogueNode]) -> Distance:
    """Returns a function that gives the distance from node `node_id`. Zones match only within a region; an empty zone
    or region matches nothing."""
    here = nodes.get(node_id, CatalogueNode())

    def distance(other_id: str) -> int:
        """Returns a node's locality rank: 0 for this node, then same zone, same region, or elsewhere."""
        if other_id == node_id:
            return 0
        there = nodes.get(other_id, CatalogueNode())
        if there.region != here.region:
            return _ELSEWHERE
        if there.zone and there.zone == here.zone:
            return _SAME_ZONE
        return _SAME_REGION if there.region else _ELSEWHERE

    return distance


def closest(endpoints: Iterable[ServiceEndpoint], distance: Distance) -> list[ServiceEndpoint]:
    """Returns the nearest endpoints of each backend."""
    far = [(distance(endpoint.node_id), endpoint) for endpoint in endpoints]
    best: dict[int, int] = {}
    for away, endpoint in far:
        best[endpoint.backend] = min(away, best.get(endpoint.backend, away))
    return [endpoint for away, endpoint in far if away == best[endpoint.backend]]
