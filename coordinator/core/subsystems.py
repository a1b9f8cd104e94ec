"""Packages of `coordinator.resources` that are no resource kind. The registries load them by name, as they do kinds."""

from __future__ import annotations

import importlib
from types import ModuleType
from typing import Final

SUBSYSTEMS: Final = (
    "storagenode",
    "object",
    "repair",
    "run",
    "stepjob",
    "builtin",
    "runapi",
    "trigger",
    "airflow",
    "certificate",
)


def load(module: str) -> tuple[ModuleType, ...]:
    """The module of that name, `state` or `api`, of each subsystem."""
    return tuple(importlib.import_module(f"cloudless.coordinator.resources.{name}.{module}") for name in SUBSYSTEMS)
