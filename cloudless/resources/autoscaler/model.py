"""Autoscalers and their validation. Each class has the fields of its message in autoscaler.proto."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.core.fields import quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.core.validation import validate_metadata
from cloudless.core.violations import Violation


@quick_frozen
class AutoscalerMetric:
    """A target for the average use of the replicas. Exactly one of `utilization` and `average` is set."""

    resource: str = ""
    container: str = ""
    utilization: int = 0
    average: str = quantity("scalar_string", key="average", default="")


@quick_frozen
class ScalingPolicy:
    """Limits the change within a period. Exactly one of `replicas` and `percent` is set."""

    replicas: int = 0
    percent: int = 0
    period_ms: int = quantity("duration", key="period")


@quick_frozen
class ScalingRules:
    """How fast the number of replicas may change in one direction."""

    stabilization_seconds: int | None = None
    policies: tuple[ScalingPolicy, ...] = ()
    select: str = ""


@quick_frozen
class AutoscalerSpec:
    """Scales one workload of the same namespace. The metric that asks for most replicas decides."""

    workload: str = ""
    min_replicas: int = 0
    max_replicas: int = 0
    metrics: tuple[AutoscalerMetric, ...] = ()
    scale_up: ScalingRules | None = None
    scale_down: ScalingRules | None = None


@quick_frozen
class Autoscaler:
    metadata: Metadata = Metadata()
    spec: AutoscalerSpec = AutoscalerSpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0


def validate_autoscaler(metadata: Metadata, spec: AutoscalerSpec) -> Iterator[Violation]:
    yield from validate_metadata(metadata)
