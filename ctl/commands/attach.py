"""`attach`: what a running container prints from now on."""

from __future__ import annotations

from typing import Annotated

import typer

from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command


@command("attach")
def attach(
    app: App,
    *,
    what: Annotated[str, typer.Argument(metavar="REPLICA | workload/NAME", autocompletion=options.names_of("replica"))],
    container: options.Container = "",
    interactive: Annotated[bool, typer.Option("-i", "--stdin", hidden=True, help="Not possible.")] = False,
    tty: Annotated[bool, typer.Option("-t", "--tty", hidden=True, help="Not possible.")] = False,
) -> int:
    """Show what a running container prints from now on, until it ends or Ctrl-C.

    Of a workload, the first ready replica is taken. Containers run without an input and without a terminal, so that
    there is nothing to type into: `exec -it` starts a program that has both. Leaving does not stop the container.

    \b
    cloudlessctl attach workload/web
    """
    from cloudless.ctl.commands.logs.command import Reader, request_of
    from cloudless.ctl.resources.replica import lookup

    if interactive or tty:
        raise usage(
            "containers have no input and no terminal to attach to",
            f"`cloudlessctl exec -it {what} -- sh` starts a shell inside; without -i and -t, output is shown",
        )
    replica = lookup.one(app, what, verb="attach")
    app.note(f"attached to the output of {replica.id}; its input is closed; Ctrl-C leaves it running")
    reader = Reader(app, replica, request_of(replica, container=container, follow=True, tail=0))
    reader.run()
    if reader.error is not None:
        raise reader.error
    return 0
