"""Finds the values that a commit would empty. The `.env` of a project is rarely in its repository."""

from collections.abc import Iterator

from cloudless.coordinator.apps.core.members import workloads_of
from cloudless.coordinator.core.state import State
from cloudless.core.model import WorkloadRecord
from cloudless.core.secret import SecretRecord
from cloudless.core.spec import Metadata, all_containers


def emptied(before: State, after: State, app: Metadata) -> Iterator[str]:
    """Yields each variable of the app's containers that has a value before, and an empty one after."""
    for new in workloads_of(after, app):
        if (old := before.workloads.get((app.namespace, new.metadata.name))) is not None:
            had = _has_values(before, old)
            names = {key[1] for key, has in _has_values(after, new).items() if had.get(key) and not has}
            yield from (f"{name} of workload/{new.metadata.name}" for name in sorted(names))


def _has_values(state: State, record: WorkloadRecord) -> dict[tuple[str, str], bool]:
    """Returns whether each variable has a value, by container and name. A secret's sizes are known without its key."""

    def sizes(name: str) -> dict[str, int]:
        """Returns the size of each value of a secret, by key."""
        stored = state.table(SecretRecord).get((record.metadata.namespace, name))
        return {entry.key: entry.size_bytes for entry in stored.secret.entries} if stored else {}

    found: dict[tuple[str, str], bool] = {}
    for container in all_containers(record.spec):
        for source in container.env_from:
            entries = sizes(source.secret_ref.name) if source.secret_ref else {}
            found |= {(container.name, source.prefix + key): bool(size) for key, size in entries.items()}
        for variable in container.env:
            secret = variable.value_from and variable.value_from.secret_key_ref
            value = sizes(secret.name).get(secret.key) if secret else variable.value or variable.value_from
            found[container.name, variable.name] = bool(value)
    return found
