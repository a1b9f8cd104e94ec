"""Implements `importing OUTPUT FILE...`: runs `describe`, notes the settings that the files read, and masks secrets.

Standard input is a JSON object: `variables` has the config map, `provided` the names in the environment that are the
fabric's, and `confidential` those whose values are secret. The description gets the fields `reads` and `leaks`.
"""

from __future__ import annotations

import contextlib
import io
import json
import os
import re
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from . import describe
from .names import variable_key
from .task_api.variables import Variables

_PREFIXES = ("AIRFLOW_VAR_", "AIRFLOW_CONN_")
# Airflow reads these sections while it is imported, for the defaults of DAGs and tasks.
_ALWAYS = ("env:AIRFLOW__CORE__*", "env:AIRFLOW__OPERATORS__*", "env:AIRFLOW__SCHEDULER__*")
_PASSING_ON = re.compile(r"os|(_collections_|collections\.)abc|airflow\..*configuration(\..*)?")
_SECRET_MIN = 8  # characters. A shorter value is in a description by chance
_PASSWORD_MIN = 5


def main(arguments: Sequence[str]) -> int:
    """Runs `describe`, masks secrets in its output, adds the settings read, and returns its status."""
    given = json.load(sys.stdin.buffer)
    secrets = {name: os.environ[name] for name in given["confidential"] if name in os.environ}
    sys.stdin = io.TextIOWrapper(io.BytesIO(json.dumps(given["variables"]).encode()))
    reads = set(_ALWAYS)
    _record(reads, set(given["provided"]))
    status = describe.main(arguments)
    output = Path(arguments[0])
    found = json.loads(output.read_bytes())
    leaks: list[str] = []
    for name, value in secrets.items():
        for part in _parts(value):
            found["errors"] = _without(found["errors"], part)
            if (masked := _without(found["dags"], part)) != found["dags"] and not _is_in_code(part):
                found["dags"], leaks = masked, [*leaks, f"env:{name}"]
    output.write_text(json.dumps(found | {"reads": sorted(reads), "leaks": leaks}), encoding="utf-8")
    return status


def _record(reads: set[str], provided: set[str]) -> None:
    """Patches `os.environ` and `Variables` so that the names which DAG files read are added to `reads`."""
    project = os.getcwd() + os.sep
    environ: Any = type(os.environ)
    get_item, iterate, get_variable, names = environ.__getitem__, environ.__iter__, Variables.get, Variables.names

    def reader() -> tuple[bool, str]:
        """Returns whether the code that reads the environment is the project's, and its top-level package."""
        frame = sys._getframe(2)
        while frame.f_back and _PASSING_ON.fullmatch(frame.f_globals.get("__name__", "")):
            frame = frame.f_back
        is_own = os.path.realpath(frame.f_code.co_filename).startswith(project) and frame.f_code.co_filename[0] != "<"
        return is_own, frame.f_globals.get("__name__", "").partition(".")[0]

    def recording_get_item(self: object, key: Any) -> object:
        is_lookup = isinstance(key, str) and not is_listing(sys._getframe(1))
        if is_lookup and (key.startswith(_PREFIXES) or key in provided or reader()[0]):
            reads.add(f"env:{key}")
        return get_item(self, key)

    def is_listing(frame: Any) -> bool:
        return frame.f_code.co_name in ("__iter__", "copy") and bool(_PASSING_ON.fullmatch(frame.f_globals["__name__"]))

    def recording_iterate(self: object) -> object:
        is_own, package = reader()
        if is_own or package not in (*sys.stdlib_module_names, "airflow", "dotenv", __package__):
            reads.add("env:*")
        return iterate(self)

    def recording_get(self: Variables, name: str) -> str | None:
        reads.add(f"key:{variable_key(name)}")
        return get_variable(self, name)

    def recording_names(self: Variables) -> list[str]:
        """Returns the variables' names, and records that the files depend on all variables."""
        reads.update(("key:*", "env:AIRFLOW_VAR_*"))
        return names(self)

    environ.__getitem__, environ.__iter__ = recording_get_item, recording_iterate
    Variables.get, Variables.names = recording_get, recording_names  # type: ignore[method-assign]


def _parts(value: str) -> Iterator[str]:
    """Yields the secret parts of a value: itself, and the passwords in it if it is a URI or JSON. Short ones are left
    out."""
    yield from [value.strip()] if len(value.strip()) >= _SECRET_MIN else []
    passwords = re.findall(r"://[^:/@]*:([^@]+)@", value)
    passwords += re.findall(r'(?i)(?:pass|secret|token|key)\w*(?:=|\\?": *\\?")([^"&\\]+)', value)
    yield from (form for found in passwords for form in {found, unquote(found)} if len(form) >= _PASSWORD_MIN)


def _without(value: object, secret: str) -> object:
    """Returns the JSON value with each occurrence of the secret replaced by asterisks."""
    if isinstance(value, dict):
        return {_without(key, secret): _without(item, secret) for key, item in value.items()}
    if isinstance(value, list):
        return [_without(item, secret) for item in value]
    return value.replace(secret, "***") if isinstance(value, str) else value


def _is_in_code(text: str) -> bool:
    """Returns whether a Python file of the project has the text. It is then no secret, like the password `airflow`."""
    for path in Path().rglob("*.py"):
        with contextlib.suppress(OSError):
            if text.encode(errors="replace") in path.read_bytes():
                return True
    return False
