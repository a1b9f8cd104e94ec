"""`cp`: the command and its arguments."""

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
    """Copy files and directories to or from a replica.

    One of SRC and DST is a local path, the other is REPLICA:PATH or workload/NAME:PATH. As with `cp -r`, SRC is copied
    into DST if DST is a directory, and otherwise becomes DST; `SRC/.` means the contents of a directory. With `-` as
    SRC, a tar stream is read from stdin and unpacked under DST; with `-` as DST, a tar stream is written to stdout.

    Permissions and times are preserved, and links are copied as links. The image does not need tar. If some files
    cannot be copied, the command lists them and exits with status 1.

    \b
    cloudlessctl cp web-x7k2p:/var/log/app.log .
    cloudlessctl cp site/. workload/web:/srv/www
    """
    from cloudless.ctl.commands.cp import transfer

    there_from, there_to = transfer.remote(source), transfer.remote(destination)
    if bool(there_from) is bool(there_to):
        raise usage(
            "exactly one of SRC and DST must be a path in a replica",
            "write it as REPLICA:PATH or workload/NAME:PATH; write a local name that contains a colon as ./NAME",
        )
    if there_to:
        return transfer.upload(app, source, there_to, container=container)
    assert there_from
    return transfer.download(app, there_from, destination, container=container)
