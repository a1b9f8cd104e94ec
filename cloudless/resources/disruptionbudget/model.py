"""DisruptionBudgets and their validation. Each class has the fields of its message in disruptionbudget.proto."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.core.fields import quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import LabelSelector, Metadata
from cloudless.core.validation import validate_metadata
from cloudless.core.violations import Violation


@quick_frozen
class DisruptionBudgetSpec:
    """Exactly one of `min_available` and `max_unavailable` is set."""

    selector: LabelSelector = LabelSelector()
    min_available: str = quantity("scalar_string", key="minAvailable", default="")
    max_unavailable: str = quantity("scalar_string", key="maxUnavailable", default="")


@quick_frozen
class DisruptionBudget:
    metadata: Metadata = Metadata()
    spec: DisruptionBudgetSpec = DisruptionBudgetSpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0


def validate_disruption_budget(metadata: Metadata, spec: DisruptionBudgetSpec) -> Iterator[Violation]:
    yield from validate_metadata(metadata)
