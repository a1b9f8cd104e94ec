"""Defines and validates the annotations that the fabric interprets. All other annotations are free text."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cloudless.core.sleep import AFTER_REMEDY, SLEEP_AFTER, parse_after_ms
from cloudless.core.spec import Metadata
from cloudless.core.violations import Violation

REBALANCE: Final = "cloudless.dev/rebalance"  # a service's replicas may be moved to clearly better nodes

_WORDS: Final = ("true", "false")


def rebalances(metadata: Metadata) -> bool:
    """Returns whether the workload asks for its replicas to be moved to better nodes."""
    return metadata.annotations.get(REBALANCE) == "true"


def annotation_violations(metadata: Metadata) -> Iterator[Violation]:
    """Yields violations for invalid values of the rebalance and sleep-after annotations."""
    stated = metadata.annotations.get(REBALANCE)
    if stated is not None and stated not in _WORDS:
        what = f"{stated[:80]!r} is neither true nor false"
        yield Violation(f"metadata.annotations.{REBALANCE}", what, 'use "true" or "false", in quotes')
    after = metadata.annotations.get(SLEEP_AFTER)
    if after is not None and not parse_after_ms(after):
        yield Violation(f"metadata.annotations.{SLEEP_AFTER}", f"{after[:80]!r} is not a valid time", AFTER_REMEDY)
