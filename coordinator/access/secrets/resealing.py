"""Builds the entries that move stored versions and sealed keys to the current master key."""

from collections.abc import Iterator
from typing import Final

from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.access.secrets.master_keys import (
    NONCE_BYTES,
    ResealedKey,
    ResealedVersion,
    ResealSecrets,
    keys_of,
    needs_new_data_key,
    stale_versions,
)
from cloudless.coordinator.access.secrets.sealed_keys import stale_keys
from cloudless.coordinator.access.secrets.table import master_key_of
from cloudless.coordinator.core.state import State
from cloudless.core.secret import SecretRecord, kept_versions
from cloudless.errors import Corrupt

ENTRY_VERSIONS_MAX: Final = 250
ENTRY_BYTES_MAX: Final = 512 * 2**10  # of ciphertext; a larger version has an entry to itself


def batches(state: State, envelope: Envelope) -> Iterator[ResealSecrets]:
    """Yields the commands that reseal all stale versions and keys. Raises Unavailable (MasterKeyUnavailable); Corrupt
    (SecretUnreadable) after the entries for all other versions; Corrupt (KeyUnreadable)."""
    keys, number = keys_of(state), master_key_of(state)
    batch: list[ResealedVersion] = []
    size_bytes, unreadable = 0, None
    for version in stale_versions(state):
        metadata, old = version.secret.metadata, version.sealed
        try:
            if needs_new_data_key(keys, old):
                sealed = envelope.seal(version.secret, envelope.open(version), master_key=number)
                data_key, data = sealed.data_key, sealed.data
            else:
                data_key, data = envelope.rewrapped(version, master_key=number), b""
        except Corrupt:
            unreadable = version
            continue
        if batch and (len(batch) >= ENTRY_VERSIONS_MAX or size_bytes + len(data) > ENTRY_BYTES_MAX):
            yield ResealSecrets(number, tuple(batch))
            batch, size_bytes = [], 0
        batch.append(ResealedVersion(metadata.namespace, metadata.name, old.data_key[:NONCE_BYTES], data_key, data))
        size_bytes += len(data)
    if batch:
        yield ResealSecrets(number, tuple(batch))
    if unreadable is not None:
        raise _unreadable_version(unreadable)
    yield from _key_batches(state, envelope, number)


def _key_batches(state: State, envelope: Envelope, number: int) -> Iterator[ResealSecrets]:
    """Yields the commands that reseal stale keys. A key keeps its value, also in a migration: stored data and clients
    depend on it."""
    stale = list(stale_keys(state))
    for start in range(0, len(stale), ENTRY_VERSIONS_MAX):
        batch = []
        for old in stale[start : start + ENTRY_VERSIONS_MAX]:
            new = envelope.seal_key(envelope.open_key(old), name=old.name, namespace=old.namespace, master_key=number)
            batch.append(ResealedKey(old.name, old.ciphertext[:NONCE_BYTES], new.ciphertext))
        yield ResealSecrets(number, keys=tuple(batch))


def check_readable(record: SecretRecord, envelope: Envelope) -> None:
    """Checks that the data keys of all versions of this secret can be decrypted. Raises as `batches` would."""
    for version in kept_versions(record):
        try:
            envelope.data_key(version)
        except Corrupt:
            raise _unreadable_version(version) from None


def _unreadable_version(version: SecretRecord) -> Corrupt:
    secret = version.secret
    return Corrupt(
        f"version {secret.version} of secret {secret.metadata.namespace}/{secret.metadata.name} cannot be decrypted",
        reason="SecretUnreadable",
        remedy="delete the secret and create it again",
    )
