"""`volume`: creates, grows and deletes persistent volumes; `snapshots` and `transfers` have the other commands."""

from __future__ import annotations

from typing import Annotated

import typer

from cloudless.api.v1 import volume_pb2
from cloudless.core.syntax import quantity
from cloudless.ctl.app import App
from cloudless.ctl.arguments import pairs
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands import delete as delete_
from cloudless.ctl.commands import describe as describe_
from cloudless.ctl.commands import get as get_
from cloudless.ctl.commands.volume import snapshots, transfers
from cloudless.ctl.resources.volume.resource import STUB, size_of
from cloudless.errors import AlreadyExists, Conflict, FailedPrecondition

volume = group("volume", "Manage persistent volumes.")
_Names = Annotated[tuple[str, ...], typer.Argument(metavar="NAME...", autocompletion=options.names_of("volume"))]


@command("create")
def create(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="NAME")],
    size: Annotated[
        str, typer.Option("--size", metavar="SIZE", help="Size, such as 10Gi.  [default: grows as it fills]")
    ] = "",
    node: Annotated[
        str, typer.Option("--node", metavar="NODE", help="Create it there now.  [default: with its first replica]")
    ] = "",
    labels: Annotated[
        tuple[str, ...], typer.Option("--label", metavar="KEY=VALUE", help="Label of the volume; repeatable.")
    ] = (),
) -> None:
    """Create a volume.

    A workload uses it through a volume such as `{name: data, persistent: {name: NAME}}`. To fill it with `cp` before
    any workload does, give --node.

    \b
    cloudlessctl volume create pgdata --size 10Gi
    cloudlessctl volume create photos --size 200Gi --node nas
    """
    from cloudless.core.spec import Metadata
    from cloudless.resources.volume.manifest import VolumeManifest
    from cloudless.resources.volume.model import VolumeSpec

    spec = VolumeSpec(size_of(size, "--size") if size else 0, node)
    document = VolumeManifest("", 0, Metadata(name, app.namespace, pairs(labels, "--label")), spec)
    try:
        STUB.put(app, document, expected_revision=0)
    except (AlreadyExists, Conflict):
        raise AlreadyExists(
            f"volume {name!r} already exists in namespace {app.namespace}",
            remedy=f"to grow it: cloudlessctl volume resize {name} SIZE",
        ) from None
    app.print(f"volume/{name} created")


@command("resize")
def resize(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="NAME", autocompletion=options.names_of("volume"))],
    size: Annotated[str, typer.Argument(metavar="SIZE")],
) -> None:
    """Grow a volume, also while it is in use.

    A volume cannot shrink. One that had no size stops growing automatically.

    \b
    cloudlessctl volume resize pgdata 20Gi
    """
    size_bytes = size_of(size, "SIZE")
    record = STUB.get(app, app.namespace, name)
    if record.status.node_id and size_bytes < record.status.size_bytes:
        raise FailedPrecondition(
            f"volume/{name} has {quantity.format_bytes(record.status.size_bytes)} and cannot shrink",
            reason="VolumeCannotShrink",
            remedy="create a smaller volume, and copy the data with `cloudlessctl cp`",
        )
    # No expected revision: every usage report changes it.
    request = volume_pb2.PutVolumeRequest(metadata=record.metadata, spec=record.spec)
    request.spec.size_bytes = size_bytes
    app.client.call("Volume", "PutVolume", request, write=True)
    app.print(f"volume/{name} resized to {quantity.format_bytes(size_bytes)}")


@command("describe")
def describe(app: App, *, names: _Names) -> None:
    """Show the node, size, use, users, snapshots and latest move of volumes.

    \b
    cloudlessctl volume describe pgdata
    """
    describe_.show(app, tuple(f"volume/{name}" for name in names))


@command("delete")
def delete(app: App, *, names: _Names, ignore_not_found: options.IgnoreNotFound = False) -> int:
    """Delete volumes and destroy their data. A volume that a workload uses is refused.

    \b
    cloudlessctl volume delete pgdata
    """
    return delete_.run(app, tuple(f"volume/{name}" for name in names), ignore_not_found=ignore_not_found)


for _command in (create, get_.lister("volumes"), describe, resize, delete):
    volume.add_command(_command)
for _command in (snapshots.snapshot, snapshots.snapshots, transfers.restore, snapshots.clone):
    volume.add_command(_command)
for _command in (transfers.move, transfers.failover, transfers.cancel):
    volume.add_command(_command)
