"""python -m cloudless.release.builder CACHE OUTPUT [sdist] [ARCHITECTURE...]

Adds the missing files to OUTPUT, each one whole or not at all. Reports progress on standard output.
"""

from __future__ import annotations

import fcntl
import json
import shutil
import sys
import tempfile
from pathlib import Path

from cloudless import __version__
from cloudless.release import checkout, metadata
from cloudless.release.builder import sbom
from cloudless.release.builder.bundle import Bundler, uv


def main(cache: Path, output: Path, wanted: list[str]) -> None:
    root = Path.cwd()
    bundler = Bundler(root, cache, _report)
    with (cache / "lock").open("w") as lock, tempfile.TemporaryDirectory(dir=output.parent) as directory:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            _report("Waiting for another build")
            fcntl.flock(lock, fcntl.LOCK_EX)
        scratch = Path(directory)
        wheel = output / f"cloudless-{__version__}-py3-none-any.whl"
        if not wheel.exists():
            _report("Building the wheel")
            # Without setup.py it has no C extensions, and installs on every system.
            for name in ("pyproject.toml", "README.md", "LICENSE", *checkout.package_files(root)):
                (scratch / "source" / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(root / name, scratch / "source" / name)
            uv("build", "--wheel", "--no-build-isolation", "--out-dir", scratch, scratch / "source")
            (scratch / wheel.name).rename(wheel)
        if "sdist" in wanted:
            _report("Building the source distribution")
            uv("build", "--sdist", "--no-build-isolation", "--out-dir", scratch, root)
            (scratch / f"cloudless-{__version__}.tar.gz").rename(output / f"cloudless-{__version__}.tar.gz")
        components = {}
        for architecture in metadata.ARCHITECTURES:
            archive = output / metadata.bundle_name(__version__, architecture)
            if architecture in wanted and not archive.exists():
                bundler.write(architecture, wheel, scratch / archive.name)
                (scratch / archive.name).rename(archive)
            if archive.exists():
                components[architecture] = json.loads((bundler.runtime(architecture) / "components.json").read_text())
        shutil.copy(root / "deployments/install", scratch / metadata.INSTALLER)
        (scratch / "sbom").write_text(sbom.document(__version__, components))
        (scratch / metadata.INSTALLER).rename(output / metadata.INSTALLER)
        (scratch / "sbom").rename(output / f"cloudless-{__version__}.cdx.json")


def _report(step: str) -> None:
    sys.stdout.write(f"{step}\n")
    sys.stdout.flush()


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3:])
