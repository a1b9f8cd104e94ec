"""Reads and writes the files that a CA rotation adds to the CA's directory.

    rotation.json       the last `Authority` that this coordinator followed; its signing root's key is always here
    next-root.key       the keys of the new root, from `rotate` until the rotation ends
    next-issuing.key    written last and removed last, so it marks a complete pair

Every function blocks, may be repeated after a crash, and raises OSError.
"""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from cryptography import x509

from cloudless.core.access.authority import Authority, AuthorityRoot
from cloudless.errors import Corrupt, FailedPrecondition
from cloudless.host.files import sync_directory, write_private
from cloudless.identity.certificates import load_certificate, sha256_of
from cloudless.identity.keys import PrivateKey, key_pem, load_key_pem, new_private_key

ROTATION: Final = "rotation.json"
NEXT_ROOT_KEY: Final = "next-root.key"
NEXT_ISSUING_KEY: Final = "next-issuing.key"
_VERSION: Final = 1


def read_rotation(directory: Path) -> Authority:
    """Reads `rotation.json`; without it, returns step 0. Raises Corrupt with reason `CaDamaged`."""
    path = directory / ROTATION
    try:
        document = json.loads(path.read_bytes())
        if document["version"] != _VERSION:
            raise ValueError(f"unknown version {document['version']}")
        roots = tuple(AuthorityRoot(**root) for root in document["roots"])
        authority = Authority(roots, document["phase"], document["signing"], document["other"], document["step"])
        authority.root(authority.signing)
    except FileNotFoundError:
        return Authority()
    except (ValueError, TypeError, KeyError, StopIteration) as error:
        raise Corrupt(
            f"{path} cannot be read: {error}", reason="CaDamaged", remedy="copy it from another coordinator"
        ) from None
    return authority


def as_stored(authority: Authority) -> Authority:
    """Returns the part of the replicated state that `rotation.json` holds."""
    return Authority(authority.roots, authority.phase, authority.signing, authority.other, authority.step)


def write_rotation(directory: Path, authority: Authority) -> None:
    fields = {name: getattr(authority, name) for name in ("phase", "signing", "other", "step")}
    document = {"version": _VERSION, **fields, "roots": [dataclasses.asdict(root) for root in authority.roots]}
    write_private(directory / ROTATION, (json.dumps(document, indent=2) + "\n").encode())


def read_key(path: Path) -> PrivateKey | None:
    """Reads a private key; None if there is no such file. Raises FailedPrecondition (`RootKeyUnreadable`), Corrupt."""
    try:
        return load_key_pem(path.read_bytes(), source=str(path))
    except FileNotFoundError:
        return None
    except OSError as error:
        raise FailedPrecondition(
            f"cannot read {path}: {error.strerror}",
            reason="RootKeyUnreadable",
            remedy="make the coordinator's user the owner of the file",
        ) from None


def is_key_of(key: PrivateKey | None, certificate_pem: str) -> bool:
    return key is not None and x509.load_pem_x509_certificate(certificate_pem.encode()).public_key() == key.public_key()


def holds(directory: Path, root: AuthorityRoot) -> bool:
    """Returns whether the directory has the issuing key of this root."""
    return any(is_key_of(read_key(directory / name), root.issuing_pem) for name in ("issuing.key", NEXT_ISSUING_KEY))


def next_keys(directory: Path) -> tuple[PrivateKey, PrivateKey]:
    """Returns the root key and the issuing key for a new rotation, and creates them if necessary. An earlier attempt's
    keys are reused, because its log entry may still be committed."""
    root, issuing = read_key(directory / NEXT_ROOT_KEY), read_key(directory / NEXT_ISSUING_KEY)
    if root is None or issuing is None:
        root, issuing = new_private_key(), new_private_key()
        _write_next(directory, root, issuing)
    return root, issuing


def store_fetched(directory: Path, root: AuthorityRoot, files: Mapping[str, bytes]) -> bool:
    """Keeps the keys of `root` if they are among another coordinator's files. Returns whether they were."""
    keys = [load_key_pem(data) for name, data in files.items() if name.startswith("ca/") and name.endswith(".key")]
    issuing = next((key for key in keys if is_key_of(key, root.issuing_pem)), None)
    if issuing is not None:
        _write_next(directory, next((key for key in keys if is_key_of(key, root.root_pem)), None), issuing)
    return issuing is not None


def _write_next(directory: Path, root: PrivateKey | None, issuing: PrivateKey) -> None:
    """Replaces the files of the next root key and the next issuing key."""
    _remove_next(directory)
    if root is not None:
        write_private(directory / NEXT_ROOT_KEY, key_pem(root))
    write_private(directory / NEXT_ISSUING_KEY, key_pem(issuing))


def _remove_next(directory: Path) -> None:
    """Deletes the files of the next root and issuing keys, and syncs the directory."""
    for name in (NEXT_ROOT_KEY, NEXT_ISSUING_KEY):
        (directory / name).unlink(missing_ok=True)
    sync_directory(directory)


def promote(directory: Path, authority: Authority) -> None:
    """Once the old root is retired, overwrites its files with the new root's files."""
    issuing = read_key(directory / NEXT_ISSUING_KEY)
    if issuing is None or not authority.step:
        return
    signing = authority.root(authority.signing)
    if not is_key_of(issuing, signing.issuing_pem):
        return
    if sha256_of(load_certificate(directory / "root.pem")) == authority.other:
        return
    root = read_key(directory / NEXT_ROOT_KEY)
    if root is not None:
        write_private(directory / "root.key", key_pem(root))
    elif not is_key_of(read_key(directory / "root.key"), signing.root_pem):
        (directory / "root.key").unlink(missing_ok=True)
    write_private(directory / "issuing.key", key_pem(issuing))
    write_private(directory / "issuing.pem", signing.issuing_pem.encode())
    write_private(directory / "root.pem", signing.root_pem.encode())
    _remove_next(directory)


def discard_unused(directory: Path, authority: Authority) -> None:
    """Removes the keys of a rotation that was aborted, or that lost to a concurrent rotation."""
    issuing = read_key(directory / NEXT_ISSUING_KEY)
    if not any(authority.accepts(root.sha256) and is_key_of(issuing, root.issuing_pem) for root in authority.roots):
        _remove_next(directory)
