"""Defines the commands of repair and collection. They keep two rules (ADR 0047):

- A row of `COPIES` is added only under a ticket that is not below the horizon.
- A row is removed only if it was not put again since the query on which its removal was decided.
"""

from collections.abc import Iterable
from typing import Annotated, Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.disk_table import DeleteRowUnlessNewer, PutRow
from cloudless.coordinator.core.maintenance import MAINTENANCE, ScrubResult, maintenance_of
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.storage.core.object_store import horizon_of, restored_since, set_horizon
from cloudless.coordinator.storage.core.storage_nodes import storage_node
from cloudless.coordinator.storage.objects.tables import COPIES
from cloudless.coordinator.storage.repair.records import (
    BATCHES,
    HEALTH,
    ChunkCopy,
    RepairBatch,
    RepairTask,
    StorageHealth,
    batch_of,
    health_of,
)
from cloudless.coordinator.volumes.core.snapshots import unseal_repositories
from cloudless.core.model import Severity
from cloudless.core.quick import quick_frozen, replace
from cloudless.core.since import Since
from cloudless.core.spec import Metadata
from cloudless.errors import Conflict, FailedPrecondition, InvalidArgument


@quick_frozen
class AssignRepair(Command):
    node_id: str = ""
    tasks: tuple[RepairTask, ...] = ()


@quick_frozen
class FinishRepair(Command):
    node_id: str = ""
    batch: int = 0
    names: tuple[bytes, ...] = ()


@quick_frozen
class DropCopies(Command):
    seen: int = 0
    copies: tuple[ChunkCopy, ...] = ()


@quick_frozen
class CorrectCopies(Command):
    seen: int = 0
    lost: tuple[ChunkCopy, ...] = ()
    found: tuple[ChunkCopy, ...] = ()
    garbage: bool = False


@quick_frozen
class BeginSweep(Command):
    mark: int = 0


@quick_frozen
class RequestMaintenance(Command):
    scrub: bool = False
    sweep: bool = False
    resume: bool = False
    delete_newer_snapshots: Annotated[bool, Since(17)] = False  # with `resume`


@quick_frozen
class RecordScrub(Command):
    result: ScrubResult = ScrubResult()


@quick_frozen
class RecordStorageHealth(Command):
    health: StorageHealth = StorageHealth()


def assign_repair(t: Transition, command: AssignRepair) -> ApplyResult:
    """Stores the node's batch of repair tasks, or deletes its batch if there are none."""
    if command.tasks:
        t.put(BATCHES, RepairBatch(Metadata(command.node_id, ""), issued_at_ms=t.now_ms, tasks=command.tasks))
        return t.accepted("created")
    if batch_of(t.state, command.node_id) is None:
        return t.accepted("unchanged")
    t.remove(BATCHES, ("", command.node_id))
    return t.accepted("deleted")


def finish_repair(t: Transition, command: FinishRepair) -> ApplyResult:
    """Removes the node's repair batch, and records the copies that it stored."""
    batch = batch_of(t.state, command.node_id)
    if batch is None or batch.revision != command.batch:
        return t.accepted("unchanged")
    if len(command.names) != len(batch.tasks):
        raise InvalidArgument(f"the batch has {len(batch.tasks)} tasks", reason="WrongTaskCount")
    t.remove(BATCHES, ("", command.node_id))
    stored = (
        replace(task.copy, node_id=command.node_id, name=task.copy.chunk if task.copy.position < 0 else name)
        for task, name in zip(batch.tasks, command.names, strict=True)
        if name
    )
    # The report may have been delayed for any time, so the copies count as verified when they were asked for.
    _add(t, stored, ticket=batch.revision, verified_ms=batch.issued_at_ms)
    return t.accepted("deleted")


def drop_copies(t: Transition, command: DropCopies) -> ApplyResult:
    """Removes the copies' rows and notes garbage, unless other copies were dropped since the decision."""
    if maintenance_of(t.state).dropped > command.seen:
        # Two decisions on the same rows could each drop the copies that the other one keeps.
        raise Conflict("other copies were removed since these were chosen", reason="CopiesChanged")
    _remove(t, command.copies, command.seen)
    t.put(MAINTENANCE, replace(maintenance_of(t.state), dropped=t.index, garbage=True))
    return t.accepted("updated")


def correct_copies(t: Transition, command: CorrectCopies) -> ApplyResult:
    """Removes the rows of lost copies, adds those of found ones, and records the correction."""
    _remove(t, command.lost, command.seen)
    _add(t, command.found, ticket=command.seen, verified_ms=0)
    before = maintenance_of(t.state)
    dropped = t.index if command.lost else before.dropped
    t.put(MAINTENANCE, replace(before, dropped=dropped, corrected=t.index, garbage=before.garbage or command.garbage))
    return t.accepted("updated")


