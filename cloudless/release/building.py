"""Builds and signs a release of the running program, and reuses it while the sources and the key stay the same.

Unsigned files lie in `build/release/DIGEST`, and releases in `dist/VERSION-SERIAL`; `dist/latest` is the last one. Both
are in the checkout, or else in the user's cache directory, which also has the packages and tools that builds share.
"""

import contextlib
import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Final

from cloudless import __version__, build
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.host import caches
from cloudless.release import checkout, metadata

if TYPE_CHECKING:
    from cloudless.release.builder.output import Output
    from cloudless.release.signing import Key

_RELEASES_KEPT: Final = 3
_BUILDS_KEPT: Final = 2


def ensure_release(
    architectures: Iterable[str],
    progress: Callable[[str], None] = lambda _: None,
    *,
    for_servers: bool = True,
    sdist: bool = False,
) -> Path:
    """Returns the directory of a signed release with bundles for at least these architectures. Unless it is
    `for_servers`, it may be a light one (`metadata.LIGHT`). Blocks, for minutes on first use. Generates the signing key
    if there is none. Raises InvalidArgument for an architecture without bundles, FailedPrecondition (BuildFailed), or
    OSError."""
    import filelock

    from cloudless.release import signing
    from cloudless.release.builder.output import Output

    wanted = sorted(set(architectures))
    if unknown := [arch for arch in wanted if arch not in metadata.ARCHITECTURES]:
        raise InvalidArgument(
            f"there are no bundles for {', '.join(unknown)}, only for {' and '.join(metadata.ARCHITECTURES)}",
            reason="ReleaseWrongArchitecture",
            remedy="install from source on such a device",
        )
    if sys.platform == "win32":
        raise FailedPrecondition("a release cannot be built on Windows", reason="BuildFailed", remedy="use WSL 2")
    if not all(checkout.beside(name).exists() for name in ("constraints/bundle.json", "deployments/install")):
        what = "this installation lacks the files from which a release is built"
        raise FailedPrecondition(what, reason="BuildFailed", remedy="install cloudlessctl from a wheel or a git URL")
    path = signing.key_path()
    if not path.exists():
        progress(f"Generating your release key, {path}. Back it up: devices accept upgrades only from this key")
    key = signing.ensure_key(path)

    cache = caches.cache_directory("release")
    cache.mkdir(parents=True, exist_ok=True)
    home = checkout.find() or cache
    lock = filelock.FileLock(cache / "lock")
    try:
        lock.acquire(blocking=False)
    except filelock.Timeout:
        progress("Waiting for another build")
        lock.acquire()
    try:
        digest = checkout.source_digest()
        output = Output(home / "build/release" / digest, light=False)
        if not for_servers and not all(map(output.has_bundle, wanted)):
            output = Output(home / "build/release" / f"{digest}-light", light=True)
        output.complete(wanted, cache, progress, sdist=sdist)
        if checkout.source_digest() != digest:
            shutil.rmtree(output.directory)
            raise FailedPrecondition("the sources changed during the build", reason="BuildFailed", remedy="try again")
        _prune(output.directory.parent.glob("?" * len(digest) + "*/"), kept=_BUILDS_KEPT)
        latest = home / "dist/latest"
        if not _holds(latest, output, key.root):
            release = _publish(output, key, latest)
            progress(f"Signed release {release.id} with the key {metadata.key_id(key.root)}")
        return latest.resolve()
    finally:
        lock.release()


def discard_light_builds() -> None:
    """Deletes what light builds have left beside their signed releases. A fabric needs one for each architecture, and
    the full builds of its upgrades use none of it. A checkout keeps it, because its sources change."""
    import filelock

    cache = caches.root() / "release"
    if checkout.find() is None and cache.exists():
        with contextlib.suppress(OSError), filelock.FileLock(cache / "lock", blocking=False):  # Timeout is one
            for segment in cache.glob("packages/*.light.gz"):
                segment.unlink()
            for directory in (*cache.glob("packages/interpreter-*"), *cache.glob("build/release/*-light")):
                # Renamed first, so that no build takes the rest of an interrupted deletion for the whole.
                shutil.rmtree(cache / "scratch", ignore_errors=True)
                shutil.rmtree(directory.rename(cache / "scratch"))


def built_release(release_id: str) -> Path | None:
    """Returns the directory of a release that this computer has built and still has."""
    home = checkout.find() or caches.root() / "release"
    return next((path for path in home.glob("dist/*") if path.name == release_id), None)


def _holds(directory: Path, output: Output, key_root: bytes) -> bool:
    """Returns whether the directory has a release with all these built files, signed by this key and no downgrade."""
    try:
        release = metadata.load(directory)
        release.verify(key_root)
        for file in output.files():
            release.check_file(file)
            if not (directory / file.name).exists() or not file.samefile(directory / file.name):
                release.check_file(directory / file.name)
    except metadata.ReleaseRefused:
        return False
    return not release.downgrade


def _publish(output: Output, key: Key, latest: Path) -> metadata.Release:
    """Signs the built files as a new release directory, points `latest` at it, and prunes old ones."""
    from cloudless.release import signing

    latest.parent.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=latest.parent) as scratch:
        staged = Path(scratch, "release")
        staged.mkdir()
        for file in output.files():
            try:
                os.link(file, staged / file.name)
            except OSError:  # another file system, or one without hard links
                shutil.copy(file, staged)
        release = signing.sign(staged, key, version=__version__, build=build.version(), parts=output.parts())
        staged.rename(latest.with_name(release.id))
        Path(scratch, "link").symlink_to(release.id)
        Path(scratch, "link").rename(latest)
    _prune((path.parent for path in latest.parent.glob(f"[0-9]*-[0-9]*/{metadata.TARGETS}")), kept=_RELEASES_KEPT)
    return release


def _prune(directories: Iterable[Path], *, kept: int) -> None:
    """Deletes all but the `kept` most recently modified directories, ignoring errors."""
    for old in sorted(directories, key=os.path.getmtime)[:-kept]:
        shutil.rmtree(old, ignore_errors=True)
