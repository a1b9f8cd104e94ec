"""Defines `replica`, which has noun-first forms of `get`, `describe`, `logs` and `exec`."""

from typing import Annotated

import typer

from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands import describe as describe_
from cloudless.ctl.commands import get as get_
from cloudless.ctl.commands.exec import exec_
from cloudless.ctl.commands.logs.command import logs

replica = group("replica", "Inspect replicas.")


@command("describe")
def describe(
    app: App,
    *,
    names: Annotated[tuple[str, ...], typer.Argument(metavar="ID...", autocompletion=options.names_of("replica"))],
) -> None:
    """Show the details of replicas and the reasons for their placement.

    \b
    cloudlessctl replica describe web-x7k2p
    """
    describe_.show(app, tuple(f"replica/{name}" for name in names))


replica.add(get_.lister("replicas"), describe, logs, exec_)
