"""`workload`: noun-first forms of `get`, `describe`, `delete`, `scale` and `apply`."""

from __future__ import annotations

from typing import Annotated

import typer

from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands import delete as delete_
from cloudless.ctl.commands import describe as describe_
from cloudless.ctl.commands import get as get_
from cloudless.ctl.commands.apply import apply
from cloudless.ctl.commands.scale import scale

workload = group("workload", "Manage workloads.")
_Names = Annotated[tuple[str, ...], typer.Argument(metavar="NAME...", autocompletion=options.names_of("workload"))]


@command("get")
def get(app: App, *, names: _Names, format: options.Output = "table") -> None:
    """Show workloads by name.

    \b
    cloudlessctl workload get web -o yaml
    """
    get_.show(app, tuple(f"workload/{name}" for name in names), format=format)


@command("describe")
def describe(app: App, *, names: _Names) -> None:
    """Show the details of workloads.

    \b
    cloudlessctl workload describe web
    """
    describe_.show(app, tuple(f"workload/{name}" for name in names))


@command("delete")
def delete(
    app: App,
    *,
    names: _Names,
    ignore_not_found: options.IgnoreNotFound = False,
    wait: Annotated[bool, typer.Option("--wait", help="Wait until the workloads and their replicas are gone.")] = False,
    timeout: options.Timeout = "2m",
) -> int:
    """Delete workloads.

    \b
    cloudlessctl workload delete web --wait
    """
    things = tuple(f"workload/{name}" for name in names)
    return delete_.run(app, things, ignore_not_found=ignore_not_found, wait=wait, timeout=timeout)


for _command in (get_.lister("workloads"), get, describe, delete):
    workload.add_command(_command)
workload.add_command(apply)
workload.add_command(scale)
