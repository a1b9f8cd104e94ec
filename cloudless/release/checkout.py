"""Finds the sources of a release: the running package, and the files beside it in a checkout.

A wheel carries those files in `cloudless/release/carried`, so that every installation can build a release.
setup.py reads this module before the package is installed, so it imports only the standard library.
"""

import hashlib
import os
from pathlib import Path
from typing import Final

PACKAGE: Final = Path(__file__).resolve().parents[1]
CARRIED: Final = "cloudless/release/carried"
_BESIDE_THE_PACKAGE: Final = (
    "pyproject.toml",
    "README.md",
    "LICENSE",
    "constraints/*",
    "deployments/install",
    "deployments/systemd/*",
)


def find() -> Path | None:
    """Returns the root of the checkout that this program runs from; None if it runs from an installation."""
    root = PACKAGE.parent
    return root if all((root / name).is_file() for name in ("setup.py", "deployments/install")) else None


def beside(name: str) -> Path:
    """Returns the file or directory that has this path in a checkout, such as `deployments/install`."""
    return (find() or PACKAGE.parent / CARRIED) / name


def carried_files(root: Path) -> dict[str, Path]:
    """Returns the files of `root` that a wheel carries, by their path in the wheel."""
    found = (path for pattern in _BESIDE_THE_PACKAGE for path in root.glob(pattern))
    return {f"{CARRIED}/{path.relative_to(root).as_posix()}": path for path in found}


def package_files() -> dict[str, Path]:
    """Returns every file that a release is built from, by its path in a wheel."""
    files = carried_files(beside(""))
    for directory, directories, names in os.walk(PACKAGE, followlinks=True):
        skipped = ("__pycache__", "testing") if Path(directory) == PACKAGE else ("__pycache__",)
        directories[:] = [name for name in directories if name not in skipped and not name.startswith(".")]
        for name in names:
            if not name.startswith(".") and not name.endswith(".so"):
                path = Path(directory, name)
                files[path.relative_to(PACKAGE.parent).as_posix()] = path
    return dict(sorted(files.items()))


def source_digest() -> str:
    """Returns a digest of every file that a release is built from."""
    digest = hashlib.sha256()
    for name, path in package_files().items():
        digest.update(name.encode() + b"\0" + hashlib.sha256(path.read_bytes()).digest())
    return digest.hexdigest()[:16]
