"""Reads and verifies a release's TUF metadata: `root.json` names the key, and `targets.json` lists the files.

    release = load(directory)            # well-formed, and nothing more
    pin = release.verify(pinned_root)    # signed by the key that this device trusts
    release.check_order(installed)       # no downgrade
    release.check_file(directory / release.bundle(this_architecture()).name)

A bundle is one gzipped tar archive, and also a series of parts: byte ranges that each unpack alone, into the same
directory. A device fetches only the parts that its roles use (`parts`).

Expiry is not checked. A release must still install after years in a fabric, and on a device without a clock; the
signed order of releases prevents a rollback instead. python-tuf is imported on first use, to keep the daemons small.
"""

import hashlib
import platform
import re
import sys
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO, Final

from cloudless.errors import FailedPrecondition

if TYPE_CHECKING:
    from tuf.api.metadata import Metadata

ROOT: Final = "root.json"
TARGETS: Final = "targets.json"
INSTALLER: Final = "install"
LIGHT: Final = "light"  # a release with this file was quick to build, and has no C extensions
PINNED_ROOT: Final = Path("/etc/cloudless/release-root.json")
ARCHITECTURES: Final = ("amd64", "arm64")
FIELD: Final = "x-cloudless"  # the signed field of `targets.json` that describes the release

METADATA_BYTES_MAX: Final = 256 * 2**10  # of each of the two files
FILE_BYTES_MAX: Final = 2**30
FILES_MAX: Final = 32
WHOLE: Final = "whole"  # the only part of a bundle that lists none, as before version 0.4

_VERSION: Final = re.compile(r"(\d{1,6})\.(\d{1,6})\.(\d{1,6})(?:(a|b|rc)(\d{1,6}))?", re.ASCII)
_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._+-]{0,127}")
_SHA256: Final = re.compile(r"[0-9a-f]{64}")
# One string, so that the installer can find it with grep before any Python is there.
_PART: Final = re.compile(r"(\w{1,16}) ([a-z]{1,32}) (\d{1,10}) (\d{1,10}) ([0-9a-f]{64})", re.ASCII)
_FETCH_AGAIN: Final = "build or download the release again"


class ReleaseRefused(FailedPrecondition):
    """Signals that a release cannot be used. The reason is `ReleaseMalformed`, `ReleaseUnsigned`, `ReleaseForeignKey`,
    `ReleaseAltered`, `ReleaseOlder`, `ReleaseWrongArchitecture` or `ReleaseIncomplete`."""


@dataclass(frozen=True, slots=True)
class File:
    name: str  # safe as a file name
    size_bytes: int
    sha256: str  # hexadecimal


@dataclass(frozen=True, slots=True)
class Part:
    """Describes a byte range of the bundle for an architecture."""

    architecture: str
    name: str
    offset: int
    size_bytes: int
    sha256: str  # hexadecimal

    def __str__(self) -> str:
        """Returns the form in `targets.json`."""
        return f"{self.architecture} {self.name} {self.offset} {self.size_bytes} {self.sha256}"


