"""Implements `volume settle`, which resolves the differences between a volume and its source directory."""

from typing import Annotated, Literal

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, session_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import positive_duration_ms
from cloudless.ctl.cli import options
from cloudless.ctl.cli.following import Volume
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import table
from cloudless.ctl.resources.replica.calls import list_workloads
from cloudless.ctl.resources.volume.resource import STUB, uses
from cloudless.errors import FailedPrecondition
from cloudless.resources.volume.differences import differing


@command("settle")
def settle(
    app: App,
    *,
    name: Volume,
    paths: Annotated[tuple[str, ...], typer.Argument(metavar="[PATH]...", help="Default: all that differ.")] = (),
    use: Annotated[Literal["source", "volume"], typer.Option("--use", help="The version that is to count.")],
    timeout: options.Timeout = "5m",
) -> None:
    """Settle the files in which a volume differs from the directory that is mounted from it.

    With `--use source`, it takes a snapshot, replaces or deletes the files as your last deployment asked, and restarts
    the services that mount them. With `--use volume`, they stay, and are no longer reported. To merge both versions of
    a file, fetch it with `cp volume/NAME:/PATH .`, edit and deploy it, and then use the source.

    \b
    cloudlessctl volume settle blog-config-1a2b3c --use source
    cloudlessctl volume settle blog-config-1a2b3c settings.yml --use volume
    """
    from cloudless.ctl.commands.volume import mirror, upload_snapshots
    from cloudless.ctl.commands.volume.target import Target

    target = Target(app, app.namespace, name, positive_duration_ms(timeout, "--timeout"))
    unapplied, left = differing(STUB.get(app, app.namespace, name))
    chosen = [path.lstrip("/") for path in paths] or [*unapplied, *left]
    if unknown := [path for path in chosen if path not in (*unapplied, *left)]:
        remedy = "`cloudlessctl doctor` names the files that differ"
        raise FailedPrecondition(f"{unknown[0]!r} is not known to differ in volume/{name}", remedy=remedy)
    if not chosen:
        app.print(f"volume/{name} has no file that is known to differ from its source")
        return
    if use == "volume":
        mirror.step(target, action=session_pb2.MIRROR_ACTION_USE_VOLUME, kept=chosen if paths else ())
        app.print(f"volume/{name} keeps {table.safe(', '.join(chosen))}")
        return
    snapshot = upload_snapshots.take(target, deletes=not set(left).isdisjoint(chosen))
    app.note(f"note: changing {table.safe(', '.join(chosen))} in volume/{name}")
    app.note(upload_snapshots.undo_hint(target, snapshot))
    if kept := mirror.step(target, action=session_pb2.MIRROR_ACTION_USE_SOURCE, kept=chosen).kept:
        raise FailedPrecondition(f"{kept[0]!r} is in use", remedy="stop the service that writes it, and try again")
    users = [workload for workload in list_workloads(app, app.namespace) if uses(workload, name)]
    if running := [workload.metadata.name for workload in users if not workload.stopped_by]:
        request = control_pb2.StartWorkloadsRequest(namespace=app.namespace, names=running, restart=True)
        rpc.StartWorkloads(app.client, request)
    claims = (volume.persistent for workload in users for volume in workload.spec.volumes)
    is_carried = set(unapplied).isdisjoint(chosen) or any(claim.name == name and claim.copy_from for claim in claims)
    when = "when its services have started again" if is_carried else "at the next `compose up`"
    app.print(f"volume/{name} has the files of its source {when}")
