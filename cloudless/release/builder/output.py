"""Builds and tracks the unsigned files of one state of the sources."""

import hashlib
import shutil
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

import msgspec

from cloudless import __version__
from cloudless.errors import FailedPrecondition
from cloudless.host.files import write_atomic
from cloudless.release import checkout, metadata
from cloudless.release.builder.bundle import Bundler
from cloudless.release.builder.tools import Tools

_LIGHT_TEXT: Final = b"This release has no C extensions. `cloudlessctl upgrade` installs one that has them.\n"


class _Record(msgspec.Struct):
    """Records the digest of a whole file. A release shares the file by a hard link, so it may be altered later."""

    sha256: str
    parts: list[metadata.Part] = []


class Output:
    """Holds the built files in one directory. A `light` release has only the installer and light bundles."""

    def __init__(self, directory: Path, *, light: bool) -> None:
        """Loads the records of the built files that still exist and have their recorded hashes."""
        self.directory, self._light = directory, light
        self._records: dict[str, _Record] = {}  # of the intact files
        for path in directory.glob("records/*"):
            record = msgspec.json.decode(path.read_bytes(), type=_Record)
            if (directory / path.name).exists() and _sha256(directory / path.name) == record.sha256:
                self._records[path.name] = record

    def has_bundle(self, architecture: str) -> bool:
        return metadata.bundle_name(__version__, architecture) in self._records

    def files(self) -> list[Path]:
        return [self.directory / name for name in sorted(self._records)]

    def parts(self) -> list[metadata.Part]:
        return [part for _, record in sorted(self._records.items()) for part in record.parts]

    def complete(
        self, architectures: Sequence[str], cache: Path, progress: Callable[[str], None], *, sdist: bool
    ) -> None:
        """Adds the missing files, each one whole or not at all. The caller holds the lock of `cache`."""
        for name in ("records", "segments"):
            (self.directory / name).mkdir(parents=True, exist_ok=True)
        self.directory.touch()
        scratch = cache / "scratch"
        shutil.rmtree(scratch, ignore_errors=True)  # of a build that was killed
        scratch.mkdir()
        try:
            self._complete(architectures, cache, scratch, progress, sdist=sdist)
        finally:
            shutil.rmtree(scratch, ignore_errors=True)

    def _complete(
        self, architectures: Sequence[str], cache: Path, scratch: Path, progress: Callable[[str], None], *, sdist: bool
    ) -> None:
        """Builds the release files that are missing: bundles, installer, wheels, SBOM and sdist."""
        tools = Tools(cache=cache, scratch=scratch, progress=progress)
        bundler = Bundler(cache=cache, own=self.directory / "segments", scratch=scratch, tools=tools, light=self._light)
        sbom = scratch / f"cloudless-{__version__}.cdx.json"
        for architecture in architectures:
            if not self.has_bundle(architecture):
                progress(f"Fetching and packing Python and its packages for {architecture}")
                archive = scratch / metadata.bundle_name(__version__, architecture)
                listed = bundler.write(architecture, archive)
                self._records.pop(sbom.name, None)
                (self.directory / sbom.name).unlink(missing_ok=True)
                self._add(archive, listed)
        if metadata.INSTALLER not in self._records:
            shutil.copy(checkout.beside("deployments/install"), scratch / metadata.INSTALLER)
            (scratch / metadata.INSTALLER).chmod(0o755)
            self._add(scratch / metadata.INSTALLER)
        if self._light:
            (scratch / metadata.LIGHT).write_bytes(_LIGHT_TEXT)
            self._add(scratch / metadata.LIGHT)
            return
        if (wheel := scratch / f"cloudless-{__version__}-py3-none-any.whl").name not in self._records:
            tools.wheel(scratch)
            self._add(wheel)
        if sbom.name not in self._records:
            sbom.write_bytes(tools.sbom(__version__, filter(self.has_bundle, metadata.ARCHITECTURES)))
            self._add(sbom)
        if sdist:
            if (root := checkout.find()) is None:
                raise FailedPrecondition("only a checkout has a source distribution", reason="BuildFailed")
            tools.sdist(root, scratch)
            self._add(scratch / f"cloudless-{__version__}.tar.gz")
            tools.client_wheel(root, scratch)
            self._add(scratch / f"cloudless_client-{__version__}-py3-none-any.whl")

    def _add(self, file: Path, listed: Sequence[metadata.Part] = ()) -> None:
        """Moves a built file into the output directory, and records its digest and parts."""
        record = self._records[file.name] = _Record(_sha256(file), list(listed))
        (self.directory / file.name).unlink(missing_ok=True)  # a copy must not write through a hard link
        shutil.move(file, self.directory / file.name)
        write_atomic(self.directory / "records" / file.name, msgspec.json.encode(record))


def _sha256(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()
