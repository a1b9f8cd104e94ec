"""Workloads: scheduling, reconciliation, autoscalers, disruption budgets and config maps."""

from typing import Final

from cloudless.coordinator.core.subsystems import Subsystem

SUBSYSTEM: Final = Subsystem(
    state=("autoscalers", "budgets", "config_maps"),
    api=("autoscalers", "budgets", "config_maps"),
)
