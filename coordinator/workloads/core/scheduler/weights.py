"""Reads the score weights from the settings."""

from cloudless.config import SchedulerConfig
from cloudless.coordinator.workloads.core.scheduler.score import Weights


def weights_of(settings: SchedulerConfig) -> Weights:
    return Weights(
        locality=settings.weight_locality,
        reliability=settings.weight_reliability,
        cost=settings.weight_cost,
        utilization=settings.weight_utilization,
        network=settings.weight_network,
    )
