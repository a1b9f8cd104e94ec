"""Defines and validates disruption budgets. Each class has the fields of its message in disruptionbudget.proto."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from cloudless.core.fields import quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import LabelSelector, Metadata
from cloudless.core.syntax.label_matching import validate_selector
from cloudless.core.violations import Violation

_AMOUNT: Final = re.compile(r"[0-9]{1,6}|(100|[0-9]{1,2})%")


@quick_frozen
class DisruptionBudgetSpec:
    """Specifies a disruption budget. Exactly one of `min_available` and `max_unavailable` is set."""

    selector: LabelSelector = LabelSelector()
    min_available: str = quantity("scalar_string", key="minAvailable", default="")
    max_unavailable: str = quantity("scalar_string", key="maxUnavailable", default="")


@quick_frozen
class DisruptionBudgetStatus:
    expected: int = 0  # desired replicas of the covered workloads
    healthy: int = 0  # covered replicas that are ready
    required: int = 0  # how many must stay ready
    allowed: int = 0  # how many more may be stopped now
    held: tuple[str, ...] = ()  # ids of the first replicas that it keeps on draining nodes


@quick_frozen
class DisruptionBudget:
    metadata: Metadata = Metadata()
    spec: DisruptionBudgetSpec = DisruptionBudgetSpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0
    status: DisruptionBudgetStatus | None = None  # computed when read


def amount_of(text: str, total: int) -> int:
    """Returns the number of replicas that a number or a percentage of `total` means; 0 for any other text. As in
    Kubernetes, a percentage is rounded up, for `maxUnavailable` too."""
    if not _AMOUNT.fullmatch(text):
        return 0
    return -(-int(text[:-1]) * total // 100) if text.endswith("%") else int(text)


def validate_disruption_budget(metadata: Metadata, spec: DisruptionBudgetSpec) -> Iterator[Violation]:
    yield from validate_metadata(metadata)
    yield from validate_selector(spec.selector, "spec.selector")
    if bool(spec.min_available) is bool(spec.max_unavailable):
        yield Violation("spec", "a budget needs exactly one of minAvailable and maxUnavailable", "set one of the two")
    for key, text in (("minAvailable", spec.min_available), ("maxUnavailable", spec.max_unavailable)):
        if text and not _AMOUNT.fullmatch(text):
            what = f"{text[:40]!r} is not a number of replicas"
            yield Violation(f"spec.{key}", what, "write a number such as 2, or a percentage from 0% to 100%")
