"""Finds the buckets that ingresses publish. An ingress node serves those from its own storage process. It is pure."""

from collections.abc import Mapping, Set
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.core.model import Node
from cloudless.resources.ingress.buckets import ALL, S3
from cloudless.resources.ingress.model import INGRESS_LABEL, Ingress

Published = Mapping[tuple[str, str], Set[str]]  # bucket names by namespace and mode


class _Index:
    """Keeps the result for the latest table, because each request for an object needs it."""

    def __init__(self) -> None:
        self._latest: tuple[object, Published] = (None, {})

    def of(self, ingresses: Mapping[Key, Ingress]) -> Published:
        """Returns the names of the published buckets, by namespace and mode."""
        table, known = self._latest
        if table is ingresses:
            return known
        found: dict[tuple[str, str], set[str]] = {}
        for (namespace, _), ingress in ingresses.items():
            for rule in ingress.spec.rules:
                if rule.bucket is not None:
                    found.setdefault((namespace, rule.bucket.mode or S3), set()).add(rule.bucket.name)
        self._latest = ingresses, found
        return found


_INDEX: Final = _Index()


def on(state: State, node: Node) -> Published:
    """Returns the buckets that the node publishes: all published ones on an ingress node, else none."""
    return _INDEX.of(state.table(Ingress)) if node.labels.get(INGRESS_LABEL) == "true" else {}


def has(state: State, node: Node, *, namespace: str, name: str, mode: str) -> bool:
    """Returns whether the node publishes the bucket in this mode. An empty `name` stands for any of the namespace."""
    names = on(state, node).get((namespace, mode), frozenset())
    return name in names or ALL in names if name else bool(names)
