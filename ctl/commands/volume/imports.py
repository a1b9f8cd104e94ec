"""Defines the `volume import` command and its arguments."""

from typing import TYPE_CHECKING, Annotated, Any

import typer

from cloudless.api.v1 import session_pb2, volume_pb2
from cloudless.core.syntax import quantity
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, positive, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats
from cloudless.ctl.resources.replica.calls import list_workloads
from cloudless.ctl.resources.volume.resource import uses
from cloudless.errors import FailedPrecondition

if TYPE_CHECKING:
    from cloudless.ctl.commands.volume.sources import Source
    from cloudless.ctl.commands.volume.target import Target


@command("import")
def import_(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="NAME", autocompletion=options.names_of("volume"))],
    source: Annotated[str, typer.Argument(metavar="SOURCE", show_default=False)] = "",
    node: Annotated[str, options.node("--node", "Node for a new volume.  [default: the best that fits]")] = "",
    size: Annotated[
        str, typer.Option("--size", metavar="SIZE", help="Size of a new volume.  [default: grows as it fills]")
    ] = "",
    replace: Annotated[
        bool, typer.Option("--replace", help="Delete the volume's files once the import is complete.")
    ] = False,
    read_with: options.ReadWith = None,
    strip: Annotated[
        int, typer.Option("--strip-components", metavar="N", min=0, help="Drop N leading directories of an archive.")
    ] = 0,
    cancel: Annotated[
        bool, typer.Option("--cancel", help="Give up an unfinished import. Replicas start on the volume as it was.")
    ] = False,
    timeout: options.Timeout = "5m",
    format: options.DataOutput = "table",
) -> None:
    """Fill a volume from a directory, an archive, a Docker volume or a path on a node.

    SOURCE is a local directory; a tar archive, plain or compressed, or `-` for standard input; docker:VOLUME; or
    node/NODE:PATH, which needs an admin and a path that the node's owner lists. Stop the programs that write to it.

    Owners, modes, times, links and extended attributes are kept. The volume is created and grown as needed. One that
    has files is refused without --replace. No replica starts on it until the import is complete. After an interruption,
    repeat the command to resume. --timeout limits each wait for the node, not the import.

    \b
    cloudlessctl volume import photos ~/Pictures --node nas
    cloudlessctl volume import pgdata ./pgdata --read-with sudo
    cloudlessctl volume import pgdata docker:shop_pgdata
    cloudlessctl volume import www backup.tar.gz --strip-components 1 --replace
    cloudlessctl volume import media node/nas:/srv/media
    """
    from cloudless.ctl.commands.volume import importer, readers, sources
    from cloudless.ctl.commands.volume.target import Target

    if cancel is bool(source):
        raise usage("give either SOURCE or --cancel", "for example: cloudlessctl volume import pgdata ./pgdata")
    size_bytes = positive(quantity.parse_bytes, size, "--size")
    target = Target(app, app.namespace, name.removeprefix("volume/"), duration_ms(timeout, "--timeout"))
    if cancel:
        was_importing = importer.state_of(target).importing
        importer.step(target, session_pb2.IMPORT_ACTION_CANCEL)
        result: dict[str, Any] = {"cancelled": was_importing}
        text = f"volume/{target.name} " + ("import cancelled" if was_importing else "has no unfinished import")
    else:
        found = sources.named(app, source, read_with=read_with or "", strip=strip)
        if not found.node:
            readers.Docker(app, read_with or "").refuse_if_in_use(found.name)
        work = importer.Import(target, found, replace, lambda: _prepare(target, found, node, size_bytes))
        last = work.run()
        result = {"source": found.name, "files": last.files, "bytes": last.size_bytes}
        result["resumedBytes"], text = work.resumed_bytes, work.summary(last)
    if format == "table":
        app.print(text)
    else:
        formats.print_data(app, format, {"namespace": target.namespace, "name": target.name, **result})


def _prepare(target: Target, source: Source, node: str, size_bytes: int) -> None:
    """Creates the volume on a node unless it has one, and waits until it is ready."""
    from cloudless.ctl.commands.volume.target import room_for

    volume = target.get() or volume_pb2.PersistentVolume(metadata={"namespace": target.namespace, "name": target.name})
    if not (placed := volume.status.node_id):
        volume.spec.size_bytes = size_bytes or volume.spec.size_bytes
        room_bytes = room_for(source.size_bytes)
        node = node or source.node or _best_node(target, volume, room_bytes)
        target.create(volume, node=node, room_bytes=room_bytes, holds=True)
        target.app.note(f"volume/{target.name} is created on node/{node}")
    elif node not in ("", placed):
        raise FailedPrecondition(
            f"volume/{target.name} is on node/{placed}, not on {node}",
            reason="VolumeBound",
            remedy=f"leave out --node, or first run: cloudlessctl volume move {target.name} --to {node}",
        )
    target.ready()


def _best_node(target: Target, volume: volume_pb2.PersistentVolume, room_bytes: int) -> str:
    """Returns the node that is planned for the volume, given its size and the workloads that use it."""
    from cloudless.ctl.commands.volume.target import planned_node

    users = [workload for workload in list_workloads(target.app, target.namespace) if uses(workload, target.name)]
    planned = volume_pb2.PersistentVolume(metadata=volume.metadata)
    planned.spec.size_bytes = volume.spec.size_bytes or room_bytes
    return planned_node(target.app, users, [planned], (target.namespace, target.name))
