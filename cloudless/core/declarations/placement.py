"""Declares the fields that decide where a workload's replicas run."""

from __future__ import annotations

from typing import Final

from cloudless.core import spec
from cloudless.core.fields import Declarations, Declared

FIELDS: Final[Declarations] = {
    spec.Placement: {
        "regions": "Preferred regions, best first.",
        "zones": "Preferred zones, best first.",
        "required": "Whether other regions and zones are ruled out.",
        "node_selector": "Labels that a node must have.",
        "require_limits": "Whether to rule out nodes that cannot enforce CPU, memory and process limits.",
        "tolerations": "Taints that the replicas tolerate.",
        "affinity": "Workloads to place replicas near.",
        "anti_affinity": "Workloads to place replicas away from.",
        "spread": "Topology spread constraints.",
        "node_affinity": "Required and preferred nodes, by set-based conditions on their labels.",
    },
    spec.Toleration: {
        "key": "The taint's key; empty, with Exists, for every taint.",
        "operator": "Equal compares the value; Exists matches any value.",
        "value": "The taint's value.",
        "effect": "The taint's effect; every effect when left out.",
    },
    spec.Affinity: {
        "workload": "Workload to place replicas near; this workload when neither a name nor labels are given.",
        "match_labels": "Labels of the workloads to place replicas near.",
        "topology_key": "Topology domain to share: node, zone, region or a node label.",
        "required": "Whether other nodes are excluded instead of ranked lower.",
        "weight": Declared(
            "Weight of a term that is not required, 1 to 100; 100 outweighs all other preferences.",
            if_empty="the weight is 100",
        ),
        "match_expressions": "Further conditions on the labels of the workloads.",
    },
    spec.AntiAffinity: {
        "workload": "Workload to avoid; this workload when neither a name nor labels are given.",
        "match_labels": "Labels of the workloads to avoid.",
        "weight": Declared(
            "Weight of a term that is not required, 1 to 100; 100 outweighs all other preferences.",
            if_empty="the weight is 100",
        ),
        "topology_key": "Topology domain that must differ: node, zone, region or a node label.",
        "required": "Whether conflicting nodes are excluded instead of ranked lower.",
        "match_expressions": "Further conditions on the labels of the workloads.",
    },
    spec.SpreadConstraint: {
        "topology_key": "Topology domain to spread over: node, zone, region or a node label.",
        "max_skew": "Maximum difference in replica count between any two domains.",
        "required": "Whether nodes that would exceed maxSkew are excluded instead of ranked lower.",
    },
    spec.LabelRequirement: {
        "key": "Key of the label.",
        "operator": "In, NotIn, Exists or DoesNotExist; for nodes also Gt and Lt.",
        "values": "Values for In and NotIn, or one integer for Gt and Lt.",
    },
    spec.LabelSelector: {
        "match_labels": "Labels that must have these values.",
        "match_expressions": "Further conditions, all of which must hold.",
    },
    spec.NodeAffinity: {
        "match_expressions": "Conditions on the node's labels, all of which must hold.",
        "required": "Whether this is one of the terms of which a node must match at least one.",
        "weight": Declared("Weight of a term that is not required, 1 to 100.", if_empty="the weight is 100"),
    },
}
