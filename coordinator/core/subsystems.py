"""Finds the commands, tables, RPCs, routes and background loops of the subsystems.

A subsystem is a package of the coordinator whose `__init__` declares a `SUBSYSTEM`. It sits above `rpc`, so the
registries load its modules by name. Its `core` package is pure, and every layer may import it.
"""

import importlib
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from types import ModuleType
from typing import Any, Final, Literal, Protocol

NAMES: Final = (
    "workloads",
    "access",
    "network",
    "storage",
    "volumes",
    "workflows",
    "apps",
    "releases",
    "recovery",
    "notifications",
    "people",
)

Part = Literal["state", "api", "routes"]


class Loop(Protocol):
    async def run(self) -> None:
        """Runs until cancelled. If it returns or raises, the coordinator exits."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Subsystem:
    """Declares a subsystem's parts. `state`, `api` and `routes` list the packages that have a module of that name."""

    state: tuple[str, ...] = ()  # pure modules with `COMMANDS`, and optionally `TABLE`, `TABLES`, `DISK_TABLES`
    api: tuple[str, ...] = ()  # modules that define `SERVICERS`
    routes: tuple[str, ...] = ()  # modules that define `API`, which serves the HTTP paths below the package's name
    # Takes the `Backend`. It imports its loops when called, because every layer imports the subsystem for its `core`.
    loops: Callable[[Any], Iterable[Loop]]


def _declared() -> dict[str, Subsystem]:
    """Imports each subsystem's package, and returns its `SUBSYSTEM` by package name."""
    packages = (f"cloudless.coordinator.{name}" for name in NAMES)
    return {package: importlib.import_module(package).SUBSYSTEM for package in packages}


def loops(backend: object) -> list[Loop]:
    """Creates and returns the background loops of all subsystems, without starting them."""
    return [loop for subsystem in _declared().values() for loop in subsystem.loops(backend)]


def module_names(part: Part) -> tuple[str, ...]:
    """Returns the full names of the modules that provide this part, across all subsystems."""
    return tuple(
        f"{name}.{package}.{part}" for name, subsystem in _declared().items() for package in getattr(subsystem, part)
    )


def load(part: Part) -> tuple[ModuleType, ...]:
    """Imports and returns every subsystem's modules for this part."""
    return tuple(map(importlib.import_module, module_names(part)))
