"""`dashboard`: the fabric on one screen, as it changes."""

from __future__ import annotations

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
    """Watch the fabric on one screen, and act on it.

    TYPE is the list to begin with: nodes, workloads (the default), replicas or events. Enter shows all about
    the selected thing: of a workload its replicas and where one more would go, of a node what runs there and why not
    more. `/` filters, `l` shows logs, `?` all keys, `q` goes back and quits.

    \b
    cloudlessctl dashboard
    cloudlessctl dashboard nodes
    cloudlessctl dashboard replicas -n shop
    """
    resource = resources.find(kind)
    if resource.plural not in TYPES:
        raise usage(f"the dashboard has no list of {resource.plural}", f"it has {', '.join(TYPES)}")
    if not (sys.stdin.isatty() and sys.stdout.isatty()) or app.environment.get("TERM") == "dumb":
        raise usage(
            "the dashboard needs a terminal",
            f"`cloudlessctl get {resource.plural} --watch` prints a line for each change, also into a pipe",
        )
    from cloudless.ctl.commands.dashboard.program import Dashboard

    program = Dashboard(app, first=resource, namespace="" if all_namespaces else app.namespace)
    program.run()
    if program.crash is not None:
        raise program.crash
