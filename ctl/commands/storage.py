"""Implements `storage status`, `scrub`, `collect` and `resume`."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Annotated, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import repair_pb2
from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands.doctor.command import ask_all
from cloudless.ctl.output import formats, table
from cloudless.ctl.output.times import age, span
from cloudless.ctl.resources.bucket.health import condition
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.describe import pair
from cloudless.problems.rules.backups import metadata_survives, remote_backup
from cloudless.wording import counted

if TYPE_CHECKING:
    from cloudless.api.v1 import control_pb2

storage = group("storage", "Show the object store's health, and start its maintenance.")

_WORK: Final = {"repair": "copying", "move": "moving", "recode": "recoding", "trim": "removing surplus copies of"}
_WAITING: Final = {
    "NodeAway": "for an absent node to return",
    "NoTarget": "for another node that can take a copy",
    "Metered": "for an unmetered link",
    "NoSource": "for a node that has the data",
}


@command("status")
def status(app: App, *, format: options.DataOutput = "table") -> None:
    """Show how many node losses each bucket survives, and what repair is doing.

    SURVIVES counts the copies on online nodes, and the machines with a coordinator: no object can be read without the
    coordinators' metadata. A bucket is Degraded while it has fewer copies than its replication factor promises. The
    copies of a node that is Away still count for repair; those of a node that is Gone are replaced.

    \b
    cloudlessctl storage status
    cloudlessctl storage status -o json
    """
    answer = rpc.GetStorageStatus(app.client, repair_pb2.GetStorageStatusRequest())
    statuses = [reply.status for reply in ask_all(app) if reply.status is not None] if answer.buckets else []
    limit = metadata_survives(statuses)
    if format != "table":
        data = {**formats.plain(answer), "metadataSurvives": limit}
        for entry, health in zip(data["buckets"], answer.buckets, strict=True):
            entry["condition"] = condition(health)
        formats.print_data(app, format, data)
        return
    if answer.sealed_repositories:
        app.print(pair("Snapshots", _sealed(answer)))
    if not answer.buckets and not answer.holders:
        app.print("No node holds data. Holders start with the first bucket: `cloudlessctl bucket create NAME`.")
        return
    now_ms = app.clock.now_ms()
    app.print_lines((*_repair(answer, now_ms), _collection_line(answer, now_ms)))
    if limit is not None and any(bucket.chunks == 0 or bucket.survives > limit for bucket in answer.buckets):
        app.print_lines(_metadata(statuses, limit))
    if answer.buckets:
        app.print()
        header = ("NAMESPACE", "BUCKET", "STATUS", "SURVIVES", "CHUNKS", "DEGRADED", "RECODED", "PENDING")
        table.show(app, header, [_bucket_row(bucket, limit) for bucket in answer.buckets])
    if answer.holders:
        app.print()
        header = ("NODE", "STATE", "ZONE", "USED", "LENT", "CHUNKS", "SCRUBBED", "NOTES")
        table.show(app, header, [_holder_row(holder, now_ms) for holder in answer.holders])


def _repair(answer: repair_pb2.GetStorageStatusResponse, now_ms: int) -> Iterator[str]:
    """Yields the lines that say what repair is doing, or is waiting for."""
    lines = [f"{_WORK.get(work.name, work.name)} {counted(work.chunks, 'chunk')}" for work in answer.work]
    lines += [
        f"waiting {_WAITING.get(wait.name, f'({wait.name})')}: {counted(wait.chunks, 'chunk')}"
        for wait in answer.waiting
    ]
    if answer.paused:
        lines.append("paused unless urgent, because many nodes became unreachable at once")
    lines = lines or ["idle"]
    if not answer.current:
        since = f"as of {age(answer.surveyed_at_ms, now_ms)} ago; " if answer.surveyed_at_ms else ""
        lines.append(f"{since}recent changes are being counted")
    for number, line in enumerate(lines):
        yield pair("" if number else "Repair", line)


def _collection_line(answer: repair_pb2.GetStorageStatusResponse, now_ms: int) -> str:
    """Returns the status line on garbage collection: suspended, or its last and next sweep."""
    if answer.collection_suspended:
        return pair("Collection", "suspended after a restore; see `cloudlessctl storage resume --help`")
    last = f"last sweep {age(answer.collected_at_ms, now_ms)} ago" if answer.collected_at_ms else "no sweep yet"
    due_ms = answer.next_collection_at_ms
    return pair("Collection", f"{last}; " + (f"next in {span(due_ms - now_ms)}" if due_ms else "no garbage is known"))


def _metadata(statuses: list[control_pb2.GetStatusResponse], survives: int) -> Iterator[str]:
    """Yields the lines that say how many machines hold the metadata, and what their loss would cost."""
    if survives:
        yield pair("Metadata", f"on {survives + 1} machines with a coordinator, which limits SURVIVES")
    elif backup := remote_backup(statuses):
        yield pair("Metadata", "on one machine; if it is lost, so are the objects written since the last backup")
        yield pair("", f"that backup is {span(backup.age_ms)} old, {backup.where}")
    else:
        yield pair("Metadata", "on one machine; if it is lost, so is every object: no backup is known to be elsewhere")
        yield pair("", "set backup.s3, or add coordinators on other machines")


def _bucket_row(health: repair_pb2.BucketHealth, limit: int | None) -> list[object]:
    """Returns a bucket's table row, with the losses that it survives capped at `limit`."""
    losses = health.survives if limit is None else min(health.survives, limit)
    survives = counted(losses, "loss", "losses") if health.chunks and health.survives >= 0 else "-"
    counts = (health.chunks, health.degraded, health.recoded, health.pending)
    return [health.namespace, health.name, condition(health), survives, *counts]


