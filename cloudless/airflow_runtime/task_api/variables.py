"""Reads and writes a task's variables. Those of the config map are files, because the environment's limit for one value
would fail all tasks, and because files follow changes. Those of the secret are in the environment, which has
precedence."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Mapping
from pathlib import Path

from .. import VARIABLES, VARIABLES_PATH
from ..names import variable_key, variable_name

_PREFIX = "AIRFLOW_VAR_"


class Variables:
    """Gives access to Airflow's variables. `data` is that of the config map, where it is not mounted."""

    def __init__(self, data: Mapping[str, str] | None = None) -> None:
        self._directory = Path(VARIABLES_PATH) if data is None else None
        self._known: dict[str, str | None] = dict(data or {})  # also the task's own writes, which the files get later

    def get(self, name: str) -> str | None:
        """Returns the variable from the environment, the known values or its file, or else None."""
        key = variable_key(name)
        if (value := os.environ.get(_PREFIX + key)) is not None:
            return value
        if self._directory and key not in self._known:
            with contextlib.suppress(OSError):
                return (self._directory / key).read_bytes().decode(errors="replace")
        return self._known.get(key)

    def names(self) -> list[str]:
        keys = {*self._known, *(name.removeprefix(_PREFIX) for name in os.environ if name.startswith(_PREFIX))}
        keys.update(file.name for file in (self._directory.glob("*") if self._directory else ()))
        return sorted(name for name in map(variable_name, keys) if self.get(name) is not None)

    def put(self, name: str, value: str | None) -> None:
        """Stores a variable; None deletes it. A confidential variable stays in its secret."""
        from .. import fabric  # most tasks need no gRPC

        key = variable_key(name)
        in_secret = _PREFIX + key in os.environ and fabric.replace_in_secret(VARIABLES, key, value)
        if value is None or not in_secret:
            fabric.store(VARIABLES, {key: value})
        self._known[key] = value
        os.environ.pop(_PREFIX + key, None)
        if in_secret and value is not None:
            os.environ[_PREFIX + key] = value
