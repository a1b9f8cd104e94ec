"""Decides which workloads may have a secret, and restarts those that use it when it changes. It is pure.

A workload's audience is its name. Names are unique in a namespace, so no workload can claim the audience of another.
"""

from collections.abc import Callable, Iterable

from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.workloads.core.generations import announce_rollout, next_generation
from cloudless.coordinator.workloads.core.image_digests import digests_of
from cloudless.coordinator.workloads.core.kept_files import ROTATION_CAUSE
from cloudless.core.containers.references import secret_names
from cloudless.core.replacing import replace
from cloudless.core.secret import Secret
from cloudless.core.spec import WorkloadSpec


def admits(secret: Secret, workload: str) -> bool:
    """Returns whether the workload is among the secret's audiences, or the secret has none."""
    return not secret.audiences or workload in secret.audiences


def pull_secret_names(spec: WorkloadSpec) -> set[str]:
    return {reference.name for reference in spec.image_pull_secrets}


def outsiders(state: State, node_id: str, secret: Secret, named: Callable[[WorkloadSpec], Iterable[str]]) -> list[str]:
    """Returns the sorted workloads with a replica on the node that reference the secret but are not its audiences."""
    if not secret.audiences:
        return []
    return sorted(
        {
            replica.workload
            for replica in state.replicas_on(node_id)
            if replica.namespace == secret.metadata.namespace
            and not admits(secret, replica.workload)
            and secret.metadata.name in named(state.spec_of(replica) or WorkloadSpec())
        }
    )


def restart(t: Transition, secret: Secret) -> None:
    """Starts a rollout of each workload that uses the secret and sets `restartOnSecretChange`. It is part of the entry
    that writes the version, so it happens exactly once, whichever coordinator leads."""
    namespace, name = secret.metadata.namespace, secret.metadata.name
    for workload in sorted(t.state.links.find("Workload", namespace, ("Secret", name))):
        if not (record := t.state.workloads[namespace, workload]).spec.rollout.restart_on_secret_change:
            continue
        # Skip workloads outside the audiences: their new replicas could not start.
        if not record.deleting and name in secret_names(record.spec) and admits(secret, workload):
            cause = f"{ROTATION_CAUSE}{name} has version {secret.version}"
            updated = replace(record, updated_at_ms=t.now_ms)
            t.put_workload(next_generation(t, updated, record.spec, image_digests=digests_of(record), cause=cause))
            announce_rollout(t, record.metadata, record.generation + 1)
