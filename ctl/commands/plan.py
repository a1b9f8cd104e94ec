"""Implements `plan` and `simulate`, which are dry runs of the scheduler and the reconciler on the coordinator."""

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import asdict
from datetime import datetime, timedelta
from typing import Annotated, Any, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.changes.finding import Finding, Level
from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.compose.front_end import preview
from cloudless.ctl.output import formats, table
from cloudless.ctl.output.times import instant
from cloudless.ctl.resources import manifests
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.namespace import manifests as namespaces
from cloudless.ctl.resources.stub import fill_spec
from cloudless.ctl.resources.volume.resource import VOLUME
from cloudless.errors import InvalidArgument

LINES_MAX: Final = 200  # changes listed; the rest are only counted
_VERBS: Final = {
    "start": "starts",
    "move": "moves",
    "stop": "stops",
    "preempt": "preempted",
    "pending": "unschedulable",
}


@command("plan")
def plan(
    app: App,
    *,
    files: options.Manifests,
    recursive: options.Recursive = False,
    profiles: options.Profiles = (),
    env_files: options.EnvFiles = (),
    project_name: options.ProjectName = "",
    project_directory: options.ProjectDirectory = "",
    format: options.DataOutput = "table",
) -> None:
    """Show which replicas an apply would start, stop or move, and where.

    Also lists the volumes that would be created, kept or erased, and gives the warnings that `apply` would give.

    Nothing is changed. The coordinator runs its scheduler and reconciler on a copy of the current state. It assumes
    that every replica starts at once, so it cannot predict the effect of a version that fails to start.

    \b
    cloudlessctl plan -f web.yaml
    """
    from cloudless.api.v1 import convert

    request = control_pb2.PlanWorkloadsRequest()
    compose = ComposeSettings(profiles, env_files, project_name, project_directory)
    workloads, volumes, findings = _read(app, files, compose, recursive=recursive)
    if not workloads and not volumes:  # `_read` has already reported any other kinds
        _print(app, control_pb2.PlanWorkloadsResponse(), format, findings)
        return
    for item in workloads:
        fill_spec(item, request.workloads.add())
    for volume in volumes:
        convert.fill(
            volume.metadata, request.volumes.add(size_bytes=volume.spec.size_bytes, node=volume.spec.node).metadata
        )
    answer = rpc.PlanWorkloads(app.client, request)
    reasons = {
        (item.namespace, item.name): item.reason
        for item in findings
        if item.kind == "Workload" and item.level != Level.NOTE
    }
    for outlook in answer.workloads:
        if not outlook.message and (reason := reasons.get((outlook.namespace, outlook.name))):
            outlook.message = f"{reason}: see the warning"
    _print(app, answer, format, findings)


@command("simulate")
def simulate(
    app: App,
    *,
    nodes: Annotated[
        tuple[str, ...],
        typer.Option(
            "--drop-node",
            metavar="NODE[,NODE]",
            autocompletion=options.names_of("node"),
            help="Node to treat as lost; repeatable.",
        ),
    ] = (),
    zones: Annotated[
        tuple[str, ...], typer.Option("--drop-zone", metavar="ZONE[,ZONE]", help="Zone whose nodes to treat as lost.")
    ] = (),
    at: Annotated[
        str,
        typer.Option(
            "--at",
            metavar="TIME",
            help="Time to simulate: 18:00 (the next one, local time), +2h or 2026-01-31T18:00:00Z. Nodes that are "
            "usually offline at that hour are treated as lost.",
        ),
    ] = "",
    format: options.DataOutput = "table",
) -> None:
    """Show which replicas would move or no longer fit if nodes were lost, and which data is on them.

    \b
    cloudlessctl simulate --drop-node desk
    cloudlessctl simulate --drop-zone attic --at 18:00
    """
    at_ms = moment_ms(at, app.clock.now_ms()) if at else 0
    request = control_pb2.SimulateRequest(drop_nodes=_split(nodes), drop_zones=_split(zones), at_ms=at_ms)
    if not (request.drop_nodes or request.drop_zones or at_ms):
        raise usage("nothing to simulate", "give --drop-node, --drop-zone or --at")
    answer = rpc.Simulate(app.client, request)
    if format == "table":
        when = f" at {instant(at_ms)}" if at_ms else ""
        app.print(f"away{when}: {', '.join(answer.nodes_away) or 'no node'}")
    _print(app, answer, format)


