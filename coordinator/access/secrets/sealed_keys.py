"""Stores the keys of other subsystems under the master key, so that its rotations include them. Pure."""

from collections.abc import Iterator
from typing import Final

from cloudless.coordinator.access.secrets.table import master_key_of, sealed_before
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.access.master_key import SealedKey
from cloudless.core.spec import Metadata

TABLE: Final[Table[SealedKey]] = Table(
    kind="sealedkey",
    record=SealedKey,
    field="sealed_keys",
    since=10,
    metadata=lambda key: Metadata(key.name, ""),
)


def find(state: State, name: str) -> SealedKey | None:
    return state.table(SealedKey).get(("", name))


def add(t: Transition, key: SealedKey | None, *, name: str, namespace: str) -> None:
    """Stores a key. Raises Conflict (DecidedBefore) unless it was sealed for this name and namespace, with the current
    master key."""
    if key is None or (key.name, key.namespace, key.master_key) != (name, namespace, master_key_of(t.state)):
        raise sealed_before(f"{name} or the master key")
    store(t, key)


def store(t: Transition, key: SealedKey) -> None:
    """Stores a key without a revision or a watch event, because the API does not show sealed keys."""
    t.rewrite(TABLE, t.state.table(SealedKey).set(TABLE.key(key), key))


def remove(t: Transition, name: str) -> None:
    t.rewrite(TABLE, t.state.table(SealedKey).delete(("", name)))


def stale_keys(state: State) -> Iterator[SealedKey]:
    """Returns the sealed keys that are not under the current master key."""
    current = master_key_of(state)
    return (key for key in state.table(SealedKey).values() if key.master_key != current)
