"""Defines the flags of a Compose project. The CLI imports this without the manifest parser, which is slow to load."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class ComposeSettings:
    """Compose's flags. Each takes precedence over its COMPOSE_* variable."""

    profiles: tuple[str, ...] = ()
    env_files: tuple[str, ...] = ()
    project_name: str = ""
    project_directory: str = ""
    app: bool = False  # the project becomes an app, whose workloads and Services are named APP-SERVICE
    # For an app: the name that each deployed service has as a resource, by its label com.docker.compose.service.
    adopted: Mapping[str, str] = field(default_factory=dict, hash=False)
    import_data: bool = False  # --import-data: new writable directories are imported once, whatever they hold
