"""Defines the `dashboard` command, which starts the terminal UI."""

import sys
from typing import Annotated, Final

import typer

from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command

TYPES: Final = ("nodes", "workloads", "replicas", "events")


@command("dashboard")
def dashboard(
    app: App,
    *,
    kind: Annotated[str, typer.Argument(metavar="[TYPE]", autocompletion=lambda: TYPES)] = "workloads",
    all_namespaces: options.AllNamespaces = False,
) -> None:
    """Monitor and manage the fabric in a terminal UI.

    TYPE is the first list shown: nodes, workloads (the default), replicas or events. Enter shows details: for a
    workload, its replicas and where another would be placed; for a node, its replicas and why no more fit. `/` filters,
    `l` shows logs, `?` lists all keys, and `q` goes back or quits.

    \b
    cloudlessctl dashboard
    cloudlessctl dashboard nodes
    cloudlessctl dashboard replicas -n shop
    """
    resource = resources.find(kind)
    if resource.plural not in TYPES:
        raise usage(f"the dashboard has no list of {resource.plural}", f"choose one of {', '.join(TYPES)}")
    if not (sys.stdin.isatty() and sys.stdout.isatty()) or app.environment.get("TERM") == "dumb":
        raise usage(
            "the dashboard needs a terminal",
            f"`cloudlessctl get {resource.plural} --watch` prints a line for each change and works in a pipe",
        )
    from cloudless.ctl.commands.dashboard.program import Dashboard

    program = Dashboard(app, first=resource, namespace="" if all_namespaces else app.namespace)
    program.run()
    if program.crash is not None:
        raise program.crash
