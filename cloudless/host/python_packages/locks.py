"""Selects the files of a lock (PEP 751) for an interpreter.

uv compares a lock's `requires-python` with the Python of this machine, and knows neither 32-bit platforms nor one that
takes only pure Python. It is therefore given a lock with nothing left to select.
"""

from __future__ import annotations

import json
import tomllib
from pathlib import Path
from typing import Any, cast

from packaging import pylock

from cloudless.host.python_packages.interpreter import Interpreter


def selected(text: str, directory: Path, python: Interpreter) -> str:
    """Returns a lock with one source for each package. Paths in `text` start at `directory`. Raises ValueError."""
    try:
        lock = pylock.Pylock.from_dict(tomllib.loads(text) | {"requires-python": ">=3"})
        chosen = list(lock.select(environment=cast(Any, python.markers()), tags=python.wheel_tags()))
    except (pylock.PylockValidationError, pylock.PylockSelectError) as error:
        raise ValueError(str(error)) from None
    packages = []
    for package, source in chosen:
        fields = {name: getattr(source, name, None) for name in ("url", "subdirectory", "hashes", "type")}
        fields |= {"path": source.path and str(directory / source.path), "commit-id": getattr(source, "commit_id", "")}
        entry: dict[str, Any] = {"name": package.name, "version": package.version and str(package.version)}
        if isinstance(source, pylock.PackageWheel):
            # The tags have been checked, and uv would check them against another platform.
            name = "-".join(source.filename.split("-")[:2]) + "-py3-none-any.whl"
            entry["wheels"] = [fields | {"name": name}]
        else:
            entry[type(source).__name__.removeprefix("Package").lower()] = fields
        packages.append(entry)
    return f'lock-version = "1.0"\ncreated-by = "cloudless"\npackages = {_inline(packages)}\n'


def _inline(value: object) -> str:
    """Returns TOML for texts, and for lists and tables of them. Empty fields are left out."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{_inline(key)} = {_inline(field)}" for key, field in value.items() if field) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(_inline, value)) + "]"
    return json.dumps(value, ensure_ascii=False)
