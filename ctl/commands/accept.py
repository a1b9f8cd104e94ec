"""Implements `node accept` and `volume accept`, which continue with a disk that is older than the fabric remembers."""

from typing import Annotated

import typer

from cloudless.api import rpc
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats

_Yes = Annotated[bool, typer.Option("--yes", "-y", help="Confirm that newer writes are lost.")]


@command("accept")
def accept_node(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="NODE", autocompletion=options.names_of("node"))],
    yes: _Yes = False,
    format: options.DataOutput = "table",
) -> None:
    """Admit a node that is held back because its disk is older.

    This is for a machine that you restored from an image or a VM snapshot. Its volumes continue with their older files,
    which then replace those of their standbys. To keep the newer files, first run `volume failover --node NODE`. If
    the original device still exists, switch it off first.

    \b
    cloudlessctl node accept pi
    cloudlessctl node accept pi --yes
    """
    from cloudless.api.v1.generation_pb2 import AcceptOlderNodeRequest

    request = AcceptOlderNodeRequest(id=name.removeprefix("node/"), dry_run=True)
    if not yes and (volumes := rpc.AcceptOlderNode(app.client, request).volumes):
        raise usage(
            f"nothing was changed: {', '.join(volumes)} would continue with older files, also in their standbys",
            f"add --yes to confirm, or first keep the newer copies: cloudlessctl volume failover --node {request.id}",
        )
    request.dry_run = False
    answer = rpc.AcceptOlderNode(app.client, request)
    formats.print_result(app, format, formats.plain(answer), f"node/{request.id} accepted; it connects within a minute")


@command("accept")
def accept_volume(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="VOLUME", autocompletion=options.names_of("volume"))],
    yes: _Yes = False,
    format: options.DataOutput = "table",
) -> None:
    """Use a volume that is held back because its files are older.

    This is for a volume whose disk or image file you restored. The older files then replace those of its standby. To
    keep the newer files, use `volume failover` instead.

    \b
    cloudlessctl volume accept pgdata --yes
    """
    from cloudless.api.v1.generation_pb2 import AcceptOlderVolumeRequest

    request = AcceptOlderVolumeRequest(namespace=app.namespace, name=name.removeprefix("volume/"), dry_run=not yes)
    answer = rpc.AcceptOlderVolume(app.client, request)
    if not yes:
        raise usage(
            f"nothing was changed: volume/{request.name} would continue with older files, also in its standby",
            f"add --yes to confirm, or keep the newer copy: cloudlessctl volume failover {request.name}",
        )
    formats.print_result(app, format, formats.plain(answer), f"volume/{request.name} accepted")
