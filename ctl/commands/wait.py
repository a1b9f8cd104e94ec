"""`wait`: blocks until workloads or nodes meet a condition."""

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
        typer.Option("--for", help="Workloads: available, complete, deleted. Nodes: ready, drained."),
    ],
    timeout: options.Timeout = "5m",
) -> None:
    """Wait until workloads or nodes meet a condition.

    A node is drained when it is unschedulable and runs no replicas. --for ready also accepts a node that has not joined
    yet.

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
            if not status.can_complete(found):
                what_is = "is not a job or cron, so it never completes"
                raise usage(f"workload/{name} {what_is}", "use --for available, or set restartPolicy.keepFinished")
            waiting.complete(app, (app.namespace, found.metadata.name), timeout_ms=timeout_ms)
        elif resource is WORKLOAD and condition == "deleted":
            waiting.gone(app, (app.namespace, name), timeout_ms=timeout_ms)
        elif resource is NODE and condition in ("ready", "available"):
            nodes.node_ready(app, name, timeout_ms=timeout_ms)
        elif resource is NODE and condition == "drained":
            nodes.node_drained(app, name, timeout_ms=timeout_ms)
        else:
            raise usage(f"cannot wait for {resource.plural} to be {condition}")
        app.print(f"{resource.singular}/{name} is {condition}")
