"""Signs releases with an Ed25519 key, which stays on the machine that builds them.

The key file holds the private key and every root that it or an earlier key signed, so one file is a whole backup.
"""

import hashlib
import json
import os
import secrets
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

from cryptography.hazmat.primitives.serialization import load_pem_private_key
from securesystemslib.signer import CryptoSigner
from tuf.api.metadata import (
    TOP_LEVEL_ROLE_NAMES,
    Metadata,
    MetaFile,
    Root,
    Snapshot,
    TargetFile,
    Targets,
    Timestamp,
)

from cloudless import contexts
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound
from cloudless.host.files import make_private_directory, write_atomic, write_private
from cloudless.release import metadata
from cloudless.release.metadata import ROOT, TARGETS, Release

CHECKSUMS: Final = "SHA256SUMS"
_NEVER: Final = datetime(9999, 1, 1, tzinfo=UTC)  # TUF requires an expiry; `metadata` explains why there is none


@dataclass(frozen=True, slots=True)
class Key:
    path: Path
    signer: CryptoSigner = field(repr=False)
    roots: tuple[bytes, ...] = field(repr=False)  # from version 1 on

    @property
    def root(self) -> bytes:
        """Returns the `root.json` that devices pin."""
        return self.roots[-1]


def key_path(environment: Mapping[str, str] = os.environ) -> Path:
    """Returns `$CLOUDLESS_RELEASE_KEY`, else `release-key.json` in the user's configuration directory.
    `CLOUDLESS_CONFIG` does not move it: that file may lie in a project, and a second key would not upgrade the first
    one's devices."""
    if named := environment.get("CLOUDLESS_RELEASE_KEY", ""):
        return Path(named).expanduser()
    return contexts.default_path({**environment, "CLOUDLESS_CONFIG": ""}).with_name("release-key.json")


def load_key(path: Path) -> Key:
    """Reads the key file. Raises NotFound, InvalidArgument for a damaged file, or OSError."""
    remedy = "restore it from a backup, or set CLOUDLESS_RELEASE_KEY to its path; see docs/upgrades.md"
    try:
        stored = json.loads(path.read_bytes())
        signer = CryptoSigner(load_pem_private_key(stored["private_key"].encode(), None))
        key = Key(path, signer, tuple(text.encode() for text in stored["roots"]))
        if metadata.key_id(key.root) == signer.public_key.keyid[:16]:
            return key
    except FileNotFoundError:
        raise NotFound(f"there is no release key at {path}", reason="NoReleaseKey", remedy=remedy) from None
    except ValueError, LookupError, TypeError, AttributeError, metadata.ReleaseRefused:
        pass
    raise InvalidArgument(f"{path} is not a release key", reason="BadReleaseKey", remedy=remedy)


def ensure_key(path: Path) -> Key:
    """Loads the key, after generating it if the file does not exist. Raises as `load_key`."""
    if not path.exists():
        make_private_directory(path.parent)
        candidate = path.with_name(f".{path.name}.{secrets.token_hex(8)}")
        _write_key(candidate, None)
        try:
            os.link(candidate, path)  # unlike a rename, it cannot replace a key that another build has just made
        except FileExistsError:
            pass
        finally:
            candidate.unlink()
    return load_key(path)


def rotate_key(path: Path) -> Key:
    """Replaces the key by a new one. A device trusts only the new key once it has installed a release signed by it.
    Raises as `load_key`."""
    _write_key(path.resolve(), load_key(path))
    return load_key(path)


