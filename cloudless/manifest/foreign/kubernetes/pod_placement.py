"""Converts the scheduling fields of a Kubernetes Pod: selectors, affinity, tolerations and topology spread."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from cloudless.manifest.foreign.kubernetes.pod_fields import PREFERRED, REQUIRED
from cloudless.manifest.foreign.kubernetes_values import (
    below,
    integer,
    items_below,
    label_selector,
    put_number,
    requirement,
    text_below,
    text_fields,
    texts_below,
    words,
)
from cloudless.manifest.foreign.reading import Reader, Writer, texts
from cloudless.yamlfile.loader import Node, Scalar

# Kubernetes' names for the built-in node labels.
_NODE_LABELS: Final[Mapping[str, str]] = {
    "kubernetes.io/arch": "arch",
    "kubernetes.io/os": "os",
    "kubernetes.io/hostname": "node",
    "topology.kubernetes.io/zone": "zone",
    "topology.kubernetes.io/region": "region",
    "beta.kubernetes.io/arch": "arch",
    "beta.kubernetes.io/os": "os",
    "failure-domain.beta.kubernetes.io/zone": "zone",
    "failure-domain.beta.kubernetes.io/region": "region",
}


def placement(source: Reader, target: Writer, namespace: str, labels: Mapping[str, str]) -> None:
    """Writes `spec.placement` from a Pod's spec. `labels` are the Pod's."""
    selector = Writer(source.place("nodeSelector"))
    for key, value, at in source.entries("nodeSelector"):
        source.demand(
            selector.node, _NODE_LABELS.get(key, key), Scalar(*at, "str", value), source.below("nodeSelector")
        )
    system = source.inner("os")
    for reader, key, label in ((source, "nodeName", "node"), (system, "name", "os")):
        if value := reader.word(key):
            reader.demand(selector.node, label, Scalar(*reader.place(key), "str", value), reader.below(key))
    affinity = source.inner("affinity")
    nodes = affinity.inner("nodeAffinity")
    target.list("spec.placement.nodeAffinity", _node_affinity(nodes, selector), nodes.at)
    if selector.node.items:
        target.put("spec.placement.nodeSelector", selector.node, source.place("nodeSelector"))
    for key, native in (("podAffinity", "affinity"), ("podAntiAffinity", "antiAffinity")):
        terms = affinity.inner(key)
        rows = [_pod_term(term, 0, namespace, labels) for term in terms.items(REQUIRED)]
        for preferred in terms.items(PREFERRED):
            preferred.warn_of_zero("weight", outcome="the weight is 1")
            weight = integer(preferred, "weight") or 1
            rows.append(_pod_term(preferred.inner("podAffinityTerm"), weight, namespace, labels))
        target.list(f"spec.placement.{native}", rows, terms.at)
    tolerations = [text_fields(item, "key", "operator", "value", "effect").node for item in source.items("tolerations")]
    target.list("spec.placement.tolerations", tolerations, source.place("tolerations"))
    spread = [_spread(item, labels) for item in source.items("topologySpreadConstraints")]
    target.list("spec.placement.spread", spread, source.place("topologySpreadConstraints"))


def _node_affinity(source: Reader, selector: Writer) -> list[Node]:
    """Converts node affinity to terms. A single required term of equalities goes into `selector` instead."""
    required = source.inner(REQUIRED)
    terms = [_node_term(term) for term in required.items("nodeSelectorTerms")]
    expressions = items_below(terms[0].node, "matchExpressions") if len(terms) == 1 else None
    if expressions is not None and all(map(_is_equality, expressions)):
        # A selector is cheaper to evaluate, and contradictions are detected during parsing.
        for expression in expressions:
            value = items_below(expression, "values")[0]
            assert isinstance(value, Scalar)
            required.demand(selector.node, text_below(expression, "key"), value, required.below("nodeSelectorTerms"))
        terms = []
    for term in terms:
        term.switch("required", on=True, at=required.at)
    for preferred in source.items(PREFERRED):
        term = _node_term(preferred.inner("preference"))
        preferred.warn_of_zero("weight", outcome="the weight is 1")
        term.number("weight", integer(preferred, "weight") or 1, preferred.place("weight"))
        terms.append(term)
    return [term.node for term in terms]


def _is_equality(expression: Node) -> bool:
    """Returns whether a selector expression is `In` with exactly one value."""
    return text_below(expression, "operator") == "In" and len(items_below(expression, "values")) == 1


def _node_term(source: Reader) -> Writer:
    """Converts a node selector term, merging its expressions and fields into `matchExpressions`."""
    written = Writer(source.at)
    rows = [requirement(item, _NODE_LABELS).node for item in source.items("matchExpressions")]
    rows += [requirement(item, {"metadata.name": "node"}).node for item in source.items("matchFields")]
    written.list("matchExpressions", rows, source.place("matchExpressions"))
    return written


def _pod_term(source: Reader, weight: int, namespace: str, labels: Mapping[str, str]) -> Node:
    """Converts a Pod affinity or anti-affinity term. `weight` is 0 for a required term."""
    written = label_selector(source.inner("labelSelector"))
    if not written.node.items:
        source.warn("labelSelector", "without labels to match, the term applies to the workload's own replicas")
    rows = list(items_below(written.node, "matchExpressions"))
    for key, operator in (("matchLabelKeys", "In"), ("mismatchLabelKeys", "NotIn")):
        at = source.place(key)
        for label in map(text_below, words(source, key)):
            if label in labels:
                row = Writer(at)
                row.text("key", label, at)
                row.text("operator", operator, at)
                row.list("values", texts([labels[label]], at), at)
                rows.append(row.node)
            else:
                source.warn(key, f"the template has no label {label[:60]}, so replicas of all versions count")
    written.list("matchExpressions", rows, source.at)
    _put_topology_key(source, written)
    if weight:
        written.number("weight", weight, source.at)
    else:
        written.switch("required", on=True, at=source.at)
    named = {text_below(item) for item in words(source, "namespaces")}
    for key, reaches_out in (
        ("namespaces", named - {namespace}),
        ("namespaceSelector", source.take("namespaceSelector")),
    ):
        if reaches_out and weight:
            source.warn(key, "ignored: only replicas in the workload's own namespace count")
        elif reaches_out:
            source.refuse(key, "not supported: only replicas in the workload's own namespace count")
    return written.node


def _put_topology_key(source: Reader, written: Writer) -> None:
    """Writes the `topologyKey`, translating a well-known Kubernetes node label to the native one."""
    key = source.word("topologyKey")
    written.text("topologyKey", _NODE_LABELS.get(key, key), source.place("topologyKey"))


def _spread(source: Reader, labels: Mapping[str, str]) -> Node:
    """Converts a topology spread constraint, and warns if it selects other Pods."""
    written = Writer(source.at)
    source.warn_of_zero("maxSkew", outcome="the skew may be 1")
    put_number(written, "maxSkew", source, "maxSkew")
    _put_topology_key(source, written)
    if source.word("whenUnsatisfiable") != "ScheduleAnyway":
        written.switch("required", on=True, at=source.at)
    selector = label_selector(source.inner("labelSelector")).node
    if not texts_below(below(selector, "matchLabels")).items() <= labels.items():
        source.warn("labelSelector", "it selects other Pods, but only the workload's own replicas are counted")
    return written.node
