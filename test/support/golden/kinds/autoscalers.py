"""The golden log of autoscalers."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.workloads.autoscalers.state import DeleteAutoscaler, PutAutoscaler, ReportAutoscaler
from cloudless.core.spec import Metadata
from cloudless.resources.autoscaler.model import (
    AutoscalerMetric,
    AutoscalerSpec,
    AutoscalerStatus,
    ScalingPolicy,
    ScalingRules,
)


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, leader, web = "user/alice", "system/autoscaler", Metadata("web", "team")
    metrics = (AutoscalerMetric("cpu", utilization=60), AutoscalerMetric("memory", "main", average="200Mi"))
    spec = AutoscalerSpec("web", 2, 9, metrics, None, ScalingRules(0, (ScalingPolicy(1, 0, 60_000),), "Min"))
    yield alice, PutAutoscaler(web, spec, 0)
    yield alice, PutAutoscaler(web, spec, 0)  # rejected: it exists
    yield alice, PutAutoscaler(Metadata("second", "team"), spec)
    yield leader, ReportAutoscaler("team", "web", 1, AutoscalerStatus(4, (120, -1), "", 1000), "cpu: 120%/60%")
    yield leader, ReportAutoscaler("team", "web", 1, AutoscalerStatus(5))  # rejected: decided on an older revision
    yield leader, ReportAutoscaler("team", "web", 4, AutoscalerStatus(4, (130, 5), "limited by maxReplicas", 2000))
    yield alice, PutAutoscaler(web, AutoscalerSpec("web", max_replicas=3))
    yield alice, DeleteAutoscaler("team", "web")
