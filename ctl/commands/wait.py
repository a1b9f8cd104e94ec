"""Implements `wait`, which blocks until workloads, nodes or runs meet a condition."""

from typing import Annotated, Literal

import typer

from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.resources import kinds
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
        Literal["available", "complete", "deleted", "ready", "drained", "task", "incident"] | None,
        typer.Option(
            "--for",
            help="Workloads: available, complete, deleted. Nodes: ready, drained. Ingresses: ready. "
            "Runs: complete, task, incident.",
        ),
    ] = None,
    timeout: options.Timeout = "5m",
    format: Annotated[
        str, typer.Option("-o", "--output", metavar="FORMAT", help="For a run: json, yaml, name or jsonpath=TEMPLATE.")
    ] = "table",
) -> None:
    """Wait until workloads, nodes or runs meet a condition.

    A node is drained when it is unschedulable and runs no replicas. --for ready also accepts a node that has not joined
    yet.

    For a workflow run, --for is complete by default: it shows the run's progress, and exits with status 1 unless the
    run succeeds. --for task returns when a form or approval is open.

    \b
    cloudlessctl wait workload/web --for available
    cloudlessctl wait workload/migrate --for complete --timeout 10m
    cloudlessctl wait run/12 --timeout 2h
    cloudlessctl wait node/desk --for ready --timeout 30s
    cloudlessctl wait node/desk --for drained && ssh desk poweroff
    """
    timeout_ms = duration_ms(timeout, "--timeout")
    for kind, name in targets(what):
        resource = resources.find(kind)
        if resource.kind is kinds.RUN and condition in (None, "complete", "task", "incident"):
            _wait_for_run(app, name, condition or "complete", timeout_ms, format)
            continue
        if format != "table":
            raise usage("-o is for runs", f"use `cloudlessctl get {kind}/{name} -o {format}` afterwards")
        if condition is None:
            raise usage("--for is missing", "name the condition, as in --for available")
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
        elif resource.singular == "ingress" and condition in ("ready", "available"):
            from cloudless.ctl.resources.ingress import wait as ingresses

            ingresses.ready(app, app.namespace, name, timeout_ms=timeout_ms)
        else:
            raise usage(f"cannot wait for {resource.plural} to be {condition}")
        app.print(f"{resource.singular}/{name} is {condition}")


def _wait_for_run(app: App, name: str, condition: str, timeout_ms: int, format: str) -> None:
    """Waits for the run's outcome if the condition is `complete`, and otherwise for that condition."""
    from cloudless.ctl.output import formats
    from cloudless.ctl.resources.run import calls
    from cloudless.ctl.resources.run import wait as runs

    formats.check(format)
    if condition == "complete":
        runs.outcome(app, calls.id_of(name), timeout_ms, format)
    else:
        runs.condition(app, calls.id_of(name), condition, timeout_ms, format)
