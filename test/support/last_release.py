"""Installs the last release, or an earlier one, from git history, for the upgrade test and the benchmarks."""

from __future__ import annotations

import fcntl
import subprocess
import sys
import tempfile
import zipfile
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from typing import Final

from cloudless.testing.missing import missing

COMMIT: Final = "c1774320f"  # scripts/lint reads this line
VERSION: Final = "0.4.0"

_ROOT: Final = Path(__file__).parents[2]


@dataclass(frozen=True)
class Release:
    commit: str
    version: str

    def programs(self) -> Path:
        """The directory of its programs. They use this environment's dependencies, and none of this tree's code."""
        return self._installed(self.commit) / "bin"

    def compiled_programs(self) -> Path:
        """As `programs`, with complete bytecode for both the release and this tree, which benchmarks need: compiling
        at start-up costs time and memory. Run them outside the checkout, where `python -m` would import this tree."""
        venv = self._installed(f"{self.commit}-compiled")
        (package,) = venv.glob("lib/*/site-packages/cloudless")
        if not (package / "testing").exists():  # the release's own benchmarks import it, but its wheel leaves it out
            self.extract(venv, "test/support")
            (venv / "test/support").rename(package / "testing")
        trees = [venv / "lib", *(_ROOT / name for name in ("agent", "cloudless", "coordinator", "ctl"))]
        subprocess.run([sys.executable, "-m", "compileall", "-q", *trees], check=True)
        return venv / "bin"

    def signed(self, architecture: str) -> Path:
        """The directory of its release, which its own code builds, and signs with the user's key."""
        source = (_ROOT / "build" / "releases" / f"{self.commit}-source").resolve()
        if not (source / "extracted").exists():
            source.mkdir(parents=True, exist_ok=True)
            self.extract(source)
            (source / "extracted").touch()
        code = "import sys; from cloudless.release import building;print(building.ensure_release(sys.argv[1:]))"
        command = [str(self.programs() / "python"), "-c", code, architecture]  # it imports the source, and builds that
        return Path(subprocess.run(command, cwd=source, stdout=subprocess.PIPE, text=True, check=True).stdout.strip())

    def extract(self, directory: Path, *paths: str) -> None:
        """Writes the release's source into `directory`: these paths, or all."""
        archive = subprocess.run(["git", "archive", self.commit, *paths], cwd=_ROOT, capture_output=True, check=False)
        if archive.returncode:
            missing(f"commit {self.commit} in the git history; in a shallow clone, run `git fetch --unshallow`")
        subprocess.run(["tar", "-x", "-C", directory], input=archive.stdout, check=True)

    def _installed(self, name: str) -> Path:
        venv = (_ROOT / "build" / "releases" / name).resolve()
        venv.parent.mkdir(parents=True, exist_ok=True)
        with (venv.parent / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not (venv / "installed").exists():
                with tempfile.TemporaryDirectory(prefix="cloudless-release-") as scratch:
                    self.extract(Path(scratch))
                    _install(_wheel(Path(scratch)), venv)
                (venv / "installed").touch()
        return venv


LAST: Final = Release(COMMIT, VERSION)
TOO_OLD: Final = Release("a1ce32a5", "0.3.0")  # its fabrics are refused, and its agents only upgrade


def _wheel(scratch: Path) -> Path:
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
