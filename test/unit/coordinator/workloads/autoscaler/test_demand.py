"""Scaling on requests in flight and on workflow steps."""

import pytest

from cloudless.coordinator.workloads.core.autoscaling.behavior import History
from cloudless.coordinator.workloads.core.autoscaling.decision import Sample, decide
from cloudless.coordinator.workloads.core.autoscaling.demand import Demand
from cloudless.core.spec import Metadata
from cloudless.resources.autoscaler.model import (
    Autoscaler,
    AutoscalerMetric,
    AutoscalerSpec,
    ScalingRules,
    validate_autoscaler,
)
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, service

REQUESTS = AutoscalerMetric("requests", average="10")
STEPS = AutoscalerMetric("steps", average="2", worker_type="resize")
WEB, METADATA = (NAMESPACE, "web"), Metadata("web", NAMESPACE)


def spec_with(metric):
    return AutoscalerSpec("web", max_replicas=6, metrics=(metric,), scale_down=ScalingRules(stabilization_seconds=0))


@pytest.mark.parametrize(
    ("metric", "demand", "ready", "count", "text"),
    [
        (REQUESTS, Demand({WEB: 40_500}), True, 5, "requests: 13.5/10"),
        (REQUESTS, Demand({WEB: 33_000}), True, 3, "requests: 11/10"),
        (REQUESTS, Demand({WEB: 0}), True, 1, "requests: 0/10"),
        (REQUESTS, Demand({WEB: 0}), False, 3, "no ready replica"),
        (REQUESTS, Demand(), True, 3, "no ingress routes to workload web"),
        (REQUESTS, Demand({WEB: 0}, "a node is silent"), True, 3, "a node is silent"),
        (REQUESTS, Demand({WEB: 60_000}, "a node is silent"), True, 6, "requests: 20/10"),
        (STEPS, Demand(steps={(NAMESPACE, "resize"): 9}), False, 5, "steps of resize: 3/2"),
        (STEPS, Demand(steps={(NAMESPACE, "resize"): 0, ("other", "resize"): 9}), True, 1, "0/2"),
    ],
)
def test_the_count_follows_the_demand(metric, demand, ready, count, text):
    fabric = Fabric()
    if ready:
        fabric.join("a")
    fabric.put("web", service(replicas=3))
    fabric.settle()
    autoscaler = Autoscaler(METADATA, spec_with(metric))
    decision = decide(fabric.state, autoscaler, Sample({}, 0, demand), History(), monotonic_ms=0)
    assert decision.replicas == count
    assert text in (decision.message or decision.because)


@pytest.mark.parametrize(
    ("metric", "key"),
    [
        *((AutoscalerMetric("requests", average=text), "average") for text in ("", "0", "-1", "1Gi", "nan")),
        (AutoscalerMetric("requests", average="1", utilization=50), "utilization"),
        (AutoscalerMetric("requests", "main", average="1"), "container"),
        (AutoscalerMetric("steps", average="1"), "workerType"),
        (AutoscalerMetric("cpu", average="1", worker_type="resize"), "workerType"),
    ],
)
def test_invalid_metrics(metric, key):
    assert [each.path for each in validate_autoscaler(METADATA, spec_with(metric))] == [f"spec.metrics[0].{key}"]
