"""Stores encrypted entries in a directory, under a key that only this machine can unseal.

The entries are not sealed one by one, because `systemd-creds` takes at most 1 MiB, and a TPM is slow. Each is encrypted
with AES-256-GCM, and bound to its name and to the fabric.
"""

import contextlib
import hashlib
import os
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from cloudless.agent.offline import systemd_creds
from cloudless.agent.state.journal import frame, unframe
from cloudless.errors import Corrupt
from cloudless.host.files import make_private_directory, sync_directory, write_private
from cloudless.host.trees import remove_tree

KEY_FILE: Final = "key"
_VERSION: Final = 1
_NONCE_BYTES: Final = 12


class SealedStore:
    """Holds the encrypted entries. For one thread at a time. Its methods block, and raise OSError. Entries need `open`
    or `create` first."""

    def __init__(self, directory: Path, *, fabric: str) -> None:
        self.kind = ""  # how the key is sealed; empty: there is no usable key
        self.why_no_tpm = ""  # on a machine that has one
        self._directory, self._fabric = directory, fabric
        self._key = b""

    def open(self) -> None:
        """Unseals the key, and seals it again if a TPM has become usable. Raises Corrupt too."""
        kind, _, sealed = self._read(KEY_FILE).partition(b"\n")
        self._key, self.kind = systemd_creds.unseal(sealed), kind.decode()
        if self.kind == systemd_creds.HOST:
            self._seal_with_tpm(self._key)

    def create(self) -> None:
        """Replaces the key, and with it all entries."""
        self.erase()
        make_private_directory(self._directory)
        key = AESGCM.generate_key(256)
        if not self._seal_with_tpm(key):
            self._save_sealed_key(key, systemd_creds.HOST)

    def erase(self) -> None:
        """Forgets the key, deletes its file first, and then deletes the whole directory."""
        self.kind, self._key = "", b""
        if self._directory.exists():
            (self._directory / KEY_FILE).unlink(missing_ok=True)
            sync_directory(self._directory)
            remove_tree(self._directory)

    def get(self, name: str) -> bytes | None:
        """Returns the decrypted entry, or None if it is missing or damaged."""
        with contextlib.suppress(FileNotFoundError, Corrupt, InvalidTag, ValueError):
            data = self._read(_file(name))
            return AESGCM(self._key).decrypt(data[:_NONCE_BYTES], data[_NONCE_BYTES:], self._context(name))
        return None

    def put(self, name: str, value: bytes) -> None:
        """Encrypts and writes an entry. After a failure it is removed, so that an outdated value is not used."""
        nonce = os.urandom(_NONCE_BYTES)
        try:
            self._write(_file(name), nonce + AESGCM(self._key).encrypt(nonce, value, self._context(name)))
        except OSError:
            self.remove(name)
            raise

    def remove(self, name: str) -> None:
        """Deletes the entry's file, if there is one, and syncs the directory."""
        (self._directory / _file(name)).unlink(missing_ok=True)
        sync_directory(self._directory)

    def retain(self, names: Iterable[str]) -> None:
        """Removes all entries except those in `names`. Needs no key."""
        with contextlib.suppress(FileNotFoundError):
            if others := set(os.listdir(self._directory)) - {KEY_FILE, *map(_file, names)}:
                for file in others:
                    (self._directory / file).unlink()
                sync_directory(self._directory)

    def _seal_with_tpm(self, key: bytes) -> bool:
        """Seals the key with the TPM, if there is one. Returns whether the key is now sealed that way."""
        self.why_no_tpm = ""
        try:
            if systemd_creds.has_tpm():
                self._save_sealed_key(key, systemd_creds.TPM)
        except OSError as error:
            self.why_no_tpm = error.strerror or ""
        return self.kind == systemd_creds.TPM

    def _save_sealed_key(self, key: bytes, kind: str) -> None:
        """Seals the key with systemd-creds, writes it to the key file, and makes it the current key."""
        self._write(KEY_FILE, kind.encode() + b"\n" + systemd_creds.seal(key, kind))
        self._key, self.kind = key, kind

    def _context(self, name: str) -> bytes:
        """Returns the associated data that binds an entry to its name and the fabric."""
        return f"{self._fabric} {name}".encode()

    def _read(self, file: str) -> bytes:
        """Returns a file's payload after checking its frame, without decrypting it."""
        return unframe((self._directory / file).read_bytes(), fabric=self._fabric, version=_VERSION)

    def _write(self, file: str, data: bytes) -> None:
        """Writes data in a frame to a private file, without encrypting it."""
        write_private(self._directory / file, frame(data, fabric=self._fabric, version=_VERSION))


def _file(name: str) -> str:
    """Returns the file name of an entry, which is a hash of its name."""
    return hashlib.sha256(name.encode()).hexdigest()[:32]
