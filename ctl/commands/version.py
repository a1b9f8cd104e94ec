"""`version`: prints the client and coordinator versions, and warns if they are incompatible."""

from __future__ import annotations

from typing import Annotated

import typer

from cloudless import build
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats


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
    if format not in ("table", "json", "yaml"):
        raise usage(f"-o: unknown format {format!r}", "use table, json or yaml")
    if format == "table":
        app.print(f"cloudlessctl {build.version()}")
    server = ""
    if not only_client:
        server = app.client.call("Cluster", "GetStatus", control_pb2.GetStatusRequest()).version
    if format != "table":
        value = {"client": build.version()} | ({"server": server} if server else {})
        app.print(formats.to_json(value) if format == "json" else formats.to_yaml(value).rstrip("\n"))
    elif server:
        app.print(f"coordinator  {server}")
    advice = skew(build.version(), server) if server else ""
    if advice:
        app.note(f"warning: {advice}")


def skew(client: str, server: str) -> str:
    """What to say about two versions; empty when they go together: the same major, minors one apart at most."""
    ours, theirs = _numbers(client), _numbers(server)
    if ours is None or theirs is None or ours == theirs:
        return ""
    if ours[0] == theirs[0] and abs(ours[1] - theirs[1]) <= 1:
        return ""
    older = "cloudlessctl" if ours < theirs else "the coordinator"
    return f"cloudlessctl {client} and coordinator {server} are more than one version apart; upgrade {older}"


def _numbers(text: str) -> tuple[int, int] | None:
    parts = text.split(".")
    if len(parts) < 2 or not (parts[0].isdigit() and parts[1].isdigit()):
        return None
    return int(parts[0]), int(parts[1])
