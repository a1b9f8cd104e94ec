"""Defines `volume`, which creates, grows and deletes persistent volumes."""

from typing import Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import volume_pb2
from cloudless.core.syntax import quantity
from cloudless.ctl.app import App
from cloudless.ctl.arguments import pairs, positive
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands import delete as delete_
from cloudless.ctl.commands import describe as describe_
from cloudless.ctl.commands import get as get_
from cloudless.ctl.commands.accept import accept_volume
from cloudless.ctl.commands.volume import failover, files, imports, scrubs, settle, snapshots, transfers
from cloudless.ctl.resources.volume.resource import STUB, location
from cloudless.errors import AlreadyExists, Conflict, FailedPrecondition

volume = group("volume", "Manage persistent volumes.")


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
    protection: Annotated[
        str, typer.Option("--protection", metavar="default|none", help="none: no default standby or snapshots.")
    ] = "",
    disk: Annotated[
        str, typer.Option("--disk", metavar="PATH", help="Keep it on the node's other disk, which is mounted here.")
    ] = "",
    directory: Annotated[
        str, typer.Option("--directory", metavar="PATH", help="Use this existing directory of the node.")
    ] = "",
    share: Annotated[
        str, typer.Option("--share", metavar="URL", help="Mount nfs://SERVER/EXPORT or smb://SERVER/SHARE.")
    ] = "",
    mount_options: Annotated[
        str, typer.Option("--options", metavar="LIST", help="Mount options of the share, such as vers=3.0,uid=1000.")
    ] = "",
    secret: Annotated[
        str, typer.Option("--secret", metavar="NAME", help="A Secret with the username and password of an SMB share.")
    ] = "",
    read_only: Annotated[
        bool, typer.Option("--read-only", help="No replica can write the directory or share.")
    ] = False,
    labels: Annotated[tuple[str, ...], options.label("volume")] = (),
) -> None:
    """Create a volume.

    A workload uses it through a volume such as `{name: data, persistent: {name: NAME}}`. To fill it with `cp` before
    any workload does, give --node.

    --disk, --directory and --share need an admin in all namespaces. Every app of the namespace can then mount the
    volume. Deleting it never deletes the files of a directory or share.

    \b
    cloudlessctl volume create pgdata --size 10Gi
    cloudlessctl volume create photos --size 200Gi --node nas
    cloudlessctl volume create uploads --node nas --disk /mnt/hdd
    cloudlessctl volume create media --node nas --directory /mnt/hdd/media
    cloudlessctl volume create films --share nfs://nas.lan/volume1/films --read-only
    """
    from cloudless.core.spec import Metadata
    from cloudless.ctl.commands.volume.locations import located, report
    from cloudless.resources.volume.manifest import VolumeManifest
    from cloudless.resources.volume.model import VolumeSpec

    spec = VolumeSpec(positive(quantity.parse_bytes, size, "--size"), node, protection=protection)
    spec = located(
        spec, disk=disk, directory=directory, share=share, options=mount_options, secret=secret, read_only=read_only
    )
    document = VolumeManifest("", 0, Metadata(name, app.namespace, pairs(labels, "--label")), spec)
    try:
        STUB.put(app, document, expected_revision=0)
    except AlreadyExists, Conflict:
        raise AlreadyExists(
            f"volume {name!r} already exists in namespace {app.namespace}",
            remedy=f"to grow it: cloudlessctl volume resize {name} SIZE",
        ) from None
    app.print(f"volume/{name} created")
    if spec.disk or spec.directory or spec.share:
        report(app, name, has_node=bool(spec.node or not spec.share))


@command("resize")
def resize(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="NAME", autocompletion=options.names_of("volume"))],
    size: Annotated[str, typer.Argument(metavar="SIZE")],
) -> None:
    """Grow a volume, also while it is in use.

    A volume cannot shrink. One that had no size stops growing automatically; if it is thin, that
    takes effect when its replicas restart.

    \b
    cloudlessctl volume resize pgdata 20Gi
    """
    size_bytes = positive(quantity.parse_bytes, size, "SIZE")
    record = STUB.get(app, app.namespace, name)
    if place := location(record):
        raise FailedPrecondition(f"volume/{name} is {place}, which has no size of its own", reason="VolumeExternal")
    if record.status.node_id and size_bytes < record.status.size_bytes:
        raise FailedPrecondition(
            f"volume/{name} has {quantity.format_bytes(record.status.size_bytes)} and cannot shrink",
            reason="VolumeCannotShrink",
            remedy="create a smaller volume, and copy the data with `cloudlessctl cp`",
        )
    # No expected revision: every usage report changes it.
    request = volume_pb2.PutVolumeRequest(metadata=record.metadata, spec=record.spec)
    request.spec.size_bytes = size_bytes
    rpc.PutVolume(app.client, request)
    app.print(f"volume/{name} resized to {quantity.format_bytes(size_bytes)}")
    if record.status.node_id:
        app.note(f"{record.status.node_id} grows it in the background: see `cloudlessctl describe volume {name}`")


_DESCRIBE = "Show the node, size, usage, workloads, snapshots and latest move of volumes."
_DELETE = "Delete volumes and destroy their data, but no file of a directory or share. One in use is refused."
volume.add(create, get_.lister("volumes"), resize, snapshots.snapshot, snapshots.snapshots, snapshots.clone)
volume.add(describe_.describer("volume", _DESCRIBE, "pgdata"), delete_.deleter("volume", _DELETE, "pgdata"))
volume.add(files.files, imports.import_, transfers.move, transfers.restore, failover.failover, transfers.cancel)
volume.add(accept_volume, settle.settle)
volume.add(scrubs.scrub, scrubs.repair)
