"""Implements `scale`, which sets a workload's replica count."""

from typing import Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.resources.targets import targets
from cloudless.ctl.resources.workload import wait as waiting
from cloudless.ctl.resources.workload.resource import WORKLOAD


@command("scale")
def scale(
    app: App,
    *,
    what: Annotated[
        tuple[str, ...], typer.Argument(metavar="[workload] NAME...", autocompletion=options.names_of("workload"))
    ],
    replicas: Annotated[
        int, typer.Option("--replicas", metavar="COUNT", min=0, max=10_000, help="Number of replicas.")
    ],
    wait: Annotated[bool, typer.Option("--wait", help="Wait until that many replicas are ready.")] = False,
    timeout: options.Timeout = "5m",
    erase_data: options.EraseData = False,
) -> None:
    """Set a workload's number of replicas.

    \b
    cloudlessctl scale web --replicas 5 --wait
    """
    timeout_ms = duration_ms(timeout, "--timeout")
    words = what[1:] if len(what) > 1 and what[0] in WORKLOAD.kind.names else what
    keys = []
    for kind, name in targets(words, default_type="workload"):
        if resources.find(kind) is not WORKLOAD:
            raise usage(f"{kind}/{name} cannot be scaled", "only workloads can be scaled")
        request = control_pb2.ScaleWorkloadRequest(
            namespace=app.namespace, name=name, replicas=replicas, erase_data=erase_data
        )
        rpc.ScaleWorkload(app.client, request)
        app.print(f"workload/{name} scaled to {replicas}")
        keys.append((app.namespace, name))
    if wait:
        waiting.available(
            app,
            keys,
            timeout_ms=timeout_ms,
            done=lambda w: app.print(
                f"workload/{w.metadata.name} is available ({w.status.ready} of {w.status.desired} ready)"
            ),
        )