@dataclass(frozen=True, slots=True)
class Release:
    """Holds the content of a release's metadata. Trust it only after `verify`."""

    version: str  # `0.3.0`, or `0.3.0rc1`
    serial: int  # grows with each signature of a key
    build: str  # the version that its programs report: `0.3.0+3f2a9c1d`
    downgrade: bool  # it may replace a higher version that was signed earlier
    files: Mapping[str, File]  # by name, without the two metadata files
    root: bytes = field(repr=False)  # `root.json`
    targets: bytes = field(repr=False)  # `targets.json`
    listed_parts: tuple[Part, ...] = ()  # of all bundles; use `parts`

    @property
    def id(self) -> str:
        """Returns `VERSION-SERIAL`, which is unique among the releases of a key, and safe as a file name."""
        return f"{self.version}-{self.serial}"

    @property
    def order(self) -> tuple[int, ...]:
        """Returns the key that sorts releases by version, then by serial."""
        return (*version_order(self.version), self.serial)

    @property
    def architectures(self) -> tuple[str, ...]:
        return tuple(arch for arch in ARCHITECTURES if bundle_name(self.version, arch) in self.files)

    def bundle(self, architecture: str) -> File:
        """Returns the bundle for the architecture. Raises ReleaseRefused if the release has none."""
        if architecture not in self.architectures:
            raise ReleaseRefused(
                f"release {self.version} has no bundle for {architecture} "
                f"(it has: {', '.join(self.architectures) or 'none'})",
                reason="ReleaseWrongArchitecture",
                remedy="`make release` builds every architecture"
                if architecture in ARCHITECTURES
                else "install from source on this device",
            )
        return self.files[bundle_name(self.version, architecture)]

    def parts(self, architecture: str, names: Iterable[str] | None = None) -> tuple[Part, ...]:
        """Returns the parts with these names, by default all, in the bundle's order. A name that this release lacks is
        skipped, and a bundle without parts has the one part `WHOLE` for any names. Raises as `bundle`."""
        bundle = self.bundle(architecture)
        listed = [part for part in self.listed_parts if part.architecture == architecture]
        if not listed:
            return (Part(architecture, WHOLE, 0, bundle.size_bytes, bundle.sha256),)
        wanted = {part.name for part in listed} if names is None else set(names)
        return tuple(part for part in listed if part.name in wanted)

    def file_of(self, part: Part) -> File:
        """Describes a part as a file of its own. `check_file` and `check_stream` know its name."""
        bundle = bundle_name(self.version, part.architecture)
        name = bundle if part.name == WHOLE else f"{bundle.removesuffix('.tar.gz')}.{part.name}.tgz"
        return File(name, part.size_bytes, part.sha256)

    def verify(self, pinned_root: bytes) -> bytes:
        """Checks the signature against a trusted root, and returns the root to pin from now on: a newer one if the key
        was rotated. `release.verify(release.root)` only shows that the metadata is intact. Raises ReleaseRefused."""
        targets = _metadata(self.targets, "targets", TARGETS)
        if not targets.signatures:
            raise _unsigned(f"{TARGETS} has no signature")
        trusted = _metadata(pinned_root, "root", "the pinned root")
        # TUF 5.3: each root has the next version, and is signed by the previous key and by its own.
        for data in [*(text.encode() for text in _description(targets)["roots"]), self.root]:
            root = _metadata(data, "root", ROOT)
            if root.signed.version == trusted.signed.version + 1 and _signs(trusted, root) and _signs(root, root):
                trusted, pinned_root = root, data
        if _signs(trusted, targets):
            return pinned_root
        if set(targets.signatures) & set(trusted.signed.roles["targets"].keyids):
            raise _altered(f"{TARGETS} does not match its signature")
        raise ReleaseRefused(
            f"release {self.version} is not signed by the pinned key {key_id(pinned_root)}",
            reason="ReleaseForeignKey",
            remedy="sign it with that key, or run the installer on the device with --replace-key; see docs/upgrades.md",
        )

    def may_replace(self, installed: Release) -> bool:
        """Returns whether this release is the installed one, a newer one, or a downgrade that was signed after it."""
        if installed.downgrade and self.serial < installed.serial:  # such as the release that the downgrade withdrew
            return False
        return self.order >= installed.order or (self.downgrade and self.serial > installed.serial)

    def check_order(self, installed: Release | None) -> None:
        """Raises ReleaseRefused unless `may_replace`. None stands for an installation from source."""
        if installed is not None and not self.may_replace(installed):
            raise ReleaseRefused(
                f"release {self.id} is older than the installed release {installed.id}",
                reason="ReleaseOlder",
                remedy="a downgrade must be signed as one; see docs/upgrades.md",
            )

    def check_file(self, path: Path, name: str = "") -> None:
        """Checks a file against the entry `name`, by default its own name. Raises ReleaseRefused or OSError."""
        try:
            with path.open("rb") as file:
                self.check_stream(file, name or path.name)
        except FileNotFoundError:
            raise ReleaseRefused(f"{path} is missing", reason="ReleaseIncomplete", remedy=_FETCH_AGAIN) from None

    def check_stream(self, file: BinaryIO, name: str) -> None:
        """Checks a stream like `check_file`, from its current position. Reads at most 1 MiB more than the signed
        size."""
        entries = (*self.files.values(), *map(self.file_of, self.listed_parts))
        if (entry := next((listed for listed in entries if listed.name == name), None)) is None:
            raise _unsigned(f"{TARGETS} does not list {name!r}")
        digest, size_bytes = hashlib.sha256(), 0
        while size_bytes <= entry.size_bytes and (block := file.read(2**20)):
            digest.update(block)
            size_bytes += len(block)
        if (size_bytes, digest.hexdigest()) != (entry.size_bytes, entry.sha256):
            raise _altered(f"{name} does not have its signed size and SHA-256 digest")


def load(directory: Path) -> Release:
    """Reads the metadata of a release directory, and no other file. Raises ReleaseRefused or OSError."""

    def read(name: str) -> bytes:
        try:
            with (directory / name).open("rb") as file:
                return file.read(METADATA_BYTES_MAX + 1)
        except FileNotFoundError, NotADirectoryError:
            raise _unsigned(f"{directory} has no {name}") from None

    return parse(root=read(ROOT), targets=read(TARGETS))


def parse(*, root: bytes, targets: bytes) -> Release:
    """Parses untrusted metadata, without verifying it. Raises ReleaseRefused."""
    _metadata(root, "root", ROOT)
    listing = _metadata(targets, "targets", TARGETS)
    described = _description(listing)
    if len(listing.signed.targets) > FILES_MAX:
        raise _malformed(f"{TARGETS} lists more than {FILES_MAX} files")
    files = {}
    for name, target in listing.signed.targets.items():
        sha256 = target.hashes.get("sha256", "")
        if not _NAME.fullmatch(name) or name in (ROOT, TARGETS) or not _SHA256.fullmatch(sha256):
            raise _malformed(f"{TARGETS} has an invalid name or digest for {name[:128]!r}")
        if type(target.length) is not int or target.length > FILE_BYTES_MAX:
            raise _malformed(f"the size of {name} is not a number of at most {FILE_BYTES_MAX} bytes")
        files[name] = File(name, target.length, sha256)
    version, serial = described["version"], listing.signed.version
    parts = _parts(described.get("parts", []), version, files)
    return Release(version, serial, described["build"], described["downgrade"], files, root, targets, parts)


