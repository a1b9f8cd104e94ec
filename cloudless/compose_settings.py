"""The flags of a Compose project. The CLI imports this without the manifest parser, which is slow to load."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class ComposeSettings:
    """Compose's flags. Each takes precedence over its COMPOSE_* variable."""

    profiles: tuple[str, ...] = ()
    env_files: tuple[str, ...] = ()
    project_name: str = ""
    project_directory: str = ""
