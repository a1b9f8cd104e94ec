"""Implements `attach`, which streams the new output of a running container."""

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
    interactive: Annotated[bool, typer.Option("-i", "--stdin", hidden=True, help="Not supported.")] = False,
    tty: Annotated[bool, typer.Option("-t", "--tty", hidden=True, help="Not supported.")] = False,
) -> int:
    """Stream a running container's output until it exits or you press Ctrl-C.

    For a workload, the first ready replica is used. Containers run without stdin or a terminal; use `exec -it` to start
    an interactive program. Detaching does not stop the container.

    \b
    cloudlessctl attach workload/web
    """
    from cloudless.ctl.commands.logs.command import LogReader, request_of
    from cloudless.ctl.resources.replica import lookup

    if interactive or tty:
        raise usage(
            "attach cannot send input to a container",
            f"`cloudlessctl exec -it {what} -- sh` starts a shell; omit -i and -t to stream the output",
        )
    replica = lookup.one(app, what, verb="attach")
    app.note(f"attached to the output of {replica.id}; its input is closed; Ctrl-C leaves it running")
    reader = LogReader(app, replica, request_of(replica, container=container, follow=True, tail=0))
    reader.run()
    if reader.error is not None:
        raise reader.error
    return 0