def begin_sweep(t: Transition, command: BeginSweep) -> ApplyResult:
    """Raises the collection horizon to the previous mark, and sets a new mark at this entry."""
    before = maintenance_of(t.state)
    _refuse_if_suspended(t)
    if before.mark != command.mark:
        raise Conflict("another sweep has begun", reason="SweepBegun")
    # The horizon always rises, because that renews the gateways' tickets: later uploads have at least the new mark.
    set_horizon(t, max(before.mark, horizon_of(t.state) + 1))
    t.put(MAINTENANCE, replace(before, mark=t.index, marked_at_ms=t.now_ms, garbage=False, sweep=t.index))
    return t.accepted("updated")


def request_maintenance(t: Transition, command: RequestMaintenance) -> ApplyResult:
    """Resumes garbage collection after a restore, or requests a sweep or a scrub."""
    record = maintenance_of(t.state)
    if command.resume:
        unsealed = unseal_repositories(t) if command.delete_newer_snapshots else 0
        if unsealed:
            text = f"the volume snapshots that a restore has forgotten are deleted from {unsealed} repositories"
            t.emit("storage.snapshots_given_up", "storage", text, severity=Severity.WARNING)
        if not record.suspended(t.index):
            return t.accepted("updated" if unsealed else "unchanged")
        record = replace(record, resumed=t.index, sweep=t.index)
        t.emit("storage.collection_resumed", "storage", "garbage collection was resumed after a restore")
    elif command.sweep:
        _refuse_if_suspended(t)
        record = replace(record, sweep=t.index)
    t.put(MAINTENANCE, replace(record, scrub=t.index) if command.scrub else record)
    return t.accepted("updated")


def record_scrub(t: Transition, command: RecordScrub) -> ApplyResult:
    """Replaces the node's scrub result, drops those of removed nodes, and warns of damaged chunks."""
    result, before = replace(command.result, finished_at_ms=t.now_ms), maintenance_of(t.state)
    others = [scrub for scrub in before.scrubs if scrub.node_id != result.node_id and scrub.node_id in t.state.nodes]
    t.put(MAINTENANCE, replace(before, scrubs=tuple(sorted([*others, result], key=lambda scrub: scrub.node_id))))
    if result.damaged:
        text = f"a scrub found {result.damaged} of {result.chunks} chunks damaged"
        t.emit("storage.damage_found", f"node/{result.node_id}", text, severity=Severity.WARNING)
    return t.accepted("updated")


def record_storage_health(t: Transition, command: RecordStorageHealth) -> ApplyResult:
    """Stores the survey's result, and emits an error for each bucket that has lost more chunks."""
    known = {bucket.uid: bucket.lost for bucket in health_of(t.state).buckets}
    for bucket in command.health.buckets:
        if bucket.lost > known.get(bucket.uid, 0):
            resource, text = f"bucket/{bucket.namespace}/{bucket.name}", f"no node has {bucket.lost} of its chunks"
            t.emit("storage.data_lost", resource, text, namespace=bucket.namespace, severity=Severity.ERROR)
    t.put(HEALTH, replace(command.health, metadata=StorageHealth().metadata, surveyed_at_ms=t.now_ms))
    return t.accepted("updated")


def _add(t: Transition, copies: Iterable[ChunkCopy], *, ticket: int, verified_ms: int) -> None:
    """Adds rows for copies, except those that a sweep may have discarded, or that were on a disk which has been
    replaced."""
    if ticket < horizon_of(t.state) or restored_since(ticket, t.index):
        return
    for copy in copies:
        node = storage_node(t.state, copy.node_id)
        if node is not None and ticket >= node.disk_index:
            row = (copy.chunk, copy.position, copy.node_id, copy.name, copy.size, t.index, verified_ms)
            t.rows.append(PutRow(COPIES, row))


def _remove(t: Transition, copies: Iterable[ChunkCopy], seen: int) -> None:
    """Deletes the rows of these copies, unless they were written again after the log index `seen`."""
    t.rows.extend(
        DeleteRowUnlessNewer(COPIES, (copy.chunk, copy.position, copy.node_id), "written", seen) for copy in copies
    )


def _refuse_if_suspended(t: Transition) -> None:
    if maintenance_of(t.state).suspended(t.index):
        raise FailedPrecondition(
            "garbage collection is suspended, because the coordinators were restored from a backup",
            reason="CollectionSuspended",
            remedy="if no newer backup will be restored, run `cloudlessctl storage resume`",
        )


COMMANDS: Final = (
    CommandType(AssignRepair, assign_repair, since=16),
    CommandType(FinishRepair, finish_repair, since=16),
    CommandType(DropCopies, drop_copies, since=16),
    CommandType(CorrectCopies, correct_copies, since=16),
    CommandType(BeginSweep, begin_sweep, since=16),
    CommandType(RequestMaintenance, request_maintenance, since=16),
    CommandType(RecordScrub, record_scrub, since=16),
    CommandType(RecordStorageHealth, record_storage_health, since=16),
)
TABLES: Final = (BATCHES, HEALTH, MAINTENANCE)
