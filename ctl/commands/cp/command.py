"""`cp`: files and folders into replicas and out of them."""

from __future__ import annotations

from typing import Annotated

import typer

from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command


@command("cp")
def cp(
    app: App,
    *,
    source: Annotated[str, typer.Argument(metavar="SRC")],
    destination: Annotated[str, typer.Argument(metavar="DST")],
    container: options.Container = "",
) -> int:
    """Copy files and folders into a replica, or out of it.

    One of SRC and DST is on this machine, the other is REPLICA:PATH or workload/NAME:PATH. As with `cp -r`, what is
    copied goes into DST where that is a folder, and else becomes DST; `SRC/.` means what is in a folder. With `-` as
    SRC a tar stream is read from stdin and unpacked below DST; with `-` as DST one is written to stdout.

    Permissions and times are kept, links are copied as links. The image needs no tar. What could not be copied is
    named, and the exit code is 1.

    \b
    cloudlessctl cp web-x7k2p:/var/log/app.log .
    cloudlessctl cp site/. workload/web:/srv/www
    """
    from cloudless.ctl.commands.cp import transfer

    there_from, there_to = transfer.remote(source), transfer.remote(destination)
    if bool(there_from) is bool(there_to):
        raise usage(
            "one of SRC and DST is in a replica, the other is on this machine",
            "name the replica's as REPLICA:PATH or workload/NAME:PATH; a local name with a colon as ./NAME",
        )
    if there_to:
        return transfer.upload(app, source, there_to, container=container)
    assert there_from
    return transfer.download(app, there_from, destination, container=container)
