"""Workflows: their definitions, runs, triggers, job steps and APIs."""

from typing import Final

from cloudless.coordinator.core.subsystems import Subsystem

SUBSYSTEM: Final = Subsystem(
    state=("api", "definitions", "jobs", "runs"),
    api=("api", "builtin", "compat.airflow", "definitions", "jobs", "triggers"),
    routes=("compat.airflow", "compat.camunda"),
)
