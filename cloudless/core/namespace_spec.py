"""Defines the Namespace manifest, which holds only a name. A namespace exists as soon as it contains a resource."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.core.quick import quick_frozen
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.core.violations import Violation


@quick_frozen
class NamespaceSpec:
    """A namespace has no settings."""


def validate_namespace(metadata: Metadata) -> tuple[Violation, ...]:
    return (*validate_metadata(metadata), *_nesting_violations(metadata))


def _nesting_violations(metadata: Metadata) -> Iterator[Violation]:
    if metadata.namespace:
        yield Violation("metadata.namespace", "a namespace cannot be in a namespace", "leave it out")
