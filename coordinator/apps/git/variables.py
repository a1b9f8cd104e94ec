"""Finds the values that a commit would empty. The `.env` of a project is rarely in its repository."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.apps.core.members import workloads_of
from cloudless.coordinator.core.state import State
from cloudless.core.model import WorkloadRecord
from cloudless.core.secret import SecretRecord
from cloudless.core.spec import Metadata, all_containers


def emptied(before: State, after: State, app: Metadata) -> Iterator[str]:
    """Each variable of a container that has a value before, and an empty one after."""
    for new in workloads_of(after, app):
        if (old := before.workloads.get((app.namespace, new.metadata.name))) is not None:
            had = _has_values(before, old)
            names = {key[1] for key, has in _has_values(after, new).items() if had.get(key) and not has}
            yield from (f"{name} of workload/{new.metadata.name}" for name in sorted(names))


def _has_values(state: State, record: WorkloadRecord) -> dict[tuple[str, str], bool]:
    """By container and variable. The size of a secret's value is known without its key."""

    def sizes(name: str) -> dict[str, int]:
        stored = state.table(SecretRecord).get((record.metadata.namespace, name))
        return {each.key: each.size_bytes for each in stored.secret.entries} if stored else {}

    found: dict[tuple[str, str], bool] = {}
    for container in all_containers(record.spec):
        for source in container.env_from:
            entries = sizes(source.secret_ref.name) if source.secret_ref else {}
            found |= {(container.name, source.prefix + key): bool(size) for key, size in entries.items()}
        for each in container.env:
            secret = each.value_from and each.value_from.secret_key_ref
            value = sizes(secret.name).get(secret.key) if secret else each.value or each.value_from
            found[container.name, each.name] = bool(value)
    return found
