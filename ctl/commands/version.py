"""Implements `version`, which prints the client and coordinator versions, and warns if their releases differ."""

from typing import Annotated

import typer

from cloudless import build
from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats
from cloudless.problems.rules.versions import release


@command("version")
def version(
    app: App,
    *,
    only_client: Annotated[bool, typer.Option("--client", help="Show only the client version.")] = False,
    format: options.DataOutput = "table",
) -> None:
    """Show the client and coordinator versions.

    \b
    cloudlessctl version
    cloudlessctl version --client -o json
    """
    if format == "table":
        app.print(f"cloudlessctl {build.version()}")
    server = ""
    if not only_client:
        server = rpc.GetStatus(app.client, control_pb2.GetStatusRequest()).version
    if format != "table":
        formats.print_data(app, format, {"client": build.version()} | ({"server": server} if server else {}))
    elif server:
        app.print(f"coordinator  {server}")
    if advice := skew(build.version(), server):
        app.note(f"warning: {advice[0]}; {advice[1]}")


def skew(client: str, server: str) -> tuple[str, str] | None:
    """Returns a description of the version skew and its remedy, or None if the releases match or are unknown."""
    ours, theirs = release(client), release(server)
    if not ours or not theirs or ours == theirs:
        return None
    adjacent = ours[0] == theirs[0] and abs(ours[1] - theirs[1]) <= 1
    effect = "features of the newer one are refused" if adjacent else "they are more than one version apart"
    older = "cloudlessctl" if ours < theirs else "the coordinators"
    return f"version skew: cloudlessctl is {client} and the coordinator {server}, so {effect}", f"upgrade {older}"
