"""Defines and validates the node fields that a manifest may set. The node reports all other fields."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from cloudless.core.model import Taint
from cloudless.core.quick import quick_frozen
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import is_label_key, is_label_value
from cloudless.core.violations import Violation


@quick_frozen
class NodeSpec:
    """Holds the settable node fields, other than the labels in its metadata."""

    taints: tuple[Taint, ...] = ()


def validate_node(metadata: Metadata, spec: NodeSpec) -> tuple[Violation, ...]:
    return (*validate_metadata(metadata), *_unsupported_metadata_violations(metadata), *_taints(spec.taints))


def taint_violations(taint: Taint, path: str) -> Iterator[Violation]:
    if not is_label_key(taint.key) or not is_label_value(taint.value) or taint.effect is None:
        what = f"{taint.key[:300]}={taint.value[:80]} is not a valid taint"
        yield Violation(path, what, "give it a key, and the effect NoSchedule, PreferNoSchedule or NoExecute")


def _unsupported_metadata_violations(metadata: Metadata) -> Iterator[Violation]:
    if metadata.namespace:
        yield Violation("metadata.namespace", "nodes are not namespaced", "leave it out")
    if metadata.annotations:
        yield Violation("metadata.annotations", "a node has no annotations", "use labels")


def _taints(taints: tuple[Taint, ...]) -> Iterator[Violation]:
    """Yields a violation for each taint that is invalid or listed twice."""
    for number, taint in enumerate(taints):
        yield from taint_violations(taint, f"spec.taints[{number}]")
    for (key, effect), times in Counter((taint.key, taint.effect) for taint in taints).items():
        if times > 1:
            yield Violation("spec.taints", f"{key}:{effect} is listed {times} times", "give it one value")
