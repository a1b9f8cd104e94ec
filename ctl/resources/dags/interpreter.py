"""Runs Airflow on this machine, in a virtual environment of its own, to import DAG files."""

from __future__ import annotations

import errno
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec
from google.protobuf import descriptor_pb2

from cloudless import airflow_runtime
from cloudless.api.v1 import airflow_pb2, configmap_pb2
from cloudless.ctl.app import App
from cloudless.errors import FailedPrecondition
from cloudless.resources.workflow.airflow.description import Description

PYTHON_VARIABLE: Final = "CLOUDLESS_AIRFLOW_PYTHON"
_ENVIRONMENTS_KEPT: Final = 3
_FREE_BYTES_MIN: Final = 32 * 2**20


def stage(code: Mapping[str, Path], target: Path) -> None:
    """Lays out the code and the runtime as in the image."""
    runtime = Path(airflow_runtime.__file__).parent
    for name, path in {**code, **{f"{airflow_runtime.PACKAGE}/{x.name}": x for x in runtime.glob("*.py")}}.items():
        (target / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, target / name)
    (target / airflow_runtime.PACKAGE / airflow_runtime.DESCRIPTORS).write_bytes(_descriptors())
    for path in (target, *target.rglob("*")):  # the image's user is not the owner
        path.chmod(0o755 if path.stat().st_mode & 0o100 else 0o644)


def _descriptors() -> bytes:
    found: dict[str, Any] = {}

    def add(file: Any) -> None:
        if file.name not in found:
            for each in file.dependencies:
                add(each)
            found[file.name] = descriptor_pb2.FileDescriptorProto.FromString(file.serialized_pb)

    add(airflow_pb2.DESCRIPTOR)
    add(configmap_pb2.DESCRIPTOR)
    return bytes(descriptor_pb2.FileDescriptorSet(file=found.values()).SerializeToString())


def describe(python: str, staged: Path, files: Sequence[str], environment: Mapping[str, str]) -> Description:
    """Raises FailedPrecondition (AirflowFailed)."""
    with tempfile.TemporaryDirectory(prefix="cloudless-airflow-") as home:
        output = Path(home, "description.json")
        # Airflow's settings on this machine do not reach the tasks, so they must not shape the graph.
        kept = {name: each for name, each in environment.items() if not name.startswith(("AIRFLOW__", "PYTHON"))}
        command = [python, "-m", airflow_runtime.PACKAGE, "describe", str(output), *files]
        remedy = f"{python} needs Airflow {airflow_runtime.AIRFLOW_VERSION}, and no file may end its process"
        _run(command, "import the DAG files", remedy, cwd=staged, env=kept | {"AIRFLOW_HOME": home})
        try:
            return msgspec.json.decode(output.read_bytes(), type=Description)
        except (OSError, msgspec.DecodeError) as error:
            raise FailedPrecondition(f"cannot describe the DAGs: {error}", reason="AirflowFailed") from None


def python_with(app: App, requirements: Sequence[str]) -> str:
    """An interpreter that has the requirements. Raises FailedPrecondition (AirflowFailed)."""
    if os.name != "posix":
        raise FailedPrecondition("Airflow does not run on Windows", reason="AirflowFailed", remedy="use WSL")
    if chosen := app.environment.get(PYTHON_VARIABLE):
        return os.path.abspath(shutil.which(chosen) or chosen)
    cache = Path(app.environment.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "cloudless/airflow"
    prefix = cache / hashlib.sha256("\n".join((sys.version, *requirements)).encode()).hexdigest()[:16]
    if not prefix.exists():
        app.note(f"installing {requirements[0]} and the DAGs' requirements into {prefix}, once")
        try:
            cache.mkdir(parents=True, exist_ok=True)
            for old in sorted(cache.glob("[!.]*"), key=os.path.getmtime)[:-_ENVIRONMENTS_KEPT]:
                shutil.rmtree(old, ignore_errors=True)
            _install(prefix, requirements)
        except OSError as error:
            message = f"cannot install Airflow into {cache}: {error}"
            remedy = "set XDG_CACHE_HOME to a writable directory with free space"
            raise FailedPrecondition(message, reason="AirflowFailed", remedy=remedy) from None
    prefix.touch()
    return str(prefix / "bin/python")


def _install(prefix: Path, requirements: Sequence[str]) -> None:
    remedy = f"correct requirements.txt, or set {PYTHON_VARIABLE} to a Python that has these packages"
    with tempfile.TemporaryDirectory(prefix=".", dir=prefix.parent) as work:
        partial, listed = Path(work, "venv"), Path(work, "requirements.txt")
        listed.write_text("\n".join(requirements), encoding="utf-8")
        pip = [str(partial / "bin/python"), "-I", "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
        try:
            _run([sys.executable, "-m", "venv", str(partial)], "create a virtual environment", remedy)
            _run([*pip, "--no-compile", f"--requirement={listed}"], "install the requirements", remedy)
        except FailedPrecondition as error:
            # venv hides the output of ensurepip, so its error does not name a full disk.
            if f"[Errno {errno.ENOSPC}]" not in str(error) and shutil.disk_usage(work).free >= _FREE_BYTES_MIN:
                raise
            remedy = f"a disk is full: free space in {prefix.parent} (XDG_CACHE_HOME) or the temporary directory"
            raise FailedPrecondition(error.message, reason="AirflowFailed", remedy=remedy) from None
        if not prefix.exists():  # another command may have been faster
            partial.rename(prefix)


def _run(command: Sequence[str], purpose: str, remedy: str, **options: Any) -> None:
    try:
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False, **options)
    except OSError as error:
        raise FailedPrecondition(f"cannot {purpose}: {error}", reason="AirflowFailed", remedy=remedy) from None
    if done.returncode:
        cause = "\n".join((done.stderr or done.stdout).decode(errors="replace").splitlines()[-8:])
        message = f"cannot {purpose} (exit status {done.returncode}): {cause}"
        raise FailedPrecondition(message, reason="AirflowFailed", remedy=remedy)