def sign(
    directory: Path,
    key: Key,
    *,
    version: str,
    build: str,
    parts: Iterable[metadata.Part] = (),
    downgrade: bool = False,
    serial: int = 0,
) -> Release:
    """Signs the files in a directory, and writes the metadata and `SHA256SUMS` beside them. The serial defaults to
    the key's next one. Raises ReleaseRefused for an invalid version or file name, or OSError."""
    names = sorted(path.name for path in directory.iterdir() if not _is_written_by_signing(path.name))
    serial = serial or _next_serial(key)
    # The earlier roots travel in here, so that two files are all the metadata that a device needs.
    earlier = [root.decode() for root in key.roots[1:-1]]
    described = {"version": version, "build": build, "downgrade": downgrade, "roots": earlier}
    if listed_parts := [str(part) for part in parts]:
        described["parts"] = listed_parts
    listed = {name: TargetFile.from_file(name, str(directory / name), ["sha256"]) for name in names}
    targets = Targets(serial, expires=_NEVER, targets=listed, unrecognized_fields={metadata.FIELD: described})
    release = metadata.parse(root=key.root, targets=_signed(targets, key.signer))
    # Only other TUF clients read these.
    snapshot = Snapshot(serial, expires=_NEVER, meta={TARGETS: MetaFile(serial)})
    timestamp = Timestamp(serial, expires=_NEVER, snapshot_meta=MetaFile(serial))
    written = {f"{number}.{ROOT}": root for number, root in enumerate(key.roots, 1)}
    written |= {"snapshot.json": _signed(snapshot, key.signer), "timestamp.json": _signed(timestamp, key.signer)}
    written |= {ROOT: release.root, TARGETS: release.targets}
    sums = {name: file.sha256 for name, file in release.files.items()}
    sums |= {name: hashlib.sha256(written[name]).hexdigest() for name in (ROOT, TARGETS)}
    written[CHECKSUMS] = "".join(f"{digest}  {name}\n" for name, digest in sorted(sums.items())).encode()
    for name, data in written.items():
        write_atomic(directory / name, data, mode=0o644, durable=True)
    return release


def sign_downgrade(directory: Path, key: Key) -> Release:
    """Signs a release of this key again, so that it may replace every release signed until now. Raises ReleaseRefused
    if it was altered, FailedPrecondition if another key signed it, or OSError."""
    release = metadata.load(directory)
    if release.root not in key.roots:
        raise FailedPrecondition(
            f"release {release.version} was signed by the key {metadata.key_id(release.root)}, not by {key.path}",
            reason="ReleaseForeignKey",
            remedy="only the holder of that key can sign a downgrade; the installer can downgrade one device",
        )
    release.verify(release.root)
    for name in {*release.files, *(path.name for path in directory.iterdir())}:
        if not _is_written_by_signing(name):
            release.check_file(directory / name)
    return sign(
        directory, key, version=release.version, build=release.build, parts=release.listed_parts, downgrade=True
    )


def _is_written_by_signing(name: str) -> bool:
    return name in (TARGETS, CHECKSUMS, "snapshot.json", "timestamp.json") or name.endswith(ROOT)


def _next_serial(key: Key) -> int:
    """Records and returns the key's next serial: the time in seconds, so that a key restored elsewhere continues the
    order, or higher if the clock went back."""
    record = key.path.with_suffix(".serial")
    try:
        last = int(record.read_text())
    except FileNotFoundError, ValueError:
        last = 0
    serial = max(last + 1, int(time.time()))
    write_private(record, b"%d\n" % serial)
    return serial


def _write_key(path: Path, previous: Key | None) -> None:
    """Generates a key, and writes it with a new root that the previous key, if any, signs too."""
    signer = CryptoSigner.generate_ed25519()
    roots = previous.roots if previous else ()
    root = Root(len(roots) + 1, expires=_NEVER, consistent_snapshot=False)
    for role in sorted(TOP_LEVEL_ROLE_NAMES):
        root.add_key(signer.public_key, role)
    roots += (_signed(root, signer, *([previous.signer] if previous else [])),)
    stored = {"private_key": signer.private_bytes.decode(), "roots": [data.decode() for data in roots]}
    write_private(path, json.dumps(stored).encode() + b"\n")


def _signed(payload: Any, *signers: CryptoSigner) -> bytes:
    """Returns the payload as serialized TUF metadata, signed by each signer."""
    envelope = Metadata(payload)
    for signer in signers:
        envelope.sign(signer, append=True)
    return envelope.to_bytes()