def _holder_row(holder: repair_pb2.HolderStatus, now_ms: int) -> list[object]:
    """Returns a holder node's table row: state, zone, usage, chunks, last scrub and notes."""
    notes = [holder.refusing] if holder.refusing else []
    if holder.absent_since_ms and holder.refusing != "Starting":
        notes.append(f"absent for {age(holder.absent_since_ms, now_ms)}")
        if holder.state == "Away":
            notes.append(f"replaced in {span(holder.gone_at_ms - now_ms)}")
    if holder.draining:
        notes.append(f"draining, {holder.health.moving} to move" if holder.health.moving else "draining")
    if holder.metered:
        notes.append("metered")
    if holder.tasks:
        notes.append(counted(holder.tasks, "task"))
    if holder.scrub.damaged:
        notes.append(f"last scrub found {holder.scrub.damaged} damaged")
    scrubbed = f"{age(holder.scrub.finished_at_ms, now_ms)} ago" if holder.HasField("scrub") else "-"
    return [
        holder.node_id,
        holder.state,
        holder.zone or "-",
        rough_bytes(holder.used_bytes),
        rough_bytes(holder.capacity_bytes),
        holder.health.chunks,
        "pending" if holder.scrub_pending else scrubbed,
        ", ".join(notes) or "-",
    ]


@command("scrub")
def scrub(app: App, *, format: options.DataOutput = "table") -> None:
    """Make every holder read and verify all its chunks now.

    Damaged copies are replaced. Holders also scrub once every repair.scrub_interval. `storage status` shows when each
    has finished.

    \b
    cloudlessctl storage scrub
    """
    answer = rpc.StartScrub(app.client, repair_pb2.StartScrubRequest())
    formats.print_result(app, format, formats.plain(answer), f"scrub requested of {counted(answer.holders, 'holder')}")


@command("collect")
def collect(app: App, *, format: options.DataOutput = "table") -> None:
    """Make every holder check its chunk list and discard garbage now.

    This also finds missing files. It does not shorten the times that protect running transfers: the space of a deleted
    object is freed one to three hours later.

    \b
    cloudlessctl storage collect
    """
    answer = rpc.StartCollection(app.client, repair_pb2.StartCollectionRequest())
    formats.print_result(
        app, format, formats.plain(answer), f"collection requested of {counted(answer.holders, 'holder')}"
    )


@command("resume")
def resume(
    app: App,
    *,
    delete_newer_snapshots: Annotated[
        bool,
        typer.Option("--delete-newer-snapshots", help="Delete the external volume snapshots that the backup lacks."),
    ] = False,
    format: options.DataOutput = "table",
) -> None:
    """Resume garbage collection after a restore.

    A restored backup does not know the objects that were written after it, so collection discards their chunks, and
    the retention of scheduled backups deletes those from before the restore. Resume it when every node that has volumes
    has connected, and you are sure that you will not restore a newer backup.

    Volume snapshots from before the restore stay in external buckets, even if you delete their records, until you add
    --delete-newer-snapshots.

    \b
    cloudlessctl storage resume
    cloudlessctl storage resume --delete-newer-snapshots
    """
    answer = rpc.ResumeCollection(
        app.client, repair_pb2.ResumeCollectionRequest(delete_newer_snapshots=delete_newer_snapshots)
    )
    lines = ["collection resumed" if answer.was_suspended else "collection was not suspended"]
    if answer.unsealed_repositories:
        lines.append(f"newer snapshots are being deleted from {_repositories(answer.unsealed_repositories)}")
    if answer.sealed_repositories:
        lines.append(_sealed(answer))
    formats.print_result(app, format, formats.plain(answer), *lines)


def _repositories(count: int) -> str:
    """Returns the count with its noun, such as `2 external repositories`."""
    return counted(count, "external repository", "external repositories")


def _sealed(answer: repair_pb2.GetStorageStatusResponse | repair_pb2.ResumeCollectionResponse) -> str:
    """Returns the notice that nothing is deleted from external repositories since a restore."""
    return (
        f"since a restore, nothing is deleted from {_repositories(answer.sealed_repositories)}; to give up the "
        "snapshots that the backup does not know, run `cloudlessctl storage resume --delete-newer-snapshots`"
    )


storage.add(status, scrub, collect, resume)
