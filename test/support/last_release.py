"""Installs the last release from git history, for the upgrade test and the benchmarks."""

from __future__ import annotations

import fcntl
import subprocess
import sys
import tempfile
import zipfile
from importlib import metadata
from pathlib import Path
from typing import Final

from cloudless.testing.missing import missing

COMMIT: Final = "669225ce"
VERSION: Final = "0.1.0"

_ROOT: Final = Path(__file__).parents[2]


def programs() -> Path:
    """The directory of its programs. They use this environment's dependencies, and none of this tree's code."""
    return _installed(COMMIT) / "bin"


def compiled_programs() -> Path:
    """As `programs`, with complete bytecode for both the release and this tree, which benchmarks need: compiling at
    start-up costs time and memory. Run them outside the checkout, where `python -m` would import this tree."""
    venv = _installed(f"{COMMIT}-compiled")
    trees = [venv / "lib", *(_ROOT / name for name in ("agent", "cloudless", "coordinator", "ctl"))]
    subprocess.run([sys.executable, "-m", "compileall", "-q", *trees], check=True)
    return venv / "bin"


def extract(directory: Path, *paths: str) -> None:
    """Writes the release's source into `directory`: these paths, or all."""
    archive = subprocess.run(["git", "archive", COMMIT, *paths], cwd=_ROOT, capture_output=True, check=False)
    if archive.returncode:
        missing(f"commit {COMMIT} in the git history; in a shallow clone, run `git fetch --unshallow`")
    subprocess.run(["tar", "-x", "-C", directory], input=archive.stdout, check=True)


def _installed(name: str) -> Path:
    venv = (_ROOT / "build" / "releases" / name).resolve()
    venv.parent.mkdir(parents=True, exist_ok=True)
    with (venv.parent / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (venv / "installed").exists():
            with tempfile.TemporaryDirectory(prefix="cloudless-release-") as scratch:
                _install(_wheel(Path(scratch)), venv)
            (venv / "installed").touch()
    return venv


def _wheel(scratch: Path) -> Path:
    extract(scratch)
    code = "from setuptools import build_meta; build_meta.build_wheel('dist')"
    subprocess.run([sys.executable, "-c", code], cwd=scratch, capture_output=True, check=True)
    (wheel,) = scratch.glob("dist/*.whl")
    return wheel


def _install(wheel: Path, venv: Path) -> None:
    subprocess.run([sys.executable, "-m", "venv", "--clear", "--without-pip", venv], check=True)
    (site,) = venv.glob("lib/*/site-packages")
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(site)
    (release,) = metadata.distributions(path=[str(site)])
    for script in release.entry_points.select(group="console_scripts"):
        program = venv / "bin" / script.name
        call = f"import sys, {script.module}\nsys.exit({script.module}.{script.attr}())\n"
        program.write_text(f"#!{venv}/bin/python\n{call}")
        program.chmod(0o755)
    # Python does not read the .pth files of a directory that is added this way, so the editable install stays out.
    (site / "dependencies.pth").write_text(str(metadata.distribution("grpcio").locate_file("")))
