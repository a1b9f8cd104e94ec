"""Defines `workload`, which has noun-first forms of `get`, `describe`, `delete`, `scale` and `apply`."""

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


@command("get")
def get(app: App, *, names: options.GroupNames, format: options.Output = "table") -> None:
    """Show workloads by name.

    \b
    cloudlessctl workload get web -o yaml
    """
    get_.show(app, tuple(f"workload/{name}" for name in names), format=format)


@command("delete")
def delete(
    app: App,
    *,
    names: options.GroupNames,
    ignore_not_found: options.IgnoreNotFound = False,
    wait: Annotated[bool, typer.Option("--wait", help="Wait until the workloads and their replicas are gone.")] = False,
    timeout: options.Timeout = "2m",
) -> int:
    """Delete workloads.

    \b
    cloudlessctl workload delete web --wait
    """
    what = tuple(f"workload/{name}" for name in names)
    return delete_.run(app, what, ignore_not_found=ignore_not_found, wait=wait, timeout=timeout)


workload.add(get_.lister("workloads"), get, delete, apply, scale)
workload.add(describe_.describer("workload", "Show the details of workloads.", "web"))
