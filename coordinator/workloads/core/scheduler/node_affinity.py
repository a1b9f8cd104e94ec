"""Evaluates node affinity: set-based conditions on a node's labels, with the rules of Kubernetes."""

from collections.abc import Callable, Sequence
from typing import Final

from cloudless.coordinator.workloads.core.scheduler.attributes import LABELS
from cloudless.core.spec import NodeAffinity
from cloudless.core.syntax.label_matching import describe_requirements, meets_all

_REASON_MAX: Final = 200  # characters; the reason is stored with each decision


def facet_of(terms: Sequence[NodeAffinity]) -> str:
    """Returns the facet that holds a node's values of all keys that the terms read."""
    return LABELS + " ".join(_keys(terms))


def any_of(terms: Sequence[NodeAffinity]) -> Callable[[tuple[str | None, ...]], str | None]:
    """Returns a check of the values of `facet_of(terms)`, which passes if one of the terms matches."""
    keys = _keys(terms)
    wanted = " or ".join(describe_requirements(term.match_expressions) for term in terms)
    reason = f"node affinity asks for {wanted[:_REASON_MAX]}"

    def check(values: tuple[str | None, ...]) -> str | None:
        """Returns None if the label values satisfy any of the terms, and otherwise the reason."""
        labels = {key: value for key, value in zip(keys, values, strict=True) if value is not None}
        return None if any(meets_all(term.match_expressions, labels) for term in terms) else reason

    return check


def _keys(terms: Sequence[NodeAffinity]) -> list[str]:
    return sorted({requirement.key for term in terms for requirement in term.match_expressions})