def key_id(root: bytes) -> str:
    """Returns the first digits of the id of a root's signing key, for messages. Raises ReleaseRefused."""
    ids = _metadata(root, "root", ROOT).signed.roles["targets"].keyids
    return ",".join(key[:16] for key in ids if isinstance(key, str) and _SHA256.fullmatch(key))


def bundle_name(version: str, architecture: str) -> str:
    return f"cloudless-{version}-linux-{architecture}.tar.gz"


def version_order(version: str) -> tuple[int, ...]:
    """Returns a sort key: `1.2.3a1`, `1.2.3b1` and `1.2.3rc1` precede `1.2.3`. Raises ReleaseRefused for any other
    form."""
    if not (match := _VERSION.fullmatch(version)):
        raise _malformed(f"{version[:64]!r} is not a version such as 1.2.3 or 1.2.3rc1")
    major, minor, patch, stage, number = match.groups()
    return int(major), int(minor), int(patch), ("a", "b", "rc", None).index(stage), int(number or 0)


def architecture_of(machine: str) -> str:
    """Returns a release's name for the output of `uname -m`. An architecture without bundles keeps its name."""
    return {"x86_64": "amd64", "aarch64": "arm64"}.get(machine.lower(), machine.lower())


def this_architecture() -> str:
    """Returns the architecture of the running program: Raspberry Pi OS runs 32-bit programs on a 64-bit kernel."""
    architecture = architecture_of(platform.machine())
    return architecture if sys.maxsize > 2**32 else {"amd64": "386", "arm64": "arm"}.get(architecture, architecture)


def _metadata(data: bytes, role: str, source: str) -> Metadata[Any]:
    """Parses bytes as TUF metadata of a role, without verifying it, or raises ReleaseRefused."""
    from tuf.api.metadata import Metadata
    from tuf.api.serialization import DeserializationError, SerializationError

    if len(data) > METADATA_BYTES_MAX:
        raise _malformed(f"{source} is larger than {METADATA_BYTES_MAX} bytes")
    try:
        metadata: Metadata[Any] = Metadata.from_bytes(data)
        signed = metadata.signed
        if metadata.signed_bytes and signed.type == role and type(signed.version) is int and signed.version < 2**63:
            return metadata
    except DeserializationError, SerializationError:
        pass
    raise _malformed(f"{source} is not TUF {role} metadata")


def _description(targets: Metadata[Any]) -> dict[str, Any]:
    """Returns Cloudless's own validated fields of the targets metadata, or raises ReleaseRefused."""
    match described := targets.signed.unrecognized_fields.get(FIELD):
        case {"version": str(version), "build": str(build), "downgrade": bool(), "roots": list(roots)}:
            version_order(version)
            if _NAME.fullmatch(build) and all(isinstance(root, str) and root.isascii() for root in roots):
                return dict(described)
    raise _malformed(f"{TARGETS} does not describe a release of Cloudless")


def _parts(listed: object, version: str, files: Mapping[str, File]) -> tuple[Part, ...]:
    """Parses and validates the list of bundle parts in the targets metadata."""
    parts: dict[tuple[str, str], Part] = {}
    for text in listed if isinstance(listed, list) else [None]:
        if not isinstance(text, str) or not (match := _PART.fullmatch(text)):
            raise _malformed(f"{TARGETS} has an invalid list of parts")
        part = Part(match[1], match[2], int(match[3]), int(match[4]), match[5])
        bundle = files.get(bundle_name(version, part.architecture))
        if bundle is None or part.offset + part.size_bytes > bundle.size_bytes:
            raise _malformed(f"the part {part.name} lies outside the bundle for {part.architecture}")
        if part.name == WHOLE or parts.setdefault((part.architecture, part.name), part) is not part:
            raise _malformed(f"{TARGETS} cannot list the part {part.name} for {part.architecture} again")
    return tuple(parts.values())


def _signs(root: Metadata[Any], metadata: Metadata[Any]) -> bool:
    """Returns whether the metadata has valid signatures of the keys that the root names for its role."""
    role = metadata.signed.type
    return bool(root.signed.get_verification_result(role, metadata.signed_bytes, metadata.signatures))


def _malformed(cause: str) -> ReleaseRefused:
    return ReleaseRefused(f"the release is malformed: {cause}", reason="ReleaseMalformed", remedy=_FETCH_AGAIN)


def _altered(cause: str) -> ReleaseRefused:
    return ReleaseRefused(f"the release is altered or damaged: {cause}", reason="ReleaseAltered", remedy=_FETCH_AGAIN)


def _unsigned(cause: str) -> ReleaseRefused:
    remedy = "use a directory that `make release` wrote"
    return ReleaseRefused(f"the release is not signed: {cause}", reason="ReleaseUnsigned", remedy=remedy)
