"""Builds and signs a release of a checkout, and reuses it while the sources and the key stay the same.

Unsigned files lie in `build/release/DIGEST`, and releases in `dist/VERSION-SERIAL`; `dist/latest` is the last one.
The tools and downloads, which checkouts share, lie in the user's cache directory.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import IO, Final

from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.release import metadata

_RELEASES_KEPT: Final = 3
_BESIDE_THE_PACKAGE: Final = ("pyproject.toml", "setup.py", "README.md", "LICENSE", "deployments/install")


def find() -> Path | None:
    """The root of the checkout that this program runs from; None if it runs from an installation."""
    root = Path(__file__).resolve().parents[2]
    return root if all((root / name).is_file() for name in _BESIDE_THE_PACKAGE) else None


def ensure_release(
    root: Path, architectures: Iterable[str], progress: Callable[[str], None] = lambda _: None, *, sdist: bool = False
) -> Path:
    """Returns the directory of a signed release with bundles for at least these architectures. Blocks, for minutes on
    first use. Generates the signing key if there is none. Raises InvalidArgument for an architecture without bundles,
    FailedPrecondition (BuildFailed), or OSError."""
    from cloudless.release import signing

    wanted = sorted(set(architectures))
    if unknown := [each for each in wanted if each not in metadata.ARCHITECTURES]:
        raise InvalidArgument(
            f"there are no bundles for {', '.join(unknown)}, only for {' and '.join(metadata.ARCHITECTURES)}",
            reason="ReleaseWrongArchitecture",
            remedy="install from source on such a device",
        )
    if sys.platform == "win32":
        raise FailedPrecondition("a release cannot be built on Windows", reason="BuildFailed", remedy="use WSL 2")
    path = signing.key_path()
    if not path.exists():
        progress(f"Generating your release key, {path}. Back it up: devices accept upgrades only from this key")
    key = signing.ensure_key(path)
    digest = source_digest(root)
    files = root / "build/release" / digest
    build = _source_build(root)
    version = build.partition("+")[0]
    needed = [f"cloudless-{version}.cdx.json", *(metadata.bundle_name(version, each) for each in wanted)]
    if sdist or not all((files / name).exists() for name in needed):
        files.mkdir(parents=True, exist_ok=True)
        _build(root, files, [*wanted, *(["sdist"] if sdist else [])], progress)
        if source_digest(root) != digest:
            shutil.rmtree(files)
            raise FailedPrecondition("the sources changed during the build", reason="BuildFailed", remedy="try again")
        _prune(files.parent.glob("?" * len(digest)), kept=2)

    latest = root / "dist/latest"
    if not _holds(latest, files, key.root):
        latest.parent.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=latest.parent) as scratch:
            staged = Path(shutil.copytree(files, Path(scratch, "release")))
            release = signing.sign(staged, key, version=version, build=build)
            staged.rename(latest.with_name(release.id))
            Path(scratch, "link").symlink_to(release.id)
            Path(scratch, "link").rename(latest)
        progress(f"Signed release {release.id} with the key {metadata.key_id(key.root)}")
        _prune((each.parent for each in latest.parent.glob(f"[0-9]*-[0-9]*/{metadata.TARGETS}")), kept=_RELEASES_KEPT)
    return latest.resolve()


def package_files(root: Path) -> Iterator[str]:
    """The paths of the package's sources, relative to the root."""
    for directory, directories, names in os.walk(root / "cloudless", followlinks=True):
        relative = Path(directory).relative_to(root)
        skipped = ("__pycache__", "testing") if relative == Path("cloudless") else ("__pycache__",)
        directories[:] = [name for name in directories if name not in skipped and not name.startswith(".")]
        yield from (str(relative / name) for name in names if not name.startswith(".") and not name.endswith(".so"))


def source_digest(root: Path) -> str:
    """Changes with every file that a bundle is built from."""
    listed = [
        str(path.relative_to(root))
        for each in ("constraints", "deployments/systemd")
        for path in (root / each).iterdir()
    ]
    digest = hashlib.sha256()
    for name in sorted([*_BESIDE_THE_PACKAGE, *listed, *package_files(root)]):
        digest.update(name.encode() + b"\0" + hashlib.sha256((root / name).read_bytes()).digest())
    return digest.hexdigest()[:16]


def _source_build(root: Path) -> str:
    """The version that the checkout's programs report; it need not be the running one."""
    program = "import sys; sys.path.insert(0, '.'); from cloudless import build; print(build.version())"
    done = subprocess.run([sys.executable, "-I", "-S", "-c", program], cwd=root, capture_output=True, text=True)
    if done.returncode:
        raise FailedPrecondition(f"cannot read the version of {root}:\n{done.stderr.strip()}", reason="BuildFailed")
    return done.stdout.strip()


def _holds(directory: Path, files: Path, key_root: bytes) -> bool:
    try:
        release = metadata.load(directory)
        release.verify(key_root)
        for file in files.iterdir():
            release.check_file(file)
            release.check_file(directory / file.name)
    except metadata.ReleaseRefused:
        return False
    return not release.downgrade


def _build(root: Path, files: Path, wanted: list[str], progress: Callable[[str], None]) -> None:
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "cloudless/release")
    cache.mkdir(parents=True, exist_ok=True)
    path = files.with_name("log")
    with path.open("w") as log:
        try:
            python = _tools(root, cache, log, progress)
            command = [str(python), "-E", "-s", "-m", "cloudless.release.builder", str(cache), str(files), *wanted]
            with subprocess.Popen(command, cwd=root, stdout=subprocess.PIPE, stderr=log, text=True) as builder:
                for line in builder.stdout or ():
                    progress(line.rstrip())
            if builder.returncode == 0:
                return
        except subprocess.CalledProcessError:
            pass
    raise FailedPrecondition(
        "cannot build the release:\n" + "\n".join(path.read_text(errors="replace").splitlines()[-15:]),
        reason="BuildFailed",
        remedy=f"the build needs access to PyPI and conda-forge, and 3 GB of disk; the whole log is {path}",
    )


def _tools(root: Path, cache: Path, log: IO[str], progress: Callable[[str], None]) -> Path:
    """The interpreter of a virtual environment with the extra `release`, at the pinned versions."""
    tools = tomllib.loads((root / "pyproject.toml").read_text())["project"]["optional-dependencies"]["release"]
    pins = root / "constraints/constraints.txt"
    pinned = [pin for pin in pins.read_text().splitlines() if f"'{pin.partition('=')[0]}>" in repr(tools)]
    digest = hashlib.sha256(repr((tools, pinned, sys.version)).encode()).hexdigest()
    environment = cache / f"tools-{digest[:16]}"
    if not environment.exists():
        progress("Fetching the build tools")
        with tempfile.TemporaryDirectory(dir=cache) as scratch:
            new = Path(scratch, "tools")
            install = [str(new / "bin/python"), "-m", "pip", "install", "--no-compile", "-c", str(pins), *tools]
            for command in ([sys.executable, "-m", "venv", str(new)], install):
                subprocess.run(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, check=True)
            if not environment.exists():
                new.rename(environment)
        _prune(cache.glob("tools-*"), kept=3)
    environment.touch()
    return environment / "bin/python"


def _prune(directories: Iterable[Path], *, kept: int) -> None:
    for old in sorted(directories, key=os.path.getmtime)[:-kept]:
        shutil.rmtree(old, ignore_errors=True)
