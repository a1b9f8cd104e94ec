"""Formats scheduling decisions: a one-line summary of the obstacles, and the part of a decision that is stored."""

from collections.abc import Mapping
from typing import Final

from cloudless.core.model import FilterRejection, PlacementDecision
from cloudless.core.quick import replace

NODE_IDS_STORED: Final = 50  # ids kept with each reason in the log
NODE_IDS_BRIEF: Final = 8  # ids kept in a brief decision: as many as `describe` prints

_WORDS: Final[Mapping[str, str]] = {
    "ready": "not ready",
    "cordoned": "cordoned or draining",
    "owner": "not admitted by the owner",
    "outdated": "outdated agent (`cloudlessctl upgrade` upgrades it)",
    "pressure": "under pressure",
    "taints": "taint not tolerated",
    "selector": "node selector does not match",
    "node_affinity": "node affinity does not match",
    "agent": "agent too old",
    "host_access": "host path or device not listed by the owner",
    "lent_gpus": "too few suitable GPUs lent (`cloudless-agent owner set --devices` lends them)",
    "host_grant": "no host grant",
    "host_consent": "the owner has not agreed",
    "volume": "not the volume's node",
    "volume_mounts": "cannot mount a directory or share",
    "volume_space": "too little lent disk space (a node without root lends none)",
    "locality": "outside the required regions and zones",
    "runtime": "no suitable runtime",
    "features": "a required feature is missing",
    "platform": "its image is not built for the platform",
    "host_ports": "host port taken",
    "claimed": "reserved for a higher priority",
    "failures": "this work has failed there",
    "affinity": "affinity",
    "anti_affinity": "anti-affinity",
    "spread": "spread",
}


def obstacles(counts: Mapping[str, int]) -> str:
    """Describes how many nodes each filter rejected first: "insufficient memory on 3 nodes; cordoned: 1"."""
    parts = []
    for name, count in sorted(counts.items(), key=lambda item: (-item[1], item[0])):
        if name in _WORDS:
            parts.append(f"{_WORDS[name]}: {count}")
        else:
            parts.append(f"insufficient {name} on {count} node{'' if count == 1 else 's'}")
    return "; ".join(parts)


def compact(decision: PlacementDecision) -> PlacementDecision:
    """Returns the decision in its stored form: each reason keeps its first node ids and the total count."""
    if all(len(r.node_ids) <= NODE_IDS_STORED for r in decision.rejections):
        return decision
    kept = tuple(replace(r, node_ids=r.node_ids[:NODE_IDS_STORED]) for r in decision.rejections)
    return replace(decision, rejections=kept)


class DecisionCompactor:
    """Shortens the decisions of one plan. Most of them repeat the previous decision's rejections."""

    def __init__(self) -> None:
        self._full: tuple[FilterRejection, ...] = ()
        self._brief: tuple[FilterRejection, ...] = ()

    def brief(self, decision: PlacementDecision) -> PlacementDecision:
        """Returns the decision with the chosen node's score alone, and fewer ids for each reason."""
        if decision.rejections != self._full:
            self._full = decision.rejections
            self._brief = tuple(replace(r, node_ids=r.node_ids[:NODE_IDS_BRIEF]) for r in decision.rejections)
        return replace(decision, candidates=decision.candidates[:1], rejections=self._brief)
