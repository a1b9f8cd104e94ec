"""Ranks a service's replicas by locality: same node, same zone, same region, or elsewhere."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import TypeAlias

from cloudless.core.service import CatalogueNode, ServiceEndpoint

Distance: TypeAlias = Callable[[str], int]  # by node id; 0: this node

_SAME_ZONE, _SAME_REGION, _ELSEWHERE = 1, 2, 3


def distance_from(node_id: str, nodes: Mapping[str, CatalogueNode]) -> Distance:
    """The distance from node `node_id`. Zones match only within a region; an empty zone or region matches nothing."""
    here = nodes.get(node_id, CatalogueNode())

    def distance(other_id: str) -> int:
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
    """The nearest endpoints of each backend."""
    far = [(distance(each.node_id), each) for each in endpoints]
    best: dict[int, int] = {}
    for away, each in far:
        best[each.backend] = min(away, best.get(each.backend, away))
    return [each for away, each in far if away == best[each.backend]]
