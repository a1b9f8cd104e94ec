"""Validates a workload's node affinity, affinity and anti-affinity terms."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from cloudless.core.spec import Affinity, AntiAffinity, NodeAffinity, Placement
from cloudless.core.syntax.label_matching import validate_requirements
from cloudless.core.syntax.labels import is_label_key, is_label_value
from cloudless.core.violations import Violation, at_most, bounded

WEIGHT_MAX: Final = 100
NODE_TERMS_MAX: Final = 64
LABELS_MAX: Final = 16  # per term


def neighbour_violations(placement: Placement, path: str) -> Iterator[Violation]:
    """Yields the violations within and between the terms. Their names and topology keys are not checked here."""
    for index, wish in enumerate(placement.affinity):
        yield from _affinity_term_violations(wish, f"{path}.affinity[{index}]")
    for index, term in enumerate(placement.anti_affinity):
        yield from _affinity_term_violations(term, f"{path}.antiAffinity[{index}]")
    yield from _node_affinity(placement.node_affinity, f"{path}.nodeAffinity")
    apart = {_target(term): index for index, term in enumerate(placement.anti_affinity) if term.required}
    for index, wish in enumerate(placement.affinity):
        if wish.required and _target(wish) in apart:
            what = f"it conflicts with antiAffinity[{apart[_target(wish)]}]"
            yield Violation(f"{path}.affinity[{index}]", what, "remove one of the two")


def _node_affinity(terms: Sequence[NodeAffinity], path: str) -> Iterator[Violation]:
    """Checks the number, expressions and weights of node affinity terms."""
    if len(terms) > NODE_TERMS_MAX:
        yield Violation(path, f"{len(terms)} terms are too many", f"use at most {NODE_TERMS_MAX}")
        return
    for index, term in enumerate(terms):
        here = f"{path}[{index}]"
        if not term.match_expressions:
            yield Violation(here, "a term needs matchExpressions", "add a condition, or remove the term")
        yield from validate_requirements(term.match_expressions, f"{here}.matchExpressions", of_nodes=True)
        yield from _weight(term, here)


def _affinity_term_violations(term: Affinity | AntiAffinity, path: str) -> Iterator[Violation]:
    if term.workload and term.match_labels:
        yield Violation(path, "a term names a workload or labels, not both", "remove workload or matchLabels")
    elif term.workload and term.match_expressions:
        yield Violation(path, "a term names a workload or labels, not both", "remove workload or matchExpressions")
    yield from validate_requirements(term.match_expressions, f"{path}.matchExpressions")
    yield from at_most(LABELS_MAX, "labels", term.match_labels, f"{path}.matchLabels")
    for key, value in term.match_labels.items():
        if not is_label_key(key) or not is_label_value(value):
            what = f"{key[:80]}={value[:80]} is not a label"
            yield Violation(f"{path}.matchLabels.{key}", what, "use the labels of the target workloads")
    yield from _weight(term, path)


def _weight(term: Affinity | AntiAffinity | NodeAffinity, path: str) -> Iterator[Violation]:
    """Checks that a term's weight is within bounds, and unset if the term is required."""
    yield from bounded(term.weight, f"{path}.weight", lowest=0, highest=WEIGHT_MAX)
    if term.required and term.weight:
        yield Violation(f"{path}.weight", "a required term has no weight", "remove weight, or required")


def _target(term: Affinity | AntiAffinity) -> tuple[object, ...]:
    """Returns a key that is equal for terms that select the same workloads in the same topology."""
    return term.workload, tuple(sorted(term.match_labels.items())), term.match_expressions, term.topology_key or "node"
