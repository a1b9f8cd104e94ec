"""Lets a node read a repository in the fabric's store without a task, while a user browses one of its snapshots."""

from collections.abc import Iterator
from typing import Final

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.volumes.core.snapshots import REPOSITORIES
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.resources.volumesnapshot.model import VolumeRepository

LEASE_MS: Final = 600_000


@quick_frozen
class LeaseVolumeRepository(Command):
    namespace: str = ""
    name: str = ""
    node_id: str = ""  # empty: ends a lease that has expired


def lease_repository(t: Transition, command: LeaseVolumeRepository) -> ApplyResult:
    """Gives a repository's read lease to a node, or clears the lease once it has expired."""
    repository = t.state.table(VolumeRepository).get((command.namespace, command.name))
    if repository is None or (not command.node_id and 0 <= t.now_ms - repository.leased_at_ms < LEASE_MS):
        return t.accepted("unchanged")
    t.put(REPOSITORIES, replace(repository, reader=command.node_id, leased_at_ms=t.now_ms if command.node_id else 0))
    return t.accepted("updated")


def plan_lease(repository: VolumeRepository, deadlines: Deadlines) -> Iterator[Command]:
    """Yields the command that ends the repository's read lease once it has expired."""
    if repository.reader and deadlines.passed(deadlines.since(repository.leased_at_ms) + LEASE_MS):
        yield LeaseVolumeRepository(*REPOSITORIES.key(repository))
