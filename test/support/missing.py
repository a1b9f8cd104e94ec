"""Handles a test's prerequisite that is missing on this machine."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path
from typing import NoReturn

import pytest


def missing(reason: str, *, of_containerd: bool = False) -> NoReturn:
    """Skips the test on a developer's machine, and fails it in CI. With `of_containerd`, it also fails wherever
    containerd is required."""
    if os.environ.get("CI") or (of_containerd and os.environ.get("CLOUDLESS_REQUIRE_CONTAINERD")):
        pytest.fail(f"this is required here: {reason}")
    pytest.skip(reason)


def require_program(name: str) -> str:
    """The program's path. An ordinary user's PATH lacks the directories of system programs."""
    return shutil.which(name) or shutil.which(name, path="/usr/sbin:/sbin") or missing(f"{name} is not installed")


def require_toolchain(name: str) -> str:
    """Returns the path of a `node` or `go` that is new enough for this project, and installs one if necessary."""
    script = Path(__file__).resolve().parents[2] / "scripts/toolchain"
    done = subprocess.run([script, name], capture_output=True, text=True, check=False)
    if done.returncode:
        missing(f"{name} is missing or too old, and could not be installed: {done.stderr[-200:]}")
    return str(Path(done.stdout.strip(), name))
