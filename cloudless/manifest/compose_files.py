"""Recognises Compose files by name and by content, without importing their translation."""

from __future__ import annotations

import os
from collections import abc
from contextlib import suppress
from pathlib import Path
from typing import Final

from cloudless.compose_settings import listed_files
from cloudless.yamlfile.loader import Mapping, Node, load
from cloudless.yamlfile.problem import Problem

# In Compose's order of preference.
DEFAULT_NAMES: Final = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
OVERRIDE_NAMES: Final = (
    "compose.override.yml", "compose.override.yaml", "docker-compose.override.yml", "docker-compose.override.yaml",
)  # fmt: skip
RESET: Final = "!reset"
OVERRIDE: Final = "!override"
_SECTIONS: Final = frozenset({"name", "volumes", "networks", "configs", "secrets"})


def is_compose(root: Node) -> bool:
    """Whether a document is a Compose file. One that overrides another need not have services."""
    if not isinstance(root, Mapping) or "kind" in root.items:
        return False
    keys = {key for key in root.items if key != "version" and not key.startswith("x-")}
    return "services" in keys or "include" in keys or (bool(keys) and keys <= _SECTIONS)


def load_compose(data: bytes | str, file: str) -> tuple[list[Node], list[Problem]]:
    """Like `load`, with the tags that Compose accepts."""
    return load(data, file, standard_tags=True, own_tags=(RESET, OVERRIDE))


def project_files(environment: abc.Mapping[str, str], home: Path, dotenv: bytes) -> list[Path]:
    """The files that `docker compose` reads in a directory. `dotenv` is the content of its .env."""
    main = first_file(home, DEFAULT_NAMES)
    variables = dict(environment) if main else {}
    if b"COMPOSE_FILE" in dotenv:
        from cloudless.manifest.foreign.compose.files.dotenv import DotenvError, parse_dotenv

        with suppress(DotenvError):  # the parser reports it
            variables = {name: value for name, (value, _) in parse_dotenv(dotenv, environment.get).items()} | variables
    return [Path(name) for name in listed_files(variables, home)] or (main and main + first_file(home, OVERRIDE_NAMES))


def first_file(directory: Path, names: abc.Sequence[str]) -> list[Path]:
    return [directory / name for name in names if os.path.isfile(directory / name)][:1]
