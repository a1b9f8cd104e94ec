"""Reruns a C library's tests with sanitizers for out-of-bounds access and undefined behaviour."""

from __future__ import annotations

import os
import subprocess
import sys
import sysconfig
from collections.abc import Sequence
from pathlib import Path
from typing import Final

_ROOT: Final = Path(__file__).parents[2]
_OPTIONS: Final = (
    *("-std=gnu2x", "-O1", "-g", "-Wall", "-Wextra", "-Wconversion", "-Wno-sign-conversion", "-Werror"),
    *("-fsanitize=address,undefined", "-fno-sanitize-recover=all", "-fPIC", "-shared"),
)
_SETTINGS: Final = "detect_leaks=0:quarantine_size_mb=64"  # Python's own leaks would be counted
# Each script makes the tests load the build named by its second argument. For a plain library, the first argument is
# the module that calls it.
_RUN: Final = """
import importlib, sys, types, pytest
importlib.import_module(sys.argv[1]).find_spec = lambda _: types.SimpleNamespace(origin=sys.argv[2])
sys.exit(pytest.main(sys.argv[3:]))
"""
_RUN_EXTENSION: Final = """
import importlib.util, sys, pytest
spec = importlib.util.spec_from_file_location(*sys.argv[1:3])
sys.modules[spec.name] = importlib.util.module_from_spec(spec)
sys.exit(pytest.main(sys.argv[3:]))
"""


def run(
    module: str, sources: Sequence[Path], tests: Sequence[str], directory: Path, *, extension: bool = False
) -> None:
    """Builds `sources` into `directory` and runs the tests. `module` locates the library with `find_spec`, or is the
    library itself if `extension` is set. Raises AssertionError with the output of the compiler or the tests."""
    library, compiler = directory / "sanitized.so", sysconfig.get_config_var("CC").split()
    headers = ["-isystem", sysconfig.get_path("include")] if extension else []
    command = [*compiler, *_OPTIONS, *headers, "-o", library, *sources, "-ldl"]
    built = subprocess.run(command, capture_output=True, text=True)
    assert built.returncode == 0, built.stderr
    runtime = subprocess.check_output([*compiler, "-print-file-name=libasan.so"], text=True).strip()
    environment = {**os.environ, "LD_PRELOAD": runtime, "ASAN_OPTIONS": _SETTINGS}
    if extension:
        environment["PYTHONMALLOC"] = "malloc"  # so that the sanitizer also checks Python objects
    start = _RUN_EXTENSION if extension else _RUN
    ran = subprocess.run(
        [sys.executable, "-c", start, module, library, "-qxs", "-p", "no:cacheprovider", *tests],
        cwd=_ROOT,
        env=environment,
        capture_output=True,
        text=True,
    )
    assert ran.returncode == 0, ran.stdout[-5000:] + ran.stderr[-5000:]
