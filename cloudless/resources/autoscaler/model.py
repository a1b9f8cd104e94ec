"""Defines and validates autoscalers. Each class has the fields of its message in autoscaler.proto."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Annotated, Final

from cloudless.core.fields import quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.rules.validation import REPLICAS_MAX, validate_metadata, validate_name
from cloudless.core.since import Since
from cloudless.core.sleep import AFTER_MS_MAX, AFTER_MS_MIN, AFTER_REMEDY
from cloudless.core.spec import Metadata
from cloudless.core.syntax.quantity import QuantityError, format_bytes, format_cpu, parse_bytes, parse_cpu
from cloudless.core.violations import Violation, bounded

UNKNOWN: Final = -1
REQUESTS: Final = "requests"
STEPS: Final = "steps"
OF_DEMAND: Final = (REQUESTS, STEPS)  # measured for the whole workload
METRICS_MAX: Final = 16
POLICIES_MAX: Final = 16
WINDOW_S_MAX: Final = 3600  # as in Kubernetes
PERIOD_MS_MAX: Final = 1_800_000  # likewise
_COUNT: Final = re.compile(r"[0-9]{1,6}(\.[0-9]{1,3})?")
_TYPE_LENGTH_MAX: Final = 255
_PERCENT_MAX: Final = 100_000


@quick_frozen
class AutoscalerMetric:
    """Describes a target for the average use of the replicas. Exactly one of `utilization` and `average` is set."""

    resource: str = ""
    container: str = ""
    utilization: int = 0
    average: str = quantity("scalar_string", key="average", default="")
    worker_type: Annotated[str, Since(17)] = ""  # for the resource steps


@quick_frozen
class ScalingPolicy:
    """Limits the change within a period. Exactly one of `replicas` and `percent` is set."""

    replicas: int = 0
    percent: int = 0
    period_ms: int = quantity("duration", key="period")


@quick_frozen
class ScalingRules:
    """Limits how fast the number of replicas may change in one direction."""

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
    sleep_after_ms: Annotated[int, Since(17)] = quantity("duration", key="sleepAfter")  # 0: it never sleeps


@quick_frozen
class AutoscalerStatus:
    """Holds the leader's latest evaluation."""

    replicas: int = 0  # the workload's count after the decision
    current: tuple[int, ...] = ()  # for each metric, in the unit of its target; UNKNOWN if it was not measured
    message: str = ""  # why the count differs from what the metrics ask for; empty if it does not
    observed_at_ms: int = 0
    scaled_at_ms: int = 0  # 0: never


@quick_frozen
class Autoscaler:
    metadata: Metadata = Metadata()
    spec: AutoscalerSpec = AutoscalerSpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0
    status: AutoscalerStatus | None = None  # None: the spec was not evaluated yet


def metrics_of(spec: AutoscalerSpec) -> tuple[AutoscalerMetric, ...]:
    """Returns the spec's metrics, or the default of 80 percent of the CPU request."""
    return spec.metrics or (AutoscalerMetric("cpu", utilization=80),)


def target_of(metric: AutoscalerMetric) -> int:
    """Returns a metric's target as a percentage of the request, bytes, or thousandths of a CPU, request or step. Raises
    QuantityError."""
    if metric.utilization:
        return metric.utilization
    if metric.resource in OF_DEMAND:
        return round(1000 * float(metric.average))
    return parse_cpu(metric.average) if metric.resource == "cpu" else parse_bytes(metric.average)


def describe_use(metric: AutoscalerMetric, current: int) -> str:
    """Formats the use against the target, as in `cpu: 35%/80%`."""
    write = "{}%".format if metric.utilization else format_cpu if metric.resource == "cpu" else format_bytes
    if metric.resource in OF_DEMAND:
        write = _format_count
    whose = f" of {name}" if (name := metric.container or metric.worker_type) else ""
    if current > 2**20 and metric.resource == "memory" and not metric.utilization:
        current -= current % 2**20
    return f"{metric.resource}{whose}: {'?' if current == UNKNOWN else write(current)}/{write(target_of(metric))}"


def _format_count(millis: int) -> str:
    """Formats a count given in thousandths as a decimal number."""
    return f"{millis / 1000:g}"


