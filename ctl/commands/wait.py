"""`wait`: block until a condition holds."""

from __future__ import annotations

from typing import Annotated, Literal

import typer

from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.resources.node import wait as nodes
from cloudless.ctl.resources.node.resource import NODE
from cloudless.ctl.resources.targets import targets
from cloudless.ctl.resources.workload import status
from cloudless.ctl.resources.workload import wait as waiting
from cloudless.ctl.resources.workload.resource import WORKLOAD


@command("wait")
def wait(
    app: App,
    *,
    what: Annotated[
        tuple[str, ...], typer.Argument(metavar="TYPE NAME... | TYPE/NAME...", autocompletion=options.complete_targets)
    ],
    condition: Annotated[
        Literal["available", "complete", "deleted", "ready", "drained"],
        typer.Option(
            "--for", help="available, deleted: of workloads; complete: of jobs, crons; ready, drained: of nodes."
        ),
    ],
    timeout: options.Timeout = "5m",
) -> None:
    """Block until something is true of workloads or nodes.

    A node is drained when it takes no new work and runs no replica. One that has yet to join can be waited for to be
    ready.

    \b
    cloudlessctl wait workload/web --for available
    cloudlessctl wait workload/migrate --for complete --timeout 10m
    cloudlessctl wait node/desk --for ready --timeout 30s
    cloudlessctl wait node/desk --for drained && ssh desk poweroff
    """
    timeout_ms = duration_ms(timeout, "--timeout")
    for kind, name in targets(what):
        resource = resources.find(kind)
        if resource is WORKLOAD and condition in ("available", "ready"):
            key = (app.namespace, resource.get(app, name).metadata.name)
            waiting.available(app, [key], timeout_ms=timeout_ms, done=lambda workload: None)
        elif resource is WORKLOAD and condition == "complete":
            found = resource.get(app, name)
            if not status.has_runs(found):
                raise usage(f"workload/{name} is no job or cron: it has no end", "wait for it to be available")
            waiting.complete(app, (app.namespace, found.metadata.name), timeout_ms=timeout_ms)
        elif resource is WORKLOAD and condition == "deleted":
            waiting.gone(app, (app.namespace, name), timeout_ms=timeout_ms)
        elif resource is NODE and condition in ("ready", "available"):
            nodes.node_ready(app, name, timeout_ms=timeout_ms)
        elif resource is NODE and condition == "drained":
            nodes.node_drained(app, name, timeout_ms=timeout_ms)
        else:
            raise usage(f"one cannot wait for {resource.plural} to be {condition}")
        app.print(f"{resource.singular}/{name} is {condition}")
