"""Stores S3 access keys. A revoked key is deleted, and each new one deletes those that no longer work. Pure."""

from typing import Final

from cloudless.coordinator.access.api_tokens import state as api_tokens
from cloudless.coordinator.access.core import rbac
from cloudless.coordinator.access.secrets import sealed_keys
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.access.master_key import SealedKey
from cloudless.core.model import Role
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.errors import AlreadyExists, NotFound, PermissionDenied, ResourceExhausted
from cloudless.resources.bucket.model import Bucket, BucketKey

KEYS_MAX: Final = 20_000
KEYS_PER_NAMESPACE_MAX: Final = 5_000  # they are listed in one response
TABLE: Final[Table[BucketKey]] = Table(
    kind="bucketkey", record=BucketKey, field="bucket_keys", since=10, metadata=lambda key: Metadata(key.id, "")
)


@quick_frozen
class AddBucketKey(Command):
    """Adds an access key, unless the owner has a key of this name and scope."""

    key: BucketKey = BucketKey()
    secret: SealedKey | None = None


@quick_frozen
class RemoveBucketKey(Command):
    namespace: str = ""
    id: str = ""


def secret_name(key_id: str) -> str:
    return f"accesskey/{key_id}"


def find(state: State, key_id: str) -> BucketKey | None:
    return state.table(BucketKey).get(("", key_id))


def find_like(state: State, wanted: BucketKey) -> BucketKey | None:
    """Returns the key with the same owner, credential, scope and name, or None."""
    identity = _identity(wanted)
    return next((key for key in state.table(BucketKey).values() if _identity(key) == identity), None)


def _identity(key: BucketKey) -> tuple[object, ...]:
    """Returns the fields that make two access keys equivalent: owner, token, scope and name."""
    return key.owner, key.token_id, key.namespace, key.bucket, key.read_only, key.name


def works(state: State, key: BucketKey, now_ms: int) -> bool:
    """Returns whether the key is still valid: its owner could get it now, with the same credential."""
    if key.token_id:
        token = api_tokens.find(state, key.token_id)
        if token is None or not api_tokens.is_usable(state, token, now_ms):
            return False
        bindings = api_tokens.granted(token, api_tokens.owner_bindings(state, token) or ())
    else:
        user = state.users.get(key.owner.removeprefix("user/"))
        bindings = () if user is None or user.revoked else user.bindings
    return rbac.grants(bindings, Role.OPERATOR, key.namespace)


def add_bucket_key(t: Transition, command: AddBucketKey) -> ApplyResult:
    """Stores the key and its sealed secret unless a like one exists, and deletes dead keys first."""
    key = command.key
    if key.bucket and (key.namespace, key.bucket) not in t.state.table(Bucket):
        raise bucket_not_found(key.namespace, key.bucket)
    if not works(t.state, key, t.now_ms):
        raise PermissionDenied(f"{key.owner} is not an operator of namespace {key.namespace}", reason="RoleNotHeld")
    if (existing := find_like(t.state, key)) is not None:
        return t.accepted("unchanged", revision=existing.revision)
    if find(t.state, key.id) is not None:
        raise AlreadyExists(f"access key {key.id} exists", reason="AccessKeyExists")
    for dead in sorted(other.id for other in t.state.table(BucketKey).values() if not works(t.state, other, t.now_ms)):
        remove(t, dead)
    keys = t.state.table(BucketKey)
    if len(keys) >= KEYS_MAX:
        raise _too_many(f"the fabric has {KEYS_MAX}")
    if sum(other.namespace == key.namespace for other in keys.values()) >= KEYS_PER_NAMESPACE_MAX:
        raise _too_many(f"namespace {key.namespace} has {KEYS_PER_NAMESPACE_MAX}")
    token = api_tokens.find(t.state, key.token_id)
    sealed_keys.add(t, command.secret, name=secret_name(key.id), namespace=key.namespace)
    t.put(TABLE, replace(key, created_at_ms=t.now_ms, expires_at_ms=0 if token is None else token.expires_at_ms))
    _emit_event(t, "created", key)
    return t.accepted("created")


def remove_bucket_key(t: Transition, command: RemoveBucketKey) -> ApplyResult:
    key = find(t.state, command.id)
    if key is None or key.namespace != command.namespace:
        raise key_not_found(command.namespace)
    remove(t, key.id)
    _emit_event(t, "revoked", key)
    return t.accepted("deleted")


def remove(t: Transition, key_id: str) -> None:
    """Deletes the access key and its sealed secret, without an event."""
    t.remove(TABLE, ("", key_id))
    sealed_keys.remove(t, secret_name(key_id))


def bucket_not_found(namespace: str, name: str) -> NotFound:
    return NotFound(
        f"bucket {namespace}/{name} does not exist",
        reason="BucketNotFound",
        remedy="`cloudlessctl get buckets -A` lists them",
    )


def key_not_found(namespace: str) -> NotFound:
    """Returns the error for an unknown key. It does not quote the id: the secret may have been given in its place."""
    return NotFound(
        f"namespace {namespace} has no access key with this id",
        reason="AccessKeyNotFound",
        remedy="`cloudlessctl bucket keys` lists them",
    )


def _emit_event(t: Transition, word: str, key: BucketKey) -> None:
    scope = (f"bucket {key.bucket}" if key.bucket else "all buckets") + (", read-only" if key.read_only else "")
    resource = f"accesskey/{key.namespace}/{key.id}"
    t.emit(f"security.access_key_{word}", resource, f"of {key.owner}: {scope}", namespace=key.namespace)


def _too_many(who_has: str) -> ResourceExhausted:
    return ResourceExhausted(
        f"{who_has} access keys, which is the limit",
        reason="TooManyAccessKeys",
        remedy="revoke unused ones: `cloudlessctl bucket keys`",
    )


COMMANDS: Final = (
    CommandType(AddBucketKey, add_bucket_key, since=16),
    CommandType(RemoveBucketKey, remove_bucket_key, since=16),
)
