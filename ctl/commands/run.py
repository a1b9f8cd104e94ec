"""`run`: starts a job or cron workload manually."""

from __future__ import annotations

from typing import Annotated

import typer

from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.resources import WORKLOAD


@command("run")
def run(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="NAME", autocompletion=options.names_of("workload"))],
) -> None:
    """Run a job or cron workload now, in addition to its schedule.

    \b
    cloudlessctl run backup
    cloudlessctl describe workload backup
    """
    kind, slash, rest = name.partition("/")
    name = rest if slash and kind in WORKLOAD.names else name
    request = control_pb2.StartRunRequest(namespace=app.namespace, name=name)
    started = app.client.call("Workload", "StartRun", request, write=True).run
    app.print(f"workload/{request.name} run {started.number} started")
