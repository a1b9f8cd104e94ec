"""Buckets and access keys for tests, as commands or directly in a state."""

from __future__ import annotations

import hashlib
from typing import Final

from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.storage.buckets import keys
from cloudless.coordinator.storage.buckets.grants import GATEWAY_LABEL
from cloudless.coordinator.storage.buckets.state import PutBucket, data_key_name
from cloudless.core.access.master_key import SealedKey
from cloudless.core.model import Node, Role, RoleBinding, User
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.resources.bucket.model import BucketKey, BucketSpec

KEY_ID: Final = "CLKTEST"
OWNER: Final = User("admin", (RoleBinding(Role.ADMIN, "*"),))


def sealed(name: str, namespace: str, envelope: Envelope | None = None) -> SealedKey:
    """Without an envelope it is the same in every run, and cannot be opened."""
    if envelope is None:
        return SealedKey(name, namespace, b"sealed " + name.encode())
    value = hashlib.sha256(name.encode()).hexdigest()[:32].encode()
    return envelope.seal_key(value, name=name, namespace=namespace, master_key=0)


def put_bucket(
    name: str, spec: BucketSpec | None = None, *, namespace: str = "default", envelope: Envelope | None = None
) -> PutBucket:
    data_key = sealed(data_key_name(name), namespace, envelope)
    return PutBucket(Metadata(name, namespace), spec or BucketSpec(), None, data_key)


def add_key(
    key_id: str = KEY_ID,
    *,
    bucket: str = "",
    namespace: str = "default",
    read_only: bool = False,
    owner: str = f"user/{OWNER.name}",
    token_id: str = "",
    envelope: Envelope | None = None,
) -> keys.AddBucketKey:
    """The owner must be an operator of the namespace."""
    key = BucketKey(key_id, namespace, bucket, read_only, key_id.lower(), owner, token_id)
    return keys.AddBucketKey(key, sealed(keys.secret_name(key_id), namespace, envelope))


def with_gateway_and_key(state: State, node_id: str) -> State:
    """Adds the node as a gateway, `OWNER`, and the key `KEY_ID` for all buckets of the namespace `default`."""
    node = state.nodes.get(node_id) or Node(node_id)
    state = state.with_node(replace(node, labels={**node.labels, GATEWAY_LABEL: "true"})).with_user(OWNER)
    t = Transition(state, index=1, now_ms=0, actor="test", request_id="")
    keys.add_bucket_key(t, add_key())
    return t.state
