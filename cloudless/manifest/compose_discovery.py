"""Finds the Compose files of a directory."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from cloudless.manifest.compose_files import DEFAULT_NAMES, OVERRIDE_NAMES


def project_files(
    environment: Mapping[str, str], home: Path, dotenv: bytes, *, is_file: Callable[[Path], bool] = os.path.isfile
) -> list[Path]:
    """Returns the files that `docker compose` reads in a directory. `dotenv` is the content of its .env."""
    main = first_file(home, DEFAULT_NAMES, is_file)
    variables = dict(environment) if main else {}
    if b"COMPOSE_FILE" in dotenv:
        from cloudless.manifest.foreign.compose.files.dotenv import DotenvError, parse_dotenv

        with suppress(DotenvError):  # the parser reports it
            variables = {name: value for name, (value, _) in parse_dotenv(dotenv, environment.get).items()} | variables
    return [Path(name) for name in listed_files(variables, home)] or (
        main and main + first_file(home, OVERRIDE_NAMES, is_file)
    )


def listed_files(variables: Mapping[str, str], directory: Path) -> list[str]:
    """Returns the files that COMPOSE_FILE names."""
    names = variables.get("COMPOSE_FILE", "").split(variables.get("COMPOSE_PATH_SEPARATOR") or os.pathsep)
    return [str(directory / name) for name in names if name]


def first_file(directory: Path, names: Sequence[str], is_file: Callable[[Path], bool] = os.path.isfile) -> list[Path]:
    return [directory / name for name in names if is_file(directory / name)][:1]