def validate_autoscaler(metadata: Metadata, spec: AutoscalerSpec) -> Iterator[Violation]:
    yield from validate_metadata(metadata)
    yield from validate_name(spec.workload, "spec.workload")
    yield from bounded(spec.min_replicas, "spec.minReplicas", lowest=0, highest=REPLICAS_MAX)
    if spec.sleep_after_ms and spec.min_replicas:
        yield Violation("spec.sleepAfter", "a sleeping workload has no replicas", "set minReplicas to 0")
    elif spec.sleep_after_ms and not AFTER_MS_MIN <= spec.sleep_after_ms <= AFTER_MS_MAX:
        yield Violation("spec.sleepAfter", "the time is out of range", AFTER_REMEDY)
    least = max(1, spec.min_replicas)
    if not least <= spec.max_replicas <= REPLICAS_MAX:
        what = f"{spec.max_replicas} is out of range" if spec.max_replicas else "maxReplicas is required"
        yield Violation("spec.maxReplicas", what, f"use a number from minReplicas ({least}) to {REPLICAS_MAX}")
    if len(spec.metrics) > METRICS_MAX:
        yield Violation("spec.metrics", f"{len(spec.metrics)} metrics are too many", f"use at most {METRICS_MAX}")
    for index, metric in enumerate(spec.metrics[:METRICS_MAX]):
        yield from _metric(metric, f"spec.metrics[{index}]")
    for key, rules in (("scaleUp", spec.scale_up), ("scaleDown", spec.scale_down)):
        if rules is not None:
            yield from _rules(rules, f"spec.{key}")


def _metric(metric: AutoscalerMetric, path: str) -> Iterator[Violation]:
    """Checks a metric's resource and target."""
    if metric.container:
        yield from validate_name(metric.container, f"{path}.container")
    if bool(metric.worker_type) is not (metric.resource == STEPS):
        what = "the resource steps needs a worker type, and no other resource has one"
        yield Violation(f"{path}.workerType", what, "write {resource: steps, workerType: TYPE, average: 4}")
    if metric.resource in OF_DEMAND:
        yield from _demand_metric_violations(metric, path)
    elif metric.resource not in ("cpu", "memory"):
        yield Violation(
            f"{path}.resource",
            f"{metric.resource[:40]!r} is not a supported resource",
            "use cpu, memory, requests or steps",
        )
    elif bool(metric.utilization) is bool(metric.average):
        yield Violation(path, "a metric needs exactly one of utilization and average", "set one of the two")
    elif metric.utilization:
        yield from bounded(metric.utilization, f"{path}.utilization", lowest=1, highest=_PERCENT_MAX)
    else:
        try:
            if target_of(metric) <= 0:
                yield Violation(f"{path}.average", "the target must be above 0", "write it like 200m or 500Mi")
        except QuantityError as error:
            yield Violation(f"{path}.average", str(error), "write it like 200m or 500Mi")


def _demand_metric_violations(metric: AutoscalerMetric, path: str) -> Iterator[Violation]:
    for key, stated in (("container", metric.container), ("utilization", metric.utilization)):
        if stated:
            yield Violation(f"{path}.{key}", f"{metric.resource} are counted for each replica", "set only average")
    if not _COUNT.fullmatch(metric.average) or not target_of(metric):
        what = f"the target must be a number of {metric.resource} per replica, above 0"
        yield Violation(f"{path}.average", what, "write it like 10 or 0.5")
    if len(metric.worker_type) > _TYPE_LENGTH_MAX or not metric.worker_type.isprintable():
        what = f"a worker type has at most {_TYPE_LENGTH_MAX} printable characters"
        yield Violation(f"{path}.workerType", what, "copy it from the step's worker.type")


def _rules(rules: ScalingRules, path: str) -> Iterator[Violation]:
    """Checks the stabilization window, selection and policies for one direction of scaling."""
    yield from bounded(rules.stabilization_seconds or 0, f"{path}.stabilizationSeconds", lowest=0, highest=WINDOW_S_MAX)
    if rules.select not in ("", "Max", "Min", "Disabled"):
        yield Violation(f"{path}.select", f"{rules.select[:40]!r} is not a valid value", "use Max, Min or Disabled")
    if len(rules.policies) > POLICIES_MAX:
        what = f"{len(rules.policies)} policies are too many"
        yield Violation(f"{path}.policies", what, f"use at most {POLICIES_MAX}")
    for index, policy in enumerate(rules.policies[:POLICIES_MAX]):
        here = f"{path}.policies[{index}]"
        if bool(policy.replicas) is bool(policy.percent):
            yield Violation(here, "a policy needs exactly one of replicas and percent", "set one of the two")
        yield from bounded(policy.replicas, f"{here}.replicas", lowest=0, highest=REPLICAS_MAX)
        yield from bounded(policy.percent, f"{here}.percent", lowest=0, highest=_PERCENT_MAX)
        if not 0 < policy.period_ms <= PERIOD_MS_MAX:
            yield Violation(f"{here}.period", "a policy needs a period of at most 30m", "write it like 15s")
