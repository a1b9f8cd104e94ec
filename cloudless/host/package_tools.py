"""Finds packages that are large or rarely needed, and fetches each on first use if the installation lacks it.

uv and py-rattler install packages for other machines, and a bundle has neither.
"""

from __future__ import annotations

import importlib
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from types import ModuleType
from typing import Final

from cloudless.errors import FailedPrecondition
from cloudless.host.caches import cache_directory
from cloudless.host.extras import install_command

PINS: Final = {  # by module; as in constraints.txt
    "uv": "uv==0.14.1",
    "rattler": "py-rattler==0.30.2",
    "re2": "google-re2==1.1.20261208",
    "backports.zstd": "backports.zstd==1.9.0",
}


def uv() -> str:
    """Returns the path of the uv program, and fetches it if necessary. Raises FailedPrecondition (ToolMissing)."""
    try:
        return str(load("uv").find_uv_bin())
    except FailedPrecondition:
        if found := shutil.which("uv"):  # Termux has a package of its own
            return found
        raise


def load(module: str) -> ModuleType:
    """Imports a module of `PINS`, and fetches it if necessary. Raises FailedPrecondition (ToolMissing), and OSError."""
    try:
        return importlib.import_module(module)
    except ModuleNotFoundError:
        directory = cache_directory("tools") / f"{PINS[module]}-{sys.implementation.cache_tag}"
    if not directory.exists():
        _fetch(PINS[module], directory, extra="expressions" if module == "re2" else "packages")
    sys.path.append(str(directory))
    return importlib.import_module(module)


def _fetch(pin: str, directory: Path, *, extra: str) -> None:
    """Installs a pinned wheel into a directory with pip, or raises FailedPrecondition."""
    directory.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=directory.parent) as scratch:
        command = [sys.executable, "-I", "-m", "pip", "install", "--no-deps", "--only-binary=:all:", pin]
        if subprocess.run([*command, f"--target={scratch}/tool"], input=b"", capture_output=True).returncode:
            raise FailedPrecondition(
                f"{pin.partition('=')[0]} is not installed, and {pin} cannot be fetched: pip is missing or offline, "
                "or finds no wheel for this machine",
                reason="ToolMissing",
                remedy=f"run: {install_command(extra)}",
            )
        if not directory.exists():  # another process may have been faster
            os.rename(f"{scratch}/tool", directory)
