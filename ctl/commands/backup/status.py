"""Implements `backup status`, which prints the coordinator's report on copies and losses."""

from collections.abc import Iterator
from itertools import zip_longest
from typing import Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import backup_status_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats, table
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.wording import counted, listed


@command("status")
def status(
    app: App,
    *,
    check: Annotated[bool, typer.Option("--check", help="Exit with status 1 if any data is Unprotected.")] = False,
    format: options.DataOutput = "table",
) -> int:
    """Show the copies of all data, and what the loss of each machine would cost.

    It lists the control plane, and the volumes and buckets of every namespace that you may see, or of the one given
    with -n. External data has a copy outside the fabric. InFabric data survives the loss of any one machine.
    Unprotected data does not. CHECKED is the time since a snapshot last passed a test restore. A percentage means that
    only this part of it was restored.

    Host paths that workloads can write, and data in the directories of containers, have no copies, and are listed too.

    \b
    cloudlessctl backup status
    cloudlessctl backup status --check -o json
    """
    request = pb.GetBackupStatusRequest(namespace=app.explicit_namespace, all_namespaces=not app.explicit_namespace)
    answer = rpc.GetBackupStatus(app.client, request)
    if format != "table":
        formats.print_data(app, format, formats.plain(answer))
    elif not answer.data:
        app.print("No volumes or buckets found.")
    else:
        _show(app, answer)
    return int(check and any(data.protection == "Unprotected" for data in answer.data))


def _show(app: App, answer: pb.GetBackupStatusResponse) -> None:
    """Prints the tables of protected data and of losses per machine, then warnings and next steps."""
    header = ("DATA", "PROTECTION", "ON", "SIZE", "SCHEDULE", "CHECKED", "COPY", "AGE")
    table.show(app, header, [row for data in answer.data for row in _data_rows(data, app.clock.now_ms())])
    if answer.omitted_data:
        app.print(f"and {answer.omitted_data:,} more, which are no less protected")
    if app.explicit_namespace:
        app.note(f"only the volumes and buckets of namespace {app.explicit_namespace} are counted")
    if answer.HasField("all_machines"):
        app.print()
        table.show(app, ("LOSS OF", "AFFECTS", "AND COSTS"), list(_machine_rows(answer)))
    notes = [f"{_title(data)}: {data.warning}" for data in answer.data if data.warning]
    steps: dict[str, list[str]] = {}
    for data in answer.data:
        if data.next_step:
            steps.setdefault(data.next_step, []).append(_title(data))
    notes += [f"To protect {listed(titles, 3)}: {step}" for step, titles in steps.items()]
    if notes:
        app.print_lines(("", *map(table.safe, notes)))


def _title(data: pb.DataLoss | pb.ProtectedData) -> str:
    return f"{data.kind} {data.namespace}/{data.name}" if data.name else str(data.kind)


def _data_rows(data: pb.ProtectedData, now_ms: int) -> Iterator[tuple[str, ...]]:
    """Yields one table row per copy of the data, with the data's own cells only in the first."""
    size = rough_bytes(data.size_bytes) if data.kind in ("volume", "bucket") else "-"
    if data.kind == "volume" and not data.size_bytes:  # nodes do not measure a directory or a share
        size = "unknown"
    checked = age(data.checked_at_ms, now_ms) if data.checked_at_ms else "-"
    if data.checked_at_ms and data.checked_percent < 100:
        checked += f" ({data.checked_percent}%)" if data.checked_percent else " (sample)"
    first = (_title(data), data.protection, data.location, size, data.schedule or "-", checked)
    copies = [(_copy_title(item, now_ms), age(item.current_at_ms, now_ms)) for item in data.copies]
    for cells, copy in zip_longest([first], copies or [("-", "-")], fillvalue=(" ",) * len(first)):
        yield *cells, *copy


def _copy_title(copy: pb.DataCopy, now_ms: int) -> str:
    away = f" (unreachable for {age(copy.unreachable_since_ms, now_ms)})" if copy.unreachable_since_ms else ""
    return f"{copy.kind}: {copy.place}{away}"


def _machine_rows(answer: pb.GetBackupStatusResponse) -> Iterator[tuple[str, str, str]]:
    """Yields the table rows of what the loss of each machine, and of all machines, would cost."""
    for machine in answer.machines:
        yield from _loss_rows(machine)
    if answer.omitted_machines:
        yield counted(answer.omitted_machines, "more machine"), "-", "no more than the last"
    yield from _loss_rows(answer.all_machines)


def _loss_rows(machine: pb.MachineLoss) -> Iterator[tuple[str, str, str]]:
    """Yields a (machine, data, description) row for each loss, naming the machine only in the first."""
    lines = [(_title(loss), loss.description) for loss in machine.losses] or [("-", "no data")]
    if machine.omitted_losses:
        lines.append((f"and {machine.omitted_losses:,} more", " "))
    for number, line in enumerate(lines):
        yield " " if number else machine.name, *line
