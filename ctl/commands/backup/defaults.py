"""Implements `backup defaults`, which shows, turns on or turns off the fabric's default protection."""

from typing import Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import protection_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats


@command("defaults")
def defaults(
    app: App,
    *,
    state: Annotated[str, typer.Argument(metavar="[on|off]")] = "",
    yes: Annotated[bool, typer.Option("--yes", help="With off: delete the default copies.")] = False,
    format: options.DataOutput = "table",
) -> None:
    """Give every volume a standby and snapshots, or stop that.

    With default protection, each volume gets a standby and a short history of snapshots, if another stable node has
    free space and an unmetered link. It is on in a new fabric. To exempt one volume, set `protection: none` in it.

    `off` deletes the default standbys and snapshots, so it needs --yes. Those that you asked for stay. Without an
    argument, the command shows the present state.

    \b
    cloudlessctl backup defaults on
    cloudlessctl backup defaults off --yes
    """
    if state not in ("", "on", "off"):
        raise usage(f"{state[:40]!r} is not a state", "write on or off")
    is_on = rpc.GetProtection(app.client, pb.GetProtectionRequest()).copies
    if state == "off" and is_on and not yes:
        raise usage("this deletes the default standby and snapshots of every volume", "to confirm, add --yes")
    if state:
        is_on = state == "on"
        rpc.PutDefaultProtection(app.client, pb.PutDefaultProtectionRequest(copies=is_on))
    text = f"Default protection is {'on' if is_on else 'off'}. `cloudlessctl backup status` lists the copies."
    formats.print_result(app, format, {"copies": is_on}, text)
