"""Finds the commands, tables, RPCs and routes of the subsystems.

A subsystem is a package of the coordinator whose `__init__` declares a `SUBSYSTEM`. It sits above `rpc`, so the
registries load its modules by name. Its `core` package is pure, and every layer may import it.
"""

from __future__ import annotations

import importlib
from dataclasses import dataclass
from types import ModuleType
from typing import Final, Literal

NAMES: Final = ("workloads", "access", "network", "storage", "volumes", "workflows")

Part = Literal["state", "api", "routes"]


@dataclass(frozen=True, slots=True, kw_only=True)
class Subsystem:
    """Each field lists the packages that have a module of the field's name."""

    state: tuple[str, ...] = ()  # pure: `COMMANDS`, and any of `TABLE` (a kind's), `TABLES` and `DISK_TABLES`
    api: tuple[str, ...] = ()  # `SERVICERS`
    routes: tuple[str, ...] = ()  # `API`, which serves the HTTP paths below the package's name


def module_names(part: Part) -> tuple[str, ...]:
    subsystems = (importlib.import_module(f"cloudless.coordinator.{name}") for name in NAMES)
    return tuple(
        f"{each.__name__}.{package}.{part}" for each in subsystems for package in getattr(each.SUBSYSTEM, part)
    )


def load(part: Part) -> tuple[ModuleType, ...]:
    return tuple(map(importlib.import_module, module_names(part)))