def _read(
    app: App, files: Sequence[str], compose: ComposeSettings, *, recursive: bool
) -> tuple[Sequence[Any], Sequence[Any], list[Finding]]:
    """Reads the manifests, and returns the workloads, volumes and findings. Raises for another kind that affects
    placement."""
    parsed = manifests.read_all(app, files, recursive=recursive, compose=compose)
    namespaces.note_no_action(app, parsed.namespaces)
    if parsed.builds:
        from cloudless.ctl.commands.image import compose_builds

        parsed = compose_builds.without_building(app, parsed)
    volumes = [doc for doc in parsed.others if doc.kind is VOLUME.kind]
    others = [doc for doc in parsed.others if doc.kind is not VOLUME.kind]
    for other in others:
        if other.affects_placement:
            raise InvalidArgument(
                f"{other.file}:{other.line}: a {other.kind.singular} cannot be part of a plan",
                remedy="pass files without it",
            )
    if others:
        *first, last = sorted({other.kind.plural for other in others}, reverse=True)
        skipped = f"{', '.join(first)} and {last}" if first else last
        app.note(f"note: a plan shows only replicas; `cloudlessctl diff` shows the changes of {skipped}")
    return parsed.manifests, volumes, preview(app, parsed, compose)


def moment_ms(text: str, now_ms: int) -> int:
    """Parses `18:00` (the next one, local time), `+2h30m` or an RFC 3339 time into Unix ms. Raises InvalidArgument."""
    if text.startswith("+"):
        return now_ms + duration_ms(text[1:], "--at")
    now = datetime.fromtimestamp(now_ms / 1000).astimezone()
    found = re.fullmatch(r"(\d{1,2}):(\d{2})", text, flags=re.ASCII)
    try:
        if found:
            then = now.replace(hour=int(found[1]), minute=int(found[2]), second=0, microsecond=0)
            return int((then if then > now else then + timedelta(days=1)).timestamp() * 1000)
        then = datetime.fromisoformat(text)
        return int((then if then.tzinfo else then.astimezone()).timestamp() * 1000)
    except ValueError, OverflowError:
        raise usage(f"--at: {text!r} is not a valid time", "write 18:00, +2h or 2026-01-31T18:00:00Z") from None


def _split(values: Iterable[str]) -> list[str]:
    """Returns the distinct parts of comma-separated values."""
    return list(dict.fromkeys(part.strip() for value in values for part in value.split(",") if part.strip()))


def _print(
    app: App,
    answer: control_pb2.PlanWorkloadsResponse | control_pb2.SimulateResponse,
    format: str,
    findings: Sequence[Finding] = (),
) -> None:
    """Prints the planned changes and the data at stake as tables, or everything in a data format."""
    if format != "table":
        formats.print_data(
            app, format, formats.plain(answer) | ({"findings": list(map(asdict, findings))} if findings else {})
        )
    elif not answer.changes and not answer.workloads:
        app.print("no replica would start, stop or move")
    else:
        _tables(app, answer.changes, answer.workloads)
    if format == "table" and answer.data:
        _print_volumes(app, answer.data)


def _print_volumes(app: App, data: Sequence[control_pb2.DataAtStake]) -> None:
    """Prints a table of the data at stake, with warnings if any would be erased."""
    rows = [
        [item.name or "not reported", item.kind, item.effect, item.node_id,
         f"{rough_bytes(item.used_bytes)} of {rough_bytes(item.size_bytes)}" if item.size_bytes
         else f"{item.chunks:,} chunks" if item.chunks else "-",
         item.replica_id or ",".join(item.workloads) or "-"]
        for item in data[:LINES_MAX]
    ]  # fmt: skip
    app.print("")
    table.show(app, ["VOLUME", "KIND", "DATA", "NODE", "USED", "USED BY"], rows)
    if len(data) > LINES_MAX:
        app.print(f"and {len(data) - LINES_MAX} more: -o json lists all")
    if any(item.effect == "erased" for item in data):
        app.note(
            "warning: ephemeral and image volumes are erased with their replica; only persistent volumes keep data"
        )
    if any(item.effect == "erased" and item.protected for item in data):
        app.note("warning: some of them may hold an application's data, so `apply` and `drain` need --erase-data")


def _tables(
    app: App, changes: Sequence[control_pb2.PlannedChange], workloads: Sequence[control_pb2.WorkloadOutlook]
) -> None:
    """Prints the table of replica changes, and that of each workload's placed replicas."""
    if changes:
        rows = [
            [f"{item.workload}/{item.replica_id}" if item.replica_id else item.workload,
             _VERBS.get(item.change, item.change),
             item.from_node or "-", item.to_node or "-", item.reason]
            for item in changes[:LINES_MAX]
        ]  # fmt: skip
        table.show(app, ["REPLICA", "", "FROM", "TO", "WHY"], rows)
        if len(changes) > LINES_MAX:
            counts = Counter(item.change for item in changes[LINES_MAX:])
            more = ", ".join(f"{count} {_VERBS.get(word, word)}" for word, count in sorted(counts.items()))
            app.print(f"and {len(changes) - LINES_MAX} more: {more}")
        app.print("")
    else:
        app.print("no replica would start, stop or move\n")
    rows = [
        [item.name, str(item.desired), str(item.placed_before), str(item.placed_after), item.message or "fine"]
        for item in workloads
    ]
    table.show(app, ["WORKLOAD", "DESIRED", "PLACED NOW", "THEN", ""], rows)
