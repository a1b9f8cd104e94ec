"""Creates the buckets that hold volume snapshots. Users neither see nor reach them."""

from __future__ import annotations

from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.storage.buckets import sealing
from cloudless.coordinator.storage.buckets.grants import INTERNAL_KEY_PREFIX, internal_grant
from cloudless.core.spec import Metadata
from cloudless.resources.bucket.model import Bucket, BucketSpec, is_internal


async def internal_bucket(backend: Backend, namespace: str, name: str) -> tuple[str, str, bytes]:
    """Returns the id and secret of the bucket's access key, and its data key. Creates the bucket for the present call
    if it does not exist. The caller has checked that the node has a task for it."""
    assert is_internal(name), name
    envelope, metadata = Envelope.of(backend.keyring), Metadata(name, namespace)
    if (namespace, name) not in backend.state.table(Bucket):
        await sealing.write_sealed(
            backend, lambda state: sealing.put_bucket(state, envelope, metadata, BucketSpec()), suffix="/bucket"
        )
    grant = internal_grant(Bucket(metadata), current().caller.name, write=True)
    secret = sealing.derived_secret(backend.state, envelope, grant)
    return INTERNAL_KEY_PREFIX + name, secret, sealing.data_key(backend.state, envelope, namespace, name)
