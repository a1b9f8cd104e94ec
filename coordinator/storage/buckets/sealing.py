"""Makes, seals and opens data keys and the secrets of access keys. The log never has one in the clear."""

import base64
import hmac
import secrets
from collections.abc import Callable
from typing import Final

from cloudless.coordinator.access.secrets import sealed_keys
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.access.secrets.table import master_key_of
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import DECIDED_BEFORE
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.storage.buckets.grants import INTERNAL_KEY_PREFIX, Grant, internal_grant
from cloudless.coordinator.storage.buckets.keys import AddBucketKey, secret_name
from cloudless.coordinator.storage.buckets.state import PutBucket, data_key_name
from cloudless.core.spec import Metadata
from cloudless.errors import Conflict, NotFound
from cloudless.resources.bucket.model import Bucket, BucketKey, BucketSpec, is_internal

_ATTEMPTS: Final = 5


def put_bucket(
    state: State, envelope: Envelope, metadata: Metadata, spec: BucketSpec, expected_revision: int | None = None
) -> PutBucket:
    """Builds the command that stores a bucket, with a new data key unless it exists. Raises Unavailable
    (MasterKeyUnavailable)."""
    if (metadata.namespace, metadata.name) in state.table(Bucket):
        return PutBucket(metadata, spec, expected_revision)
    name, number = data_key_name(metadata.name), master_key_of(state)
    sealed = envelope.seal_key(secrets.token_bytes(32), name=name, namespace=metadata.namespace, master_key=number)
    return PutBucket(metadata, spec, expected_revision, sealed)


def new_key_id() -> str:
    """Returns a random access key id. Ids and secrets have the lengths that AWS uses."""
    return "CLK" + base64.b32encode(secrets.token_bytes(15)).decode()[:17]


def add_key(state: State, envelope: Envelope, key: BucketKey) -> AddBucketKey:
    """Builds the command that adds an access key with a new, sealed secret."""
    secret, name = secrets.token_hex(20).encode(), secret_name(key.id)
    sealed = envelope.seal_key(secret, name=name, namespace=key.namespace, master_key=master_key_of(state))
    return AddBucketKey(key, sealed)


def data_key(state: State, envelope: Envelope, namespace: str, name: str) -> bytes:
    """Derives a bucket's data key. Raises NotFound (NoSuchBucket), Unavailable (MasterKeyUnavailable), Corrupt
    (KeyUnreadable)."""
    return hmac.digest(_bucket_secret(state, envelope, namespace, name), b"cloudless data key v1", "sha256")


def _bucket_secret(state: State, envelope: Envelope, namespace: str, name: str) -> bytes:
    """Decrypts a bucket's root secret. No node gets it, so one with the data key cannot compute other keys' secrets."""
    sealed = sealed_keys.find(state, data_key_name(name))
    if sealed is None or sealed.namespace != namespace:
        raise NotFound(
            f"bucket {namespace}/{name} does not exist",
            reason="NoSuchBucket",
            remedy=f"cloudlessctl bucket create {name} -n {namespace}",
        )
    return envelope.open_key(sealed)


def stored_secret(state: State, envelope: Envelope, access_key_id: str) -> str:
    """Decrypts the secret of a stored access key, which must exist."""
    sealed = sealed_keys.find(state, secret_name(access_key_id))
    assert sealed is not None
    return envelope.open_key(sealed).decode()


def derived_secret(state: State, envelope: Envelope, grant: Grant) -> str:
    """Derives the secret of a grant's access key, which costs no log entry. It comes from the bucket's secret, which
    stays the same when the root key changes."""
    message = f"cloudless access key v1/{grant.derived_for}".encode()
    return hmac.digest(_bucket_secret(state, envelope, grant.namespace, grant.bucket), message, "sha256").hex()[:40]


def fingerprint(state: State, envelope: Envelope, bucket: Bucket, password: bytes) -> str:
    """Returns a short digest that tells passwords apart. It is keyed, so whoever sees it cannot test guesses."""
    secret = _bucket_secret(state, envelope, bucket.metadata.namespace, bucket.metadata.name)
    return hmac.digest(secret, b"cloudless password fingerprint v1/" + password, "sha256").hex()[:16]


async def write_sealed(backend: Backend, build: Callable[[State], Command], *, suffix: str = "") -> ApplyResult:
    """Writes for the present call, and builds the command again if the master key changed meanwhile."""
    attempt = 0
    while True:
        try:
            return await backend.write(build(backend.state), suffix=f"{suffix}#{attempt}" if attempt else suffix)
        except Conflict as error:
            attempt += 1
            if error.reason != DECIDED_BEFORE or attempt == _ATTEMPTS:
                raise
            await backend.store.read_barrier()


async def internal_bucket(
    backend: Backend, namespace: str, name: str, node_id: str, *, is_local: bool = False
) -> tuple[str, str, bytes]:
    """Returns the access key's id and secret, and the data key, of a bucket of volume snapshots, which users cannot
    see. Creates the bucket if it does not exist. The caller has checked that the node may use it. A gateway writes the
    chunks of a local one only to its own node, which a replication factor of 1 tells it."""
    assert is_internal(name), name
    envelope, metadata = Envelope.of(backend.keyring), Metadata(name, namespace)
    if (namespace, name) not in backend.state.table(Bucket):
        spec = BucketSpec(replication_factor=1) if is_local else BucketSpec()
        await write_sealed(backend, lambda state: put_bucket(state, envelope, metadata, spec), suffix="/bucket")
    grant = internal_grant(Bucket(metadata), node_id, write=True)
    secret = derived_secret(backend.state, envelope, grant)
    return INTERNAL_KEY_PREFIX + name, secret, data_key(backend.state, envelope, namespace, name)
